//! A message: its body, headers and properties.

use std::hash::{DefaultHasher, Hash, Hasher};

use bytes::Bytes;
use rehearsal_proxy::call::Item;

use super::field::{FieldReader, Table, Writer};

/// The properties in the order of their flags, from the highest bit.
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

/// What a broker adds or removes on the way, beside headers that begin with `x-`.
const UNSTABLE: [&str; 4] = ["expiration", "CC", "BCC", "timestamp_in_ms"];

#[derive(Debug, PartialEq)]
pub(super) struct AmqpMessage {
    pub(super) body: Bytes,
    /// Its headers, and its properties that are text.
    pub(super) fields: Table,
    /// Flags and properties as they were sent.
    pub(super) properties: Bytes,
}

impl AmqpMessage {
    pub(super) fn new(properties: &[u8], body: Bytes) -> Self {
        // A copy: a slice would keep the whole read buffer for as long as the message is known.
        let properties = Bytes::copy_from_slice(properties);
        let fields = fields(FieldReader(properties.clone())).unwrap_or_default();
        Self {
            body,
            fields,
            properties,
        }
    }

    /// A persistent message of the harness's own.
    pub(super) fn json(body: &str) -> Self {
        let properties = Writer::default().u16(0x9000).name("application/json").u8(2);
        Self::new(&properties.0, body.to_owned().into())
    }

    /// The same at its publish and at each delivery. AMQP gives a message no id.
    pub(super) fn fingerprint(&self) -> u64 {
        let is_stable = |name: &Bytes| {
            !name.starts_with(b"x-") && !UNSTABLE.iter().any(|unstable| name == unstable)
        };
        let mut stable: Vec<_> = self
            .fields
            .iter()
            .filter(|(name, _)| is_stable(name))
            .collect();
        stable.sort();
        let mut hasher = DefaultHasher::new();
        (&self.body, stable).hash(&mut hasher);
        hasher.finish()
    }

    pub(super) fn item(&self, queue: &str, copy: &str) -> Item {
        Item {
            queue: queue.to_owned(),
            copy: copy.to_owned(),
            text: self.body.clone(),
            fields: self.fields.clone(),
            entry: None,
        }
    }
}

fn fields(mut reader: FieldReader) -> Option<Table> {
    let flags = reader.u16()?;
    let mut fields = Table::new();
    for (place, name) in PROPERTIES.into_iter().enumerate() {
        match name {
            _ if flags & (0x8000 >> place) == 0 => {}
            "headers" => fields.extend(reader.table()?),
            "delivery_mode" | "priority" => _ = reader.u8()?,
            "timestamp" => _ = reader.u64()?,
            _ => fields.push((name.into(), reader.short()?)),
        }
    }
    Some(fields)
}
