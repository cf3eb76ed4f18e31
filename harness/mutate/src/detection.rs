//! Determines whether one scenario run caught a mutant.

use std::fmt::Write as _;

use rehearsal_gherkin::ScenarioOutcome;
use rehearsal_run::Exit;
use serde::{Deserialize, Serialize};

use crate::mutant::Mark;

/// The way in which a scenario failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", tag = "by")]
pub enum Detection {
    Rule {
        rule: String,
        message: String,
    },
    /// An expectation in the scenario failed.
    Scenario {
        message: String,
    },
    /// The scenario failed only because of a timeout.
    Timeout {
        message: String,
    },
}

/// The result of one scenario run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RunOutcome {
    pub(crate) verdict: Exit,
    /// How the scenario failed, if it did.
    pub(crate) detection: Option<Detection>,
    /// The error message, if the scenario neither passed nor failed.
    pub(crate) error: Option<String>,
}

impl RunOutcome {
    /// Summarizes a run. If the scenario failed in several ways, a violated rule takes precedence
    /// over a failed expectation, and that over a timeout.
    pub(crate) fn from_outcome(outcome: &ScenarioOutcome) -> Self {
        let verdict = if outcome.ran {
            outcome.verdict
        } else {
            Exit::Interrupted
        };
        let first_line = |text: &str| text.lines().next().unwrap_or_default().to_owned();
        let failures = || {
            let evidence = outcome.evidence.iter();
            evidence.filter(|one| one.verdict == Exit::Failed)
        };
        let rule = failures().find_map(|one| {
            Some(Detection::Rule {
                rule: one.rule.clone()?,
                message: first_line(&one.message),
            })
        });
        let expectation = || {
            let one = failures().find(|one| !one.timed_out)?;
            let mut message = first_line(&one.message);
            for row in one.rows.iter().filter(|row| !row.is_match()) {
                let _ = write!(
                    message,
                    "; {}: expected {}, found {}",
                    row.name, row.expected, row.actual
                );
            }
            Some(Detection::Scenario { message })
        };
        let timeout = || {
            let message = first_line(&failures().next()?.message);
            Some(Detection::Timeout { message })
        };
        let detection = (verdict == Exit::Failed)
            .then(|| rule.or_else(expectation).or_else(timeout))
            .flatten();
        let message = outcome.cause().map(|one| first_line(&one.message));
        Self {
            verdict,
            detection,
            error: message.filter(|_| has_no_verdict(verdict)),
        }
    }

    /// Returns the result for a mutant that was tested in this run.
    pub(crate) fn mark(&self) -> Mark {
        match (&self.detection, self.verdict) {
            (Some(Detection::Rule { .. }), _) => Mark::CaughtByRule,
            (Some(Detection::Scenario { .. }), _) => Mark::Caught,
            (Some(Detection::Timeout { .. }), _) => Mark::TimedOut,
            (None, Exit::Invalid | Exit::Interrupted) => Mark::Untested,
            (None, _) => Mark::Missed,
        }
    }

    /// Returns the result for a control, which is a scenario with its faults removed.
    pub(crate) fn control_mark(&self) -> Mark {
        match self.verdict {
            Exit::Passed => Mark::Vacuous,
            Exit::Failed | Exit::Inconclusive => Mark::Effective,
            // The harness failed or the run was interrupted.
            _ => Mark::Untested,
        }
    }
}

fn has_no_verdict(verdict: Exit) -> bool {
    !matches!(verdict, Exit::Passed | Exit::Failed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rehearsal_gherkin::Evidence;

    fn outcome_with(evidence: &[Evidence]) -> RunOutcome {
        let mut outcome = ScenarioOutcome {
            ran: true,
            ..ScenarioOutcome::skipped()
        };
        let verdicts = evidence.iter().map(|one| one.verdict);
        outcome.verdict = verdicts.max().unwrap_or(Exit::Passed);
        outcome.evidence = evidence.to_vec();
        RunOutcome::from_outcome(&outcome)
    }

    fn timeout() -> Evidence {
        Evidence {
            timed_out: true,
            ..Evidence::new(Exit::Failed, "not idle")
        }
    }

    #[test]
    fn prefers_rule_then_expectation_then_timeout() {
        let mismatch = Evidence::new(Exit::Failed, "the totals differ");
        let violation = Evidence::new(Exit::Failed, "twice").with_rule("once");
        assert_eq!(outcome_with(&[timeout()]).mark(), Mark::TimedOut);
        assert_eq!(
            outcome_with(&[timeout(), mismatch.clone()]).mark(),
            Mark::Caught
        );
        let all = outcome_with(&[timeout(), mismatch, violation]);
        assert_eq!(all.mark(), Mark::CaughtByRule);
        assert!(matches!(all.detection, Some(Detection::Rule { rule, .. }) if rule == "once"));
    }

    #[test]
    fn passing_and_inconclusive_runs_miss_the_mutant() {
        assert_eq!(outcome_with(&[]).mark(), Mark::Missed);
        let inconclusive = Evidence::new(Exit::Inconclusive, "not confirmed");
        assert_eq!(outcome_with(&[inconclusive]).mark(), Mark::Missed);
        let harness_error = Evidence::new(Exit::HarnessError, "no disk");
        assert_eq!(
            outcome_with(std::slice::from_ref(&harness_error)).mark(),
            Mark::Missed
        );
        assert_eq!(
            outcome_with(&[harness_error]).control_mark(),
            Mark::Untested
        );
        assert_eq!(outcome_with(&[]).control_mark(), Mark::Vacuous);
        assert_eq!(outcome_with(&[timeout()]).control_mark(), Mark::Effective);
    }
}
