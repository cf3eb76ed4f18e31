//! Detects requests that move an element. If one request removes an element from one key and pushes
//! it to a queue, the push does not create a new element.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use rehearsal_manifest::protocol::redis::RedisQueue;
use rustc_hash::{FxHashMap, FxHashSet};

use super::super::call::RedisRequest;
use super::removals;
use super::table::{ElementTable, IndexKey};
use super::text_index::{TextIndex, appears_in};

/// The members that a request removes. Valid only while that request's pushes are being recorded.
#[derive(Default)]
pub(super) struct Removed {
    names: FxHashSet<Bytes>,
    /// The names of all queues, or empty if the request removes nothing.
    queues: Vec<String>,
    /// The elements that the request removes from a queue's `processing` keys, indexed by their
    /// text.
    by_text: FxHashMap<Bytes, VecDeque<u64>>,
    /// The member names that differ from their element's text, such as a job ID used as a hash
    /// field. `aliased` maps each name's number to its element's number.
    aliases: TextIndex,
    aliased: FxHashMap<u64, u64>,
}

impl Removed {
    pub(super) fn from_request<'q>(
        request: &RedisRequest,
        queues: impl Iterator<Item = &'q RedisQueue>,
        elements: &ElementTable,
    ) -> Self {
        let members: FxHashSet<_> = request.commands.iter().flat_map(removals).collect();
        let mut removed = Self::default();
        if !members.is_empty() {
            removed.queues = queues.map(RedisQueue::name).collect();
        }
        let mut found = BTreeSet::new();
        for (key, name) in members {
            let numbers = elements
                .matching(&IndexKey::ProcessingWithName(key, name.clone()))
                .iter();
            found.extend(numbers.map(|number| (*number, name.clone())));
            removed.names.insert(name);
        }
        for (alias, (number, name)) in (0..).zip(found) {
            let text = &elements[number].text;
            let equal = removed.by_text.entry(text.clone()).or_default();
            equal.push_back(number);
            if name != *text {
                removed.aliases.insert(alias, &name);
                removed.aliased.insert(alias, number);
            }
        }
        removed
    }

    /// Returns the oldest removed element that a push of `text` to `queue` would put back.
    pub(super) fn match_push(
        &mut self,
        elements: &ElementTable,
        queue: &str,
        text: &Bytes,
    ) -> Option<u64> {
        // There are three ways to match. First, the request removes the same text from a processing
        // key. An element that already has a push in progress cannot be pushed again.
        let is_unpushed = |number: &u64| elements[*number].pushing.is_none();
        let equal = self.by_text.get_mut(text).and_then(|equal| {
            while equal.front().is_some_and(|number| !is_unpushed(number)) {
                equal.pop_front();
            }
            equal.front().copied()
        });
        // Second, a worker may modify an element before pushing it back to the same queue, so also
        // look for its member name in `text`.
        let named = self.aliases.all(text);
        let rewritten = named
            .filter(|(_, name)| *name == text || appears_in(name, text))
            .map(|(alias, _)| self.aliased[&alias])
            .find(|number| is_unpushed(number) && elements[*number].queue == queue);
        // Third, the request removes `text`, and an element with that text waits in another queue.
        let others = self.queues.iter().filter(|other| *other != queue);
        let waiting = others.map(|other| IndexKey::ReadyWithText(other.clone(), text.clone()));
        let moved = self.names.contains(text).then(|| elements.first(waiting));
        [equal, rewritten, moved.flatten()]
            .into_iter()
            .flatten()
            .min()
    }
}
