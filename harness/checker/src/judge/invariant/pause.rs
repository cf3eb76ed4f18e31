//! Rule `receive-while-paused`: while consumption is paused or stopped, consumers do not poll,
//! except for the probes that the manifest allows.
//!
//! A consumer that was already running gets one extra poll, because it may have been about to start
//! one when the pause was committed.

use std::collections::BTreeMap;

use rehearsal_core::ids::Incarnation;
use rehearsal_core::text::plural;

use crate::history::Event;
use crate::judge::{Evidence, Ledger, Rule, Violation};

pub(super) fn check(evidence: Evidence<'_>, _: &Ledger) -> Vec<Violation> {
    let Some(consumption) = &evidence.manifest.consumption else {
        return Vec::new();
    };
    let begins = [&consumption.paused, &consumption.stopped];
    let mut violations = Vec::new();
    let mut pause: Option<u64> = None;
    let mut asked: BTreeMap<&Incarnation, Vec<u64>> = BTreeMap::new();
    let mut started: BTreeMap<&Incarnation, u64> = BTreeMap::new();
    for entry in evidence.entries {
        match &entry.event {
            Event::Started { incarnation, .. } => {
                started.insert(incarnation, entry.seq);
            }
            Event::Stage { stage, .. } if begins.contains(&&Some(stage.clone())) => {
                pause.get_or_insert(entry.seq);
            }
            Event::Stage { stage, .. } if consumption.resumed.contains(stage) => {
                pause = None;
                asked.clear();
            }
            Event::Receiving { incarnation, .. } if incarnation.role == consumption.role => {
                let Some(begun) = pause else { continue };
                let so_far = asked.entry(incarnation).or_default();
                so_far.push(entry.seq);
                let later = started.get(incarnation).is_some_and(|at| *at > begun);
                let allowed = consumption.probes as usize + usize::from(!later);
                if so_far.len() == allowed + 1 {
                    violations.push(Violation {
                        rule: Rule::ReceiveWhilePaused,
                        text: format!(
                            "{incarnation} polled {} while consumption was paused or stopped",
                            plural(so_far.len(), "time")
                        ),
                        evidence: std::iter::once(begun)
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
    use super::super::consuming::{consuming, receives};
    use super::*;
    use crate::judge::story::{Story, packer};

    fn broken(story: &Story) -> usize {
        let manifest = consuming();
        let entries = story.entries();
        let evidence = Evidence {
            manifest: &manifest,
            entries: &entries,
        };
        check(evidence, &Ledger::of(evidence)).len()
    }

    #[test]
    fn a_receive_that_was_about_to_begin_is_nobodys_fault() {
        let story = receives(Story::new().passed("tried", "M1"), &packer(1), 1);
        assert_eq!(broken(&story), 0);
    }

    #[test]
    fn going_on_to_receive_is_wrong() {
        let story = receives(Story::new().passed("tried", "M1"), &packer(1), 1);
        let story = receives(story, &packer(1), 1);
        assert_eq!(broken(&story), 1);
    }

    #[test]
    fn whoever_starts_in_a_stop_receives_nothing() {
        let story = Story::new().passed("put-aside", "M1").then(Event::Started {
            incarnation: packer(2),
            pid: 2,
        });
        assert_eq!(broken(&receives(story, &packer(2), 1)), 1);
    }

    #[test]
    fn receives_before_and_after_are_right() {
        let mut story = receives(Story::new(), &packer(1), 1);
        story = receives(story, &packer(1), 1).passed("tried", "M1");
        story = story.passed("tried-again", "M1");
        for _ in 0..5 {
            story = receives(story, &packer(1), 1);
        }
        assert_eq!(broken(&story), 0);
    }
}
