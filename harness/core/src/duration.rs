//! The duration syntax that manifests, steps and command-line options share.

use std::time::Duration;

/// The longest accepted duration. One year is longer than any rehearsal, and short enough that
/// adding it to the current time cannot overflow.
const MAX_DURATION: Duration = Duration::from_hours(365 * 24);

/// The reason why a string is not a valid duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DurationError {
    #[error("has no unit")]
    NoUnit,
    #[error("has an unknown unit")]
    UnknownUnit,
    #[error("does not begin with a number")]
    NoNumber,
    #[error("must be longer than zero")]
    Zero,
    #[error("is longer than a year")]
    TooLong,
}

/// Parses a number with a unit, such as `150ms`, `1.5s`, `2 seconds`, `15m` or `1h`.
pub fn parse(text: &str) -> Result<Duration, DurationError> {
    let text = text.trim();
    let digits = text.find(|c: char| !c.is_ascii_digit() && c != '.');
    let (number, unit) = text.split_at(digits.unwrap_or(text.len()));
    let number: f64 = number.parse().map_err(|_| DurationError::NoNumber)?;
    let seconds = match unit.trim_start() {
        "ms" | "millisecond" | "milliseconds" => number / 1000.0,
        "s" | "second" | "seconds" => number,
        "m" | "minute" | "minutes" => number * 60.0,
        "h" | "hour" | "hours" => number * 3600.0,
        "" => return Err(DurationError::NoUnit),
        _ => return Err(DurationError::UnknownUnit),
    };
    let duration = Duration::try_from_secs_f64(seconds).ok();
    duration
        .filter(|duration| *duration <= MAX_DURATION)
        .ok_or(DurationError::TooLong)
}

/// Formats a long duration for people, such as `45 s`, `13 min 32 s` or `1 h 0 min`.
pub fn describe(duration: Duration) -> String {
    match duration.as_secs() {
        seconds @ ..60 => format!("{seconds} s"),
        seconds @ ..3600 => format!("{} min {} s", seconds / 60, seconds % 60),
        seconds => format!("{} h {} min", seconds / 3600, seconds / 60 % 60),
    }
}

/// Like [`parse`], but rejects zero. Use it for timeouts and intervals.
pub fn parse_nonzero(text: &str) -> Result<Duration, DurationError> {
    let duration = parse(text)?;
    if duration.is_zero() {
        return Err(DurationError::Zero);
    }
    Ok(duration)
}

/// Formats a duration in seconds with one decimal.
pub fn format_seconds(duration: Duration) -> String {
    format!("{:.1} s", duration.as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn describes_a_duration_with_two_units() {
        let described = [45, 812, 3607].map(|seconds| describe(Duration::from_secs(seconds)));
        assert_eq!(described, ["45 s", "13 min 32 s", "1 h 0 min"]);
    }

    #[test]
    fn parses_a_number_with_a_unit() {
        for (text, milliseconds) in [
            ("150ms", 150),
            ("1.5s", 1500),
            ("2 seconds", 2000),
            ("15 m", 900_000),
            ("1h", 3_600_000),
            ("0s", 0),
        ] {
            assert_eq!(
                parse(text),
                Ok(Duration::from_millis(milliseconds)),
                "{text}"
            );
        }
    }

    #[test]
    fn rejects_anything_else_with_the_reason() {
        for (text, error) in [
            ("30", DurationError::NoUnit),
            ("2 parsecs", DurationError::UnknownUnit),
            ("soon", DurationError::NoNumber),
            ("-2s", DurationError::NoNumber),
            ("1.2.3s", DurationError::NoNumber),
            ("0s", DurationError::Zero),
            ("99999999999999999999s", DurationError::TooLong),
            ("99999999h", DurationError::TooLong),
        ] {
            assert_eq!(parse_nonzero(text), Err(error), "{text}");
        }
    }
}
