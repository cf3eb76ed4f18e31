//! Rule `concurrency-not-restored`: if a run ends in normal mode, every live consumer is back at
//! its configured concurrency.
//!
//! A consumer's concurrency is the size of its last poll plus the messages that it had in flight.

use std::collections::BTreeSet;

use rehearsal_core::ids::Incarnation;
use rehearsal_core::text::plural;

use crate::history::Event;
use crate::judge::{Evidence, Hands, Ledger, Rule, Violation};

/// The maximum batch size of an SQS receive.
const LARGEST: u32 = 10;

pub(super) fn check(evidence: Evidence<'_>, _: &Ledger) -> Vec<Violation> {
    let Some(consumption) = &evidence.manifest.consumption else {
        return Vec::new();
    };
    let last = evidence
        .entries
        .iter()
        .rposition(|entry| matches!(entry.event, Event::Consumption { .. }));
    let Some(last) = last else { return Vec::new() };
    let Event::Consumption {
        mode,
        configured: Some(configured),
    } = &evidence.entries[last].event
    else {
        return Vec::new();
    };
    if *mode != consumption.normal {
        return Vec::new();
    }
    let before = Evidence {
        entries: &evidence.entries[..last],
        ..evidence
    };
    let living = living(before);
    let hands = Hands::of(before);
    living
        .into_iter()
        .filter(|incarnation| incarnation.role == consumption.role)
        .filter_map(|incarnation| {
            let asked = hands
                .asked
                .iter()
                .rev()
                .find(|asked| asked.incarnation == *incarnation)?;
            // A message stops being in flight when its delete is answered, but the process may have
            // sized its poll before it saw that reply. So use the peak count.
            let most = asked.at_most as usize + asked.had;
            let wrong = asked.at_most > *configured
                || (most < *configured as usize && asked.at_most < LARGEST);
            wrong.then(|| Violation {
                rule: Rule::ConcurrencyNotRestored,
                text: format!(
                    "{incarnation} polls for {} at a time in mode `{mode}`, but its configured concurrency is {configured}",
                    plural(asked.at_most, "message")
                ),
                evidence: vec![asked.at, evidence.entries[last].seq],
            })
        })
        .collect()
}

fn living(evidence: Evidence<'_>) -> BTreeSet<&Incarnation> {
    let mut living = BTreeSet::new();
    for entry in evidence.entries {
        match &entry.event {
            Event::Receiving { incarnation, .. } => {
                living.insert(incarnation);
            }
            Event::Exited { incarnation, .. } => {
                living.remove(incarnation);
            }
            _ => {}
        }
    }
    living
}

#[cfg(test)]
mod tests {
    use super::super::consuming::{consuming, ended_in, receives};
    use super::*;
    use crate::history::DeathCause;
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
    fn taking_all_that_is_configured_is_right() {
        let story = ended_in(receives(Story::new(), &packer(1), 5), "open", 5);
        assert_eq!(broken(&story), 0);
    }

    #[test]
    fn what_was_in_hand_counts() {
        let mut story = Story::new();
        for copy in ["a", "b", "c", "d"] {
            story = story.delivered("M1", copy);
        }
        let story = ended_in(receives(story, &packer(1), 1), "open", 5);
        assert_eq!(broken(&story), 0);
    }

    #[test]
    fn a_trial_that_never_ends_is_wrong_in_normal_mode_alone() {
        let story = receives(Story::new(), &packer(1), 1);
        assert_eq!(broken(&ended_in(story.clone(), "open", 5)), 1);
        assert_eq!(broken(&ended_in(story, "narrow", 5)), 0);
    }

    #[test]
    fn taking_more_than_configured_is_wrong() {
        let story = ended_in(receives(Story::new(), &packer(1), 6), "open", 5);
        assert_eq!(broken(&story), 1);
    }

    #[test]
    fn the_dead_take_nothing() {
        let story = receives(Story::new(), &packer(1), 1).exited(DeathCause::Ordered, &[]);
        assert_eq!(broken(&ended_in(story, "open", 5)), 0);
    }
}
