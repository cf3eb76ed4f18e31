//! Compares the expected contents of a table, service or queue with the durable state.

mod mask;

use std::collections::BTreeSet;

use serde_json::{Map, Value};

pub use self::mask::Mask;
pub use self::mask::without_secrets;
use rehearsal_core::ids::MessageName;
use rehearsal_engine::rehearsal::{Durable, Row, Write};
use rehearsal_manifest::Manifest;

/// The cell value that expects no rows or writes.
pub const NOTHING: &str = "nothing";

/// The expected contents of one table, service or queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Durability {
    place: Store,
    lines: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Store {
    /// The rows that refer to a message, compared by these columns.
    Table(String, BTreeSet<String>),
    /// All rows, compared by these columns.
    WholeTable(String, BTreeSet<String>),
    Service(String),
    Queue(String),
}

impl Durability {
    /// Creates an expectation for a store such as `table parcels`, `service partner` or `queue
    /// queue/jobs`.
    ///
    /// # Errors
    /// Fails if the store is malformed or the line is not valid for it.
    pub fn new(place: &str, line: Option<&str>) -> Result<Self, String> {
        let place = match place.split_once(' ') {
            Some(("table", name)) => Store::Table(name.trim().to_owned(), BTreeSet::new()),
            Some(("whole", rest)) if let Some(name) = rest.strip_prefix("table ") => {
                Store::WholeTable(name.trim().to_owned(), BTreeSet::new())
            }
            Some(("service", name)) => Store::Service(name.trim().to_owned()),
            Some(("queue", name)) => Store::Queue(name.trim().to_owned()),
            _ => {
                return Err(format!(
                    "invalid store `{place}`: expected `table NAME`, `whole table NAME`, \
                     `service NAME` or `queue DEPENDENCY/QUEUE`"
                ));
            }
        };
        let mut durability = Self {
            place,
            lines: Vec::new(),
        };
        durability.add(line)?;
        Ok(durability)
    }

    /// Checks that the manifest defines the service or queue. Tables are checked at run time.
    ///
    /// # Errors
    /// Fails if the name is unknown.
    pub fn check(&self, manifest: &Manifest) -> Result<(), String> {
        let (what, name, known): (_, _, Vec<String>) = match &self.place {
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
                    .map(|(of, queue)| format!("{of}/{queue}"))
                    .collect(),
            ),
        };
        if known.contains(name) {
            Ok(())
        } else {
            Err(unknown(what, name, known.iter()))
        }
    }

    /// Returns whether this expectation is for the named store.
    pub fn is_at(&self, place: &str) -> bool {
        self.place() == place
    }

    /// Adds an expected row, write or message count.
    ///
    /// # Errors
    /// Fails if the line is not valid for this store.
    pub fn add(&mut self, line: Option<&str>) -> Result<(), String> {
        let Some(line) = line else { return Ok(()) };
        let line = match &mut self.place {
            Store::Table(_, columns) | Store::WholeTable(_, columns) => {
                let row: Map<String, Value> = serde_json::from_str(line).map_err(|error| {
                    format!("invalid row `{line}`: expected a JSON object ({error})")
                })?;
                let own: BTreeSet<String> = row.keys().cloned().collect();
                if !columns.is_empty() && *columns != own {
                    return Err(format!(
                        "row `{line}` must have the same columns as the previous row"
                    ));
                }
                *columns = own;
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
    pub fn place(&self) -> String {
        match &self.place {
            Store::Table(name, _) => format!("table {name}"),
            Store::WholeTable(name, _) => format!("whole table {name}"),
            Store::Service(name) => format!("service {name}"),
            Store::Queue(name) => format!("queue {name}"),
        }
    }

    /// Returns the expected contents as text.
    pub fn expected(&self) -> String {
        told(self.lines.clone())
    }

    /// Returns the actual contents in the same format as [`Self::expected`].
    ///
    /// # Errors
    /// Fails if the table, a column or the queue does not exist.
    pub fn seen(&self, durable: &Durable) -> Result<String, String> {
        match &self.place {
            Store::Table(name, columns) | Store::WholeTable(name, columns) => {
                if !durable.tables.contains(name) {
                    return Err(unknown("table", name, durable.tables.iter()));
                }
                let any = rows(durable, name, true).into_iter().next();
                if let Some(known) = any.map(|row| &row.columns)
                    && let Some(column) = columns.iter().find(|column| !known.contains_key(*column))
                {
                    return Err(unknown("column", column, known.keys()));
                }
                let rows = rows(durable, name, matches!(self.place, Store::WholeTable(..)));
                let written = self
                    .lines
                    .iter()
                    .filter_map(|line| serde_json::from_str(line).ok());
                let mask = if columns.is_empty() {
                    Mask::Exact
                } else {
                    Mask::written(&written.collect::<Vec<_>>())
                };
                Ok(told(mask.lines(&values(&rows))))
            }
            Store::Service(name) => Ok(told(writes(durable, name, &[]))),
            Store::Queue(name) => match durable.queues.get(name) {
                Some(count) => Ok(count.to_string()),
                None => Err(unknown("queue", name, durable.queues.keys())),
            },
        }
    }
}

fn unknown<'k>(what: &str, name: &str, known: impl Iterator<Item = &'k String>) -> String {
    let known: Vec<&str> = known.map(String::as_str).collect();
    format!("unknown {what} `{name}`; available: {}", known.join(", "))
}

/// Sorts and joins lines.
fn told(mut lines: Vec<String>) -> String {
    lines.sort_unstable();
    if lines.is_empty() {
        return NOTHING.to_owned();
    }
    lines.join("\n")
}

pub fn rows<'d>(durable: &'d Durable, table: &str, whole: bool) -> Vec<&'d Row> {
    let unnamed = if whole { &durable.unnamed[..] } else { &[] };
    let rows = durable.rows.iter().chain(unnamed);
    rows.filter(|row| row.table == table).collect()
}

/// Converts rows to JSON objects.
pub fn values(rows: &[&Row]) -> Vec<Value> {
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

/// Returns one line for each write to a service, skipping the writes of some messages.
pub fn writes(durable: &Durable, service: &str, excused: &[MessageName]) -> Vec<String> {
    let writes = durable.writes.iter();
    let of_service = writes.filter(|write| write.service.as_str() == service);
    let kept = of_service.filter(|write| {
        let message = write.message.as_ref();
        !message.is_some_and(|message| excused.contains(message))
    });
    kept.map(written).collect()
}

pub(crate) fn written(write: &Write) -> String {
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

    fn durable() -> Durable {
        let columns = [("id", "\"<M1>\""), ("state", "\"sent\""), ("at", "17")];
        let columns: BTreeMap<String, String> = columns
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect();
        Durable {
            rows: vec![Row {
                table: "parcels".to_owned(),
                columns,
                messages: BTreeSet::from(["M1".into()]),
            }],
            unnamed: Vec::new(),
            writes: Vec::new(),
            queues: BTreeMap::from([("queue/jobs".to_owned(), 2)]),
            tables: BTreeSet::from(["parcels".to_owned()]),
        }
    }

    fn agrees(place: &str, line: Option<&str>) -> bool {
        let durability = Durability::new(place, line).unwrap();
        durability.seen(&durable()).unwrap() == durability.expected()
    }

    #[test]
    fn rows_are_compared_by_the_columns_that_are_written() {
        assert!(agrees(
            "table parcels",
            Some(r#"{"state":"sent", "id":"<M1>"}"#)
        ));
        assert!(!agrees(
            "table parcels",
            Some(r#"{"state":"new","id":"<M1>"}"#)
        ));
        assert!(!agrees("table parcels", None));
    }

    #[test]
    fn writes_and_queues_are_counted() {
        assert!(agrees("service partner", None));
        assert!(!agrees("service partner", Some("POST /labels of M1")));
        assert!(agrees("queue queue/jobs", Some("2")));
        assert!(!agrees("queue queue/jobs", Some("0")));
    }

    #[test]
    fn what_makes_no_sense_says_why() {
        assert!(Durability::new("parcels", None).is_err());
        assert!(Durability::new("table parcels", Some("sent")).is_err());
        assert!(Durability::new("queue queue/jobs", Some("many")).is_err());
        let misspelt = Durability::new("service partnr", None).unwrap();
        assert!(
            misspelt
                .check(&rehearsal_checker::judge::story::MANIFEST)
                .is_err()
        );
        let misspelt = Durability::new("table parcels", Some(r#"{"stat":null}"#)).unwrap();
        assert!(
            misspelt
                .seen(&durable())
                .unwrap_err()
                .contains("unknown column `stat`")
        );
        let nowhere = Durability::new("table nowhere", None).unwrap();
        assert!(
            nowhere
                .seen(&durable())
                .unwrap_err()
                .contains("available: parcels")
        );
    }
}
