//! An indexed table of all unfinished queue elements.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use rehearsal_core::ids::{Author, CallId, ConnectionId};
use rehearsal_core::index::Index;
use rustc_hash::FxHashMap;

use super::copy::{ElementAt, ElementCopy};
use super::texts::Texts;

/// A key by which elements are indexed. A `String` is a queue name unless stated otherwise.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Mark {
    /// The element with this queue message ID.
    Id(String),
    Entry(String, Bytes),
    /// Elements of this queue, wherever they currently are.
    Of(String),
    /// Elements in the queue's own Redis key: waiting, claimed or read.
    Within(String),
    /// Waiting elements with this text.
    Waiting(String, Bytes),
    /// Waiting elements that have no push in progress.
    Ready(String),
    /// Like `Ready`, with this text.
    ReadyAs(String, Bytes),
    /// Waiting elements with a push in progress. The queue is set for a new element, and `None` for
    /// one that is being moved.
    Coming(Option<String>, Bytes),
    PushedBy(CallId),
    PushedAs(CallId, Bytes),
    /// Elements that this caller has popped or is processing.
    Held(Author, String),
    /// Popped or processing elements with this text and no push in progress. The caller is `None`
    /// if the owner is gone.
    HeldAs(Option<Author>, Bytes),
    /// Elements that were popped on this connection and are not stored in any key.
    Popped(Author, ConnectionId, String),
    /// Elements in this processing key.
    At(Bytes),
    /// Elements in this processing key under this member name.
    AtAs(Bytes, Bytes),
    /// Elements that are claimed with this key.
    ClaimedAt(Bytes),
    /// Claimed elements with this text.
    ClaimedAs(Bytes),
}

fn marks(copy: &ElementCopy) -> BTreeSet<Mark> {
    let (queue, text) = (|| copy.queue.clone(), || copy.text.clone());
    let mut marks = BTreeSet::from([Mark::Id(copy.id.clone()), Mark::Of(queue())]);
    marks.extend(copy.entry.clone().map(|entry| Mark::Entry(queue(), entry)));
    if let Some((call, _)) = copy.pushing {
        marks.extend([Mark::PushedBy(call), Mark::PushedAs(call, text())]);
    }
    if matches!(copy.at, ElementAt::Hand(..) | ElementAt::Processing(_)) {
        marks.extend(copy.owner.clone().map(|owner| Mark::Held(owner, queue())));
        if copy.pushing.is_none() {
            marks.insert(Mark::HeldAs(copy.owner.clone(), text()));
        }
    } else {
        marks.insert(Mark::Within(queue()));
    }
    match &copy.at {
        ElementAt::Waiting => {
            marks.insert(Mark::Waiting(queue(), text()));
            if let Some((_, before)) = &copy.pushing {
                marks.insert(Mark::Coming(before.is_none().then(queue), text()));
            } else {
                marks.extend([Mark::Ready(queue()), Mark::ReadyAs(queue(), text())]);
            }
        }
        ElementAt::Hand(_, connection) => {
            let popped = |owner| Mark::Popped(owner, *connection, queue());
            marks.extend(copy.owner.clone().map(popped));
        }
        ElementAt::Processing(places) => {
            for (key, name) in places {
                marks.extend([Mark::At(key.clone()), Mark::AtAs(key.clone(), name.clone())]);
            }
        }
        ElementAt::Claimed(key) => {
            marks.extend([Mark::ClaimedAt(key.clone()), Mark::ClaimedAs(text())]);
        }
        ElementAt::Read { .. } => {}
    }
    marks
}

/// Elements, numbered in the order in which they were first seen. Every update goes through
/// `update`, which keeps the indexes consistent.
#[derive(Debug, Default)]
pub(super) struct Copies {
    all: BTreeMap<u64, ElementCopy>,
    added: u64,
    marked: Index<Mark, u64>,
    /// A text index per index key. It is built on the first search and dropped once it is empty.
    texts: FxHashMap<Mark, Texts>,
}

impl std::ops::Index<u64> for Copies {
    type Output = ElementCopy;

    fn index(&self, number: u64) -> &ElementCopy {
        &self.all[&number]
    }
}

impl Copies {
    pub(super) fn add(&mut self, copy: ElementCopy) -> u64 {
        self.added += 1;
        for mark in marks(&copy) {
            self.mark(mark, self.added, &copy.text);
        }
        self.all.insert(self.added, copy);
        self.added
    }

    pub(super) fn remove(&mut self, number: u64) -> ElementCopy {
        let copy = self.all.remove(&number).expect("the element should be in the table");
        for mark in marks(&copy) {
            self.unmark(&mark, number);
        }
        copy
    }

    pub(super) fn change<R>(&mut self, number: u64, how: impl FnOnce(&mut ElementCopy) -> R) -> R {
        let copy = self.all.get_mut(&number).expect("the element should be in the table");
        let (before, text_before) = (marks(copy), copy.text.clone());
        let result = how(copy);
        let (mut after, text) = (marks(copy), copy.text.clone());
        let same_text = text == text_before;
        for mark in before {
            if !(same_text && after.remove(&mark)) {
                self.unmark(&mark, number);
            }
        }
        for mark in after {
            self.mark(mark, number, &text);
        }
        result
    }

    fn mark(&mut self, mark: Mark, number: u64, text: &Bytes) {
        if let Some(texts) = self.texts.get_mut(&mark) {
            texts.insert(number, text);
        }
        self.marked.insert(mark, number);
    }

    fn unmark(&mut self, mark: &Mark, number: u64) {
        if let Some(texts) = self.texts.get_mut(mark) {
            texts.remove(number);
            if texts.is_empty() {
                self.texts.remove(mark);
            }
        }
        self.marked.remove(mark, &number);
    }

    pub(super) fn with(&self, mark: &Mark) -> &BTreeSet<u64> {
        self.marked.get(mark)
    }

    /// Returns the earliest element that has any of these index keys.
    pub(super) fn first(&self, marks: impl IntoIterator<Item = Mark>) -> Option<u64> {
        let first = |mark| self.with(&mark).first().copied();
        marks.into_iter().filter_map(first).min()
    }

    /// Returns the earliest element that has this index key and satisfies the predicate.
    pub(super) fn find(&self, mark: &Mark, is: impl Fn(&ElementCopy) -> bool) -> Option<u64> {
        let mut numbers = self.with(mark).iter().copied();
        numbers.find(|number| is(&self[*number]))
    }

    /// Returns the earliest element that has this index key and whose text matches `other`, which
    /// is a member name or value from another Redis key.
    pub(super) fn meant(&mut self, mark: Mark, other: &[u8]) -> Option<u64> {
        let numbers = self.marked.get(&mark);
        if numbers.is_empty() {
            return None;
        }
        let texts = self.texts.entry(mark).or_insert_with(|| {
            let mut texts = Texts::default();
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

    use super::super::at_key;
    use super::super::tests::worker;
    use super::super::texts::is_meant;
    use super::*;

    const TEXTS: [&str; 5] = ["a", "job1", "job1:x", "job2", "[job2]"];

    fn copy() -> impl Strategy<Value = ElementCopy> {
        let text = || proptest::sample::select(TEXTS.to_vec()).prop_map(Bytes::from);
        let at = || {
            (0..4, text(), text()).prop_map(|(kind, key, name)| match kind {
                0 => ElementAt::Waiting,
                1 => ElementAt::Hand(CallId(1), ConnectionId(1)),
                2 => at_key(&key, &name),
                _ => ElementAt::Claimed(key),
            })
        };
        let pushing = ((1..3_u64).prop_map(CallId), proptest::option::of(at()));
        let parts = (
            (0..9_u8, 0..2_u8, text(), proptest::option::of(text())),
            (at(), proptest::option::of(pushing)),
            proptest::option::of((1..3_u32).prop_map(worker)),
        );
        parts.prop_map(
            |((id, queue, text, entry), (at, pushing), owner)| ElementCopy {
                id: id.to_string(),
                queue: queue.to_string(),
                text,
                fields: Vec::new(),
                entry,
                at,
                pushing,
                deliveries: 0,
                owner,
            },
        )
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]

        #[test]
        fn indexes_agree_with_a_plain_scan(steps in vec((0..5_u8, any::<usize>(), copy()), 0..70)) {
            let (mut copies, mut ever) = (Copies::default(), BTreeSet::new());
            let mut plain: Vec<(u64, Bytes, BTreeSet<Mark>)> = Vec::new();
            for (step, pick, copy) in steps {
                let (text, own) = (copy.text.clone(), marks(&copy));
                ever.extend(own.clone());
                match (step, pick.checked_rem(plain.len())) {
                    (0, Some(at)) => drop(copies.remove(plain.remove(at).0)),
                    (1, Some(at)) => {
                        copies.change(plain[at].0, |old| *old = copy);
                        plain[at] = (plain[at].0, text, own);
                    }
                    _ => plain.push((copies.add(copy), text, own)),
                }
                let other = TEXTS[pick % TEXTS.len()].as_bytes();
                for mark in &ever {
                    let mut marked = plain.iter().filter(|one| one.2.contains(mark));
                    let numbers = marked.clone().map(|one| &one.0);
                    prop_assert!(copies.with(mark).iter().eq(numbers), "{:?}", mark);
                    let meant = marked.find(|one| is_meant(&one.1, other));
                    prop_assert_eq!(copies.meant(mark.clone(), other), meant.map(|one| one.0));
                }
            }
        }
    }
}
