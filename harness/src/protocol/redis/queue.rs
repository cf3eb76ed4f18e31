//! What a queue is in Redis, as a manifest describes it.

use super::command::{Command, number};
use super::key::KeyPattern;

/// Scripts that name a queue may take from it.
const SCRIPTS: [&str; 3] = ["EVAL", "EVALSHA", "FCALL"];
/// So many may come where no limit is asked for.
const MANY: u32 = 1_000;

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

    /// Whether a command asks this queue for elements, and for how many at most.
    pub fn is_asked_by(&self, command: &Command) -> Option<u32> {
        let named = command.reaches(self.key());
        let asks = match &self.kind {
            KeyKind::List { .. } => command.is_receive() || command.is_script(),
            KeyKind::Stream { group, .. } => {
                command.is_receive() && command.group().is_some_and(|asked| asked == group)
            }
            KeyKind::Sorted { .. } => {
                command.is_receive() || command.name.starts_with("ZRANGE") || command.is_script()
            }
        };
        (named && asks).then(|| command.at_most())
    }
}

impl Command {
    /// Whether it runs a script that may write.
    pub(super) fn is_script(&self) -> bool {
        SCRIPTS.contains(&self.name.as_str())
    }

    /// Whether it names a key. A script may name only a namespace, and make its keys of that.
    pub(super) fn reaches(&self, key: &str) -> bool {
        self.keys().into_iter().any(|named| {
            key.as_bytes()
                .strip_prefix(named.as_ref())
                .is_some_and(|rest| {
                    let is_below = rest.starts_with(b":") || named.ends_with(b":");
                    rest.is_empty() || (is_below && self.is_script())
                })
        })
    }

    /// How many elements it asks for at most.
    fn at_most(&self) -> u32 {
        let after = |option: &str| self.option(option).map(|at| at + 1);
        let count = match self.name.as_str() {
            "XREADGROUP" | "XAUTOCLAIM" | "LMPOP" | "BLMPOP" | "ZMPOP" | "BZMPOP" => after("COUNT"),
            "LPOP" | "RPOP" | "SPOP" | "ZPOPMIN" | "ZPOPMAX" => Some(1),
            _ if self.name.starts_with("ZRANGE") => after("LIMIT").map(|at| at + 1),
            _ => None,
        };
        let count = count.and_then(|at| number(self.arguments.get(at)?));
        let unbounded = self.name == "XREADGROUP" || self.name.starts_with("ZRANGE");
        let most = if unbounded { MANY } else { 1 };
        count.map_or(most, |count| u32::try_from(count).unwrap_or(u32::MAX))
    }
}
