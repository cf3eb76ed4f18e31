//! Compares a test's durable state with the baseline's.

use std::collections::BTreeMap;
use std::fmt;

use rehearsal_checker::history::Event;

use super::mark::Mark;

/// A table, service or queue whose contents differ from the baseline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    pub store: Store,
    /// Items that are only in the baseline.
    pub missing: Vec<String>,
    /// Items that are only in the test.
    pub unexpected: Vec<String>,
}

/// A table, service or queue that holds durable state.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Store {
    /// The rows of a table.
    Table(String),
    /// The writes to an external service.
    Service(String),
    /// The messages in a queue.
    Queue(String),
}

impl Difference {
    /// Compares two lists, ignoring order but not duplicates. Returns `None` if they are equal.
    pub(super) fn between(store: Store, expected: &[String], actual: &[String]) -> Option<Self> {
        let mut counts: BTreeMap<&String, i64> = BTreeMap::new();
        for item in expected {
            *counts.entry(item).or_default() += 1;
        }
        for item in actual {
            *counts.entry(item).or_default() -= 1;
        }
        let repeat = |item: &String, times: i64| {
            std::iter::repeat_n(item.clone(), usize::try_from(times).unwrap_or_default())
        };
        let missing: Vec<String> = counts
            .iter()
            .flat_map(|(item, times)| repeat(item, *times))
            .collect();
        let unexpected: Vec<String> = counts
            .iter()
            .flat_map(|(item, times)| repeat(item, -times))
            .collect();
        (!missing.is_empty() || !unexpected.is_empty()).then_some(Self {
            store,
            missing,
            unexpected,
        })
    }

    /// Returns whether `event` may have caused this difference. Writes to `self.store` always
    /// count. Faults and message deletions count only if `unexpected` is empty.
    pub(super) fn is_explained_by(&self, event: &Event) -> bool {
        match (&self.store, event) {
            (
                Store::Table(table),
                Event::Called {
                    normalized: Some(normalized),
                    messages,
                    ..
                },
            ) => !messages.is_empty() && normalized.writes_to(table),
            (
                Store::Service(service),
                Event::Performed {
                    dependency,
                    write: true,
                    ..
                },
            ) => dependency.as_str() == service,
            (Store::Queue(_), Event::Sent { .. }) => true,
            // Include deletes and faults, so that the history excerpt shows where the work was
            // lost.
            (_, Event::Deleted { .. } | Event::Confirmed { .. }) => self.unexpected.is_empty(),
            _ => false,
        }
    }

    /// Returns the result that a test would get if this were its only difference.
    pub(super) fn mark(&self) -> Mark {
        match (
            &self.store,
            self.missing.is_empty(),
            self.unexpected.is_empty(),
        ) {
            (Store::Queue(_), _, false) => Mark::Stuck,
            (_, false, true) => Mark::Lost,
            (_, true, _) => Mark::Duplicated,
            (_, false, false) => Mark::WrongState,
        }
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:", self.store)?;
        for item in &self.missing {
            write!(f, " missing {item}")?;
        }
        for item in &self.unexpected {
            write!(f, " unexpected {item}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Table(name) => write!(f, "table {name}"),
            Self::Service(name) => write!(f, "writes to {name}"),
            Self::Queue(name) => write!(f, "queue {name}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn between(expected: &[&str], actual: &[&str]) -> Option<Difference> {
        let owned = |items: &[&str]| -> Vec<String> {
            items.iter().map(|item| (*item).to_owned()).collect()
        };
        Difference::between(
            Store::Table("t".to_owned()),
            &owned(expected),
            &owned(actual),
        )
    }

    fn mark(expected: &[&str], actual: &[&str]) -> Option<Mark> {
        between(expected, actual).map(|difference| difference.mark())
    }

    #[test]
    fn lists_missing_and_unexpected_items() {
        assert_eq!(between(&["a", "b"], &["b", "a"]), None);
        let difference = between(&["a", "b"], &["b", "b", "c"]).unwrap();
        assert_eq!(difference.missing, ["a"]);
        assert_eq!(difference.unexpected, ["b", "c"]);
    }

    #[test]
    fn classifies_differences() {
        assert_eq!(mark(&["a"], &["a"]), None);
        assert_eq!(mark(&["a"], &[]), Some(Mark::Lost));
        assert_eq!(mark(&["a"], &["a", "a"]), Some(Mark::Duplicated));
        assert_eq!(mark(&["a"], &["b"]), Some(Mark::WrongState));
    }

    #[test]
    fn leftover_message_is_stuck_unless_data_is_lost() {
        let queue = Difference {
            store: Store::Queue("queue/jobs".to_owned()),
            missing: Vec::new(),
            unexpected: vec!["1 message".to_owned()],
        };
        assert_eq!(queue.mark(), Mark::Stuck);
        let lost = between(&["a"], &[]).unwrap();
        let marks = [queue.mark(), lost.mark()];
        assert_eq!(Mark::most_serious(&marks), Some(Mark::Lost));
    }
}
