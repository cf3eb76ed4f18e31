//! The content and identifiers of a scenario's messages.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use rehearsal_checker::history::{Blob, Event, Shared};
use rehearsal_core::ids::{MESSAGE_KEY_PREFIX, MessageName};
use rehearsal_core::redact::redactor;
use rehearsal_proxy::dependency::stub;
use rehearsal_proxy::dependency::stub::StubContent;
use sha2::{Digest as _, Sha256};
use uuid::Builder;

use super::coordinator::{Coordinator, CoordinatorSlot};
use super::error::RehearsalError;
use super::plan::PlannedMessage;

/// The content of each message. The system can fetch this content from a stub service.
#[derive(Default)]
pub(super) struct Contents(Mutex<ContentsState>);

struct MessageContent {
    kind: String,
    content: StubContent,
    blob: Shared<Blob>,
}

#[derive(Default)]
struct ContentsState {
    by_name: BTreeMap<MessageName, Arc<MessageContent>>,
    jobs: BTreeMap<String, MessageName>,
    /// The content file for each entry in `messages.kinds`. Messages of the same kind share one
    /// buffer.
    files: BTreeMap<String, Arc<MessageContent>>,
}

impl Contents {
    fn state(&self) -> MutexGuard<'_, ContentsState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn clear(&self) {
        *self.state() = ContentsState::default();
    }

    pub(super) fn kind(&self, message: &MessageName) -> Option<String> {
        self.state()
            .by_name
            .get(message)
            .map(|stored| stored.kind.clone())
    }

    pub(super) fn record_job(&self, message: &MessageName, job: &str) {
        self.state().jobs.insert(job.to_owned(), message.clone());
    }

    pub(super) fn get(&self, message: &MessageName) -> Option<StubContent> {
        self.state()
            .by_name
            .get(message)
            .map(|stored| stored.content.clone())
    }

    /// Registers a message with the coordinator and the stub services.
    pub(super) fn declare(
        &self,
        coordinator: &Coordinator,
        message: &PlannedMessage,
    ) -> Result<(), RehearsalError> {
        let manifest = coordinator.manifest();
        let kind = &manifest.messages.kinds[&message.kind];
        let name = &message.name;
        let history = coordinator.history();
        let store = |bytes: Vec<u8>| {
            Arc::new(MessageContent {
                kind: message.kind.clone(),
                blob: history.blob(&bytes).into(),
                content: StubContent {
                    bytes: Bytes::from(bytes),
                    media_type: kind.media_type.clone(),
                },
            })
        };
        let stored = match &kind.content {
            None => store(name.as_str().into()),
            Some(content) => match self.state().files.entry(message.kind.clone()) {
                Entry::Occupied(known) => known.get().clone(),
                Entry::Vacant(new) => {
                    let path = manifest.root.join(content);
                    let read = fs::read(&path).map_err(|source| RehearsalError::Content {
                        kind: message.kind.clone(),
                        path,
                        source,
                    });
                    new.insert(store(read?)).clone()
                }
            },
        };
        history.append(Event::Declared {
            message: name.clone(),
            kind: message.kind.clone(),
            kills: kind.kills.as_ref().map(ToString::to_string),
            content: stored.blob.clone(),
        });
        self.state().by_name.insert(name.clone(), stored);
        let key = key_of(name);
        let uuid = uuid_of(name);
        redactor().add_public(&uuid);
        coordinator
            .messages()
            .declare(name, &[name.as_str(), &key, &uuid]);
        Ok(())
    }
}

/// Looks up message content on behalf of a stub service.
pub(super) struct ContentProvider {
    contents: Arc<Contents>,
    coordinator: CoordinatorSlot,
}

impl ContentProvider {
    pub(super) fn new(contents: &Arc<Contents>, coordinator: &CoordinatorSlot) -> Self {
        Self {
            contents: Arc::clone(contents),
            coordinator: coordinator.clone(),
        }
    }
}

impl stub::ContentSource for ContentProvider {
    fn for_message(&self, name: &str) -> Option<StubContent> {
        self.contents.get(&name.into())
    }

    fn for_job(&self, job: &str) -> Option<StubContent> {
        // The system may start processing a job before the client has learned the job ID.
        let accepted = self.contents.state().jobs.get(job).cloned();
        let message =
            accepted.or_else(|| self.coordinator.get()?.messages().infer_job_message(job))?;
        self.contents.get(&message)
    }
}

/// Returns the idempotency key of a message. The key is the same each time the message is
/// submitted.
pub(super) fn key_of(message: &MessageName) -> String {
    format!("{MESSAGE_KEY_PREFIX}{message}")
}

/// Returns the placeholder values that depend only on the message's name.
pub fn message_placeholders(message: &MessageName) -> [(&'static str, String); 4] {
    [
        ("message.name", message.to_string()),
        ("message.key", key_of(message)),
        ("message.uuid", uuid_of(message)),
        ("message.slug", slug_of(message)),
    ]
}

/// Returns a message's name in a form that a field such as a username accepts.
pub(super) fn slug_of(message: &MessageName) -> String {
    let name = message.as_str().to_ascii_lowercase();
    name.replace(|c: char| !c.is_ascii_alphanumeric(), "")
}

/// Returns a message's UUID. The UUID is the same in every rehearsal.
pub(super) fn uuid_of(message: &MessageName) -> String {
    let digest = Sha256::digest(key_of(message));
    let bytes = std::array::from_fn(|index| digest[index]);
    Builder::from_random_bytes(bytes).into_uuid().to_string()
}
