//! What a world reports when it closes.

use std::path::PathBuf;

use rehearsal_report::{Evidence, FinalTotal, Warning};

/// The results of [`World::close`](crate::World::close).
#[derive(Clone, Debug, Default)]
pub struct CloseResult {
    /// Problems found by the final checks, such as violated invariants and unconfirmed faults.
    pub evidence: Vec<Evidence>,
    pub warnings: Vec<Warning>,
    pub totals: Vec<FinalTotal>,
    pub history: Option<PathBuf>,
    /// The facts that show the cause of a failure, such as the last error of a process.
    pub context: Vec<String>,
    /// The history lines that explain the verdict.
    pub excerpt: Vec<String>,
    /// Whether the harness could not interpret some of the system's calls. If so, a failed step is
    /// reported as a harness error, because the system may not be at fault.
    pub ambiguous: bool,
    /// If set, the scenario's results cannot be trusted, and this text explains why.
    pub invalid_reason: Option<String>,
    /// The ways in which the scenario did not do what it says, if they can explain its failed step.
    /// That step is then inconclusive.
    pub excuses: Vec<Evidence>,
}

impl CloseResult {
    /// Returns an empty result.
    pub fn empty() -> Self {
        Self::default()
    }

    #[must_use]
    pub fn with_evidence(mut self, evidence: Evidence) -> Self {
        self.evidence.push(evidence);
        self
    }

    #[must_use]
    pub fn with_warnings(mut self, warnings: Vec<Warning>) -> Self {
        self.warnings = warnings;
        self
    }

    #[must_use]
    pub fn with_total(mut self, name: impl Into<String>, value: impl std::fmt::Display) -> Self {
        self.totals.push(FinalTotal::new(name, value));
        self
    }

    /// Sets whether the harness could not interpret some of the system's calls.
    #[must_use]
    pub fn ambiguous(mut self, ambiguous: bool) -> Self {
        self.ambiguous = ambiguous;
        self
    }

    /// Marks the scenario's results as untrustworthy if `reason` is set.
    #[must_use]
    pub fn with_invalid_reason(mut self, reason: Option<String>) -> Self {
        self.invalid_reason = reason.or(self.invalid_reason);
        self
    }

    #[must_use]
    pub fn with_excerpt(mut self, excerpt: Vec<String>) -> Self {
        self.excerpt = excerpt;
        self
    }

    #[must_use]
    pub fn with_history(mut self, path: impl Into<PathBuf>) -> Self {
        self.history = Some(path.into());
        self
    }
}
