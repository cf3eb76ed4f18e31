//! Rule `activity-after-idle`: reports work that happens after the system became idle. Every
//! external write counts. Reaching a stage or sending a queue message counts only if the job had
//! already finished.
//!
//! This rule catches a leftover thread, periodic task or child process that keeps working.

use rehearsal_core::ids::RoleName;

use crate::check::{Account, Evidence, Ledger, Rule, SubscriberAccount, Violation};
use crate::history::{Entry, Event};

pub(super) fn check(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Violation> {
    let entries = evidence.entries;
    let observing = entries
        .iter()
        .rposition(|entry| matches!(entry.event, Event::Observing));
    let Some(observing) = observing else {
        return Vec::new();
    };
    let since = entries[observing].seq;
    // A job counts as finished if it reached a terminal state before the observation period. With
    // several subscribers, either all of them must have finished, or all that the late event
    // concerns. A stage concerns the subscribers whose queue message the same role deleted. A send
    // concerns the subscriber that has the sent queue message.
    let is_finished = |message: &Option<_>, concerns: &dyn Fn(&Account) -> bool| {
        let all_finished = |filter: &dyn Fn(&SubscriberAccount<'_>) -> bool| {
            let views = message
                .iter()
                .flat_map(|name| ledger.subscriber_accounts_of(name));
            let mut views = views.filter(filter).peekable();
            views.peek().is_some()
                && views.all(|view| view.account.terminals.iter().any(|(at, _)| *at < since))
        };
        all_finished(&|view| !view.is_fanned_out) || all_finished(&|view| concerns(view.account))
    };
    let late_violation = |entry: &Entry| {
        let activity = match &entry.event {
            Event::Performed {
                write,
                repeated,
                message,
                request,
                ..
            } if *write || *repeated => match message {
                Some(message) => format!("an external service received {request} for {message}"),
                None => format!("an external service received {request}"),
            },
            Event::Stage {
                stage,
                incarnation,
                message,
                ..
            } if is_finished(message, &|account| {
                is_deleted_by(account, &incarnation.role)
            }) =>
            {
                format!("{} reached stage `{stage}`", message_name(message.as_ref()))
            }
            Event::Sent {
                queue,
                message_id,
                message,
                ..
            } if is_finished(message, &|account| account.sent.get(message_id).is_some()) => {
                format!("{} was sent to `{queue}`", message_name(message.as_ref()))
            }
            _ => return None,
        };
        let at = entry.at_us.saturating_sub(entries[observing].at_us);
        let after = std::time::Duration::from_micros(at).as_secs_f64();
        Some(Violation {
            rule: Rule::ActivityAfterIdle,
            text: format!("{activity} {after:.1} s after the system became idle"),
            evidence: vec![since, entry.seq],
        })
    };
    entries[observing..]
        .iter()
        .filter_map(late_violation)
        .collect()
}

fn is_deleted_by(account: &Account, role: &RoleName) -> bool {
    let mut deleters = account
        .deletions
        .iter()
        .filter_map(|deletion| deletion.deleter.as_ref());
    deleters.any(|deleters| deleters.role == *role)
}

fn message_name(message: Option<&rehearsal_core::ids::MessageName>) -> String {
    message.map_or_default(ToString::to_string)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::story::HistoryBuilder;

    fn observing_story() -> HistoryBuilder {
        HistoryBuilder::new()
            .shipped("M1")
            .idle()
            .then(Event::Observing)
    }

    #[test]
    fn rejects_late_write() {
        assert!(observing_story().violated_rules().is_empty());
        assert!(
            observing_story()
                .wrote("M1")
                .violated_rules()
                .contains(&Rule::ActivityAfterIdle)
        );
    }

    #[test]
    fn rejects_late_stage_or_send() {
        assert_eq!(
            observing_story().reached("tried", "M1").violated_rules()[..1],
            [Rule::AttemptWithoutReceive]
        );
        assert!(
            observing_story()
                .reached("weighing", "M1")
                .violated_rules()
                .contains(&Rule::ActivityAfterIdle)
        );
        assert!(
            observing_story()
                .sent("M1", "late")
                .violated_rules()
                .contains(&Rule::ActivityAfterIdle)
        );
    }

    #[test]
    fn ignores_activity_before_observation_period() {
        let before = HistoryBuilder::new()
            .shipped("M1")
            .idle()
            .reached("weighing", "M1");
        assert!(!before.violated_rules().contains(&Rule::ActivityAfterIdle));
    }
}
