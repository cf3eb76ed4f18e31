//! Maps job IDs and queue message IDs to the scenario's messages.

use indexmap::IndexMap;
use rehearsal_core::ids::MessageName;
use rustc_hash::FxBuildHasher;

use super::Evidence;
use crate::history::{Event, Text};

/// A map by ID. `IndexMap` stores the hashes of its keys, so it can grow without rehashing them.
pub(super) type ById<V> = IndexMap<Text, V, FxBuildHasher>;

/// The message that each ID belongs to. A system may send, receive or write before it replies to
/// its client, so an ID can be used before it is known.
#[derive(Clone, Debug, Default)]
pub(super) struct IdMeanings {
    jobs: ById<MessageName>,
    copies: ById<MessageName>,
    /// Whether one ID was assigned to two messages.
    contradicted: bool,
    /// Whether the map was built from the whole history. A final map ignores further IDs.
    settled: bool,
}

impl IdMeanings {
    /// Builds a final map from the whole history. If an ID was assigned to several messages, the
    /// last one wins.
    pub(super) fn from_history(evidence: Evidence<'_>) -> Self {
        let mut names = Self::default();
        for entry in evidence.entries {
            if let Event::Accepted { message, job } = &entry.event {
                names.jobs.insert(job.clone(), message.clone());
            }
        }
        for entry in evidence.entries {
            let (copy, message) = match &entry.event {
                Event::Sent {
                    message_id,
                    message,
                    ids,
                    ..
                } => (
                    message_id,
                    message.as_ref().or_else(|| names.of_jobs(ids)).cloned(),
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
                names.copies.insert(copy.clone(), message);
            }
        }
        names.settled = true;
        names
    }

    pub(super) fn are_contradicted(&self) -> bool {
        self.contradicted
    }

    pub(super) fn are_settled(&self) -> bool {
        self.settled
    }

    pub(super) fn of_job(&self, job: &str) -> Option<&MessageName> {
        self.jobs.get(job)
    }

    pub(super) fn of_jobs(&self, ids: &[String]) -> Option<&MessageName> {
        ids.iter().find_map(|id| self.jobs.get(id.as_str()))
    }

    pub(super) fn of_copy(&self, copy: &str) -> Option<&MessageName> {
        self.copies.get(copy)
    }

    pub(super) fn learn_job(&mut self, job: &Text, message: &MessageName) {
        if !self.settled {
            self.contradicted |= learn(&mut self.jobs, job, message);
        }
    }

    pub(super) fn learn_copy(&mut self, copy: &Text, message: &MessageName) {
        if !self.settled {
            self.contradicted |= learn(&mut self.copies, copy, message);
        }
    }
}

/// Inserts an ID. Returns `true` if it already belongs to another message.
fn learn(names: &mut ById<MessageName>, id: &Text, message: &MessageName) -> bool {
    if let Some(known) = names.get(id) {
        return known != message;
    }
    names.insert(id.clone(), message.clone());
    false
}
