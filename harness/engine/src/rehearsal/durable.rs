//! Reads the state that remains after the processes have exited: database rows, writes to external
//! services, and queue lengths.
//!
//! IDs are replaced with message names, so that two rehearsals can be compared.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rehearsal_checker::history::Event;
use rehearsal_core::ids::{DependencyName, MessageName};
use rehearsal_manifest::Manifest;
use rehearsal_proxy::dependency::TableContents;
use serde_json::{Map, Value};

use super::coordinator::Coordinator;
use super::correlation::occurrences::occurrences;
use super::correlation::search::KnownIds;
use super::dependencies::Dependencies;
use super::error::RehearsalError;
use super::resources::Resources;

/// A number with fewer digits than this is not treated as an ID.
const MIN_NUMERIC_ID_LEN: usize = 5;

/// The durable state of a rehearsal.
#[derive(Clone, Debug, Default)]
pub struct DurableState {
    /// The rows that contain the ID of a message.
    pub rows: Vec<Row>,
    /// All other rows, such as account balances, counters, and rows that only refer to another row.
    pub other_rows: Vec<Row>,
    /// The writes that external services performed.
    pub writes: Vec<Write>,
    /// The number of messages in each queue, keyed by `dependency/queue`.
    pub queues: BTreeMap<String, i64>,
    /// The names of all tables, including empty ones.
    pub tables: BTreeSet<String>,
}

/// A row of a table.
#[derive(Clone, Debug)]
pub struct Row {
    /// The table name. It includes the schema, except for `public`. If there are several databases,
    /// it also includes the dependency's name.
    pub table: String,
    /// The JSON value of each column. Each ID is replaced with the name of its message, such as
    /// `<M1>`.
    pub columns: BTreeMap<String, String>,
    /// The messages whose IDs appear in the row.
    pub messages: BTreeSet<MessageName>,
}

/// A write that an external service performed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Write {
    pub service: DependencyName,
    /// The HTTP method and route.
    pub request: String,
    /// The message that caused the write, if known.
    pub message: Option<MessageName>,
}

/// Replaces IDs with the names of their messages.
struct IdReplacer(KnownIds);

impl IdReplacer {
    fn new(ids: Vec<(String, MessageName)>) -> Self {
        Self(ids.into_iter().collect())
    }

    fn message_of(&self, id: &str) -> Option<MessageName> {
        self.0.get(id).cloned()
    }

    fn row(&self, table: &str, row: Map<String, Value>) -> Row {
        let mut messages = BTreeSet::new();
        let columns = row
            .into_iter()
            .map(|(column, value)| {
                (
                    column,
                    self.replace_in_value(value, &mut messages).to_string(),
                )
            })
            .collect();
        Row {
            table: table.to_owned(),
            columns,
            messages,
        }
    }

    /// Replaces the IDs in a value, and adds their messages to `found`.
    fn replace_in_value(&self, value: Value, found: &mut BTreeSet<MessageName>) -> Value {
        match value {
            Value::String(text) => Value::String(self.replace_in_text(&text, found)),
            Value::Number(number) => {
                let digits = number.to_string();
                let known = (digits.len() >= MIN_NUMERIC_ID_LEN)
                    .then(|| self.message_of(&digits))
                    .flatten();
                match known {
                    Some(message) => {
                        let name = format!("<{message}>");
                        found.insert(message);
                        Value::String(name)
                    }
                    None => Value::Number(number),
                }
            }
            Value::Array(items) => {
                let items = items
                    .into_iter()
                    .map(|item| self.replace_in_value(item, found));
                Value::Array(items.collect())
            }
            Value::Object(members) => {
                let members = members
                    .into_iter()
                    .map(|(name, member)| (name, self.replace_in_value(member, found)));
                Value::Object(members.collect())
            }
            other => other,
        }
    }

    /// Replaces the IDs that appear as whole words in a text.
    fn replace_in_text(&self, text: &str, found: &mut BTreeSet<MessageName>) -> String {
        let mut ids: Vec<_> = occurrences(&self.0, text.as_bytes()).into_iter().collect();
        // Replace the longest ID first, because one ID can contain another.
        ids.sort_by_key(|(id, _)| std::cmp::Reverse(id.len()));
        let mut text = text.to_owned();
        for (id, message) in ids {
            let too_short = id.len() < MIN_NUMERIC_ID_LEN && id.chars().all(|c| c.is_ascii_digit());
            if too_short {
                continue;
            }
            let mut from = 0;
            while let Some(at) = text[from..].find(id.as_str()).map(|at| at + from) {
                let end = at + id.len();
                let is_word_char = |c: Option<char>| c.is_some_and(char::is_alphanumeric);
                if is_word_char(text[..at].chars().next_back())
                    || is_word_char(text[end..].chars().next())
                {
                    from = end;
                    continue;
                }
                let name = format!("<{message}>");
                // The name `M1` is itself an ID. Do not replace it again inside a `<M1>` that was
                // inserted earlier.
                if text[..at].ends_with('<') && text[end..].starts_with('>') {
                    from = end;
                    continue;
                }
                text.replace_range(at..end, &name);
                from = at + name.len();
                found.insert(message.clone());
            }
        }
        text
    }
}

/// Reads the durable state of a rehearsal.
pub(super) struct DurableReader {
    manifest: Arc<Manifest>,
    coordinator: Coordinator,
    dependencies: Arc<Dependencies>,
}

impl DurableReader {
    pub(super) fn new(resources: &Resources) -> Self {
        Self {
            manifest: Arc::clone(&resources.manifest),
            coordinator: resources.coordinator.clone(),
            dependencies: Arc::clone(&resources.dependencies),
        }
    }

    pub(super) async fn read(&self) -> Result<DurableState, RehearsalError> {
        let replacer = IdReplacer::new(self.coordinator.messages().ids());
        let mut durable = DurableState {
            writes: self.external_writes(),
            ..DurableState::default()
        };
        let databases = self.dependencies.databases();
        let several = databases.len() > 1;
        for dependency in databases {
            for TableContents { name, rows } in self.dependencies.tables(dependency).await? {
                let table = if several {
                    format!("{dependency}:{name}")
                } else {
                    name
                };
                durable.tables.insert(table.clone());
                let rows = rows.into_iter().map(|row| replacer.row(&table, row));
                let (other_rows, message_rows): (Vec<Row>, Vec<Row>) =
                    rows.partition(|row| row.messages.is_empty());
                durable.rows.extend(message_rows);
                durable.other_rows.extend(other_rows);
            }
        }
        for (name, dependency) in &self.manifest.dependencies {
            for queue in dependency.config.queues() {
                let counts = self.dependencies.counts(name, queue).await?;
                durable
                    .queues
                    .insert(format!("{name}/{queue}"), counts.total());
            }
        }
        Ok(durable)
    }

    fn external_writes(&self) -> Vec<Write> {
        let replacer = IdReplacer::new(self.coordinator.messages().ids());
        let mut writes: Vec<Write> = self.coordinator.history().read(|entries| {
            let performed = entries.iter().filter_map(|entry| match &entry.event {
                Event::Performed {
                    dependency,
                    request,
                    write: true,
                    message,
                    job,
                    ..
                } => {
                    let inferred = job.as_deref().and_then(|job| replacer.message_of(job));
                    Some(Write {
                        service: dependency.clone(),
                        request: self.manifest.normalize_request(dependency, request),
                        message: message.clone().or(inferred),
                    })
                }
                _ => None,
            });
            performed.collect()
        });
        writes.sort();
        writes
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn row(value: Value) -> Row {
        let ids = [
            ("M1", "M1"),
            ("key-of-M1", "M1"),
            ("700001", "M1"),
            ("3", "M2"),
        ];
        let replacer = IdReplacer::new(
            ids.iter()
                .map(|(id, message)| ((*id).to_owned(), MessageName::new(*message)))
                .collect(),
        );
        match value {
            Value::Object(columns) => replacer.row("parcels", columns),
            other => panic!("expected a JSON object, found {other}"),
        }
    }

    #[test]
    fn replaces_ids_with_message_names() {
        let row = row(json!({
            "id": 700_001, "key": "key-of-M1", "note": "for M1, not M10", "tries": 3,
            "body": {"list": ["M1", null]},
        }));
        assert_eq!(row.columns["id"], "\"<M1>\"");
        assert_eq!(row.columns["key"], "\"<M1>\"");
        assert_eq!(row.columns["note"], "\"for <M1>, not M10\"");
        assert_eq!(row.columns["body"], "{\"list\":[\"<M1>\",null]}");
        assert_eq!(row.columns["tries"], "3");
        assert_eq!(row.messages, BTreeSet::from(["M1".into()]));
    }

    #[test]
    fn row_without_id_has_no_messages() {
        assert!(
            row(json!({"tries": 3, "text": "M10", "none": null}))
                .messages
                .is_empty()
        );
    }
}
