//! Selects the messages that a fault applies to.

use std::fmt;

use crate::ids::MessageName;

/// The maximum number of consecutive messages to list by name. A longer sequence is shown as a
/// range, such as `M1 to M50`, to keep the descriptions of faults short.
const MAX_LISTED: usize = 20;

/// The messages that a fault applies to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MessageFilter {
    /// Any message, including one that the harness cannot identify. All messages share one count,
    /// so a fault that happens `once` happens once in total.
    Any,
    /// Every message. Each has its own count, so a fault that happens `once` happens once per
    /// message.
    Each,
    /// Only the listed messages. Each has its own count, as with [`Self::Each`].
    Only(Vec<MessageName>),
}

impl MessageFilter {
    /// Returns the explicitly listed messages.
    pub fn named(&self) -> &[MessageName] {
        match self {
            Self::Only(messages) => messages,
            Self::Any | Self::Each => &[],
        }
    }
}

impl fmt::Display for MessageFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Any => write!(f, "any message"),
            Self::Each => write!(f, "each message"),
            Self::Only(messages) => {
                let mut parts = Vec::new();
                for run in messages.chunk_by(are_consecutive) {
                    match run {
                        [first, .., last] if run.len() > MAX_LISTED => {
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

fn are_consecutive(one: &MessageName, next: &MessageName) -> bool {
    let number = |name: &MessageName| name.as_str().strip_prefix('M')?.parse::<u32>().ok();
    let numbers = number(one).zip(number(next));
    numbers.is_some_and(|(one, next)| one.checked_add(1) == Some(next))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn display(numbers: impl Iterator<Item = u32>) -> String {
        let names = numbers.map(|number| MessageName::new(format!("M{number}")));
        MessageFilter::Only(names.collect()).to_string()
    }

    #[test]
    fn shows_long_runs_as_range() {
        assert_eq!(display(1..=3), "M1, M2, M3");
        assert_eq!(display(1..=20).split(", ").count(), 20);
        assert_eq!(display(1..=21), "M1 to M21");
        let mixed = [1, 2].into_iter().chain(5..=10_000).chain([3]);
        assert_eq!(display(mixed), "M1, M2, M5 to M10000, M3");
    }
}
