//! The `operator show` command.

use std::io::{self, Write};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::{OperatorError, print_json};
use crate::store::Store;
use crate::store::operator::{Record, Rejection};

/// Prints the latest quarantine record for `subject`.
///
/// JSON output contains the record's exact content, encoded as base64. Text output decodes the
/// content as UTF-8 and replaces invalid bytes.
pub(super) async fn show(store: &Store, subject: &str, json: bool) -> Result<(), OperatorError> {
    let Some(record) = store.record(subject).await? else {
        return Err(OperatorError::Rejected {
            subject: subject.to_owned(),
            rejection: Rejection::NotInQuarantine,
        });
    };
    if json {
        return print_json(&to_json(&record));
    }
    let summary = &record.summary;
    let mut out = io::stdout().lock();
    if let Some(job) = summary.job_id {
        writeln!(out, "job         {job}")?;
    }
    writeln!(out, "message     {}", summary.message_id)?;
    writeln!(out, "label       {}", summary.label)?;
    writeln!(
        out,
        "failed      {} attempts, last stage: {}",
        summary.counted,
        or_dash(summary.last_stage.as_deref())
    )?;
    writeln!(out, "cause       {}", or_dash(summary.cause.as_deref()))?;
    writeln!(
        out,
        "resolution  {}",
        or_dash(summary.resolution.as_deref())
    )?;
    writeln!(
        out,
        "diagnostics {}",
        or_dash(record.diagnostics.as_deref())
    )?;
    for attempt in record.attempts.as_array().into_iter().flatten() {
        writeln!(out, "attempt     {}", format_fields(attempt))?;
    }
    for evidence in record.evidence.as_array().into_iter().flatten() {
        writeln!(out, "evidence    {}", format_fields(evidence))?;
    }
    writeln!(
        out,
        "content     {} bytes of {}\n{}",
        record.content.len(),
        or_dash(record.media_type.as_deref()),
        String::from_utf8_lossy(&record.content).escape_debug(),
    )?;
    Ok(())
}

fn to_json(record: &Record) -> Value {
    let mut value = json!({
        "content_base64": STANDARD.encode(&record.content),
        "body_base64": STANDARD.encode(&record.body),
        "media_type": record.media_type,
        "diagnostics": record.diagnostics,
        "checked": record.checked,
        "attempts": record.attempts,
        "evidence": record.evidence,
    });
    if let (Value::Object(all), Ok(Value::Object(summary))) =
        (&mut value, serde_json::to_value(&record.summary))
    {
        all.extend(summary);
    }
    value
}

/// Formats an object as `key=value` pairs, omitting nulls and `job_id`.
fn format_fields(object: &Value) -> String {
    let members = object.as_object().into_iter().flatten();
    let present = members.filter(|(name, value)| !value.is_null() && *name != "job_id");
    let pairs: Vec<String> = present
        .map(|(name, value)| match value {
            Value::String(text) => format!("{name}={text}"),
            other => format!("{name}={other}"),
        })
        .collect();
    pairs.join(" ")
}

fn or_dash(text: Option<&str>) -> &str {
    text.filter(|text| !text.is_empty()).unwrap_or("-")
}
