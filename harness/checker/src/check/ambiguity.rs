//! Finds *ambiguities*, which are signs that the harness missed or misread something that the
//! system did. One example is an event that the harness could not match to any message. Another is
//! a stage that the system apparently reached without the harness noticing.

mod ids;
mod stages;
mod subscribers;

pub(super) use subscribers::Fork;

use rehearsal_core::ids::MessageName;

use super::{Evidence, Finding, Ledger};

/// Returns the ambiguities that can only be detected from the complete history. The result omits
/// the ambiguities that the harness already recorded during the run.
pub(super) fn ambiguities(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Finding> {
    let mut ambiguities = stages::ambiguities(evidence, ledger);
    ambiguities.extend(ids::ambiguities(evidence, ledger));
    ambiguities.extend(stages::misspelled_stages(evidence));
    ambiguities.extend(subscribers::ambiguities(evidence, ledger));
    ambiguities
}

fn format_messages(messages: &[&MessageName]) -> String {
    const MAX_LISTED: usize = 5;
    let first: Vec<&str> = messages
        .iter()
        .take(MAX_LISTED)
        .map(|message| message.as_str())
        .collect();
    let more = messages.len().saturating_sub(MAX_LISTED);
    match more {
        0 => first.join(", "),
        _ => format!("{} and {more} more", first.join(", ")),
    }
}

fn format_entries(seqs: &[u64]) -> String {
    const MAX_LISTED: usize = 5;
    let first: Vec<String> = seqs.iter().take(MAX_LISTED).map(u64::to_string).collect();
    if seqs.len() > MAX_LISTED {
        format!("{}, …", first.join(", "))
    } else {
        first.join(", ")
    }
}

#[cfg(test)]
mod tests;
