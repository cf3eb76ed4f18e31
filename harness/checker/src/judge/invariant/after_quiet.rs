//! Rule `activity-after-idle`: nothing happens to a finished job during the observation period.
//!
//! This catches late writes and stage hits from a leftover thread, timer or child process.

use rehearsal_core::ids::RoleName;

use crate::history::{Entry, Event};
use crate::judge::{Account, Evidence, Ledger, Rule, Share, Violation};

pub(super) fn check(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Violation> {
    let entries = evidence.entries;
    let lingers = entries
        .iter()
        .rposition(|entry| matches!(entry.event, Event::Lingers));
    let Some(lingers) = lingers else {
        return Vec::new();
    };
    let since = entries[lingers].seq;
    // An event is late if all subscribers of the job have finished, or if those that it concerns
    // have.
    let is_finished = |message: &Option<_>, concerns: &dyn Fn(&Account) -> bool| {
        let all_ended = |among: &dyn Fn(&Share<'_>) -> bool| {
            let shares = message.iter().flat_map(|of| ledger.shares_of(of));
            let mut shares = shares.filter(among).peekable();
            shares.peek().is_some()
                && shares.all(|it| it.account.ends.iter().any(|(at, _)| *at < since))
        };
        all_ended(&|share| !share.is_handed_on) || all_ended(&|share| concerns(share.account))
    };
    let late = |entry: &Entry| {
        let what = match &entry.event {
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
            } if is_finished(message, &|it| is_deleted_by(it, &incarnation.role)) => {
                format!("{} reached stage `{stage}`", shown(message.as_ref()))
            }
            Event::Sent {
                queue,
                message_id,
                message,
                ..
            } if is_finished(message, &|it| it.sent.get(message_id).is_some()) => {
                format!("{} was sent to `{queue}`", shown(message.as_ref()))
            }
            _ => return None,
        };
        let at = entry.at_us.saturating_sub(entries[lingers].at_us);
        let after = std::time::Duration::from_micros(at).as_secs_f64();
        Some(Violation {
            rule: Rule::ActivityAfterIdle,
            text: format!("{what} {after:.1} s after the system became idle"),
            evidence: vec![since, entry.seq],
        })
    };
    entries[lingers..].iter().filter_map(late).collect()
}

fn is_deleted_by(account: &Account, role: &RoleName) -> bool {
    let mut by = account.deletions.iter().filter_map(|it| it.by.as_ref());
    by.any(|by| by.role == *role)
}

fn shown(message: Option<&rehearsal_core::ids::MessageName>) -> String {
    message.map(ToString::to_string).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::judge::story::Story;

    fn watched() -> Story {
        Story::new().shipped("M1").quiet().then(Event::Lingers)
    }

    #[test]
    fn a_second_write_is_seen_while_the_deployment_is_watched() {
        assert!(watched().broken_rules().is_empty());
        assert!(
            watched()
                .wrote("M1")
                .broken_rules()
                .contains(&Rule::ActivityAfterIdle)
        );
    }

    #[test]
    fn a_stage_or_a_copy_of_a_finished_job_is_seen_too() {
        assert_eq!(
            watched().passed("tried", "M1").broken_rules()[..1],
            [Rule::AttemptWithoutReceive]
        );
        assert!(
            watched()
                .passed("weighing", "M1")
                .broken_rules()
                .contains(&Rule::ActivityAfterIdle)
        );
        assert!(
            watched()
                .sent("M1", "late")
                .broken_rules()
                .contains(&Rule::ActivityAfterIdle)
        );
    }

    #[test]
    fn what_happens_before_it_is_watched_is_as_ever() {
        let before = Story::new().shipped("M1").quiet().passed("weighing", "M1");
        assert!(!before.broken_rules().contains(&Rule::ActivityAfterIdle));
    }
}
