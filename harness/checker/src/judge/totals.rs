//! Counts totals from the observed stage hits.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::ids::MessageName;
use rehearsal_manifest::Witness;

use super::Evidence;
use crate::history::{Captured, CountSource, Entry, Event};

/// The values of one total by label. A total without labels uses the empty string.
pub type Figure = BTreeMap<String, i64>;

/// Counts a total over a history.
pub fn count(evidence: Evidence<'_>, witness: &Witness) -> Figure {
    let mut count = Count::default();
    count.catch_up(evidence, witness);
    count.figure
}

/// Counts a total separately for each message that reached one of its stages, in one pass.
pub fn count_each(evidence: Evidence<'_>, witness: &Witness) -> BTreeMap<MessageName, Figure> {
    let mut each: BTreeMap<&MessageName, Count> = BTreeMap::new();
    for (message, captured, step) in passages(evidence.entries, witness) {
        if let Some(of) = message {
            let count = each.entry(of).or_default();
            count.add(witness, message, captured, step);
        }
    }
    each.into_iter()
        .map(|(message, count)| (message.clone(), count.figure))
        .collect()
}

/// A total that is counted incrementally as the history grows.
#[derive(Debug, Default)]
pub struct Count {
    /// The sequence number of the last entry that was read.
    read: u64,
    figure: Figure,
    seen: BTreeSet<(String, MessageName)>,
}

impl Count {
    /// Counts the entries that were appended since the last call.
    pub fn catch_up(&mut self, evidence: Evidence<'_>, witness: &Witness) -> &Figure {
        if witness.by.is_none() {
            self.figure.entry(String::new()).or_default();
        }
        let later = evidence.since(self.read);
        for (message, captured, step) in passages(later, witness) {
            self.add(witness, message, captured, step);
        }
        self.read = evidence.last();
        &self.figure
    }

    fn add(&mut self, witness: &Witness, of: Option<&MessageName>, captured: &Captured, step: i64) {
        let label = match &witness.by {
            Some(by) => captured
                .get(by)
                .cloned()
                .unwrap_or_else(|| "(no label)".to_owned()),
            None => String::new(),
        };
        if witness.distinct && !of.is_some_and(|of| self.seen.insert((label.clone(), of.clone()))) {
            return;
        }
        *self.figure.entry(label).or_default() += step;
    }
}

/// A stage hit that counts toward a total: its message, its captured values and the amount to add.
type PassageOf<'e> = (Option<&'e MessageName>, &'e Captured, i64);

fn passages<'e>(entries: &'e [Entry], witness: &'e Witness) -> impl Iterator<Item = PassageOf<'e>> {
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
        let step = witness.step(stage);
        (step != 0).then_some((message.as_ref(), captured, step))
    })
}

/// The values of one total by label, each with the sequence number of its entry.
pub(super) type Counted<'a> = BTreeMap<&'a str, (i64, u64)>;

/// Returns the values of the latest snapshot, by total and source.
pub(super) fn last_counted(
    evidence: Evidence<'_>,
) -> BTreeMap<&str, BTreeMap<CountSource, Counted<'_>>> {
    let mut figures: BTreeMap<&str, BTreeMap<CountSource, Counted<'_>>> = BTreeMap::new();
    let is_quiet = |entry: &Entry| matches!(entry.event, Event::Quiet);
    let quiet = evidence.entries.iter().rposition(is_quiet);
    for entry in &evidence.entries[quiet.unwrap_or_default()..] {
        if let Event::Counted {
            total,
            label,
            source,
            value,
        } = &entry.event
        {
            let label = label.as_deref().unwrap_or_default();
            let sources = figures.entry(total).or_default();
            sources
                .entry(*source)
                .or_default()
                .insert(label, (*value, entry.seq));
        }
    }
    figures
}

/// Returns the number of writes that stubs performed.
pub fn performed_writes(evidence: Evidence<'_>) -> i64 {
    requests(evidence, |event| {
        matches!(event, Event::Performed { write: true, .. })
    })
}

/// Returns the number of writes that stubs skipped because of a repeated idempotency key.
pub fn repeated_writes(evidence: Evidence<'_>) -> i64 {
    requests(evidence, |event| {
        matches!(event, Event::Performed { repeated: true, .. })
    })
}

fn requests(evidence: Evidence<'_>, wanted: impl Fn(&Event) -> bool) -> i64 {
    let entries = evidence.entries.iter();
    let count = entries.filter(|entry| wanted(&entry.event)).count();
    i64::try_from(count).unwrap_or(i64::MAX)
}
