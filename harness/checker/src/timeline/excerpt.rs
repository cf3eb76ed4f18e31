//! Selects the timeline lines that explain why a scenario did not pass.

use std::collections::BTreeSet;

use rehearsal_core::ids::MessageName;

use super::line::teller;
use super::{Line, LineKind, Weight, printed};
use crate::history::Entry;

/// The maximum length of an excerpt.
const ROOM: usize = 10;

/// Formats the cited entries, and fills the remaining lines with earlier events for the same
/// messages. If no entry is cited, shows the latest notable events.
pub fn leading_to(entries: &[Entry], cited: &[u64]) -> Vec<String> {
    let tell = teller(entries);
    let place = |seq: u64| entries.partition_point(|entry| entry.seq < seq);
    let at = |seq: u64| entries.get(place(seq)).filter(|entry| entry.seq == seq);
    let shown: BTreeSet<u64> = cited.iter().copied().collect();
    let mut shown: Vec<&Entry> = shown.into_iter().filter_map(at).collect();
    // If too many entries are cited, keep the first and the last ones.
    if shown.len() > ROOM {
        shown.drain(ROOM / 2..shown.len() - (ROOM - ROOM / 2));
    }
    let shown: Vec<Line> = shown.into_iter().map(&tell).collect();
    let cited: BTreeSet<u64> = shown.iter().map(|line| line.seq).collect();
    let messages: BTreeSet<&MessageName> = shown.iter().flat_map(|line| &line.messages).collect();
    let until = cited.last().copied().unwrap_or(u64::MAX);
    let leads = |line: &Line| {
        // The violation already includes more of the output than this line does.
        line.kind != LineKind::LastWords
            && !cited.contains(&line.seq)
            && match line.weight {
                Weight::Grave => {
                    line.messages.is_empty() || messages.is_empty() || is_about(line, &messages)
                }
                Weight::Notable => {
                    line.kind != LineKind::Step
                        && (messages.is_empty() || is_about(line, &messages))
                }
                _ => false,
            }
    };
    let before = entries[..place(until)].iter().rev().map(&tell);
    let leading: Vec<Line> = before.filter(leads).take(ROOM - shown.len()).collect();
    let mut lines: Vec<&Line> = shown.iter().chain(&leading).collect();
    lines.sort_by_key(|line| line.seq);
    printed(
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
