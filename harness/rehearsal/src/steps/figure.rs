//! The `{count}` parameter: an expected number or range.

use std::fmt;
use std::str::FromStr;

use rehearsal_gherkin::{Row, StepError};

/// An expected count, such as `4`, `10 to 20`, `at most 20` or `at least 10`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Figure {
    least: i64,
    most: i64,
}

impl Figure {
    pub(super) const fn exactly(figure: i64) -> Self {
        let (least, most) = (figure, figure);
        Self { least, most }
    }

    pub(super) fn includes(self, seen: i64) -> bool {
        (self.least..=self.most).contains(&seen)
    }

    /// Returns whether this is the only accepted value.
    pub(super) fn includes_only(self, seen: i64) -> bool {
        self.least == seen && self.most == seen
    }

    /// Returns an error that mentions `name` if the actual value is out of range.
    pub(super) fn judge(self, name: String, seen: impl TryInto<i64>) -> Result<(), StepError> {
        let seen = seen.try_into().unwrap_or(i64::MAX);
        if self.includes(seen) {
            return Ok(());
        }
        let message = format!("{name}: expected {self}, got {seen}");
        Err(StepError::differs(
            message,
            vec![Row::new(name, self, seen)],
        ))
    }

    /// Returns a comparison row. For a value within a range, both columns show the range.
    pub(super) fn row(self, name: &str, seen: i64) -> Row {
        if (self.least..=self.most).contains(&seen) && self.least != self.most {
            return Row::new(format!("{name} (actual: {seen})"), self, self);
        }
        Row::new(name, self, seen)
    }
}

/// The error for a string that is not a valid count.
#[derive(Debug, thiserror::Error)]
#[error("expected a non-negative integer or a range")]
pub(super) struct NoFigure;

impl FromStr for Figure {
    type Err = NoFigure;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let figure = Self::read(text).map_err(|_| NoFigure)?;
        if figure.least < 0 || figure.most < figure.least {
            return Err(NoFigure);
        }
        Ok(figure)
    }
}

impl Figure {
    fn read(text: &str) -> Result<Self, std::num::ParseIntError> {
        if let Some(most) = text.strip_prefix("at most ") {
            let most = most.parse()?;
            return Ok(Self { least: 0, most });
        }
        if let Some(least) = text.strip_prefix("at least ") {
            let least = least.parse()?;
            let most = i64::MAX;
            return Ok(Self { least, most });
        }
        if let Some((least, most)) = text.split_once(" to ") {
            let (least, most) = (least.parse()?, most.parse()?);
            return Ok(Self { least, most });
        }
        let number = text.strip_prefix("exactly ").unwrap_or(text);
        Ok(Self::exactly(number.parse()?))
    }
}

impl fmt::Display for Figure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.least, self.most) {
            (least, most) if least == most => write!(f, "{least}"),
            (0, most) => write!(f, "at most {most}"),
            (least, i64::MAX) => write!(f, "at least {least}"),
            (least, most) => write!(f, "{least} to {most}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_are_numbers_or_ranges() {
        let agrees = |text: &str, seen| text.parse::<Figure>().unwrap().row("x", seen).agrees();
        assert!(agrees("4", 4) && !agrees("4", 5));
        assert!(agrees("10 to 20", 20) && !agrees("10 to 20", 21) && !agrees("10 to 20", 9));
        assert!(agrees("at most 20", 0) && !agrees("at most 20", 21));
        assert!(agrees("at least 10", 10) && !agrees("at least 10", 9));
        for none in ["ten", "5 to 1", "-1", "at most -1", "-2 to 3"] {
            assert!(none.parse::<Figure>().is_err(), "{none}");
        }
    }
}
