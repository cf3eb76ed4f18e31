//! An AMQP message with its body, headers and properties.

use std::hash::{DefaultHasher, Hash, Hasher};

use bytes::Bytes;
use rehearsal_core::state::{Record, text};
use rehearsal_proxy::call::Item;

use super::field::{FieldReader, Table, Writer};

/// The names of the message properties, in the order of their bits in the property flags. The first
/// name corresponds to the highest bit.
const PROPERTIES: [&str; 13] = [
    "content_type",
    "content_encoding",
    "headers",
    "delivery_mode",
    "priority",
    "correlation_id",
    "reply_to",
    "expiration",
    "message_id",
    "timestamp",
    "type",
    "user_id",
    "app_id",
];

/// Fields that a broker may add to a message or remove from it. A broker may also change any header
/// that starts with `x-`.
const UNSTABLE_FIELDS: [&str; 4] = ["expiration", "CC", "BCC", "timestamp_in_ms"];

#[derive(Debug, PartialEq)]
pub(super) struct AmqpMessage {
    pub(super) body: Bytes,
    /// The headers and the string properties.
    pub(super) fields: Table,
    /// The raw property flags and values.
    pub(super) properties: Bytes,
}

impl AmqpMessage {
    pub(super) fn new(properties: &[u8], body: Bytes) -> Self {
        // Copy the bytes. A slice would keep the whole read buffer in memory for as long as the
        // message exists.
        let properties = Bytes::copy_from_slice(properties);
        let fields = fields(FieldReader(properties.clone())).unwrap_or_default();
        Self {
            body,
            fields,
            properties,
        }
    }

    /// Creates a persistent JSON message for the harness to publish.
    pub(super) fn json(body: &str) -> Self {
        let properties = Writer::default().u16(0x9000).name("application/json").u8(2);
        Self::new(&properties.0, body.to_owned().into())
    }

    /// Returns a hash that identifies the message. The harness needs this hash because AMQP brokers
    /// do not assign message IDs. The hash is the same when the message is published and when it is
    /// delivered.
    pub(super) fn fingerprint(&self) -> u64 {
        let mut stable: Vec<_> = self.stable_fields().collect();
        stable.sort();
        let mut hasher = DefaultHasher::new();
        (&self.body, stable).hash(&mut hasher);
        hasher.finish()
    }

    /// Returns the headers and properties that a broker leaves as they are.
    fn stable_fields(&self) -> impl Iterator<Item = &(Bytes, Bytes)> {
        self.fields.iter().filter(|(name, _)| {
            !name.starts_with(b"x-") && !UNSTABLE_FIELDS.iter().any(|unstable| name == unstable)
        })
    }

    pub(super) fn to_record(&self) -> Record {
        let headers = self.stable_fields();
        Record::message(Some(text(&self.body)))
            .with_headers(headers.map(|(name, value)| (text(name), text(value))))
    }

    pub(super) fn item(&self, queue: &str, message_id: &str) -> Item {
        Item {
            queue: queue.to_owned(),
            message_id: message_id.to_owned(),
            body: self.body.clone(),
            fields: self.fields.clone(),
            entry_id: None,
        }
    }
}

fn fields(mut reader: FieldReader) -> Option<Table> {
    let flags = reader.u16()?;
    let mut fields = Table::new();
    for (position, name) in PROPERTIES.into_iter().enumerate() {
        match name {
            _ if flags & (0x8000 >> position) == 0 => {}
            "headers" => fields.extend(reader.table()?),
            "delivery_mode" | "priority" => _ = reader.u8()?,
            "timestamp" => _ = reader.u64()?,
            _ => fields.push((name.into(), reader.short_string()?)),
        }
    }
    Some(fields)
}
