//! The lines of a history that show why a scenario did not pass.

use std::collections::BTreeSet;

use rehearsal_core::ids::MessageName;

use super::line::teller;
use super::{Line, LineKind, Weight, printed};
use crate::history::Entry;

/// So many lines of a history tell why a rehearsal did not pass.
const ROOM: usize = 10;

/// The lines at the cited entries, and of what happened before to the same messages as much
/// as there is room for. Where no entry shows it, what disturbed the scenario last.
pub fn leading_to(entries: &[Entry], cited: &[u64]) -> Vec<String> {
    let tell = teller(entries);
    let place = |seq: u64| entries.partition_point(|entry| entry.seq < seq);
    let at = |seq: u64| entries.get(place(seq)).filter(|entry| entry.seq == seq);
    let shown: BTreeSet<u64> = cited.iter().copied().collect();
    let mut shown: Vec<&Entry> = shown.into_iter().filter_map(at).collect();
    // The first and the last of many tell as much.
    if shown.len() > ROOM {
        shown.drain(ROOM / 2..shown.len() - (ROOM - ROOM / 2));
    }
    let shown: Vec<Line> = shown.into_iter().map(&tell).collect();
    let cited: BTreeSet<u64> = shown.iter().map(|line| line.seq).collect();
    let messages: BTreeSet<&MessageName> = shown.iter().flat_map(|line| &line.messages).collect();
    let until = cited.last().copied().unwrap_or(u64::MAX);
    let leads = |line: &Line| {
        // The verdict on a death tells them, with more of the output.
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
