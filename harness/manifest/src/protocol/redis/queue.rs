//! The configuration of a queue that is stored in Redis.

use super::KeyPattern;

/// A queue that is stored in a Redis key.
#[derive(Clone, Debug, PartialEq)]
pub struct RedisQueue {
    pub kind: KeyKind,
    /// The further lists of a queue that has one for each priority.
    pub other_lists: Vec<String>,
    /// The lists, sorted sets or hashes that hold elements while they are in flight.
    pub processing: Vec<KeyPattern>,
    /// The Lua script that returns an element from a live worker to the queue.
    pub expire: Option<String>,
    /// Whether it also stands in for the recovery from a dead worker.
    pub expires_on_exit: bool,
    /// The start of the members of a sorted set that are the next runs of recurring jobs.
    pub recurring: Option<String>,
    /// The name of this queue's dead-letter queue, as written in the manifest.
    pub dead_letter: Option<String>,
    /// Whether the queue is marked `consumed: false`.
    pub unconsumed: bool,
}

/// The Redis data type of a queue.
#[derive(Clone, Debug, PartialEq)]
pub enum KeyKind {
    List {
        key: String,
    },
    /// A stream that is read by a consumer group.
    Stream {
        key: String,
        group: String,
    },
    /// A sorted set, ordered by due time or priority.
    Sorted {
        key: String,
        /// The Redis key that marks a job as taken. The job stays in the sorted set until it is
        /// finished.
        claim: Option<KeyPattern>,
    },
}

impl RedisQueue {
    pub fn key(&self) -> &str {
        match &self.kind {
            KeyKind::List { key } | KeyKind::Stream { key, .. } | KeyKind::Sorted { key, .. } => {
                key
            }
        }
    }

    /// Returns all keys in which elements wait.
    pub fn keys(&self) -> impl Iterator<Item = &str> {
        std::iter::once(self.key()).chain(self.other_lists.iter().map(String::as_str))
    }

    /// Returns the queue's name on the server. For a stream, the name includes the consumer group,
    /// because several groups can read one stream.
    pub fn name(&self) -> String {
        match &self.kind {
            KeyKind::Stream { key, group } => format!("{key}/{group}"),
            KeyKind::List { key } | KeyKind::Sorted { key, .. } => key.clone(),
        }
    }

    /// Returns whether a taken element can become available again after a timeout, as in SQS.
    pub fn has_visibility(&self) -> bool {
        self.expire.is_some()
            || matches!(
                self.kind,
                KeyKind::Stream { .. } | KeyKind::Sorted { claim: Some(_), .. }
            )
    }
}
