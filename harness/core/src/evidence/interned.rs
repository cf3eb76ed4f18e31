//! Saves each distinct value of a field once, for use with `#[serde(with = "interned")]`.
//!
//! A recording has the same statements and rows thousands of times. The first occurrence of a value
//! is written as `[VALUE]`, and each later one as its number among the values of that type. Serde
//! passes no state to a field, so the known values belong to the thread that runs [`scope`].

use std::any::{Any, TypeId};
use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::hash::Hash;
use std::marker::PhantomData;

use serde::de::{DeserializeOwned, Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

type Tables = HashMap<TypeId, Box<dyn Any>>;

thread_local! {
    static TABLES: RefCell<Option<Tables>> = const { RefCell::new(None) };
}

/// Runs `work`, which writes or reads one recording. Outside a scope, every value is written in full.
pub fn scope<T>(work: impl FnOnce() -> T) -> T {
    Scope::default().enter(work)
}

/// The known values of a recording that is written or read in several steps.
#[derive(Default)]
pub struct Scope(Tables);

impl Scope {
    /// Like [`scope`], but `work` continues that of the earlier calls.
    pub fn enter<T>(&mut self, work: impl FnOnce() -> T) -> T {
        let outer = TABLES.replace(Some(std::mem::take(&mut self.0)));
        let result = work();
        self.0 = TABLES.replace(outer).unwrap_or_default();
        result
    }
}

fn with_table<Table: Default + 'static, T>(
    work: impl FnOnce(&mut Table) -> Option<T>,
) -> Option<T> {
    TABLES.with_borrow_mut(|tables| {
        let table = tables.as_mut()?.entry(TypeId::of::<Table>());
        work(
            table
                .or_insert_with(|| Box::new(Table::default()))
                .downcast_mut()?,
        )
    })
}

pub fn serialize<T, S>(value: &T, serializer: S) -> Result<S::Ok, S::Error>
where
    T: Serialize + Clone + Eq + Hash + 'static,
    S: Serializer,
{
    write(value, value, serializer)
}

/// Writes `value`, unless an earlier value had the same `key`.
fn write<K, S>(key: &K, value: &impl Serialize, serializer: S) -> Result<S::Ok, S::Error>
where
    K: Clone + Eq + Hash + 'static,
    S: Serializer,
{
    let number = with_table(|numbers: &mut HashMap<K, usize>| {
        let known = numbers.get(key).copied();
        if known.is_none() {
            numbers.insert(key.clone(), numbers.len());
        }
        known
    });
    match number {
        Some(number) => number.serialize(serializer),
        None => [value].serialize(serializer),
    }
}

pub fn deserialize<'de, T, D>(deserializer: D) -> Result<T, D::Error>
where
    T: DeserializeOwned + Clone + 'static,
    D: Deserializer<'de>,
{
    deserializer.deserialize_any(Occurrence(PhantomData))
}

struct Occurrence<T>(PhantomData<T>);

impl<'de, T: DeserializeOwned + Clone + 'static> Visitor<'de> for Occurrence<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list with one value, or the number of an earlier value")
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<T, E> {
        with_table(|values: &mut Vec<T>| values.get(usize::try_from(number).ok()?).cloned())
            .ok_or_else(|| E::custom(format!("no earlier value has the number {number}")))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<T, A::Error> {
        let value: T = list
            .next_element()?
            .ok_or_else(|| Error::invalid_length(0, &self))?;
        with_table(|values: &mut Vec<T>| {
            values.push(value.clone());
            Some(())
        });
        Ok(value)
    }
}

/// Returns the number of `digest` among the digests of this scope. Equal digests stay equal, but a
/// number is shorter, and cannot reveal a secret that went into its digest.
pub fn renumber(digest: u64) -> u64 {
    let number = with_table(|numbers: &mut BTreeMap<u64, u64>| {
        let next = numbers.len() as u64;
        Some(*numbers.entry(digest).or_insert(next))
    });
    number.unwrap_or(digest)
}

pub(super) fn renumbered<S: Serializer>(
    digests: &[u64; 2],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    digests.map(renumber).serialize(serializer)
}

/// Like the parent module, for a call. Equal calls have different footprints if the schema has changed.
pub mod call {
    use std::sync::Arc;

    use super::Serializer;
    pub use super::deserialize;
    use crate::normalized::NormalizedCall;

    pub fn serialize<S: Serializer>(
        call: &Arc<NormalizedCall>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        let key = (
            Arc::clone(call),
            call.facts.footprint().clone(),
            call.facts.is_cache_write(),
        );
        super::write(&key, call, serializer)
    }
}

/// Like the parent module, for a list whose elements are interned.
pub mod each {
    use super::{Deserialize, DeserializeOwned, Deserializer, Hash, Serialize, Serializer};

    struct Written<'a, T>(&'a T);

    impl<T: Serialize + Clone + Eq + Hash + 'static> Serialize for Written<'_, T> {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            super::serialize(self.0, serializer)
        }
    }

    #[derive(Deserialize)]
    #[serde(transparent, bound = "T: DeserializeOwned + Clone + 'static")]
    struct Read<T>(#[serde(with = "super")] T);

    pub fn serialize<T, S>(values: &[T], serializer: S) -> Result<S::Ok, S::Error>
    where
        T: Serialize + Clone + Eq + Hash + 'static,
        S: Serializer,
    {
        serializer.collect_seq(values.iter().map(Written))
    }

    pub fn deserialize<'de, T, D>(deserializer: D) -> Result<Vec<T>, D::Error>
    where
        T: DeserializeOwned + Clone + 'static,
        D: Deserializer<'de>,
    {
        let values = Vec::<Read<T>>::deserialize(deserializer)?;
        Ok(values.into_iter().map(|Read(value)| value).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Record {
        #[serde(with = "super")]
        first: String,
        #[serde(with = "each")]
        others: Vec<String>,
    }

    #[test]
    fn a_repeated_value_is_written_once() {
        let record = Record {
            first: "a".to_owned(),
            others: ["b", "a", "b"].map(str::to_owned).into(),
        };
        let text = scope(|| serde_json::to_string(&record)).unwrap();
        assert_eq!(text, r#"{"first":["a"],"others":[["b"],0,1]}"#);
        assert_eq!(
            scope(|| serde_json::from_str::<Record>(&text)).unwrap(),
            record
        );
    }

    #[test]
    fn only_the_equality_of_digests_is_saved() {
        assert_eq!(scope(|| [77, 55, 77].map(renumber)), [0, 1, 0]);
    }

    #[test]
    fn an_unknown_number_is_an_error() {
        let text = r#"{"first":["a"],"others":[1]}"#;
        assert!(scope(|| serde_json::from_str::<Record>(text)).is_err());
    }
}
