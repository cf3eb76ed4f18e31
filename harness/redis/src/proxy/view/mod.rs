//! What becomes of each element of a queue, by what passes the taps.
//!
//! Redis knows no receipts: which element was taken, is worked on, was given back or is done
//! follows from the keys that it stands in. All taps of a rehearsal share one view.
//!
//! ```text
//! pushed ──▶ waiting ──popped, read, claimed──▶ in hand / processing ──removed──▶ done
//!               ▲                                      │
//!               └──────────── pushed back ◀────────────┘
//! ```
//!
//! A push and a move are noted before they are forwarded: another process may pop what they put
//! into a queue before their own answers are seen.

mod apply;
mod copies;
mod copy;
mod moves;
mod places;
mod removed;
mod scores;
mod scripts;
mod streams;
#[cfg(test)]
mod tests;
mod texts;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use indexmap::IndexMap;

use self::copies::{Copies, Mark};
pub(crate) use self::copy::Orphan;
use self::moves::{Moving, Outrun};
use self::removed::Removed;
use self::scores::Scores;
use super::call::{RedisReply, RedisRequest};
use super::command::Command;
use super::subject::entry_id;
use rehearsal_core::ids::{Author, CallId, ConnectionId};
use rehearsal_manifest::protocol::redis::{KeyKind, RedisQueue};
pub use rehearsal_proxy::call::{Item, QueueEffect};

/// The queues of one rehearsal, element by element.
#[derive(Debug, Default)]
pub(crate) struct View {
    queues: IndexMap<String, RedisQueue>,
    state: Mutex<ViewState>,
    /// Held while a script is under way.
    scripts: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Debug, Default)]
struct ViewState {
    /// All that are not done.
    copies: Copies,
    named: u64,
    /// Copies of entries of streams that are done: their adding may be answered later.
    done: HashSet<String>,
    /// Moves that are not answered yet.
    moving: Vec<Moving>,
    /// What some of them did, as was seen before their answers.
    outrun: Vec<Outrun>,
    /// The scores of members of sorted sets, by key.
    scores: HashMap<Bytes, Scores>,
}

impl View {
    pub(crate) fn new(queues: IndexMap<String, RedisQueue>) -> Self {
        Self {
            queues,
            state: Mutex::default(),
            scripts: Arc::default(),
        }
    }

    fn state(&self) -> MutexGuard<'_, ViewState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A call is about to be forwarded.
    pub(super) fn sending(&self, author: &Author, call: CallId, request: &RedisRequest) {
        if self.queues.is_empty() {
            return;
        }
        let mut removed = None;
        let mut state = self.state();
        for command in &request.commands {
            for (queue, text) in self.pushed(command) {
                let removed = removed.get_or_insert_with(|| {
                    Removed::by(request, self.queues.values(), &state.copies)
                });
                state.push(queue, text, (author, call), removed);
            }
            state.moves(call, command);
        }
    }

    /// It never reached the dependency, or had no effect.
    pub(super) fn unsent(&self, call: CallId) {
        self.state().undo(call);
    }

    /// It was answered.
    pub(super) fn answered(
        &self,
        author: &Author,
        (call, connection): (CallId, ConnectionId),
        request: &RedisRequest,
        reply: &RedisReply,
    ) -> Vec<QueueEffect> {
        if self.queues.is_empty() {
            return Vec::new();
        }
        let mut state = self.state();
        let mut effects = self.let_go(&mut state, (author, connection), request);
        effects.extend(self.apply(&mut state, (author, call, connection), request, reply));
        state.undo(call);
        effects
    }

    /// The harness itself puts an element on a queue; what it is called.
    pub(crate) fn put(&self, queue: &RedisQueue, text: &Bytes) -> String {
        let mut state = self.state();
        let copy = state.new_copy(queue, text.clone());
        let id = copy.id.clone();
        state.copies.add(copy);
        id
    }

    /// The harness itself added an entry to a stream.
    pub(crate) fn put_entry(&self, queue: &RedisQueue, entry: &Bytes) -> String {
        let mut state = self.state();
        for group in self.queues_at(queue.key().as_bytes()) {
            state.added(group, entry, Vec::new());
        }
        entry_id(&queue.name(), entry)
    }

    /// The copies that the other groups of a stream have of the same entry, each after its queue.
    pub(crate) fn copies_beside(&self, queue: &RedisQueue, copy: &str) -> Vec<(String, String)> {
        let (KeyKind::Stream { key, .. }, Some((_, entry))) = (&queue.kind, copy.rsplit_once('/'))
        else {
            return Vec::new();
        };
        let names = self.queues_at(key.as_bytes()).map(RedisQueue::name);
        let others = names.filter(|name| *name != queue.name());
        others
            .map(|name| (name.clone(), entry_id(&name, entry.as_bytes())))
            .collect()
    }

    /// How many elements wait in a queue, as far as was seen: what was popped waits until the
    /// answer is seen.
    pub(crate) fn waiting(&self, queue: &RedisQueue) -> i64 {
        let count = self.state().copies.with(&Mark::Ready(queue.name())).len();
        i64::try_from(count).unwrap_or(i64::MAX)
    }

    /// Who had an element is gone; what is to be done about it.
    pub(crate) fn orphaned(&self, receipt: &str) -> Orphan {
        self.state().orphan(receipt)
    }

    /// Who asks for more on the same connection has not kept what it popped there before.
    fn let_go(
        &self,
        state: &mut ViewState,
        (author, connection): (&Author, ConnectionId),
        request: &RedisRequest,
    ) -> Vec<QueueEffect> {
        let mut effects = Vec::new();
        let asked: BTreeSet<String> = request
            .commands
            .iter()
            .filter(|command| command.is_receive())
            .flat_map(Command::keys)
            .filter_map(|key| self.queue_at(key))
            .map(RedisQueue::name)
            .collect();
        let popped = |queue| {
            state
                .copies
                .with(&Mark::Popped(author.clone(), connection, queue))
        };
        let left: BTreeSet<u64> = asked.into_iter().flat_map(popped).copied().collect();
        for number in left {
            state.done(number, &mut effects);
        }
        effects
    }

    fn queue_at(&self, key: &[u8]) -> Option<&RedisQueue> {
        self.queues_at(key).next()
    }

    /// A stream is a queue for each of its groups.
    fn queues_at(&self, key: &[u8]) -> impl Iterator<Item = &RedisQueue> {
        let all = self.queues.values();
        all.filter(move |queue| queue.key().as_bytes() == key)
    }

    /// The queues whose elements are at this key while somebody works on them.
    fn processed_at(&self, key: &[u8]) -> Vec<&RedisQueue> {
        let key = String::from_utf8_lossy(key);
        let is = |queue: &&RedisQueue| {
            let mut keys = queue.processing.iter();
            keys.any(|pattern| pattern.matches(&key).is_some())
        };
        self.queues.values().filter(is).collect()
    }

    /// The queue whose claim this key is, and the id in it.
    fn claimed_by(&self, key: &[u8]) -> Option<(&RedisQueue, String)> {
        let key = String::from_utf8_lossy(key);
        self.queues.values().find_map(|queue| match &queue.kind {
            KeyKind::Sorted {
                claim: Some(pattern),
                ..
            } => Some((queue, pattern.matches(&key)?.unwrap_or_default())),
            _ => None,
        })
    }

    /// The elements that a command pushes to queues.
    fn pushed(&self, command: &Command) -> Vec<(&RedisQueue, Bytes)> {
        let key = command.keys().first().map(|key| (*key).clone());
        let Some(queue) = key.and_then(|key| self.queue_at(&key)) else {
            return Vec::new();
        };
        let elements: Vec<Bytes> = match (command.name.as_str(), &queue.kind) {
            ("LPUSH" | "RPUSH" | "LPUSHX" | "RPUSHX", KeyKind::List { .. }) => {
                command.values().into_iter().cloned().collect()
            }
            ("LINSERT", KeyKind::List { .. }) => {
                command.arguments.last().cloned().into_iter().collect()
            }
            ("ZADD", KeyKind::Sorted { .. }) => command
                .scored()
                .into_iter()
                .map(|(member, _)| member)
                .collect(),
            _ => Vec::new(),
        };
        elements
            .into_iter()
            .map(|element| (queue, element))
            .collect()
    }
}

/// What a command takes away by name, with the key that it stood at.
fn removals(command: &Command) -> Vec<(Bytes, Bytes)> {
    let Some(key) = command.arguments.first() else {
        return Vec::new();
    };
    let from = match command.name.as_str() {
        "LREM" => 2,
        "ZREM" | "SREM" | "HDEL" => 1,
        _ => return Vec::new(),
    };
    let handles = command.arguments.iter().skip(from);
    handles
        .map(|handle| (key.clone(), handle.clone()))
        .collect()
}
