//! A map that is optimized for one or two entries. It saves memory compared with a `BTreeMap`,
//! which allocates room for eleven entries on the first insert.

use std::borrow::Borrow;
use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Text;

/// A sorted map with string keys. Inserting takes linear time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SmallMap<V>(Vec<(Text, V)>);

impl<V> Default for SmallMap<V> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<V> SmallMap<V> {
    fn search(&self, key: &str) -> Result<usize, usize> {
        self.0
            .binary_search_by(|(known, _)| known.as_str().cmp(key))
    }

    pub fn get<K: Borrow<str> + ?Sized>(&self, key: &K) -> Option<&V> {
        self.search(key.borrow()).ok().map(|index| &self.0[index].1)
    }

    pub fn insert(&mut self, key: &Text, value: V) {
        match self.search(key) {
            Ok(index) => self.0[index].1 = value,
            Err(index) => {
                self.0.reserve_exact(1);
                self.0.insert(index, (key.clone(), value));
            }
        }
    }

    pub fn remove(&mut self, key: &str) {
        if let Ok(index) = self.search(key) {
            self.0.remove(index);
        }
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn pairs(&self) -> impl Iterator<Item = (&Text, &V)> {
        self.0.iter().map(|(key, value)| (key, value))
    }

    pub fn keys(&self) -> impl Iterator<Item = &Text> {
        self.0.iter().map(|(key, _)| key)
    }

    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.0.iter().map(|(_, value)| value)
    }
}

impl<V> From<BTreeMap<String, V>> for SmallMap<V> {
    fn from(map: BTreeMap<String, V>) -> Self {
        let mut pairs = Vec::with_capacity(map.len());
        pairs.extend(map.into_iter().map(|(key, value)| (Text::from(key), value)));
        Self(pairs)
    }
}

impl<V: Serialize> Serialize for SmallMap<V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.pairs())
    }
}

impl<'de, V: Deserialize<'de>> Deserialize<'de> for SmallMap<V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        BTreeMap::<String, V>::deserialize(deserializer).map(Self::from)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn behaves_like_btree_map(
            steps in prop::collection::vec(("[a-d]{0,2}", any::<Option<u8>>()), 0..30),
        ) {
            let (mut small, mut model) = (SmallMap::default(), BTreeMap::new());
            for (key, value) in steps {
                prop_assert_eq!(small.get(&key), model.get(&key));
                if let Some(value) = value {
                    small.insert(&key.as_str().into(), value);
                    model.insert(key, value);
                } else {
                    small.remove(&key);
                    model.remove(&key);
                }
            }
            let json = serde_json::to_string(&model).unwrap();
            prop_assert_eq!(&serde_json::to_string(&small).unwrap(), &json);
            prop_assert_eq!(serde_json::from_str::<SmallMap<u8>>(&json).unwrap(), small);
        }
    }
}
