//! Tracks the session state that determines which table a name refers to: the temporary tables and
//! the search path. Writes to a temporary table do not count as durable, because no other session
//! can see that table.

use std::collections::BTreeSet;

use rehearsal_core::sql::NameScope;

/// The temporary tables and the search path of a session.
#[derive(Clone, Debug, Default)]
pub(super) struct TableNames {
    temporary: BTreeSet<String>,
    /// The temporary tables that are dropped on commit.
    until_commit: BTreeSet<String>,
    /// The first schema in the search path, or `None` if the session uses the default search path.
    schema: Option<String>,
    /// The value of `schema` at the start of the session.
    initial_schema: Option<String>,
    /// The value that `schema` had before a `SET LOCAL`. This value is restored when the
    /// transaction ends.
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

    /// Handles a commit. Forgets the tables that were created with `ON COMMIT DROP`, and undoes any
    /// `SET LOCAL` of the search path.
    pub(super) fn commit(&mut self) {
        for name in std::mem::take(&mut self.until_commit) {
            self.temporary.remove(&name);
        }
        if let Some(SavedSchema(schema)) = self.after_commit.take() {
            self.schema = schema;
        }
    }
}
