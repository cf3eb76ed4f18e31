//! Rule `attempt-without-receive`: every attempt is preceded by its own receive of the message.

use std::collections::BTreeSet;

use rehearsal_core::ids::{MessageName, RoleName};
use rehearsal_core::text::plural;

use crate::history::Event;
use crate::judge::{Evidence, Ledger, Rule, Violation};

pub(super) fn check(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Violation> {
    let Some(witness) = evidence.manifest.attempts_witness() else {
        return Vec::new();
    };
    let roles: BTreeSet<&RoleName> = witness
        .add
        .iter()
        .filter_map(|stage| evidence.manifest.stages.get(stage))
        .flat_map(|stage| &stage.roles)
        .collect();
    let is_by_worker = |at: &u64| {
        let by = ledger
            .deliveries()
            .at(*at)
            .and_then(|it| it.receiver.incarnation());
        by.is_some_and(|by| roles.contains(&by.role))
    };
    // Sorting by account index groups the starts of each message.
    let mut starts: Vec<(Option<usize>, &MessageName, u64)> = Vec::new();
    for entry in evidence.entries {
        if let Event::Stage {
            stage,
            message: Some(message),
            ..
        } = &entry.event
            && witness.add.contains(stage)
        {
            starts.push((ledger.accounts.get_index_of(message), message, entry.seq));
        }
    }
    starts.sort_unstable();
    let of_messages = starts.chunk_by(|one, other| one.1 == other.1);
    let unfounded = of_messages.filter_map(|starts| {
        let (place, message, _) = starts[0];
        let delivered = place.map_or(&[][..], |place| &ledger.accounts[place].delivered);
        let receives = || delivered.iter().copied().filter(is_by_worker);
        let starts = || starts.iter().map(|(_, _, at)| *at);
        let mut unused = receives();
        let count = starts().position(|start| unused.next().is_none_or(|at| at > start))?;
        let started = count + 1;
        Some(Violation {
            rule: Rule::AttemptWithoutReceive,
            text: format!(
                "{message} was attempted {} after being received {}",
                plural(started, "time"),
                plural(count, "time")
            ),
            evidence: receives()
                .take(count)
                .chain(starts().take(started))
                .collect(),
        })
    });
    let mut violations: Vec<Violation> = unfounded.collect();
    violations.sort_by_key(|violation| violation.evidence.last().copied());
    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::judge::story::Story;

    fn received() -> Story {
        Story::new()
            .accepted("M1")
            .sent("M1", "copy")
            .delivered("M1", "copy")
            .passed("tried", "M1")
    }

    #[test]
    fn one_attempt_for_each_receive_is_right() {
        let story = received().delivered("M1", "copy").passed("tried", "M1");
        assert!(story.broken_rules().is_empty());
    }

    #[test]
    fn two_attempts_on_one_receive_are_wrong() {
        let story = received().passed("tried", "M1");
        assert_eq!(story.broken_rules(), [Rule::AttemptWithoutReceive]);
        // Each message is reported only once.
        assert_eq!(
            story.passed("tried", "M1").broken_rules(),
            [Rule::AttemptWithoutReceive]
        );
    }

    #[test]
    fn an_attempt_that_begins_before_its_receive_is_wrong() {
        let story = Story::new()
            .accepted("M1")
            .sent("M1", "copy")
            .passed("tried", "M1")
            .delivered("M1", "copy");
        assert_eq!(story.broken_rules(), [Rule::AttemptWithoutReceive]);
    }

    #[test]
    fn receives_of_another_message_do_not_count() {
        let story = received().sent("M2", "other").delivered("M2", "other");
        assert_eq!(
            story.passed("tried", "M1").broken_rules(),
            [Rule::AttemptWithoutReceive]
        );
    }

    #[test]
    fn a_receive_whose_message_became_known_later_counts() {
        let mut told = received();
        let mut events = told.events().to_vec();
        for event in &mut events {
            if let Event::Delivered { message, .. } = event {
                *message = None;
            }
        }
        told = Story::of(events);
        assert!(told.broken_rules().is_empty());
    }
}
