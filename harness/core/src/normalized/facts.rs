//! What a protocol knows about a call. Planning and judging use these facts, and parse no request.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::footprint::Footprint;

/// The footprint of a call, and its SQL statements.
///
/// The facts are not part of a call's identity, so all values compare as equal. The default is for
/// a call that has not been examined. Its footprint is unknown.
#[derive(Clone, Debug, Default)]
pub struct Facts(Option<Arc<Examined>>);

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Examined {
    footprint: Footprint,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    statements: Vec<StatementFacts>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_cache_write: bool,
}

impl Facts {
    pub fn new(footprint: Footprint, statements: Vec<StatementFacts>) -> Self {
        Self(Some(Arc::new(Examined {
            footprint,
            statements,
            is_cache_write: false,
        })))
    }

    /// Describes a call that [only fills a cache](Self::is_cache_write).
    pub fn of_cache_write(footprint: Footprint) -> Self {
        Self(Some(Arc::new(Examined {
            footprint,
            statements: Vec::new(),
            is_cache_write: true,
        })))
    }

    /// Returns whether the call sets keys whatever they hold, and lets them expire within
    /// [`MAX_CACHE_LIFETIME`](crate::state::MAX_CACHE_LIFETIME).
    pub fn is_cache_write(&self) -> bool {
        self.0
            .as_ref()
            .is_some_and(|examined| examined.is_cache_write)
    }

    pub fn footprint(&self) -> &Footprint {
        let examined = self.0.as_ref();
        examined.map_or(&Footprint::Unknown, |examined| &examined.footprint)
    }

    /// Returns the statements of an SQL call. For a commit, these are the writes that it commits.
    pub fn statements(&self) -> &[StatementFacts] {
        self.0.as_ref().map_or(&[], |examined| &examined.statements)
    }

    /// Returns whether any statement calls a function that may write.
    pub fn calls_function(&self) -> bool {
        let mut statements = self.statements().iter();
        statements.any(|statement| statement.calls_function)
    }

    /// Returns whether any statement inserts rows.
    pub fn inserts(&self) -> bool {
        let mut statements = self.statements().iter();
        statements.any(|statement| statement.inserted.is_some())
    }

    pub(super) fn is_missing(&self) -> bool {
        self.0.is_none()
    }

    /// Changes the names of tables, keys and paths, to follow a change of the signature.
    pub(super) fn rename(&mut self, rename: &impl Fn(&str) -> String) {
        let Some(examined) = self.0.as_mut().map(Arc::make_mut) else {
            return;
        };
        examined.footprint.rename(rename);
        for statement in &mut examined.statements {
            let names = statement.sources.iter_mut().chain(&mut statement.joined);
            for name in names.chain(&mut statement.first_selected) {
                *name = rename(name);
            }
            let updated = std::mem::take(&mut statement.updated).into_iter();
            statement.updated = updated
                .map(|(table, columns)| (rename(&table), columns))
                .collect();
        }
    }
}

impl From<Footprint> for Facts {
    fn from(footprint: Footprint) -> Self {
        Self::new(footprint, Vec::new())
    }
}

impl PartialEq for Facts {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Facts {}

impl PartialOrd for Facts {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Facts {
    fn cmp(&self, _: &Self) -> Ordering {
        Ordering::Equal
    }
}

impl Hash for Facts {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl Serialize for Facts {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.as_deref().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Facts {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self(Option::deserialize(deserializer)?.map(Arc::new)))
    }
}

/// What one SQL statement says. Unlike a [`Footprint`], this does not look behind views or triggers.
/// All names are in lower case.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub struct StatementFacts {
    /// Identifies the normalized statement, for example among those of a commit.
    pub digest: u32,
    pub verb: Verb,
    /// Whether the statement can make a durable change by itself.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub may_write: bool,
    /// Whether it is a query or a `call` that runs code which may write.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub calls_function: bool,
    /// Whether it locks rows or tables and changes none, as `select … for update` does.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub locks: bool,
    /// Whether it may add or subtract.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_arithmetic: bool,
    /// The tables and functions that it changes or selects from, with their schema if it names one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub sources: Vec<String>,
    /// The tables that it joins to those.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub joined: Vec<String>,
    /// The name with which a `select` starts, such as `app.add_job` in `select app.add_job (?)`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_selected: Option<String>,
    /// The columns that an `update` assigns to, for each table without its schema.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub updated: BTreeMap<String, BTreeSet<String>>,
    /// The words of its conditions and its order, which include the columns that choose its rows.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub filters: BTreeSet<String>,
    /// The columns that an `insert` may set, even inside a `with` clause.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub inserted: Option<Columns>,
}

impl StatementFacts {
    /// Returns the tables that the statement names, without their schema.
    pub fn tables(&self) -> impl Iterator<Item = &str> {
        let names = self.sources.iter().chain(&self.joined);
        names.filter_map(|name| name.rsplit('.').next())
    }

    /// Returns whether the statement has an `update` that assigns to `column`. `table` has no schema.
    pub fn updates(&self, table: &str, column: &str) -> bool {
        let columns = self.updated.get(table);
        columns.is_some_and(|columns| columns.contains(column))
    }
}

/// The kind of a statement, according to its first words.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verb {
    Insert,
    Delete,
    /// It begins, commits or rolls back a transaction.
    Transaction,
    /// It sets or releases a savepoint, or rolls back to one.
    Savepoint,
    /// It creates, alters or drops an object.
    Definition,
    #[default]
    Other,
}

/// Some columns of a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Columns {
    All,
    Named(BTreeSet<String>),
}

impl Columns {
    pub fn contains(&self, column: &str) -> bool {
        match self {
            Self::All => true,
            Self::Named(names) => names.contains(column),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::Catalog;
    use crate::normalized::{NormalizedCall, Signature};

    fn examined(sql: &str) -> NormalizedCall {
        NormalizedCall {
            facts: Catalog::default().examine(sql),
            ..NormalizedCall::new("database".into(), Signature::Statements(sql.to_owned()))
        }
    }

    #[test]
    fn facts_are_saved_but_do_not_identify_a_call() {
        let call = examined("update a set x = ?");
        let bare = NormalizedCall::new(call.dependency.clone(), call.signature.clone());
        assert_eq!(call, bare);
        assert_eq!(*bare.facts.footprint(), Footprint::Unknown);
        assert!(!serde_json::to_string(&bare).unwrap().contains("facts"));
        let json = serde_json::to_string(&call).unwrap();
        let read: NormalizedCall = serde_json::from_str(&json).unwrap();
        assert_eq!(read.facts.footprint(), call.facts.footprint());
        assert_eq!(read.facts.statements(), call.facts.statements());
    }

    #[test]
    fn generated_names_overlap_once_they_are_generalized() {
        let general = |sql| examined(sql).generalized().facts;
        let write = general("insert into events_702002 values (?)");
        let read = general("select ? from events_702003");
        assert!(write.footprint().overlaps(read.footprint()));
    }
}
