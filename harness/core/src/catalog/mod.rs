//! Computes the footprint of SQL statements, including the tables that they do not name.
//!
//! Views, triggers, rules, policies, defaults and cascading foreign keys all work alike here. Each is
//! a *hook*: code that the server runs for an operation on a table. The footprint of a statement
//! covers every hook and routine that it can reach.
//!
//! Schemas and overloads are ignored, so objects with the same name count as one. A function that the
//! catalog lacks is built in, and uses no table.

mod references;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use self::references::{
    Operation, References, defined_object, is_among, partitioned_table, qualified_name, unqualified,
};
use crate::footprint::Footprint;
use crate::normalized::tokenize::{tokens, word};
use crate::normalized::{Facts, StatementFacts, Verb, calls_function};
use crate::sql::{may_write, updated_columns};

/// Statements that count as writes, but change no table.
const MAINTENANCE: &str = "analyze checkpoint notify vacuum";
/// Built-in functions that run a query from a string, or read a table by its name.
const DYNAMIC_FUNCTIONS: &str = "query_to_xml table_to_xml ts_stat";
/// The state outside of tables, and the built-in functions with which a query can use it.
const OTHER_STATE: [(&str, &str); 3] = [
    ("(sequences)", "nextval setval"),
    ("(locks)", "get_lock is_free_lock is_used_lock release_lock"),
    (
        "(large objects)",
        "lo_creat lo_create lo_from_bytea lo_get lo_open lo_put lo_unlink loread lowrite",
    ),
];

/// The objects of a database that can make a statement use a table that it does not name.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    views: BTreeMap<String, Vec<Code>>,
    routines: BTreeMap<String, Vec<Code>>,
    hooks: BTreeMap<String, Vec<Hook>>,
    /// The table to which each partition belongs.
    parents: BTreeMap<String, String>,
    /// The names of the triggers, rules and policies.
    hook_names: BTreeSet<String>,
    is_stale: bool,
}

/// SQL text, or `None` if the code is in another language or cannot be read.
type Code = Option<String>;

#[derive(Clone, Debug)]
struct Hook {
    operation: Operation,
    /// An update runs the code only if it assigns to one of these. Empty means any column.
    columns: Vec<String>,
    code: Code,
}

/// One object, as a database's query for its catalog returns it.
#[derive(Clone, Debug, Default)]
pub struct CatalogRow {
    /// `view`, `routine`, `partition`, or the operation that runs a hook: `select`, `insert`,
    /// `update`, `delete`, `truncate` or `refresh`.
    pub kind: String,
    /// The name of the object, without schema or quotes.
    pub name: String,
    /// The table of a hook, or the parent of a partition.
    pub table: String,
    /// For an `update`, the columns that run the hook, separated by commas. Empty means all.
    pub columns: String,
    /// The code with standard quotes. It is empty if it is not available as SQL.
    pub code: String,
}

impl From<[String; 5]> for CatalogRow {
    fn from([kind, name, table, columns, code]: [String; 5]) -> Self {
        Self {
            kind,
            name,
            table,
            columns,
            code,
        }
    }
}

impl FromIterator<CatalogRow> for Catalog {
    fn from_iter<I: IntoIterator<Item = CatalogRow>>(rows: I) -> Self {
        let mut catalog = Self::default();
        for row in rows {
            catalog.add(row);
        }
        catalog
    }
}

impl Catalog {
    fn add(&mut self, row: CatalogRow) {
        let name = word(&row.name);
        let code = Some(row.code).filter(|code| !code.is_empty());
        let operation = match row.kind.as_str() {
            "view" => return self.views.entry(name).or_default().push(code),
            "routine" => return self.routines.entry(name).or_default().push(code),
            "partition" => return self.add_partition(&name, &word(&row.table)),
            "select" => Operation::Select,
            "insert" => Operation::Insert,
            "update" => Operation::Update,
            "delete" => Operation::Delete,
            "truncate" => Operation::Truncate,
            "refresh" => Operation::Refresh,
            _ => return,
        };
        self.hook_names.insert(name);
        self.hooks.entry(word(&row.table)).or_default().push(Hook {
            operation,
            columns: row.columns.split_terminator(',').map(word).collect(),
            code,
        });
    }

    /// Joining the roots prevents cycles, and handles a table with several parents.
    fn add_partition(&mut self, partition: &str, parent: &str) {
        let [partition, parent] = [partition, parent].map(|name| self.root(name).to_owned());
        if partition != parent {
            self.parents.insert(partition, parent);
        }
    }

    /// Returns the name that stands for a table and all its partitions.
    fn root<'a>(&'a self, mut table: &'a str) -> &'a str {
        while let Some(parent) = self.parents.get(table) {
            table = parent;
        }
        table
    }

    /// Returns whether a statement may have changed the schema since the catalog was read.
    pub fn is_stale(&self) -> bool {
        self.is_stale
    }

    /// Takes note of the objects that normalized statements create. Their code is unknown until the
    /// catalog is read again. Returns whether footprints may have changed.
    ///
    /// A known object keeps its code, because a process often repeats its DDL at every start.
    pub fn observe(&mut self, sql: &str) -> bool {
        let mut has_changed = false;
        for statement in sql.split("; ") {
            let tokens = tokens(statement);
            let words: Vec<&str> = tokens.iter().map(String::as_str).collect();
            let verb = words.first().copied().unwrap_or_default();
            self.is_stale |= is_among(verb, "alter create do drop import rename");
            if verb == "create" {
                has_changed |= self.observe_creation(&words).is_some();
            }
        }
        has_changed
    }

    fn observe_creation(&mut self, words: &[&str]) -> Option<()> {
        let (kind, rest) = defined_object(words)?;
        let name = unqualified(&qualified_name(rest)?).to_owned();
        let unknown = || vec![None];
        match kind {
            "view" if !words.contains(&"materialized") => {
                self.views.entry(name).or_insert_with(unknown);
            }
            "function" | "procedure" => {
                self.routines.entry(name).or_insert_with(unknown);
            }
            "table" => {
                let parent = qualified_name(partitioned_table(rest)?)?;
                self.add_partition(&name, unqualified(&parent));
            }
            "trigger" | "rule" | "policy" if self.hook_names.insert(name.clone()) => {
                let table = References::scan(words).tables.into_iter().next()?;
                let hooks = self.hooks.entry(unqualified(&table.name).to_owned());
                let operations =
                    [Operation::Insert, Operation::Update, Operation::Delete].into_iter();
                let operations = operations.chain((kind == "policy").then_some(Operation::Select));
                hooks.or_default().extend(operations.map(|operation| Hook {
                    operation,
                    columns: Vec::new(),
                    code: None,
                }));
            }
            _ => return None,
        }
        Some(())
    }

    /// Returns the facts of normalized statements that are joined by `; `.
    pub fn examine(&self, sql: &str) -> Facts {
        let mut search = Search::new(self);
        let mut statements = Vec::new();
        let mut is_known = true;
        for statement in sql.split("; ").filter(|statement| !statement.is_empty()) {
            let tokens = tokens(statement);
            let words: Vec<&str> = tokens.iter().map(String::as_str).collect();
            let references = References::scan(&words);
            let facts = describe(statement, &words, &references);
            is_known &= search.add_statement(&words, &facts, references).is_some();
            statements.push(facts);
        }
        let footprint = if is_known {
            search.into_footprint()
        } else {
            Footprint::Unknown
        };
        Facts::new(footprint, statements)
    }
}

/// Collects the tables that statements can reach. Each method returns `None` if it meets unknown code.
struct Search<'c> {
    catalog: &'c Catalog,
    reads: BTreeSet<String>,
    writes: BTreeSet<String>,
    /// The operations that were followed, each with its assigned columns. Triggers can be recursive.
    visited: BTreeSet<(String, Operation, BTreeSet<String>)>,
    called: BTreeSet<String>,
}

impl<'c> Search<'c> {
    fn new(catalog: &'c Catalog) -> Self {
        Self {
            catalog,
            reads: BTreeSet::new(),
            writes: BTreeSet::new(),
            visited: BTreeSet::new(),
            called: BTreeSet::new(),
        }
    }

    fn into_footprint(self) -> Footprint {
        Footprint::Known {
            reads: &self.reads - &self.writes,
            writes: self.writes,
        }
    }

    fn add_statement(
        &mut self,
        words: &[&str],
        facts: &StatementFacts,
        mut references: References,
    ) -> Option<()> {
        if words.first().is_none_or(|verb| is_among(verb, MAINTENANCE)) {
            return Some(());
        }
        if !facts.may_write {
            // A statement such as `prepare` only mentions its write.
            for table in &mut references.tables {
                table.operation = Operation::Select;
            }
            // Inserts into two tables do not conflict merely because both take an ID.
            for (state, functions) in OTHER_STATE {
                if references
                    .functions
                    .iter()
                    .any(|name| is_among(name, functions))
                {
                    self.writes.insert(state.to_owned());
                }
            }
        }
        let mut tables = references.tables.iter();
        let has_target = tables.any(|table| table.operation != Operation::Select);
        if facts.may_write && !has_target && references.procedures.is_empty() {
            return None;
        }
        self.add_references(&references)
    }

    fn add_references(&mut self, references: &References) -> Option<()> {
        let routines = &self.catalog.routines;
        let mut functions = references.functions.iter();
        let mut procedures = references.procedures.iter();
        if references.is_dynamic
            || functions.any(|name| is_among(name, DYNAMIC_FUNCTIONS))
            || procedures.any(|name| !routines.contains_key(name))
        {
            return None;
        }
        for table in &references.tables {
            self.add_operation(
                unqualified(&table.name),
                table.operation,
                &references.assigned,
            )?;
        }
        for name in references.functions.union(&references.procedures) {
            if let Some(overloads) = routines.get(name)
                && self.called.insert(name.clone())
            {
                for code in overloads {
                    self.add_references(&scan(code.as_deref()?))?;
                }
            }
        }
        Some(())
    }

    fn add_operation(
        &mut self,
        table: &str,
        operation: Operation,
        assigned: &BTreeSet<String>,
    ) -> Option<()> {
        let catalog = self.catalog;
        let root = catalog.root(table);
        if !self
            .visited
            .insert((root.to_owned(), operation, assigned.clone()))
        {
            return Some(());
        }
        match operation {
            Operation::Select => self.reads.insert(root.to_owned()),
            _ => self.writes.insert(root.to_owned()),
        };
        if operation == Operation::Define {
            return Some(());
        }
        for code in catalog.views.get(table).into_iter().flatten() {
            // A write to a view goes to one of its tables, where its columns can have other names.
            let mut references = scan(code.as_deref()?);
            references.assigned.clear();
            for table in &mut references.tables {
                table.operation = operation;
            }
            self.add_references(&references)?;
        }
        let family = catalog.hooks.iter();
        let family = family.filter(|(owner, _)| catalog.root(owner) == root);
        for hook in family.flat_map(|(_, hooks)| hooks) {
            let has_column = hook.columns.is_empty()
                || assigned.is_empty()
                || hook.columns.iter().any(|column| assigned.contains(column));
            if hook.operation == operation && has_column {
                self.add_references(&scan(hook.code.as_deref()?))?;
            }
        }
        Some(())
    }
}

fn scan(code: &str) -> References {
    let tokens = tokens(code);
    References::scan(&tokens.iter().map(String::as_str).collect::<Vec<_>>())
}

/// Returns what a normalized statement says.
fn describe(statement: &str, words: &[&str], references: &References) -> StatementFacts {
    let names = |is_joined: bool| {
        let tables = references.tables.iter();
        let tables = tables.filter(|table| table.is_joined == is_joined);
        let names: BTreeSet<&String> = tables.map(|table| &table.name).collect();
        names.into_iter().cloned().collect()
    };
    let updated = references.tables.iter().filter_map(|table| {
        let table = unqualified(&table.name);
        let columns = BTreeSet::from_iter(updated_columns(statement, table));
        (!columns.is_empty()).then(|| (table.to_owned(), columns))
    });
    StatementFacts {
        digest: digest(statement),
        verb: match words {
            ["insert", ..] => Verb::Insert,
            ["delete", ..] => Verb::Delete,
            ["savepoint" | "release", ..] => Verb::Savepoint,
            ["rollback", rest @ ..] if rest.contains(&"to") => Verb::Savepoint,
            ["begin" | "commit" | "rollback"] => Verb::Transaction,
            ["create" | "alter" | "drop", ..] => Verb::Definition,
            _ => Verb::Other,
        },
        may_write: may_write(statement),
        calls_function: calls_function(statement),
        locks: crate::sql::Access::of(statement) == crate::sql::Access::Lock,
        has_arithmetic: statement.contains(['+', '-']),
        sources: names(false),
        joined: names(true),
        first_selected: words.strip_prefix(&["select"]).and_then(qualified_name),
        updated: updated.collect(),
        filters: filters(words),
        inserted: references.inserted.clone(),
    }
}

/// Returns the names from the first condition or order of a statement up to its `returning` clause.
fn filters(words: &[&str]) -> BTreeSet<String> {
    let rest = words
        .iter()
        .skip_while(|word| !["where", "on", "having", "order"].contains(word));
    let names = rest
        .take_while(|word| **word != "returning")
        .map(|word| unqualified(word));
    names
        .filter(|name| name.starts_with(char::is_alphabetic))
        .map(str::to_owned)
        .collect()
}

/// Computes FNV-1a, which is the same in every build. Recordings keep the result.
fn digest(text: &str) -> u32 {
    text.bytes().fold(0x811c_9dc5, |hash, byte| {
        (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)
    })
}
