//! A finding with its verdict, as every report gets it from an exploration or a rollout.

use std::path::PathBuf;

use rehearsal_core::ids::RoleName;
use rehearsal_manifest::Version;
use rehearsal_manifest::presets::Shape;
use rehearsal_run::Exit;

use crate::cause::Owner;
use crate::compare::Difference;
use crate::finding::diagram::Diagram;
use crate::finding::warning::Warning;
use crate::finding::{Explanation, Severity};
use crate::judge::damage::DamageKey;
use crate::model::outcome::Outcome;
use crate::report::gate::Status;

/// One change that somebody should make, and what it means for the run.
///
/// Reports destructure this type and its parts without `..`, so a new field does not compile until each
/// of them shows it or declines to.
#[derive(Clone, Debug)]
pub struct ReportedFinding<'a> {
    /// What happens, and under which fault.
    pub title: String,
    pub severity: Severity,
    /// `Passed` for a warning that is not denied, and for a finding that `--check` accepts.
    pub verdict: Exit,
    /// The result of `--check`.
    pub status: Option<Status>,
    pub shape: Option<Shape>,
    pub owner: Owner,
    /// The jobs and routes in which the faults fall.
    pub jobs: Vec<String>,
    /// The addresses of the damaged state, starting with the most important.
    pub state: Vec<String>,
    /// The indexes of the outcomes that show the finding. The first is the example.
    pub tests: Vec<usize>,
    pub basis: Basis<'a>,
}

/// The evidence for a finding.
#[derive(Clone, Debug)]
pub enum Basis<'a> {
    Faults(Box<FaultBasis<'a>>),
    Rollout(Box<RolloutBasis>),
}

/// What the tests of an exploration have shown.
#[derive(Clone, Debug)]
pub struct FaultBasis<'a> {
    /// Each test with its damage. There is at least one, and the first is the example.
    pub tests: Vec<(&'a Outcome, Vec<DamageKey>)>,
    /// The kinds of damage, starting with the worst.
    pub damage: Vec<DamageKey>,
    pub differences: Vec<Difference>,
    /// The evidence that the damage is harmless or cannot be prevented.
    pub warnings: Vec<Warning>,
    pub explanation: Explanation,
    /// The process of which a race has started a second instance, although it may never have one.
    pub twin: Option<RoleName>,
    /// What `--check` has found to be new, or else the team's reasons for accepting the damage.
    pub gate_notes: Vec<String>,
    pub with_fault: Diagram,
    pub without_fault: Diagram,
}

/// What the runs of a rollout have shown.
#[derive(Clone, Debug, Default)]
pub struct RolloutBasis {
    /// The version and the process that have printed an exception, and its text.
    pub exception: Option<(Version, RoleName, String)>,
    /// The problems of the example's kind of message.
    pub problems: Vec<SharedProblems>,
    /// The idempotency keys of a request and its retries, if they differ.
    pub changed_keys: Vec<String>,
    /// Why the finding may not matter, or what else is known about it.
    pub remark: Option<String>,
    pub fix: Option<String>,
    /// The directory with the files of the example.
    pub directory: Option<PathBuf>,
}

/// The runs of a rollout that have the same problems.
#[derive(Clone, Debug)]
pub struct SharedProblems {
    pub runs: Vec<String>,
    pub problems: Vec<String>,
}
