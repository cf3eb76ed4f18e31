//! Decides whether a failed step says anything about the system. It does not if the scenario has not
//! done what it says, and the failure can follow from that.

use std::collections::BTreeSet;

use rehearsal_checker::check::CheckResult;
use rehearsal_core::ids::MessageName;
use rehearsal_engine::rehearsal::LooseEnds;
use rehearsal_gherkin::Evidence;
use rehearsal_run::Exit;

use super::findings;

/// The way in which a step has failed.
#[derive(Clone, Copy, Debug)]
pub(super) enum Failure {
    /// It waited for something that did not happen.
    Timeout,
    /// It found a wrong value in the idle system, and only assertions follow it.
    FinalState {
        /// Whether a message has no terminal state yet.
        has_unfinished: bool,
    },
    /// It failed while the system was working, or before the scenario's last action. Faults that
    /// are still waiting and processes that are still held are normal at that time.
    Other,
}

impl Failure {
    /// Keeps the loose ends that can explain this failure.
    pub(super) fn excuses(
        self,
        mut ends: LooseEnds,
        submitted: &BTreeSet<MessageName>,
    ) -> LooseEnds {
        // The fault for a message that a later step would have submitted was not due yet.
        ends.unfired
            .retain(|(_, messages)| messages.iter().all(|message| submitted.contains(message)));
        match self {
            Self::Timeout
            | Self::FinalState {
                has_unfinished: true,
            } => ends,
            // All the work is done, so an outage or a hold has kept nothing from happening.
            Self::FinalState {
                has_unfinished: false,
            } => LooseEnds {
                unfired: ends.unfired,
                ..LooseEnds::default()
            },
            Self::Other => LooseEnds::default(),
        }
    }
}

/// Describes `excuses`. `result` has the reason why each fault did not take effect.
pub(super) fn to_evidence(excuses: LooseEnds, result: &CheckResult) -> Vec<Evidence> {
    let unfired = excuses.unfired.iter().filter_map(|(fault, _)| {
        let finding = result.faults.get(fault)?.finding()?;
        Some(findings::to_evidence(Exit::Inconclusive, &finding))
    });
    let with_help = |message: String, help: &str| Evidence {
        help: Some(help.to_owned()),
        ..Evidence::new(Exit::Inconclusive, message)
    };
    let stopped = excuses.stopped.into_iter().map(|message| {
        with_help(
            message,
            "add a step that resumes it, or start another instance for the remaining work",
        )
    });
    let outages = excuses.outages.into_iter().map(|outage| {
        let help =
            "end it with an `until` row that is reached, or with a step that says `recovers`; if \
             its time cannot be skipped, it must be shorter than `limits.step`";
        with_help(format!("the outage `{outage}` never ended"), help)
    });
    unfired.chain(stopped).chain(outages).collect()
}

#[cfg(test)]
mod tests {
    use rehearsal_core::ids::FaultId;

    use super::*;

    fn counts(failure: Failure) -> [usize; 3] {
        let ends = LooseEnds {
            unfired: vec![
                (FaultId(1), vec!["M1".into()]),
                (FaultId(2), vec!["M2".into()]),
            ],
            outages: vec![String::new()],
            stopped: vec![String::new()],
        };
        let kept = failure.excuses(ends, &["M1".into()].into());
        [kept.unfired.len(), kept.outages.len(), kept.stopped.len()]
    }

    #[test]
    fn only_what_can_explain_the_failure_excuses_it() {
        let final_state = |has_unfinished| counts(Failure::FinalState { has_unfinished });
        assert_eq!(counts(Failure::Timeout), [1, 1, 1]);
        assert_eq!(final_state(true), [1, 1, 1]);
        assert_eq!(final_state(false), [1, 0, 0]);
        assert_eq!(counts(Failure::Other), [0, 0, 0]);
    }
}
