//! Finds gaps in the harness's observations: events that it cannot attribute, and stages that it
//! never saw although there is evidence that they were reached.

mod ids;
mod stages;
mod subscribers;

pub(super) use subscribers::Fork;

use rehearsal_core::ids::MessageName;

use super::{Evidence, Finding, Ledger};

/// Returns the ambiguities that show up in the history as a whole. Those that were recorded during
/// the run are not included.
pub(super) fn doubts(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Finding> {
    let mut doubts = stages::doubts(evidence, ledger);
    doubts.extend(ids::doubts(evidence, ledger));
    doubts.extend(stages::misspelled(evidence));
    doubts.extend(subscribers::doubts(evidence, ledger));
    doubts
}

fn named(messages: &[&MessageName]) -> String {
    const MOST: usize = 5;
    let first: Vec<&str> = messages.iter().take(MOST).map(|one| one.as_str()).collect();
    let more = messages.len().saturating_sub(MOST);
    match more {
        0 => first.join(", "),
        _ => format!("{} and {more} more", first.join(", ")),
    }
}

fn listed(places: &[u64]) -> String {
    const MOST: usize = 5;
    let first: Vec<String> = places.iter().take(MOST).map(u64::to_string).collect();
    if places.len() > MOST {
        format!("{}, …", first.join(", "))
    } else {
        first.join(", ")
    }
}

#[cfg(test)]
mod tests;
