//! Rule `receive-while-paused`: reports a consumer that polls while consumption is paused or
//! stopped. `consumption.probes` in the manifest sets how many such polls are allowed.
//!
//! A consumer that was already running is allowed one extra poll, because it may have been about to
//! poll when the pause began.

use std::collections::BTreeMap;

use rehearsal_core::ids::Incarnation;
use rehearsal_core::text::plural;

use crate::check::{Evidence, Ledger, Rule, Violation};
use crate::history::Event;

pub(super) fn check(evidence: Evidence<'_>, _: &Ledger) -> Vec<Violation> {
    let Some(consumption) = &evidence.manifest.consumption else {
        return Vec::new();
    };
    let pause_stages = [&consumption.paused, &consumption.stopped];
    let mut violations = Vec::new();
    let mut pause: Option<u64> = None;
    let mut polls: BTreeMap<&Incarnation, Vec<u64>> = BTreeMap::new();
    let mut started: BTreeMap<&Incarnation, u64> = BTreeMap::new();
    for entry in evidence.entries {
        match &entry.event {
            Event::Started { incarnation, .. } => {
                started.insert(incarnation, entry.seq);
            }
            Event::Stage { stage, .. } if pause_stages.contains(&&Some(stage.clone())) => {
                pause.get_or_insert(entry.seq);
            }
            Event::Stage { stage, .. } if consumption.resumed.contains(stage) => {
                pause = None;
                polls.clear();
            }
            Event::Receiving { incarnation, .. } if incarnation.role == consumption.role => {
                let Some(paused_at) = pause else { continue };
                let so_far = polls.entry(incarnation).or_default();
                so_far.push(entry.seq);
                let started_later = started.get(incarnation).is_some_and(|at| *at > paused_at);
                let allowed = consumption.probes as usize + usize::from(!started_later);
                if so_far.len() == allowed + 1 {
                    violations.push(Violation {
                        rule: Rule::ReceiveWhilePaused,
                        text: format!(
                            "{incarnation} polled {} while consumption was paused or stopped",
                            plural(so_far.len(), "time")
                        ),
                        evidence: std::iter::once(paused_at)
                            .chain(so_far.iter().copied())
                            .collect(),
                    });
                }
            }
            _ => {}
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::super::test_support::{consumption_manifest, with_poll};
    use super::*;
    use crate::check::story::{HistoryBuilder, packer};

    fn violation_count(history: &HistoryBuilder) -> usize {
        let manifest = consumption_manifest();
        let entries = history.entries();
        let evidence = Evidence {
            manifest: &manifest,
            entries: &entries,
        };
        check(evidence, &Ledger::new(evidence)).len()
    }

    #[test]
    fn allows_one_racing_poll() {
        let history = with_poll(HistoryBuilder::new().reached("tried", "M1"), &packer(1), 1);
        assert_eq!(violation_count(&history), 0);
    }

    #[test]
    fn rejects_continued_polling() {
        let history = with_poll(HistoryBuilder::new().reached("tried", "M1"), &packer(1), 1);
        let history = with_poll(history, &packer(1), 1);
        assert_eq!(violation_count(&history), 1);
    }

    #[test]
    fn rejects_poll_by_process_started_during_stop() {
        let history = HistoryBuilder::new()
            .reached("put-aside", "M1")
            .then(Event::Started {
                incarnation: packer(2),
                pid: 2,
            });
        assert_eq!(violation_count(&with_poll(history, &packer(2), 1)), 1);
    }

    #[test]
    fn accepts_polls_outside_pause() {
        let mut history = with_poll(HistoryBuilder::new(), &packer(1), 1);
        history = with_poll(history, &packer(1), 1).reached("tried", "M1");
        history = history.reached("tried-again", "M1");
        for _ in 0..5 {
            history = with_poll(history, &packer(1), 1);
        }
        assert_eq!(violation_count(&history), 0);
    }
}
