//! Selects how often a fault is injected.

use std::collections::BTreeSet;
use std::fmt;

/// The hits at which a fault is injected. A *hit* occurs each time a process reaches the stage or
/// call that the fault targets. Hits are numbered from 1.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Times {
    Every,
    /// The first N hits.
    First(u32),
    /// Only the Nth hit.
    Nth(u32),
    /// The Nth hit and all later ones.
    From(u32),
    /// The hits with these numbers.
    Among(BTreeSet<u32>),
}

impl Times {
    /// Returns whether the fault is injected at the hit with this number.
    pub fn includes(&self, number: u32) -> bool {
        match self {
            Self::Every => true,
            Self::First(count) => number <= *count,
            Self::Nth(nth) => number == *nth,
            Self::From(nth) => number >= *nth,
            Self::Among(numbers) => numbers.contains(&number),
        }
    }

    /// Returns how many times the fault must be confirmed. With fewer confirmations, the verdict is
    /// inconclusive.
    pub fn required_confirmations(&self) -> u32 {
        match self {
            Self::Every | Self::Nth(_) | Self::From(_) => 1,
            Self::First(count) => *count,
            Self::Among(numbers) => u32::try_from(numbers.len()).unwrap_or(u32::MAX),
        }
    }

    /// Returns whether no further hit will be selected after the first `hits` hits.
    pub fn is_exhausted(&self, hits: u32) -> bool {
        match self {
            Self::Every | Self::From(_) => false,
            Self::First(count) | Self::Nth(count) => hits >= *count,
            Self::Among(numbers) => numbers.last().is_none_or(|last| hits >= *last),
        }
    }
}

impl fmt::Display for Times {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Every => write!(f, "every time"),
            Self::First(1) => write!(f, "the first time"),
            Self::First(count) => write!(f, "the first {count} times"),
            Self::Nth(number) => write!(f, "on hit {number}"),
            Self::From(number) => write!(f, "from hit {number} on"),
            Self::Among(numbers) => {
                let numbers: Vec<String> = numbers.iter().map(ToString::to_string).collect();
                write!(f, "on hits {}", numbers.join(", "))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selects_hits_by_number() {
        let included = |times: Times| -> Vec<u32> {
            (1..=5).filter(|number| times.includes(*number)).collect()
        };
        assert_eq!(included(Times::Every), [1, 2, 3, 4, 5]);
        assert_eq!(included(Times::First(2)), [1, 2]);
        assert_eq!(included(Times::Nth(3)), [3]);
        assert_eq!(included(Times::Among([2, 5].into())), [2, 5]);
        assert!(Times::First(2).is_exhausted(2) && !Times::First(2).is_exhausted(1));
        assert!(
            Times::Among([2, 5].into()).is_exhausted(5)
                && !Times::Among([2, 5].into()).is_exhausted(4)
        );
    }
}
