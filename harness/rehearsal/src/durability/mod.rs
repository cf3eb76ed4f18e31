//! Compares the expected and actual contents of a *store*, which is a table, a service or a queue.

mod mask;

use std::collections::BTreeSet;

use serde_json::{Map, Value};

use self::mask::Mask;
use rehearsal_engine::rehearsal::{DurableState, Row, Write};
use rehearsal_manifest::Manifest;

/// The word to write in a step's table when no rows or writes are expected.
pub(crate) const NOTHING: &str = "nothing";

/// The expected contents of one table, service or queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ExpectedState {
    store: Store,
    lines: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Store {
    /// A table name and the columns to compare. Only rows that refer to a message are compared.
    Table(String, BTreeSet<String>),
    /// A table name and the columns to compare. All rows are compared.
    WholeTable(String, BTreeSet<String>),
    Service(String),
    Queue(String),
}

impl ExpectedState {
    /// Creates an expectation for a store such as `table parcels`, `service partner` or `queue
    /// queue/jobs`.
    ///
    /// # Errors
    /// Fails if `store` is malformed, or if [`Self::add`] rejects `line`.
    pub(crate) fn new(store: &str, line: Option<&str>) -> Result<Self, String> {
        let store = match store.split_once(' ') {
            Some(("table", name)) => Store::Table(name.trim().to_owned(), BTreeSet::new()),
            Some(("whole", rest)) if let Some(name) = rest.strip_prefix("table ") => {
                Store::WholeTable(name.trim().to_owned(), BTreeSet::new())
            }
            Some(("service", name)) => Store::Service(name.trim().to_owned()),
            Some(("queue", name)) => Store::Queue(name.trim().to_owned()),
            _ => {
                return Err(format!(
                    "invalid store `{store}`: expected `table NAME`, `whole table NAME`, \
                     `service NAME` or `queue DEPENDENCY/QUEUE`"
                ));
            }
        };
        let mut expectation = Self {
            store,
            lines: Vec::new(),
        };
        expectation.add(line)?;
        Ok(expectation)
    }

    /// Checks that the manifest defines the service or queue. Tables are checked at run time.
    ///
    /// # Errors
    /// Fails if the name is unknown.
    pub(crate) fn check(&self, manifest: &Manifest) -> Result<(), String> {
        let (kind, name, known): (_, _, Vec<String>) = match &self.store {
            Store::Table(..) | Store::WholeTable(..) => return Ok(()),
            Store::Service(name) => {
                let services = manifest
                    .dependencies
                    .iter()
                    .filter(|(_, it)| !it.routes().is_empty());
                (
                    "service with routes",
                    name,
                    services.map(|(name, _)| name.to_string()).collect(),
                )
            }
            Store::Queue(name) => (
                "queue",
                name,
                manifest
                    .queues()
                    .map(|(dependency, queue)| format!("{dependency}/{queue}"))
                    .collect(),
            ),
        };
        if known.contains(name) {
            Ok(())
        } else {
            Err(unknown_name(kind, name, known.iter()))
        }
    }

    /// Returns whether this expectation is for the named store.
    pub(crate) fn is_for(&self, store: &str) -> bool {
        self.store() == store
    }

    /// Adds an expected row, write or message count.
    ///
    /// # Errors
    /// Fails if the line is not valid for this store.
    pub(crate) fn add(&mut self, line: Option<&str>) -> Result<(), String> {
        let Some(line) = line else { return Ok(()) };
        let line = match &mut self.store {
            Store::Table(_, columns) | Store::WholeTable(_, columns) => {
                let row: Map<String, Value> = serde_json::from_str(line).map_err(|error| {
                    format!("invalid row `{line}`: expected a JSON object ({error})")
                })?;
                let row_columns: BTreeSet<String> = row.keys().cloned().collect();
                if !columns.is_empty() && *columns != row_columns {
                    return Err(format!(
                        "row `{line}` must have the same columns as the previous row"
                    ));
                }
                *columns = row_columns;
                Value::Object(row).to_string()
            }
            Store::Queue(_) => {
                let count: u32 = line
                    .parse()
                    .map_err(|_| format!("invalid message count `{line}`"))?;
                count.to_string()
            }
            Store::Service(_) => line.to_owned(),
        };
        self.lines.push(line);
        Ok(())
    }

    /// Returns the store's name as written in a feature file.
    pub(crate) fn store(&self) -> String {
        match &self.store {
            Store::Table(name, _) => format!("table {name}"),
            Store::WholeTable(name, _) => format!("whole table {name}"),
            Store::Service(name) => format!("service {name}"),
            Store::Queue(name) => format!("queue {name}"),
        }
    }

    /// Returns the expected contents as text.
    pub(crate) fn expected(&self) -> String {
        join_sorted(self.lines.clone())
    }

    /// Returns the actual contents in the same format as [`Self::expected`].
    ///
    /// # Errors
    /// Fails if the table, a column or the queue does not exist.
    pub(crate) fn actual(&self, durable: &DurableState) -> Result<String, String> {
        match &self.store {
            Store::Table(name, columns) | Store::WholeTable(name, columns) => {
                if !durable.tables.contains(name) {
                    return Err(unknown_name("table", name, durable.tables.iter()));
                }
                let any = rows(durable, name, true).into_iter().next();
                if let Some(known) = any.map(|row| &row.columns)
                    && let Some(column) = columns.iter().find(|column| !known.contains_key(*column))
                {
                    return Err(unknown_name("column", column, known.keys()));
                }
                let rows = rows(durable, name, matches!(self.store, Store::WholeTable(..)));
                let expected_rows = self
                    .lines
                    .iter()
                    .filter_map(|line| serde_json::from_str(line).ok());
                let mask = if columns.is_empty() {
                    Mask::Exact
                } else {
                    Mask::from_expected(&expected_rows.collect::<Vec<_>>())
                };
                Ok(join_sorted(mask.lines(&values(&rows))))
            }
            Store::Service(name) => Ok(join_sorted(writes(durable, name))),
            Store::Queue(name) => match durable.queues.get(name) {
                Some(count) => Ok(count.to_string()),
                None => Err(unknown_name("queue", name, durable.queues.keys())),
            },
        }
    }
}

fn unknown_name<'k>(kind: &str, name: &str, known: impl Iterator<Item = &'k String>) -> String {
    let known: Vec<&str> = known.map(String::as_str).collect();
    format!("unknown {kind} `{name}`; available: {}", known.join(", "))
}

/// Sorts and joins lines.
fn join_sorted(mut lines: Vec<String>) -> String {
    lines.sort_unstable();
    if lines.is_empty() {
        return NOTHING.to_owned();
    }
    lines.join("\n")
}

/// Returns the rows of a table that contain a message ID, or all of its rows if `whole` is set.
fn rows<'d>(durable: &'d DurableState, table: &str, whole: bool) -> Vec<&'d Row> {
    let uncorrelated = if whole { &durable.other_rows[..] } else { &[] };
    let rows = durable.rows.iter().chain(uncorrelated);
    rows.filter(|row| row.table == table).collect()
}

/// Converts rows to JSON objects.
fn values(rows: &[&Row]) -> Vec<Value> {
    let member = |(name, text): (&String, &String)| {
        (
            name.clone(),
            serde_json::from_str::<Value>(text).unwrap_or_else(|_| text.as_str().into()),
        )
    };
    rows.iter()
        .map(|row| row.columns.iter().map(member).collect())
        .collect()
}

/// Returns one line for each write to `service`.
fn writes(durable: &DurableState, service: &str) -> Vec<String> {
    let writes = durable.writes.iter();
    let service_writes = writes.filter(|write| write.service.as_str() == service);
    service_writes.map(describe_write).collect()
}

fn describe_write(write: &Write) -> String {
    match &write.message {
        Some(message) => format!("{} of {message}", write.request),
        None => write.request.clone(),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use rehearsal_engine::rehearsal::Row;

    fn durable() -> DurableState {
        let columns = [("id", "\"<M1>\""), ("state", "\"sent\""), ("at", "17")];
        let columns: BTreeMap<String, String> = columns
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect();
        DurableState {
            rows: vec![Row {
                table: "parcels".to_owned(),
                columns,
                messages: BTreeSet::from(["M1".into()]),
            }],
            other_rows: Vec::new(),
            writes: Vec::new(),
            queues: BTreeMap::from([("queue/jobs".to_owned(), 2)]),
            tables: BTreeSet::from(["parcels".to_owned()]),
        }
    }

    fn matches(store: &str, line: Option<&str>) -> bool {
        let expectation = ExpectedState::new(store, line).unwrap();
        expectation.actual(&durable()).unwrap() == expectation.expected()
    }

    #[test]
    fn compares_only_listed_columns() {
        assert!(matches(
            "table parcels",
            Some(r#"{"state":"sent", "id":"<M1>"}"#)
        ));
        assert!(!matches(
            "table parcels",
            Some(r#"{"state":"new","id":"<M1>"}"#)
        ));
        assert!(!matches("table parcels", None));
    }

    #[test]
    fn writes_and_queues_are_counted() {
        assert!(matches("service partner", None));
        assert!(!matches("service partner", Some("POST /labels of M1")));
        assert!(matches("queue queue/jobs", Some("2")));
        assert!(!matches("queue queue/jobs", Some("0")));
    }

    #[test]
    fn rejects_invalid_expectations() {
        assert!(ExpectedState::new("parcels", None).is_err());
        assert!(ExpectedState::new("table parcels", Some("sent")).is_err());
        assert!(ExpectedState::new("queue queue/jobs", Some("many")).is_err());
        let misspelled = ExpectedState::new("service partnr", None).unwrap();
        assert!(
            misspelled
                .check(&rehearsal_checker::check::story::MANIFEST)
                .is_err()
        );
        let misspelled = ExpectedState::new("table parcels", Some(r#"{"stat":null}"#)).unwrap();
        assert!(
            misspelled
                .actual(&durable())
                .unwrap_err()
                .contains("`stat`")
        );
        let missing_table = ExpectedState::new("table nowhere", None).unwrap();
        assert!(
            missing_table
                .actual(&durable())
                .unwrap_err()
                .contains("available: parcels")
        );
    }
}
