//! Rule `attempt-without-receive`: reports a message that was attempted more often than it was
//! received.

use std::collections::BTreeSet;

use rehearsal_core::ids::{MessageName, RoleName};
use rehearsal_core::text::plural;

use crate::check::{Evidence, Ledger, Rule, Violation};
use crate::history::Event;

pub(super) fn check(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Violation> {
    let Some(counter) = evidence.manifest.attempts_count() else {
        return Vec::new();
    };
    let roles: BTreeSet<&RoleName> = counter
        .add
        .iter()
        .filter_map(|stage| evidence.manifest.stages.get(stage))
        .flat_map(|stage| &stage.roles)
        .collect();
    let is_by_worker = |at: &u64| {
        let receiver = ledger
            .deliveries()
            .at(*at)
            .and_then(|delivery| delivery.receiver.incarnation());
        receiver.is_some_and(|receiver| roles.contains(&receiver.role))
    };
    // Collect the entries at which an attempt started. The first tuple field is the message's index
    // in `ledger.accounts`, so sorting puts the attempts of each message together.
    let mut starts: Vec<(Option<usize>, &MessageName, u64)> = Vec::new();
    for entry in evidence.entries {
        if let Event::Stage {
            stage,
            message: Some(message),
            ..
        } = &entry.event
            && counter.add.contains(stage)
        {
            starts.push((ledger.accounts.get_index_of(message), message, entry.seq));
        }
    }
    starts.sort_unstable();
    let by_message = starts.chunk_by(|one, other| one.1 == other.1);
    let unmatched = by_message.filter_map(|starts| {
        let (index, message, _) = starts[0];
        let delivered = index.map_or(&[][..], |index| &ledger.accounts[index].delivered);
        let receives = || delivered.iter().copied().filter(is_by_worker);
        let starts = || starts.iter().map(|(_, _, at)| *at);
        // Pair the Nth attempt with the Nth receive, which must come first. `count` is the number
        // of attempts before the first one that has no such receive.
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
    let mut violations: Vec<Violation> = unmatched.collect();
    violations.sort_by_key(|violation| violation.evidence.last().copied());
    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::story::HistoryBuilder;

    fn received() -> HistoryBuilder {
        HistoryBuilder::new()
            .accepted("M1")
            .sent("M1", "copy")
            .delivered("M1", "copy")
            .reached("tried", "M1")
    }

    #[test]
    fn accepts_one_attempt_per_receive() {
        let history = received().delivered("M1", "copy").reached("tried", "M1");
        assert!(history.violated_rules().is_empty());
    }

    #[test]
    fn rejects_two_attempts_for_one_receive() {
        let history = received().reached("tried", "M1");
        assert_eq!(history.violated_rules(), [Rule::AttemptWithoutReceive]);
        // A third attempt does not add a second violation for the same message.
        assert_eq!(
            history.reached("tried", "M1").violated_rules(),
            [Rule::AttemptWithoutReceive]
        );
    }

    #[test]
    fn rejects_attempt_before_receive() {
        let history = HistoryBuilder::new()
            .accepted("M1")
            .sent("M1", "copy")
            .reached("tried", "M1")
            .delivered("M1", "copy");
        assert_eq!(history.violated_rules(), [Rule::AttemptWithoutReceive]);
    }

    #[test]
    fn ignores_receives_of_other_messages() {
        let history = received().sent("M2", "other").delivered("M2", "other");
        assert_eq!(
            history.reached("tried", "M1").violated_rules(),
            [Rule::AttemptWithoutReceive]
        );
    }

    #[test]
    fn counts_receive_attributed_late() {
        let mut history = received();
        let mut events = history.events().to_vec();
        for event in &mut events {
            if let Event::Delivered { message, .. } = event {
                *message = None;
            }
        }
        history = HistoryBuilder::from_events(events);
        assert!(history.violated_rules().is_empty());
    }
}
