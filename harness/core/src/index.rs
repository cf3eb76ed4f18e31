//! A multimap with sorted values.

use std::borrow::Borrow;
use std::collections::BTreeSet;
use std::hash::Hash;

use rustc_hash::FxHashMap;

/// A map from keys to sorted sets. When a key's set becomes empty, the key is removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Index<K: Eq + Hash, V>(FxHashMap<K, BTreeSet<V>>);

impl<K: Eq + Hash, V> Default for Index<K, V> {
    fn default() -> Self {
        Self(FxHashMap::default())
    }
}

impl<K: Eq + Hash, V: Ord + 'static> Index<K, V> {
    pub fn insert(&mut self, key: K, value: V) {
        self.0.entry(key).or_default().insert(value);
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &K, value: &Q)
    where
        V: Borrow<Q>,
    {
        if let Some(values) = self.0.get_mut(key)
            && values.remove(value)
            && values.is_empty()
        {
            self.0.remove(key);
        }
    }

    pub fn get(&self, key: &K) -> &BTreeSet<V> {
        self.0.get(key).unwrap_or(const { &BTreeSet::new() })
    }
}
