//! Numbers, found by what they are filed under.

use std::collections::BTreeSet;
use std::collections::hash_map::Entry;
use std::hash::Hash;

use rustc_hash::FxHashMap;

/// It keeps no key under which nothing is filed.
#[derive(Debug)]
pub(super) struct Index<K>(FxHashMap<K, BTreeSet<u64>>);

impl<K> Default for Index<K> {
    fn default() -> Self {
        Self(FxHashMap::default())
    }
}

impl<K: Eq + Hash> Index<K> {
    pub(super) fn insert(&mut self, key: K, number: u64) {
        self.0.entry(key).or_default().insert(number);
    }

    pub(super) fn remove(&mut self, key: K, number: u64) {
        if let Entry::Occupied(mut numbers) = self.0.entry(key) {
            numbers.get_mut().remove(&number);
            if numbers.get().is_empty() {
                numbers.remove();
            }
        }
    }

    pub(super) fn get(&self, key: &K) -> &BTreeSet<u64> {
        static NONE: BTreeSet<u64> = BTreeSet::new();
        self.0.get(key).unwrap_or(&NONE)
    }
}
