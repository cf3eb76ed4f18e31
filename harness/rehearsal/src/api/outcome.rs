//! The result of a plain Rust test.

use rehearsal_checker::check::Rule;
use rehearsal_gherkin::RunResult;
use rehearsal_run::Exit;

/// The overall result of a rehearsal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Verdict {
    /// Every assertion and every checker rule held (exit code 0).
    Passed,
    /// The system violated an assertion or a checker rule (exit code 1).
    Failed,
    /// The test asked for something invalid, such as an unknown stage (exit code 2).
    Invalid,
    /// The harness or its environment failed (exit code 3).
    Error,
    /// The test verified nothing, for example because a fault never took effect (exit code 4).
    Inconclusive,
}

impl Verdict {
    pub(super) fn of(exit: Exit) -> Self {
        match exit {
            Exit::Passed => Self::Passed,
            Exit::Failed => Self::Failed,
            Exit::Invalid => Self::Invalid,
            Exit::HarnessError | Exit::Interrupted => Self::Error,
            Exit::Inconclusive => Self::Inconclusive,
        }
    }
}

/// The verdict of a finished rehearsal and the reasons for it.
#[derive(Clone, Debug)]
pub struct Outcome {
    verdict: Verdict,
    rules: Vec<Rule>,
    reasons: Vec<String>,
}

impl Outcome {
    pub(super) fn new(result: &RunResult) -> Self {
        let scenario_evidence = result
            .scenarios
            .iter()
            .flat_map(|(_, outcome)| &outcome.evidence);
        let evidence = result.evidence.iter().chain(scenario_evidence);
        let violated = |rule: &Rule| {
            evidence
                .clone()
                .any(|one| one.rule.as_deref() == Some(rule.id()))
        };
        // Problems with the run as a whole, such as a failed cleanup, take precedence over the
        // scenario's verdict. Otherwise a test that expects `Failed` could hide them.
        let run_verdict = result.evidence.iter().map(|one| one.verdict).max();
        Self {
            verdict: Verdict::of(run_verdict.unwrap_or(result.exit)),
            rules: Rule::ALL.iter().copied().filter(violated).collect(),
            reasons: evidence.map(|one| one.message.clone()).collect(),
        }
    }

    /// Returns the verdict.
    pub fn verdict(&self) -> Verdict {
        self.verdict
    }

    /// Returns the checker rules that the system violated.
    pub fn violated_rules(&self) -> &[Rule] {
        &self.rules
    }

    /// Returns the reasons why the rehearsal did not pass. Their wording is not stable.
    pub fn reasons(&self) -> &[String] {
        &self.reasons
    }
}
