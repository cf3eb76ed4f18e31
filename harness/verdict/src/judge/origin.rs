//! Tells where a value comes from: from the failure and its retry, from the identity of the job, or from its work.

use std::sync::LazyLock;

use regex::Regex;
use rehearsal_core::stack_trace::FRAME;
use rehearsal_core::timestamps::mask_timestamps;
use serde_json::Value;

/// The sequences of a deployment start above this number, and a count or an amount of a small workload is below it.
const MIN_ID: u64 = 100_000;
/// The statuses with which the harness fails a request or a mail.
const INJECTED_STATUSES: [u64; 5] = [400, 429, 451, 503, 550];

/// The numbers for a warning and above in Python's `logging`, pino and Monolog.
const LOG_LEVELS: [u64; 7] = [30, 40, 50, 60, 300, 400, 500];

/// Matches a sentence, or the name of an exception or of an error number.
static ERROR: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"[[:alpha:]:,] +\S|\w(Error|Exception|Timeout|Failure)\b|^E[A-Z]{4,}$")
        .expect("the regex is valid")
});
/// Matches the key of a message, or a generated name such as a UUID or the name of an instance.
static ID: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"key-of-M\d|^\S*(\d\S*){4,}$|^\*\*\*\(").expect("the regex is valid")
});

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// It has the frames of an exception. Only a log or a store of failures keeps those.
    StackTrace,
    /// It describes the error.
    Error,
    /// It is a time, or a number that the retries can have counted up to.
    Retry,
    /// It names the job, a record or an instance.
    Identity,
    /// It is empty, as a column is that nothing has set.
    Nothing,
    /// It is a word, a flag or a fraction. Beside an error, that is a level, a step or a duration.
    Label,
    /// It is a number that neither the error nor the retries explain, such as an amount.
    Work,
}

impl Origin {
    /// `attempts` is how far the retries can have counted.
    pub(super) fn of(value: &Value, attempts: usize) -> Self {
        match value {
            Value::Null | Value::Bool(false) | Value::Array(_) | Value::Object(_) => Self::Nothing,
            Value::Number(number) => match number.as_u64() {
                Some(0) => Self::Nothing,
                Some(count) if count <= attempts as u64 => Self::Retry,
                Some(status) if INJECTED_STATUSES.contains(&status) => Self::Error,
                Some(MIN_ID..) => Self::Identity,
                _ if number.as_f64().is_some_and(|seconds| seconds > 1e9) => Self::Retry,
                _ if number.is_f64() => Self::Label,
                _ => Self::Work,
            },
            Value::String(text) if text.is_empty() => Self::Nothing,
            Value::String(text) if let Ok(number) = text.parse::<serde_json::Number>() => {
                Self::of(&number.into(), attempts)
            }
            Value::String(text) if mask_timestamps(text) == "(time)" => Self::Retry,
            Value::String(text) if text.lines().any(|line| FRAME.is_match(line)) => {
                Self::StackTrace
            }
            Value::String(text) if ERROR.is_match(text) => Self::Error,
            Value::String(text) if ID.is_match(text) => Self::Identity,
            Value::Bool(true) | Value::String(_) => Self::Label,
        }
    }

    /// Returns whether `values`, which only an error path has written, say no more than that it has run.
    pub(super) fn are_traces<'v>(values: impl Iterator<Item = &'v Value>, attempts: usize) -> bool {
        let (levels, others): (Vec<_>, Vec<_>) = values.partition(|value| {
            value
                .as_u64()
                .is_some_and(|level| LOG_LEVELS.contains(&level))
        });
        let origin = |value| Self::of(value, attempts);
        let mut origins: Vec<Self> = others.into_iter().map(origin).collect();
        // Only beside a stack trace is such a number a level, and not an amount.
        if !origins.contains(&Self::StackTrace) {
            origins.extend(levels.into_iter().map(origin));
        }
        let has = |origin| origins.contains(&origin);
        let has_error = has(Self::Error) || has(Self::StackTrace);
        !has(Self::Work) && (has_error || has(Self::Retry) && !has(Self::Label))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn is_trace(row: &Value) -> bool {
        Origin::are_traces(row.as_array().unwrap().iter(), 2)
    }

    #[test]
    fn a_log_of_an_error_or_a_retry_is_a_trace() {
        for row in [
            json!(["key-of-M1", "HTTP Error 503: Service Unavailable"]),
            json!([701_002, "warning", "OperationalError", 0.03, true]),
            json!(["key-of-M1", 503]),
            json!([
                40,
                "Traceback:\n  File \"app.py\", line 3, in work\nOSError"
            ]),
            json!(["key-of-M1", "2", null]),
            json!([
                "759e60ae-cf87-41dc-9ade-7dda31a6b99e",
                "2027-01-08 17:42:46+00"
            ]),
        ] {
            assert!(is_trace(&row), "{row}");
        }
    }

    #[test]
    fn an_amount_or_a_state_is_work() {
        for row in [
            json!(["key-of-M1", 40]),
            json!([
                1200,
                "Traceback:\n  File \"app.py\", line 3, in work\nOSError"
            ]),
            json!(["key-of-M1", 40, "the carrier has failed"]),
            json!(["key-of-M1", "refunded", "2027-01-08 17:42:46+00"]),
            json!(["key-of-M1"]),
            json!([true]),
        ] {
            assert!(!is_trace(&row), "{row}");
        }
    }
}
