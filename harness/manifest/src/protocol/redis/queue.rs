//! What a queue is in Redis, as a manifest describes it.

use super::KeyPattern;

/// A queue: a key, and how what waits there is taken and done with.
#[derive(Clone, Debug, PartialEq)]
pub struct RedisQueue {
    /// What kind of key it is.
    pub kind: KeyKind,
    /// Where elements are while somebody works on them: lists, sorted sets or hashes.
    pub processing: Vec<KeyPattern>,
    /// The queue of the manifest that takes what was given up.
    pub dead_letter: Option<String>,
    /// Whether the manifest says that no process takes messages from it.
    pub unconsumed: bool,
}

/// What kind of key a queue is.
#[derive(Clone, Debug, PartialEq)]
pub enum KeyKind {
    /// A list: elements are pushed and popped.
    List { key: String },
    /// A stream that a group of consumers reads.
    Stream {
        key: String,
        /// The group's name.
        group: String,
    },
    /// A sorted set: members wait for a time or for their turn.
    Sorted {
        key: String,
        /// The key that a worker sets for a member while it works on it, which stays in
        /// the set until it is done.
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

    /// What it is called at its dependency: several groups may read one stream.
    pub fn name(&self) -> String {
        match &self.kind {
            KeyKind::Stream { key, group } => format!("{key}/{group}"),
            KeyKind::List { key } | KeyKind::Sorted { key, .. } => key.clone(),
        }
    }

    /// Whether the server itself knows for how long an element is somebody's.
    pub fn has_visibility(&self) -> bool {
        matches!(
            self.kind,
            KeyKind::Stream { .. } | KeyKind::Sorted { claim: Some(_), .. }
        )
    }
}
