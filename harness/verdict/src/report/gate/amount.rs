//! How much damage an entry accepts, and whether more than that is growth or chance.

use std::fmt;

use serde::Deserialize;
use serde_json::Value;

/// A test with more damage than accepted runs again at most this many times. If chance picks one of two
/// amounts, six equal results in a row are rare.
pub(super) const MAX_REPEATS: usize = 5;
const ANY: &str = "any";

/// The most damage in one test: a number of records, or of repeats of a change to a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Value")]
pub(super) enum Amount {
    UpTo(u32),
    /// The amount depends on timing, as it does if a fault hits every retry.
    Any,
}

impl TryFrom<Value> for Amount {
    type Error = String;

    fn try_from(value: Value) -> Result<Self, Self::Error> {
        match value.as_u64().map(u32::try_from) {
            Some(Ok(amount)) => Ok(Self::UpTo(amount)),
            _ if value == ANY => Ok(Self::Any),
            _ => Err(format!(
                "invalid amount {value}: expected a number or `{ANY}`"
            )),
        }
    }
}

impl fmt::Display for Amount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UpTo(amount) => amount.fmt(f),
            Self::Any => f.write_str(ANY),
        }
    }
}

/// One test with more damage than its entry accepts.
#[derive(Debug)]
pub(super) struct Excess {
    /// The index of the test's outcome.
    pub(super) outcome: usize,
    pub(super) accepted: u32,
    pub(super) found: u32,
    /// The amounts in the repeats of the test that have a verdict.
    pub(super) repeats: Vec<u32>,
}

impl Excess {
    /// Returns whether the damage has grown. The accepted amount is a single draw too, so all runs of the
    /// test must exceed it by more than they differ from each other.
    pub(super) fn is_growth(&self) -> bool {
        let least = self.repeats.iter().copied().fold(self.found, u32::min);
        let most = self.repeats.iter().copied().fold(self.found, u32::max);
        least.saturating_sub(self.accepted) > most - least
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn growth_stands_out_from_the_spread_of_its_repeats() {
        for (found, repeats, is_growth) in [
            (5, &[][..], true),
            (2, &[2, 2], true),
            (50, &[47, 52], true),
            (5, &[5, 1], false),
            (5, &[0], false),
            (3, &[2, 4], false),
        ] {
            let excess = Excess {
                outcome: 0,
                accepted: 1,
                found,
                repeats: repeats.to_vec(),
            };
            assert_eq!(excess.is_growth(), is_growth, "{excess:?}");
        }
    }
}
