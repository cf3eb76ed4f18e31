//! Masks timestamps, so that two writes compare as equal if they differ only in their timestamps.

use std::borrow::Cow;
use std::sync::LazyLock;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use regex::{Captures, Regex};

/// An ISO 8601 timestamp, including the variants that databases print.
static ISO_TIMESTAMP: LazyLock<Regex> = LazyLock::new(|| {
    let time =
        r"(?-u)\d{4}-\d{2}-\d{2}[ T]\d{2}:\d{2}(:\d{2}([.,]\d+)?)?( ?(Z|[+-]\d{2}(:?\d{2})?))?";
    Regex::new(time).expect("the regex is valid")
});

/// A number that could be a Unix timestamp in seconds, milliseconds, microseconds or nanoseconds.
static UNIX_TIMESTAMP: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"(?-u)\b\d{10,19}(\.\d+)?\b").expect("the regex is valid"));

const UNITS_PER_SECOND: [f64; 4] = [1.0, 1e3, 1e6, 1e9];
const DAY: Duration = Duration::from_hours(24);

/// Replaces every timestamp with `(time)`. A number is treated as a Unix timestamp if it is within
/// one day of the current time.
pub fn mask_timestamps(text: &str) -> Cow<'_, str> {
    let masked = ISO_TIMESTAMP.replace_all(text, "(time)");
    if !UNIX_TIMESTAMP.is_match(&masked) {
        return masked;
    }
    let fully_masked = UNIX_TIMESTAMP.replace_all(&masked, |found: &Captures<'_>| {
        let number = &found[0];
        let shown = if is_recent(number) { "(time)" } else { number };
        shown.to_owned()
    });
    Cow::Owned(fully_masked.into_owned())
}

/// Returns whether `number` is within a day of the current Unix time, in any unit.
fn is_recent(number: &str) -> bool {
    let Ok(number) = number.parse::<f64>() else {
        return false;
    };
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let now = now.unwrap_or_default().as_secs_f64();
    UNITS_PER_SECOND
        .iter()
        .any(|units| (number / units - now).abs() < DAY.as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn masks_every_format() {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        for time in [
            "2026-12-01 10:00:00+00".to_owned(),
            "2026-12-01T10:00:00.123456Z".to_owned(),
            now.as_secs().to_string(),
            now.as_secs_f64().to_string(),
            now.as_millis().to_string(),
            now.as_nanos().to_string(),
        ] {
            assert_eq!(mask_timestamps(&time), "(time)");
            let within = format!("{{\"state\":\"done\",\"at\":\"{time}\"}}");
            assert_eq!(
                mask_timestamps(&within),
                "{\"state\":\"done\",\"at\":\"(time)\"}"
            );
        }
    }

    #[test]
    fn keeps_other_values() {
        for text in [
            "done",
            "12345678901",
            "2026-12-01",
            "99999999999999999999",
            "",
        ] {
            assert_eq!(mask_timestamps(text), text);
        }
    }
}
