//! Decides whether the control runs of `explore` would accept a rehearsal.
//!
//! They compare states, and so tolerate much that fails a scenario. Keep these rules in step with
//! `Assessment::add_check` and `Deployment::pending` in the `explore` crate.

use rehearsal_checker::check::{CheckResult, FindingKind, Rule};
use rehearsal_core::evidence::Reason;
use rehearsal_engine::rehearsal::{Rehearsal, RehearsalError};
use rehearsal_manifest::protocol::ReceiveMode;

/// Returns whether the checker has found nothing that stops `explore`.
pub(super) fn is_tolerated(check: &CheckResult, has_messages: bool) -> bool {
    let has_error = check
        .errors
        .iter()
        .any(|error| !check.ambiguities.contains(error));
    // The other kinds are about faults, stages and totals.
    let is_unobserved = check
        .inconclusive
        .iter()
        .any(|finding| finding.kind == FindingKind::NoCallsObserved);
    let has_violation = check
        .violations
        .iter()
        .any(|violation| !check.is_ambiguous(violation) && !is_left_to_comparison(violation.rule));
    // A server that gets no request need not make a call.
    !(has_error || is_unobserved && has_messages || has_violation)
}

fn is_left_to_comparison(rule: Rule) -> bool {
    matches!(
        rule,
        Rule::EarlyDelete
            | Rule::DuplicateWrite
            | Rule::MissingWrite
            | Rule::UnattributedWrite
            | Rule::StepFailed
    )
}

/// Returns whether no work is pending that `explore` would report as unfinished.
pub(super) async fn is_finished(rehearsal: &Rehearsal) -> Result<bool, RehearsalError> {
    let manifest = rehearsal.manifest();
    let pending = rehearsal.pending_work().await?;
    Ok(pending.iter().all(|reason| match reason {
        // The other brokers count their in-flight messages themselves.
        Reason::InFlight { owner, .. } => {
            manifest.processes[&owner.role]
                .consumes
                .iter()
                .all(|(broker, _)| {
                    manifest.protocol_of(broker).receive_mode() != Some(ReceiveMode::Pushed)
                })
        }
        _ => can_remain(reason),
    }))
}

/// Work that is not due yet, such as the next run of a recurring job, is not unfinished.
fn can_remain(reason: &Reason) -> bool {
    reason.is_scheduled()
        || reason.suggests_manifest_error()
        || matches!(
            reason,
            Reason::Queue {
                visible: 0,
                in_flight: 0,
                ..
            }
        )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_message_that_is_due_is_unfinished() {
        let queue = |visible, in_flight| Reason::Queue {
            dependency: "redis".into(),
            queue: "jobs".to_owned(),
            visible,
            in_flight,
            delayed: 1,
            slow_recovery: None,
        };
        assert!(can_remain(&queue(0, 0)));
        assert!(!can_remain(&queue(1, 0)));
        assert!(!can_remain(&queue(0, 1)));
    }
}
