//! Maps job IDs and queue message IDs to the scenario's messages.

use indexmap::IndexMap;
use rehearsal_core::ids::MessageName;
use rustc_hash::FxBuildHasher;

use super::Evidence;
use crate::history::{Event, Text};

/// A map whose keys are IDs. `IndexMap` stores the hashes of its keys, so it can grow without
/// rehashing them.
pub(super) type ById<V> = IndexMap<Text, V, FxBuildHasher>;

/// The message that each ID belongs to. The harness learns a job ID from the system's reply to the
/// client. The system may already use the ID in calls before it sends that reply.
#[derive(Clone, Debug, Default)]
pub(super) struct IdMap {
    jobs: ById<MessageName>,
    queue_messages: ById<MessageName>,
    /// Whether one ID was assigned to two messages.
    has_conflict: bool,
    /// Whether the map was built by `from_history`. Such a map is *final*, and the `insert_*`
    /// methods do not change it.
    is_final: bool,
}

impl IdMap {
    /// Builds a map from the whole history. If an ID was assigned to several messages, the last
    /// assignment wins.
    pub(super) fn from_history(evidence: Evidence<'_>) -> Self {
        let mut map = Self::default();
        for entry in evidence.entries {
            if let Event::Accepted { message, job } = &entry.event {
                map.jobs.insert(job.clone(), message.clone());
            }
        }
        for entry in evidence.entries {
            let (key, message) = match &entry.event {
                Event::Sent {
                    message_id,
                    message,
                    ids,
                    ..
                } => (
                    message_id,
                    message.as_ref().or_else(|| map.by_any_job(ids)).cloned(),
                ),
                Event::Delivered {
                    message_id,
                    message,
                    ..
                } => (message_id, message.clone()),
                Event::Alias { id, message } => (id, Some(message.clone())),
                _ => continue,
            };
            if let Some(message) = message {
                map.queue_messages.insert(key.clone(), message);
            }
        }
        map.is_final = true;
        map
    }

    pub(super) fn has_conflict(&self) -> bool {
        self.has_conflict
    }

    pub(super) fn is_final(&self) -> bool {
        self.is_final
    }

    pub(super) fn by_job(&self, job: &str) -> Option<&MessageName> {
        self.jobs.get(job)
    }

    pub(super) fn by_any_job(&self, ids: &[String]) -> Option<&MessageName> {
        ids.iter().find_map(|id| self.jobs.get(id.as_str()))
    }

    pub(super) fn by_message_id(&self, id: &str) -> Option<&MessageName> {
        self.queue_messages.get(id)
    }

    pub(super) fn insert_job(&mut self, job: &Text, message: &MessageName) {
        if !self.is_final {
            self.has_conflict |= insert(&mut self.jobs, job, message);
        }
    }

    pub(super) fn insert_message_id(&mut self, id: &Text, message: &MessageName) {
        if !self.is_final {
            self.has_conflict |= insert(&mut self.queue_messages, id, message);
        }
    }
}

/// Inserts an ID. Returns `true` if the ID already belongs to another message.
fn insert(map: &mut ById<MessageName>, id: &Text, message: &MessageName) -> bool {
    if let Some(known) = map.get(id) {
        return known != message;
    }
    map.insert(id.clone(), message.clone());
    false
}
