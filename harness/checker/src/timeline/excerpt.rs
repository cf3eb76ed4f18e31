//! Selects the timeline lines that explain why a scenario did not pass.

use std::collections::BTreeSet;

use rehearsal_core::ids::MessageName;

use super::line::describer;
use super::{Importance, Line, LineKind, format_lines};
use crate::history::Entry;

/// The maximum number of lines in an excerpt.
const MAX_LINES: usize = 10;

/// Formats the entries that are the evidence for a failure. `cited` contains their sequence
/// numbers. If there is room, adds earlier events for the messages that those entries mention. If
/// `cited` is empty, shows the latest important events instead.
pub fn failure_excerpt(entries: &[Entry], cited: &[u64]) -> Vec<String> {
    let describe = describer(entries);
    let index_of = |seq: u64| entries.partition_point(|entry| entry.seq < seq);
    let at = |seq: u64| entries.get(index_of(seq)).filter(|entry| entry.seq == seq);
    let shown: BTreeSet<u64> = cited.iter().copied().collect();
    let mut shown: Vec<&Entry> = shown.into_iter().filter_map(at).collect();
    // If too many entries are cited, drop entries from the middle of the list.
    if shown.len() > MAX_LINES {
        shown.drain(MAX_LINES / 2..shown.len() - (MAX_LINES - MAX_LINES / 2));
    }
    let shown: Vec<Line> = shown.into_iter().map(&describe).collect();
    let cited: BTreeSet<u64> = shown.iter().map(|line| line.seq).collect();
    let messages: BTreeSet<&MessageName> = shown.iter().flat_map(|line| &line.messages).collect();
    let until = cited.last().copied().unwrap_or(u64::MAX);
    // An earlier line is added if it is about a cited message, or if no message is cited. A
    // critical line is also added if it is about no message at all.
    let is_relevant = |line: &Line| {
        // Skip process output, because the violation's description already shows it.
        line.kind != LineKind::OutputTail
            && !cited.contains(&line.seq)
            && match line.importance {
                Importance::Critical => {
                    line.messages.is_empty() || messages.is_empty() || is_about(line, &messages)
                }
                Importance::Notable => {
                    line.kind != LineKind::Step
                        && (messages.is_empty() || is_about(line, &messages))
                }
                _ => false,
            }
    };
    let before = entries[..index_of(until)].iter().rev().map(&describe);
    let leading: Vec<Line> = before
        .filter(is_relevant)
        .take(MAX_LINES - shown.len())
        .collect();
    let mut lines: Vec<&Line> = shown.iter().chain(&leading).collect();
    lines.sort_by_key(|line| line.seq);
    format_lines(
        &lines,
        |seq| cited.contains(&seq),
        |_, text| text.to_owned(),
    )
}

fn is_about(line: &Line, messages: &BTreeSet<&MessageName>) -> bool {
    line.messages
        .iter()
        .any(|message| messages.contains(message))
}
