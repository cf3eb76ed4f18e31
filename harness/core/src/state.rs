//! The durable state of a deployment, in a form that does not depend on the protocol.

use std::fmt::Write as _;
use std::io::{self, Read};
use std::time::Duration;

use ring::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::redact::redactor;

/// A key that lives longer than this holds data. It is not a cache or a lock.
pub const MAX_CACHE_LIFETIME: Duration = Duration::from_hours(31 * 24);
/// The name of the store with the files of the manifest's directory.
pub const PROJECT: &str = ".";
/// Likewise for the home directory.
pub const HOME: &str = "~";
/// Likewise for `/tmp` and `TMPDIR`.
pub const TEMPORARY: &str = "/tmp";
/// The only line of the record of an empty directory.
pub const EMPTY_DIRECTORY: &str = "(empty directory)";
/// Likewise for `${scratch}`.
pub const SCRATCH: &str = "scratch";
/// The names of the stores of [`StoreKind::Files`].
pub const FILE_STORES: [&str; 4] = [PROJECT, HOME, TEMPORARY, SCRATCH];

/// Returns whether `address` names a file or something in a file, as `./media/a.jpg` does.
pub fn is_file_address(address: &str) -> bool {
    let mut rests = FILE_STORES
        .iter()
        .filter_map(|store| address.strip_prefix(store));
    rests.any(|rest| rest.starts_with('/'))
}

/// Returns the words by which a sentence refers to one of the [`FILE_STORES`].
pub fn describe_file_store(name: &str) -> &str {
    match name {
        PROJECT => "the project",
        HOME => "the home directory",
        other => other,
    }
}

/// The kinds of durable state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StoreKind {
    /// A database table. Each row is a record, with one field per column.
    Table,
    /// The objects of a database or a broker, such as tables, indexes and bindings. A record has
    /// the fields `kind`, `name` and `definition`.
    Schema,
    /// The keys of a Redis server. A record has the fields `key`, `type` and `value`. A string is
    /// one record. A collection has one record per element. The elements of a hash and of a sorted
    /// set also have `field`, which is the field name or the member. For a stream entry, `field` is
    /// its ID. Otherwise it is null. An undeclared consumer group is a record of its stream, whose
    /// `field` is `group:NAME`. A key in database N > 0 has the prefix `dbN:`.
    Keys,
    /// A queue of a message broker. Each message that was not deleted is a record with the fields
    /// `body` and `headers`.
    Queue,
    /// An external service. Each request that had an effect is a record with the fields `method`,
    /// `path`, `query`, `body` and `headers`.
    Requests,
    /// The changed files of one of the [`FILE_STORES`]. Each line of a text file is a record with the
    /// fields `path` and `line`. Any other file is one record, whose `line` is a digest of its contents.
    /// Unusual permissions are an additional record. A record without a `line` only says that a process
    /// has opened the file for writing.
    Files,
    /// An object store. Each object is a record with the fields `path`, which starts with its bucket,
    /// `headers` and `body`. An unfinished upload has the `path` `.uploads`, and the field `object`.
    Objects,
}

/// A collection of records, such as a table.
#[derive(Clone, Debug, PartialEq)]
pub struct Store {
    pub kind: StoreKind,
    /// The name by which `explore.ignore` refers to the store: `table`, `schema.table`,
    /// `dependency/queue`, the name of a Redis or HTTP dependency, `pg_catalog` or one of the
    /// [`FILE_STORES`]. If there are several databases, the names of their stores start with
    /// `dependency:`. The name of a table in an SQLite file starts with the address of that file.
    pub name: String,
    /// The fields that identify a record, such as the columns of the primary key. Empty if records
    /// have no identity.
    pub key: Vec<String>,
    /// The columns of a table, even if it has no rows. Empty for other stores.
    pub columns: Vec<String>,
    /// The records, in the order in which they were written if that is known. For a table, rows
    /// that are unchanged since `prepare` are left out.
    pub records: Vec<Record>,
    /// The rows that `prepare` wrote and that have since been changed or deleted, with their
    /// original values. For files, these are the lines that were there at the start.
    pub removed: Vec<Record>,
}

impl Store {
    /// Creates a store whose records have no identity.
    pub fn new(kind: StoreKind, name: String, records: Vec<Record>) -> Self {
        Self {
            kind,
            name,
            key: Vec::new(),
            columns: Vec::new(),
            records,
            removed: Vec::new(),
        }
    }

    /// Creates a store from records that [`Record::object`] made.
    pub fn schema(name: String, records: Vec<Record>) -> Self {
        Self {
            key: vec!["kind".to_owned(), "name".to_owned()],
            ..Self::new(StoreKind::Schema, name, records)
        }
    }

    /// Creates the store of a queue from records that [`Record::message`] made.
    pub fn queue(name: String, messages: impl IntoIterator<Item = Record>) -> Self {
        Self::new(StoreKind::Queue, name, messages.into_iter().collect())
    }
}

/// A row, a Redis value, a queue message, a request or a line of a file.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Record {
    pub fields: Map<String, Value>,
    /// The remaining lifetime of a Redis key that expires.
    pub expires_in: Option<Duration>,
}

impl Record {
    /// Creates a record of a [`StoreKind::Schema`] store.
    pub fn object(kind: &str, name: &str, definition: &str) -> Self {
        let fields = [("kind", kind), ("name", name), ("definition", definition)];
        Self::new(fields.map(|(field, text)| (field, text.into())))
    }

    /// Creates a record of a [`StoreKind::Queue`] store. An unknown body is `None`.
    pub fn message(body: Option<String>) -> Self {
        Self::new([("body", body.into())])
    }

    /// Adds those `headers` of a request or a message that the application chooses. Only the presence of a
    /// credential or a count is kept, because a retry may renew the first and raise the second.
    #[must_use]
    pub fn with_headers(mut self, headers: impl IntoIterator<Item = (String, String)>) -> Self {
        const TRANSPORT: &str = "accept amz- baggage connection content-length date expect host keep-alive proxy- \
            sentry- trace transfer- user-agent x-amz";
        const RENEWED: &str = "attempt auth cookie key retry signature token";
        let own = headers.into_iter().filter_map(|(name, value)| {
            let name = name.to_ascii_lowercase();
            if TRANSPORT.split(' ').any(|start| name.starts_with(start)) {
                return None;
            }
            redactor().observe_header(&name, &value);
            let is_renewed = RENEWED.split(' ').any(|word| name.contains(word))
                || value.parse::<u8>().is_ok()
                || redactor().text(&value) != *value;
            Some((
                name,
                if is_renewed {
                    "(any)".to_owned()
                } else {
                    value
                },
            ))
        });
        let own: Map<String, Value> = own.map(|(name, value)| (name, value.into())).collect();
        if !own.is_empty() {
            self.fields.insert("headers".to_owned(), own.into());
        }
        self
    }

    pub fn new<const N: usize>(fields: [(&str, Value); N]) -> Self {
        Self {
            fields: (fields
                .into_iter()
                .map(|(name, value)| (name.to_owned(), value)))
            .collect(),
            expires_in: None,
        }
    }
}

/// Converts bytes to text. If they are not valid UTF-8, each invalid byte becomes `\xNN` and each
/// backslash is doubled.
pub fn text(bytes: &[u8]) -> String {
    if let Ok(text) = str::from_utf8(bytes) {
        return text.to_owned();
    }
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        let valid = chunk.valid().replace('\\', r"\\");
        let _ = write!(text, "{valid}{}", chunk.invalid().escape_ascii());
    }
    text
}

/// Converts a decimal number to a JSON number, or to a string if that would round it.
pub fn number(decimal: &str) -> Value {
    let shortest = match decimal.split_once('.') {
        Some((_, fraction)) if !fraction.contains(['e', 'E']) => {
            decimal.trim_end_matches('0').trim_end_matches('.')
        }
        _ => decimal,
    };
    if let Ok(integer) = shortest.parse::<i64>() {
        return integer.into();
    }
    match shortest.parse::<f64>() {
        Ok(float) if float.is_finite() && float.to_string() == shortest => float.into(),
        _ => shortest.into(),
    }
}

/// Returns the text that stands for content that is binary or too large to keep. It includes the
/// size, which can still be compared if the content varies.
pub fn digest(mut content: impl Read) -> io::Result<String> {
    let mut hasher = Context::new(&SHA256);
    let mut buffer = [0; 8192];
    let mut size = 0;
    loop {
        match content.read(&mut buffer)? {
            0 => break,
            length => {
                hasher.update(&buffer[..length]);
                size += length;
            }
        }
    }
    Ok(format!(
        "{size} bytes, sha256:{}",
        crate::text::hex(hasher.finish().as_ref())
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn escapes_only_invalid_text() {
        assert_eq!(text("é\\".as_bytes()), "é\\");
        assert_eq!(text(b"a\\\xff"), r"a\\\xff");
    }

    #[test]
    fn never_rounds_numbers() {
        let numbers = [
            "100",
            "10.00",
            "10.50",
            "0.10000000000000000001",
            "1.5e+30",
            "inf",
        ];
        let expected = json!([100, 10, 10.5, "0.10000000000000000001", "1.5e+30", "inf"]);
        assert_eq!(json!(numbers.map(number)), expected);
    }
}
