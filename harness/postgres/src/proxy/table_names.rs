//! Resolves table names within a session. Temporary tables are private to the session, so writes to
//! them do not count as durable. Unqualified names are resolved through the search path.

use std::collections::BTreeSet;

use rehearsal_core::sql::NameScope;

/// The temporary tables and the search path of a session.
#[derive(Clone, Debug, Default)]
pub(super) struct TableNames {
    temporary: BTreeSet<String>,
    /// The temporary tables that are dropped on commit.
    until_commit: BTreeSet<String>,
    /// The first schema in the search path, if the session chose one.
    schema: Option<String>,
    /// The value of `schema` at the start of the session.
    initial_schema: Option<String>,
    /// The value of `schema` before a `SET LOCAL`. It is restored when the transaction ends.
    after_commit: Option<SavedSchema>,
}

/// A saved value of `schema`.
#[derive(Clone, Debug, PartialEq, Eq)]
struct SavedSchema(Option<String>);

impl TableNames {
    /// Sets the schema at the start of the session.
    pub(super) fn begin(&mut self, schema: Option<String>) {
        self.schema.clone_from(&schema);
        self.initial_schema = schema;
    }

    /// Returns the data needed to resolve table names in this session. Returns `None` if the
    /// session has no temporary tables and uses the default search path.
    pub(super) fn resolution(&self) -> Option<NameScope<'_>> {
        if self.temporary.is_empty() && self.schema.is_none() {
            return None;
        }
        Some(NameScope {
            temporary: Some(&self.temporary),
            schema: self.schema.as_deref(),
        })
    }

    pub(super) fn create(&mut self, name: &str, until_commit: bool) {
        self.temporary.insert(name.to_owned());
        if until_commit {
            self.until_commit.insert(name.to_owned());
        }
    }

    pub(super) fn drop(&mut self, tables: &[String]) {
        for table in tables {
            let name = table.strip_prefix("pg_temp.").unwrap_or(table);
            self.temporary.remove(name);
            self.until_commit.remove(name);
        }
    }

    pub(super) fn discard_temporary(&mut self) {
        self.temporary.clear();
        self.until_commit.clear();
    }

    pub(super) fn set_schema(&mut self, schema: Option<String>, until_commit: bool) {
        if until_commit {
            self.after_commit
                .get_or_insert_with(|| SavedSchema(self.schema.clone()));
        } else {
            self.after_commit = None;
        }
        self.schema = schema;
    }

    pub(super) fn reset_schema(&mut self) {
        self.set_schema(self.initial_schema.clone(), false);
    }

    /// Drops the tables and settings that last only until commit.
    pub(super) fn commit(&mut self) {
        for name in std::mem::take(&mut self.until_commit) {
            self.temporary.remove(&name);
        }
        if let Some(SavedSchema(schema)) = self.after_commit.take() {
            self.schema = schema;
        }
    }
}
