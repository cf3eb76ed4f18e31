//! What a feature expects to be durable at one place, and what is there.

mod mask;

use std::collections::BTreeSet;

use serde_json::{Map, Value};

pub use self::mask::Mask;
pub use self::mask::without_secrets;
use rehearsal_core::ids::MessageName;
use rehearsal_engine::rehearsal::{Durable, Row, Write};
use rehearsal_manifest::Manifest;

/// What stands in a table where nothing should be.
pub const NOTHING: &str = "nothing";

/// All that should be durable at one place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Durability {
    place: Store,
    lines: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Store {
    /// Rows of a table, by these columns.
    Table(String, BTreeSet<String>),
    /// The same, with the rows that name no message.
    WholeTable(String, BTreeSet<String>),
    Service(String),
    Queue(String),
}

impl Durability {
    /// What is expected at a place: `table parcels`, `service partner`, `queue queue/jobs`.
    ///
    /// # Errors
    /// When it is no place, or the line is nothing that could be there.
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
                    "`{place}` is no place; write `table NAME`, `whole table NAME`, `service NAME` or `queue DEPENDENCY/QUEUE`"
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

    /// Whether the manifest has its service or queue. Tables are known once a database is there.
    ///
    /// # Errors
    /// When it has not.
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

    /// Whether it is about this place.
    pub fn is_at(&self, place: &str) -> bool {
        self.place() == place
    }

    /// Expects one thing more.
    ///
    /// # Errors
    /// When it is nothing that could be there.
    pub fn add(&mut self, line: Option<&str>) -> Result<(), String> {
        let Some(line) = line else { return Ok(()) };
        let line = match &mut self.place {
            Store::Table(_, columns) | Store::WholeTable(_, columns) => {
                let row: Map<String, Value> = serde_json::from_str(line)
                    .map_err(|error| format!("`{line}` is no row in JSON: {error}"))?;
                let own: BTreeSet<String> = row.keys().cloned().collect();
                if !columns.is_empty() && *columns != own {
                    return Err(format!("`{line}` has other columns than the row before it"));
                }
                *columns = own;
                Value::Object(row).to_string()
            }
            Store::Queue(_) => {
                let count: u32 = line
                    .parse()
                    .map_err(|_| format!("`{line}` is no number of messages"))?;
                count.to_string()
            }
            Store::Service(_) => line.to_owned(),
        };
        self.lines.push(line);
        Ok(())
    }

    /// The place as it is written.
    pub fn place(&self) -> String {
        match &self.place {
            Store::Table(name, _) => format!("table {name}"),
            Store::WholeTable(name, _) => format!("whole table {name}"),
            Store::Service(name) => format!("service {name}"),
            Store::Queue(name) => format!("queue {name}"),
        }
    }

    /// What should be there.
    pub fn expected(&self) -> String {
        told(self.lines.clone())
    }

    /// What is there.
    ///
    /// # Errors
    /// When there is no such place.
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
    format!("there is no {what} `{name}`; known: {}", known.join(", "))
}

/// Lines in an order of their own.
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

/// Rows as JSON objects.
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

/// The writes of a service as lines.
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
                .contains("no column `stat`")
        );
        let nowhere = Durability::new("table nowhere", None).unwrap();
        assert!(
            nowhere
                .seen(&durable())
                .unwrap_err()
                .contains("known: parcels")
        );
    }
}
