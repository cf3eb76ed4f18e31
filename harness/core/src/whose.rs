//! Selects the messages that a fault applies to.

use std::fmt;

use crate::ids::MessageName;

/// Longer runs of consecutive messages are shown as a range, because the text appears in every line
/// about the fault.
const LISTED: usize = 20;

/// The messages that a fault applies to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Whose {
    /// Any message, including unknown ones. Their stage hits are counted together.
    Any,
    /// Every message, each with its own count.
    Each,
    /// The listed messages, each with its own count.
    These(Vec<MessageName>),
}

impl Whose {
    /// Returns the explicitly listed messages.
    pub fn named(&self) -> &[MessageName] {
        match self {
            Self::These(messages) => messages,
            Self::Any | Self::Each => &[],
        }
    }
}

impl fmt::Display for Whose {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Any => write!(f, "any message"),
            Self::Each => write!(f, "each message"),
            Self::These(messages) => {
                let mut parts = Vec::new();
                for run in messages.chunk_by(follows) {
                    match run {
                        [first, .., last] if run.len() > LISTED => {
                            parts.push(format!("{first} to {last}"));
                        }
                        _ => parts.extend(run.iter().map(ToString::to_string)),
                    }
                }
                f.write_str(&parts.join(", "))
            }
        }
    }
}

fn follows(one: &MessageName, next: &MessageName) -> bool {
    let number = |name: &MessageName| name.as_str().strip_prefix('M')?.parse::<u32>().ok();
    let numbers = number(one).zip(number(next));
    numbers.is_some_and(|(one, next)| one.checked_add(1) == Some(next))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(numbers: impl Iterator<Item = u32>) -> String {
        let names = numbers.map(|number| MessageName::new(format!("M{number}")));
        Whose::These(names.collect()).to_string()
    }

    #[test]
    fn more_than_twenty_in_a_row_are_a_range() {
        assert_eq!(told(1..=3), "M1, M2, M3");
        assert_eq!(told(1..=20).split(", ").count(), 20);
        assert_eq!(told(1..=21), "M1 to M21");
        let mixed = [1, 2].into_iter().chain(5..=10_000).chain([3]);
        assert_eq!(told(mixed), "M1, M2, M5 to M10000, M3");
    }
}
