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
