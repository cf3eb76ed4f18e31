//! An index for finding matching texts. Two texts match if they are equal or one contains the
//! other.

use std::collections::BTreeSet;
use std::hash::BuildHasher;

use bytes::Bytes;
use indexmap::IndexSet;
use rehearsal_core::index::Index;
use rustc_hash::{FxBuildHasher, FxHashMap};

/// The minimum length for a substring match. Shorter texts match by chance too often.
const MIN_SUBSTRING_LEN: usize = 4;
/// The maximum number of texts that are searched linearly. With this few texts, a linear search is
/// faster than maintaining a word index.
const MAX_UNINDEXED: usize = 8;

/// Returns `true` if two texts are equal or one contains the other.
pub(super) fn texts_match(text: &[u8], other: &[u8]) -> bool {
    text == other || appears_in(text, other) || appears_in(other, text)
}

/// Returns `true` if `short` appears in `long` between word boundaries.
pub(super) fn appears_in(short: &[u8], long: &[u8]) -> bool {
    if short.len() < MIN_SUBSTRING_LEN || short.len() >= long.len() {
        return false;
    }
    let is_word_byte = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_alphanumeric);
    (0..=long.len() - short.len()).any(|at| {
        long[at..].starts_with(short)
            && !is_word_byte(at.checked_sub(1).and_then(|before| long.get(before)))
            && !is_word_byte(long.get(at + short.len()))
    })
}

/// Returns the hashes of the words in `text`. The result is never empty. If `text` appears in a
/// longer text, the longer text has all of these words too.
fn words(text: &[u8]) -> IndexSet<u64, FxBuildHasher> {
    if text.len() < MIN_SUBSTRING_LEN {
        return IndexSet::from_iter([FxBuildHasher.hash_one((text, "whole"))]);
    }
    let words = text.split(|byte| !byte.is_ascii_alphanumeric());
    // Add an empty string as an extra word, so that a text without any words can still be indexed.
    let words = words.filter(|word| !word.is_empty()).chain([&b""[..]]);
    words.map(|word| FxBuildHasher.hash_one(word)).collect()
}

/// A searchable collection of texts, each identified by a number.
#[derive(Debug, Default)]
pub(super) struct TextIndex {
    by_number: FxHashMap<u64, Bytes>,
    /// The texts that are scanned linearly instead of being indexed by word.
    unindexed: BTreeSet<u64>,
    /// Maps a word hash to the numbers of all indexed texts that have the word.
    by_word: Index<u64, u64>,
    /// Maps a word hash to text numbers. Each text is listed only under its rarest word, chosen at
    /// insertion.
    by_rarest: Index<u64, u64>,
}

impl TextIndex {
    /// Indexes the texts, numbering them from zero.
    pub(super) fn from_texts<'t>(texts: impl IntoIterator<Item = &'t Bytes>) -> Self {
        let mut all = Self::default();
        for (number, text) in (0..).zip(texts) {
            all.insert(number, text);
        }
        all
    }

    pub(super) fn insert(&mut self, number: u64, text: &Bytes) {
        self.by_number.insert(number, text.clone());
        if self.unindexed.len() < MAX_UNINDEXED {
            self.unindexed.insert(number);
            return;
        }
        let words = words(text);
        if let Some(rarest) = self.rarest(&words) {
            self.by_rarest.insert(rarest, number);
        }
        for word in words {
            self.by_word.insert(word, number);
        }
    }

    pub(super) fn remove(&mut self, number: u64) {
        if let Some(text) = self.by_number.remove(&number)
            && !self.unindexed.remove(&number)
        {
            for word in words(&text) {
                self.by_word.remove(&word, &number);
                self.by_rarest.remove(&word, &number);
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_number.is_empty()
    }

    fn rarest(&self, words: &IndexSet<u64, FxBuildHasher>) -> Option<u64> {
        let words = words.iter().copied();
        words.min_by_key(|word| self.by_word.get(word).len())
    }

    /// Returns the numbers of the texts that might match `other`, as several sets. Every text that
    /// does match is in at least one of the sets.
    fn candidates(&self, other: &[u8]) -> Vec<&BTreeSet<u64>> {
        let mut sets = vec![&self.unindexed];
        if self.by_number.len() > self.unindexed.len() {
            let words = words(other);
            // A text that contains `other` has all of its words, so the rarest one is enough.
            sets.extend(self.rarest(&words).map(|word| self.by_word.get(&word)));
            // A text that `other` contains is listed in `by_rarest` under a word of `other`.
            sets.extend(words.iter().map(|word| self.by_rarest.get(word)));
        }
        sets
    }

    /// Returns the lowest number of any text that matches `other`.
    pub(super) fn first(&self, other: &[u8]) -> Option<u64> {
        let is_match = |number: &u64| texts_match(&self.by_number[number], other);
        let sets = self.candidates(other).into_iter();
        sets.filter_map(|set| set.iter().copied().find(is_match))
            .min()
    }

    /// Returns all texts that match `other`, ordered by number.
    pub(super) fn all(&self, other: &[u8]) -> impl Iterator<Item = (u64, &Bytes)> {
        let candidates: BTreeSet<u64> = self
            .candidates(other)
            .into_iter()
            .flatten()
            .copied()
            .collect();
        let texts = candidates.into_iter().map(|at| (at, &self.by_number[&at]));
        texts.filter(move |(_, text)| texts_match(text, other))
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn text() -> impl Strategy<Value = Bytes> {
        let pieces = proptest::sample::select(vec!["a", "b", "job1", ":", "--", "{}{}"]);
        vec(pieces, 0..5).prop_map(|pieces| Bytes::from(pieces.concat()))
    }

    proptest! {
        #[test]
        fn index_agrees_with_linear_scan(
            all in vec((text(), any::<bool>()), 0..60),
            others in vec(text(), 1..20),
        ) {
            let mut texts = TextIndex::from_texts(all.iter().map(|(text, _)| text));
            let mut left = Vec::new();
            for (number, (text, stays)) in (0_u64..).zip(&all) {
                if *stays {
                    left.push((number, text));
                } else {
                    texts.remove(number);
                }
            }
            for other in &others {
                let mut expected = left.clone();
                expected.retain(|(_, text)| texts_match(text, other));
                prop_assert_eq!(texts.first(other), expected.first().map(|(number, _)| *number));
                prop_assert_eq!(texts.all(other).collect::<Vec<_>>(), expected);
            }
        }
    }
}
