//! The `{count}` parameter: an expected number or range.

use std::fmt;
use std::str::FromStr;

use rehearsal_gherkin::{Row, StepError};

/// An expected count, such as `4`, `10 to 20`, `at most 20` or `at least 10`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Count {
    min: i64,
    max: i64,
}

impl Count {
    /// At least one.
    pub(super) const SOME: Self = Self {
        min: 1,
        max: i64::MAX,
    };

    pub(super) const fn exactly(value: i64) -> Self {
        let min = value;
        let max = value;
        Self { min, max }
    }

    pub(super) fn contains(self, actual: i64) -> bool {
        (self.min..=self.max).contains(&actual)
    }

    /// Returns whether `actual` is the only accepted value.
    pub(super) fn is_exactly(self, actual: i64) -> bool {
        self.min == actual && self.max == actual
    }

    /// Returns an error that mentions `name` if the actual value is out of range.
    pub(super) fn check(self, name: String, actual: impl TryInto<i64>) -> Result<(), StepError> {
        let actual = actual.try_into().unwrap_or(i64::MAX);
        if self.contains(actual) {
            return Ok(());
        }
        let message = format!("{name}: expected {self}, got {actual}");
        Err(StepError::mismatch(
            message,
            vec![Row::new(name, self, actual)],
        ))
    }

    /// Like [`Self::check`], for a value from `certain` to `certain + possible`. The result is
    /// inconclusive, for this `reason`, unless all of these values give the same one.
    pub(super) fn check_uncertain(
        self,
        name: String,
        certain: usize,
        possible: usize,
        reason: &str,
    ) -> Result<(), StepError> {
        let fits = |count: usize| self.contains(i64::try_from(count).unwrap_or(i64::MAX));
        if (certain..=certain + possible).any(|count| fits(count) != fits(certain)) {
            return Err(StepError::inconclusive(format!(
                "cannot count the {name}: {reason}"
            )));
        }
        self.check(name, certain)
    }

    /// Returns a row of expected and actual values. If `actual` is in range, both values show the
    /// range, so the row counts as a match.
    pub(super) fn row(self, name: &str, actual: i64) -> Row {
        if (self.min..=self.max).contains(&actual) && self.min != self.max {
            return Row::new(format!("{name} (actual: {actual})"), self, self);
        }
        Row::new(name, self, actual)
    }
}

/// The error for a string that is not a valid count.
#[derive(Debug, thiserror::Error)]
#[error("expected a non-negative integer or a range")]
pub(super) struct ParseCountError;

impl FromStr for Count {
    type Err = ParseCountError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let count = Self::parse_bounds(text).map_err(|_| ParseCountError)?;
        // `at least 0` holds for any count, so it would check nothing.
        if count.min < 0 || count.max < count.min || (count.min, count.max) == (0, i64::MAX) {
            return Err(ParseCountError);
        }
        Ok(count)
    }
}

impl Count {
    fn parse_bounds(text: &str) -> Result<Self, std::num::ParseIntError> {
        if let Some(max) = text.strip_prefix("at most ") {
            let max = max.parse()?;
            return Ok(Self { min: 0, max });
        }
        if let Some(min) = text.strip_prefix("at least ") {
            let min = min.parse()?;
            let max = i64::MAX;
            return Ok(Self { min, max });
        }
        if let Some((min, max)) = text.split_once(" to ") {
            let min = min.parse()?;
            let max = max.parse()?;
            return Ok(Self { min, max });
        }
        let number = text.strip_prefix("exactly ").unwrap_or(text);
        Ok(Self::exactly(if number == "no" {
            0
        } else {
            number.parse()?
        }))
    }
}

impl fmt::Display for Count {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.min, self.max) {
            (min, max) if min == max => write!(f, "{min}"),
            (0, max) => write!(f, "at most {max}"),
            (min, i64::MAX) => write!(f, "at least {min}"),
            (min, max) => write!(f, "{min} to {max}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uncertain_value_is_judged_only_if_every_possibility_agrees() {
        let check = |text: &str| {
            text.parse::<Count>()
                .unwrap()
                .check_uncertain(String::new(), 1, 1, "")
        };
        assert!(check("at least 1").is_ok());
        assert!(matches!(check("1"), Err(StepError::Inconclusive(_))));
        assert!(matches!(check("2"), Err(StepError::Inconclusive(_))));
        assert!(matches!(check("3"), Err(StepError::Failed { .. })));
    }

    #[test]
    fn parses_numbers_and_ranges() {
        let accepts =
            |text: &str, actual| text.parse::<Count>().unwrap().row("x", actual).is_match();
        assert!(accepts("4", 4) && !accepts("4", 5));
        assert!(accepts("10 to 20", 20) && !accepts("10 to 20", 21) && !accepts("10 to 20", 9));
        assert!(accepts("at most 20", 0) && !accepts("at most 20", 21));
        assert!(accepts("at least 10", 10) && !accepts("at least 10", 9));
        for invalid in ["ten", "5 to 1", "-1", "at most -1", "-2 to 3", "at least 0"] {
            assert!(invalid.parse::<Count>().is_err(), "{invalid}");
        }
    }
}
