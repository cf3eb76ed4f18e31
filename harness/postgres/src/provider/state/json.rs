//! Parses the output of `row_to_json` without rounding numbers.

use std::collections::BTreeMap;

use rehearsal_core::state::{Record, number};
use serde_json::Value;
use serde_json::value::RawValue;

/// Values that are nested more deeply are kept as text.
const MAX_DEPTH: usize = 64;

pub(super) fn record(row: &str) -> Record {
    match parse(row, 0) {
        Value::Object(fields) => Record {
            fields,
            expires_in: None,
        },
        other => Record::new([("row", other)]),
    }
}

fn parse(json: &str, depth: usize) -> Value {
    let nested = |raw: &RawValue| parse(raw.get(), depth + 1);
    let parsed = match json.as_bytes().first() {
        _ if depth > MAX_DEPTH => return json.into(),
        Some(b'{') => serde_json::from_str::<BTreeMap<String, &RawValue>>(json)
            .map(|object| (object.into_iter().map(|(name, raw)| (name, nested(raw)))).collect()),
        Some(b'[') => serde_json::from_str::<Vec<&RawValue>>(json)
            .map(|array| array.into_iter().map(nested).collect()),
        Some(b'-' | b'0'..=b'9') => Ok(number(json)),
        _ => serde_json::from_str(json),
    };
    parsed.unwrap_or_else(|_| json.into())
}
