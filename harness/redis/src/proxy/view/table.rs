//! An indexed table of all unfinished queue elements.
//!
//! A push is *in progress* until the proxy sees its reply. A *processing key* is a Redis key in
//! which workers store the elements that they are working on. An element is *in flight* if its
//! location is [`Location::Popped`] or [`Location::Processing`].

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use rehearsal_core::ids::{CallId, Caller, ConnectionId};
use rehearsal_core::index::Index;
use rustc_hash::FxHashMap;

use super::element::{Location, TrackedElement};
use super::text_index::TextIndex;

/// A condition by which elements can be looked up. Each variant describes the elements that it
/// finds. A `String` field is a queue name unless stated otherwise.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum IndexKey {
    /// The element with this queue message ID.
    Id(String),
    Entry(String, Bytes),
    /// Elements of this queue, wherever they currently are.
    Queue(String),
    /// Elements that are still stored in this queue's Redis key. Their location is
    /// [`Location::Waiting`], [`Location::Claimed`] or [`Location::Read`].
    InQueueKey(String),
    /// Elements that are waiting in this queue and have this text.
    Waiting(String, Bytes),
    /// Elements that are waiting in this queue, excluding those whose push is still in progress.
    Ready(String),
    /// Like `Ready`, but only elements that have this text.
    ReadyWithText(String, Bytes),
    /// Waiting elements that have this text and whose push is still in progress. The queue name is
    /// `None` if the push moves an existing element.
    Arriving(Option<String>, Bytes),
    PushedBy(CallId),
    PushedWithText(CallId, Bytes),
    /// In-flight elements of this queue that this caller received.
    InFlight(Caller, String),
    /// This caller's in-flight elements with this text, unless they are being pushed. `None` means
    /// that the caller has died.
    InFlightWithText(Option<Caller>, Bytes),
    /// Elements that were popped on this connection and are not stored in any key.
    Popped(Caller, ConnectionId, String),
    /// Elements in this processing key.
    Processing(Bytes),
    /// Elements that are stored in a processing key (the first field) under a member name (the
    /// second field).
    ProcessingWithName(Bytes, Bytes),
    /// Elements whose location is [`Location::Claimed`] with this Redis key as the lock.
    ClaimedAt(Bytes),
    /// Elements that have this text and whose location is [`Location::Claimed`].
    ClaimedWithText(Bytes),
}

fn index_keys(element: &TrackedElement) -> BTreeSet<IndexKey> {
    let queue = || element.queue.clone();
    let text = || element.text.clone();
    let mut index_keys =
        BTreeSet::from([IndexKey::Id(element.id.clone()), IndexKey::Queue(queue())]);
    index_keys.extend(
        element
            .entry
            .clone()
            .map(|entry| IndexKey::Entry(queue(), entry)),
    );
    if let Some((call, _)) = element.pushing {
        index_keys.extend([
            IndexKey::PushedBy(call),
            IndexKey::PushedWithText(call, text()),
        ]);
    }
    if matches!(
        element.location,
        Location::Popped(..) | Location::Processing(_)
    ) {
        index_keys.extend(
            element
                .owner
                .clone()
                .map(|owner| IndexKey::InFlight(owner, queue())),
        );
        if element.pushing.is_none() {
            index_keys.insert(IndexKey::InFlightWithText(element.owner.clone(), text()));
        }
    } else {
        index_keys.insert(IndexKey::InQueueKey(queue()));
    }
    match &element.location {
        Location::Waiting => {
            index_keys.insert(IndexKey::Waiting(queue(), text()));
            if let Some((_, before)) = &element.pushing {
                index_keys.insert(IndexKey::Arriving(before.is_none().then(queue), text()));
            } else {
                index_keys.extend([
                    IndexKey::Ready(queue()),
                    IndexKey::ReadyWithText(queue(), text()),
                ]);
            }
        }
        Location::Popped(_, connection) => {
            let popped = |owner| IndexKey::Popped(owner, *connection, queue());
            index_keys.extend(element.owner.clone().map(popped));
        }
        Location::Processing(locations) => {
            for (key, name) in locations {
                index_keys.extend([
                    IndexKey::Processing(key.clone()),
                    IndexKey::ProcessingWithName(key.clone(), name.clone()),
                ]);
            }
        }
        Location::Claimed(key) => {
            index_keys.extend([
                IndexKey::ClaimedAt(key.clone()),
                IndexKey::ClaimedWithText(text()),
            ]);
        }
        Location::Read { .. } => {}
    }
    index_keys
}

/// The elements, numbered in the order in which they were first seen. Change an element only
/// through `update`, which keeps the indexes consistent.
#[derive(Debug, Default)]
pub(super) struct ElementTable {
    all: BTreeMap<u64, TrackedElement>,
    added: u64,
    indexed: Index<IndexKey, u64>,
    /// The indexes that [`Self::find_by_text`] searches, one for each `IndexKey`. Each is built
    /// when it is first searched, and dropped once it is empty.
    texts: FxHashMap<IndexKey, TextIndex>,
}

impl std::ops::Index<u64> for ElementTable {
    type Output = TrackedElement;

    fn index(&self, number: u64) -> &TrackedElement {
        &self.all[&number]
    }
}

impl ElementTable {
    pub(super) fn contains(&self, number: u64) -> bool {
        self.all.contains_key(&number)
    }

    pub(super) fn add(&mut self, element: TrackedElement) -> u64 {
        self.added += 1;
        for index_key in index_keys(&element) {
            self.add_to_index(index_key, self.added, &element.text);
        }
        self.all.insert(self.added, element);
        self.added
    }

    pub(super) fn remove(&mut self, number: u64) -> TrackedElement {
        let element = self
            .all
            .remove(&number)
            .expect("the element should be in the table");
        for index_key in index_keys(&element) {
            self.remove_from_index(&index_key, number);
        }
        element
    }

    pub(super) fn update<R>(
        &mut self,
        number: u64,
        apply: impl FnOnce(&mut TrackedElement) -> R,
    ) -> R {
        let element = self
            .all
            .get_mut(&number)
            .expect("the element should be in the table");
        let before = index_keys(element);
        let text_before = element.text.clone();
        let result = apply(element);
        let mut after = index_keys(element);
        let text = element.text.clone();
        let same_text = text == text_before;
        for index_key in before {
            if !(same_text && after.remove(&index_key)) {
                self.remove_from_index(&index_key, number);
            }
        }
        for index_key in after {
            self.add_to_index(index_key, number, &text);
        }
        result
    }

    fn add_to_index(&mut self, index_key: IndexKey, number: u64, text: &Bytes) {
        if let Some(texts) = self.texts.get_mut(&index_key) {
            texts.insert(number, text);
        }
        self.indexed.insert(index_key, number);
    }

    fn remove_from_index(&mut self, index_key: &IndexKey, number: u64) {
        if let Some(texts) = self.texts.get_mut(index_key) {
            texts.remove(number);
            if texts.is_empty() {
                self.texts.remove(index_key);
            }
        }
        self.indexed.remove(index_key, &number);
    }

    pub(super) fn matching(&self, index_key: &IndexKey) -> &BTreeSet<u64> {
        self.indexed.get(index_key)
    }

    /// Returns the number of the oldest element that matches any of `index_keys`.
    pub(super) fn first(&self, index_keys: impl IntoIterator<Item = IndexKey>) -> Option<u64> {
        let first = |index_key| self.matching(&index_key).first().copied();
        index_keys.into_iter().filter_map(first).min()
    }

    /// Returns the number of the oldest element that matches `index_key` and satisfies `predicate`.
    pub(super) fn find(
        &self,
        index_key: &IndexKey,
        predicate: impl Fn(&TrackedElement) -> bool,
    ) -> Option<u64> {
        let mut numbers = self.matching(index_key).iter().copied();
        numbers.find(|number| predicate(&self[*number]))
    }

    /// Returns the oldest element under `index_key` whose text matches `other`. Texts match if they
    /// are equal or one contains the other.
    pub(super) fn find_by_text(&mut self, index_key: IndexKey, other: &[u8]) -> Option<u64> {
        let numbers = self.indexed.get(&index_key);
        if numbers.is_empty() {
            return None;
        }
        let texts = self.texts.entry(index_key).or_insert_with(|| {
            let mut texts = TextIndex::default();
            for number in numbers {
                texts.insert(*number, &self.all[number].text);
            }
            texts
        });
        texts.first(other)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::super::processing_at;
    use super::super::tests::worker;
    use super::super::text_index::texts_match;
    use super::*;

    const TEXTS: [&str; 5] = ["a", "job1", "job1:x", "job2", "[job2]"];

    fn element() -> impl Strategy<Value = TrackedElement> {
        let text = || proptest::sample::select(TEXTS.to_vec()).prop_map(Bytes::from);
        let at = || {
            (0..4, text(), text()).prop_map(|(kind, key, name)| match kind {
                0 => Location::Waiting,
                1 => Location::Popped(CallId(1), ConnectionId(1)),
                2 => processing_at(&key, &name),
                _ => Location::Claimed(key),
            })
        };
        let pushing = ((1..3_u64).prop_map(CallId), proptest::option::of(at()));
        let parts = (
            (0..9_u8, 0..2_u8, text(), proptest::option::of(text())),
            (at(), proptest::option::of(pushing)),
            proptest::option::of((1..3_u32).prop_map(worker)),
        );
        parts.prop_map(
            |((id, queue, text, entry), (location, pushing), owner)| TrackedElement {
                id: id.to_string(),
                queue: queue.to_string(),
                text,
                fields: Vec::new(),
                entry,
                location,
                pushing,
                deliveries: 0,
                owner,
            },
        )
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]

        #[test]
        fn indexes_agree_with_a_plain_scan(steps in vec((0..5_u8, any::<usize>(), element()), 0..70)) {
            let (mut table, mut ever) = (ElementTable::default(), BTreeSet::new());
            let mut plain: Vec<(u64, Bytes, BTreeSet<IndexKey>)> = Vec::new();
            for (step, pick, element) in steps {
                let (text, own) = (element.text.clone(), index_keys(&element));
                ever.extend(own.clone());
                match (step, pick.checked_rem(plain.len())) {
                    (0, Some(at)) => drop(table.remove(plain.remove(at).0)),
                    (1, Some(at)) => {
                        table.update(plain[at].0, |old| *old = element);
                        plain[at] = (plain[at].0, text, own);
                    }
                    _ => plain.push((table.add(element), text, own)),
                }
                let other = TEXTS[pick % TEXTS.len()].as_bytes();
                for index_key in &ever {
                    let mut indexed = plain.iter().filter(|one| one.2.contains(index_key));
                    let numbers = indexed.clone().map(|one| &one.0);
                    prop_assert!(table.matching(index_key).iter().eq(numbers), "{:?}", index_key);
                    let find_by_text = indexed.find(|one| texts_match(&one.1, other));
                    prop_assert_eq!(table.find_by_text(index_key.clone(), other), find_by_text.map(|one| one.0));
                }
            }
        }
    }
}
