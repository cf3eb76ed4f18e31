//! Keeps track of events that cannot be matched to a message yet.
//!
//! The client learns a job ID from the reply to its submission. By then, the system may already
//! have queued the job, and a worker may have started it. Such events are added to the history
//! immediately, without a message. A *deferred record* fills in the message once the ID is known.
//!
//! In the meantime, the harness may guess the message in order to inject a fault. The guess is
//! called the *presumed* message. If the guess turns out to be wrong or is never confirmed, the
//! harness records an `Ambiguous` event, which makes the verdict `error`.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

use rehearsal_core::ids::{FaultId, Incarnation, MessageName, StageName};
use rehearsal_proxy::call::{IdCandidate, MessageContent};

use super::aliases::contains_id;

/// The deferred records, indexed by the IDs that they wait for.
#[derive(Debug, Default)]
pub(crate) struct Deferrals {
    next: u64,
    all: BTreeMap<u64, DeferredRecord>,
    by_id: HashMap<String, Vec<u64>>,
    /// Maps a text that may contain IDs to the records waiting on it.
    by_text: BTreeMap<IdCandidate, Vec<u64>>,
    /// Maps a queue message ID to its record numbers.
    by_queue_message: HashMap<String, Vec<u64>>,
    /// The records that can now be resolved, because one of their IDs became known.
    due: Vec<u64>,
    /// The messages that each resolved record turned out to belong to.
    resolved: BTreeMap<u64, BTreeSet<MessageName>>,
}

impl Deferrals {
    pub(super) fn mark_due(&mut self, number: u64) {
        self.due.push(number);
    }

    /// Returns the number of the next record that is ready to be resolved.
    pub(super) fn pop_due(&mut self) -> Option<u64> {
        self.due.pop()
    }

    /// Removes and returns a record. Pass the record to `put_back` or `forget` afterward.
    pub(crate) fn take(&mut self, number: u64) -> Option<DeferredRecord> {
        self.all.remove(&number)
    }

    pub(super) fn put_back(&mut self, number: u64, deferred: DeferredRecord) {
        self.all.insert(number, deferred);
    }

    pub(crate) fn get_mut(&mut self, number: u64) -> Option<&mut DeferredRecord> {
        self.all.get_mut(&number)
    }

    pub(crate) fn pending(&self) -> impl Iterator<Item = &DeferredRecord> {
        self.all.values()
    }

    pub(super) fn add_resolution(&mut self, number: u64, messages: BTreeSet<MessageName>) {
        self.resolved.entry(number).or_default().extend(messages);
    }

    /// Returns the messages that the record with this number turned out to belong to.
    pub(super) fn resolution(&self, number: u64) -> Option<&BTreeSet<MessageName>> {
        self.resolved.get(&number)
    }

    pub(super) fn on_id_learned(&mut self, id: &str) {
        self.due.extend(self.by_id.remove(id).unwrap_or_default());
        let due = &mut self.due;
        self.by_text.retain(|text, waiting| {
            let matches = contains_id(text, id);
            if matches {
                due.append(waiting);
            }
            !matches
        });
    }

    /// Makes a record wait for an ID.
    pub(super) fn await_id(&mut self, candidate: &IdCandidate, number: u64) {
        let waiting = match candidate.as_exact() {
            Some(id) => self.by_id.entry(id.clone()).or_default(),
            None => self.by_text.entry(candidate.clone()).or_default(),
        };
        if waiting.last() != Some(&number) {
            waiting.push(number);
        }
    }

    pub(super) fn add(&mut self, deferred: DeferredRecord) -> u64 {
        self.next += 1;
        for id in deferred.ids.iter().chain(&deferred.fallback_ids) {
            self.await_id(id, self.next);
        }
        if let RecordKind::QueueMessage { message_id, .. } = &deferred.kind {
            let numbers = self.by_queue_message.entry(message_id.clone()).or_default();
            numbers.push(self.next);
        }
        self.all.insert(self.next, deferred);
        self.next
    }

    /// Removes a finished record from the indexes, so that newly learned IDs are no longer compared
    /// with it.
    pub(crate) fn forget(&mut self, number: u64, deferred: &DeferredRecord) {
        let is_last = |waiting: &mut Vec<u64>| {
            waiting.retain(|one| *one != number);
            waiting.is_empty()
        };
        for id in deferred.ids.iter().chain(&deferred.fallback_ids) {
            if self.by_text.get_mut(id).is_some_and(is_last) {
                self.by_text.remove(id);
            }
        }
        if let RecordKind::QueueMessage { message_id, .. } = &deferred.kind
            && self
                .by_queue_message
                .get_mut(message_id)
                .is_some_and(is_last)
        {
            self.by_queue_message.remove(message_id);
        }
    }

    /// Returns the possible IDs that were found in a queue message when it was sent or received.
    pub(super) fn ids_of_queue_message(&self, message_id: &str) -> Vec<IdCandidate> {
        let numbers = self.by_queue_message.get(message_id).into_iter().flatten();
        let all = numbers.filter_map(|number| self.all.get(number));
        all.flat_map(|deferred| deferred.ids.iter().cloned())
            .collect()
    }
}

/// An event that is waiting for an ID to show which message it belongs to.
#[derive(Debug)]
pub(crate) struct DeferredRecord {
    /// The numbers of the history entries that still need a message.
    pub(crate) entries: VecDeque<u64>,
    pub(crate) ids: Vec<IdCandidate>,
    /// IDs from the same transaction or from the caller's in-flight delivery. They are used if none
    /// of `ids` is known.
    pub(crate) fallback_ids: Vec<IdCandidate>,
    /// The message that the first entry is assumed to belong to.
    pub(crate) guessed: Option<MessageName>,
    /// The messages that `ids` have identified so far.
    pub(crate) messages: BTreeSet<MessageName>,
    pub(crate) kind: RecordKind,
    pub(crate) injections: Vec<ProvisionalInjection>,
    pub(crate) undecided: Vec<UndecidedFault>,
}

#[derive(Clone, Debug)]
pub(crate) enum RecordKind {
    StageHit {
        stage: StageName,
        incarnation: Incarnation,
        /// Whether the reply omits the number of rows that the statement wrote.
        rows_unknown: bool,
        job: Option<String>,
        /// The message that was assumed when the hit was first checked for faults.
        reported: Option<MessageName>,
    },
    QueueMessage {
        message_id: String,
        receipt: Option<String>,
        body: Option<MessageContent>,
    },
    Entry,
}

/// A fault that was injected before the harness was certain which message the call belonged to.
#[derive(Clone, Debug)]
pub(crate) struct ProvisionalInjection {
    pub(crate) fault: String,
    pub(crate) location: String,
    pub(crate) assumed_message: MessageName,
    /// Whether `assumed_message` was only a guess. If false, it came from a known ID or from the
    /// message that the process had in flight.
    pub(crate) presumed: bool,
}

impl ProvisionalInjection {
    /// Returns an error message if `messages` shows that the call did not belong to
    /// `assumed_message`.
    pub(super) fn describe_if_wrong(&self, messages: &BTreeSet<MessageName>) -> Option<String> {
        if messages.is_empty() || messages.contains(&self.assumed_message) {
            return None;
        }
        let messages: Vec<&str> = messages.iter().map(MessageName::as_str).collect();
        Some(format!(
            "the fault `{}` was injected at {} on the assumption that the call belonged to {}, \
             but a job ID that arrived later shows that it belonged to {}",
            self.fault,
            self.location,
            self.assumed_message,
            messages.join(" and "),
        ))
    }

    /// Returns an error message if `assumed_message` was only a guess.
    pub(super) fn describe_if_presumed(&self) -> Option<String> {
        self.presumed.then(|| {
            format!(
                "the fault `{}` was injected at {} on the assumption that the call belonged to \
                 {}, but no ID in the call ever confirmed this",
                self.fault, self.location, self.assumed_message,
            )
        })
    }
}

/// A fault that was skipped because the harness did not know which message the call belonged to.
#[derive(Clone, Debug)]
pub(crate) struct UndecidedFault {
    pub(crate) fault: FaultId,
    pub(crate) location: String,
    pub(crate) ambiguity: String,
}
