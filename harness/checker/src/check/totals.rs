//! Computes totals, such as `attempts started`, by counting how often certain stages were reached.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::ids::MessageName;
use rehearsal_manifest::StageCount;

use super::Evidence;
use crate::history::{Captured, CountSource, Entry, Event};

/// Maps each label of a total to its count. A total without labels has one count, whose key is the
/// empty string.
pub type TotalValues = BTreeMap<String, i64>;

/// Computes the total that `counter` defines, using the whole history.
pub fn count(evidence: Evidence<'_>, counter: &StageCount) -> TotalValues {
    let mut count = RunningTotal::default();
    count.catch_up(evidence, counter);
    count.values
}

/// Computes the total that `counter` defines separately for each message. Omits messages that
/// reached none of the stages in `counter`.
pub fn count_each(
    evidence: Evidence<'_>,
    counter: &StageCount,
) -> BTreeMap<MessageName, TotalValues> {
    let mut each: BTreeMap<&MessageName, RunningTotal> = BTreeMap::new();
    for (message, captured, step) in counted_hits(evidence.entries, counter) {
        if let Some(name) = message {
            let count = each.entry(name).or_default();
            count.add(counter, message, captured, step);
        }
    }
    each.into_iter()
        .map(|(message, count)| (message.clone(), count.values))
        .collect()
}

/// A total that is counted incrementally as the history grows.
#[derive(Debug, Default)]
pub struct RunningTotal {
    /// The sequence number of the last entry that was read.
    last_read: u64,
    values: TotalValues,
    seen: BTreeSet<(String, MessageName)>,
}

impl RunningTotal {
    /// Adds the entries that were appended since this method last ran, and returns the updated
    /// total.
    pub fn catch_up(&mut self, evidence: Evidence<'_>, counter: &StageCount) -> &TotalValues {
        if counter.by.is_none() {
            self.values.entry(String::new()).or_default();
        }
        let later = evidence.since(self.last_read);
        for (message, captured, step) in counted_hits(later, counter) {
            self.add(counter, message, captured, step);
        }
        self.last_read = evidence.last();
        &self.values
    }

    fn add(
        &mut self,
        counter: &StageCount,
        message: Option<&MessageName>,
        captured: &Captured,
        step: i64,
    ) {
        let label = match &counter.by {
            Some(by) => captured
                .get(by)
                .cloned()
                .unwrap_or_else(|| "(no label)".to_owned()),
            None => String::new(),
        };
        if counter.distinct
            && !message.is_some_and(|message| self.seen.insert((label.clone(), message.clone())))
        {
            return;
        }
        *self.values.entry(label).or_default() += step;
    }
}

/// A `Stage` event that changes a total. The fields are the event's message, the values captured
/// from its call, and the amount to add to the total.
type CountedHit<'e> = (Option<&'e MessageName>, &'e Captured, i64);

fn counted_hits<'e>(
    entries: &'e [Entry],
    counter: &'e StageCount,
) -> impl Iterator<Item = CountedHit<'e>> {
    entries.iter().filter_map(|entry| {
        let Event::Stage {
            stage,
            message,
            captured,
            repeats: false,
            ..
        } = &entry.event
        else {
            return None;
        };
        let step = counter.delta(stage);
        (step != 0).then_some((message.as_ref(), captured, step))
    })
}

/// Maps each label of a total to `(count, sequence number)`.
pub(super) type SnapshotValues<'a> = BTreeMap<&'a str, (i64, u64)>;

/// Returns the totals that were recorded when the system was last idle. The outer key is the
/// total's name. The inner key says whether the harness observed the values or the system reported
/// them.
pub(super) fn last_snapshot(
    evidence: Evidence<'_>,
) -> BTreeMap<&str, BTreeMap<CountSource, SnapshotValues<'_>>> {
    let mut snapshot: BTreeMap<&str, BTreeMap<CountSource, SnapshotValues<'_>>> = BTreeMap::new();
    let is_idle = |entry: &Entry| matches!(entry.event, Event::Idle);
    let idle = evidence.entries.iter().rposition(is_idle);
    for entry in &evidence.entries[idle.unwrap_or_default()..] {
        if let Event::Counted {
            total,
            label,
            source,
            value,
        } = &entry.event
        {
            let label = label.as_deref().unwrap_or_default();
            let sources = snapshot.entry(total).or_default();
            sources
                .entry(*source)
                .or_default()
                .insert(label, (*value, entry.seq));
        }
    }
    snapshot
}

/// Returns the number of writes that stubs performed.
pub fn performed_writes(evidence: Evidence<'_>) -> i64 {
    count_events(evidence, |event| {
        matches!(event, Event::Performed { write: true, .. })
    })
}

/// Returns the number of writes that stubs skipped because of a repeated idempotency key.
pub fn repeated_writes(evidence: Evidence<'_>) -> i64 {
    count_events(evidence, |event| {
        matches!(event, Event::Performed { repeated: true, .. })
    })
}

fn count_events(evidence: Evidence<'_>, predicate: impl Fn(&Event) -> bool) -> i64 {
    let entries = evidence.entries.iter();
    let count = entries.filter(|entry| predicate(&entry.event)).count();
    i64::try_from(count).unwrap_or(i64::MAX)
}
