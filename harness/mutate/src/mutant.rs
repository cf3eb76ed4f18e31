//! Mutants, their kinds and their results.

use std::collections::BTreeMap;
use std::fmt;

use rehearsal_run::Exit;
use serde::{Deserialize, Serialize};

/// The kind of change that a mutant makes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MutantKind {
    /// A scenario with all of its faults removed.
    Control,
    /// A scenario with one fault step removed.
    Line,
    /// A deliberate bug in the system's code.
    Code,
}

impl MutantKind {
    /// All kinds, in report order.
    pub const ALL: [Self; 3] = [Self::Control, Self::Line, Self::Code];

    /// Returns whether this kind changes the scenario instead of the system.
    pub fn is_control(self) -> bool {
        matches!(self, Self::Control | Self::Line)
    }

    /// Returns the heading for this kind in reports.
    pub fn plural(self) -> &'static str {
        match self {
            Self::Control => "controls",
            Self::Line => "single-step controls",
            Self::Code => "code mutants",
        }
    }
}

/// One change to the system or to a scenario.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mutant {
    pub kind: MutantKind,
    /// A name that is stable across runs.
    pub name: String,
    pub description: String,
    /// The steps to insert before a scenario's own steps.
    pub given: Vec<String>,
    /// The names of the variables that the mutant changes. Two mutants that
    /// change the same item cannot be enabled in the same run.
    pub changes: Vec<String>,
    /// The indexes of the steps to remove.
    pub removed_steps: Vec<usize>,
    /// The indexes of the scenarios that are expected to catch the mutant.
    pub targeted: Vec<usize>,
    /// The indexes of the scenarios to try if the `targeted` scenarios miss the mutant.
    pub fallback_scenarios: Vec<usize>,
    /// The change to the build, if the mutant needs one.
    pub build_change: Option<BuildChange>,
}

/// How to build the system with a code mutant. Mutants can be tested with the same build and
/// servers only if they need the same change.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BuildChange {
    /// The build commands. If empty, `mutants.build` from the manifest is used.
    pub build: Vec<String>,
    /// Extra environment variables for the `prepare` commands.
    pub prepare: BTreeMap<String, String>,
}

impl Mutant {
    /// Creates an unnamed mutant that changes nothing.
    pub(crate) fn new(kind: MutantKind) -> Self {
        Self {
            kind,
            name: String::new(),
            description: String::new(),
            given: Vec::new(),
            changes: Vec::new(),
            removed_steps: Vec::new(),
            targeted: Vec::new(),
            fallback_scenarios: Vec::new(),
            build_change: None,
        }
    }

    /// Returns whether `self` and `other` can be enabled in the same run without overriding each
    /// other.
    pub(crate) fn is_compatible_with(&self, other: &Self) -> bool {
        let overlap = self
            .changes
            .iter()
            .any(|change| other.changes.contains(change));
        self.kind == other.kind && self.build_change == other.build_change && !overlap
    }

    /// Returns the key under which `--accept` saves this mutant's result.
    pub fn key(&self) -> String {
        format!("{}: {}", self.kind, self.name)
    }
}

/// The result of testing a mutant or control.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Mark {
    /// A built-in checker rule was violated.
    CaughtByRule,
    /// An expectation in a scenario failed.
    Caught,
    /// A scenario failed, but only because of a timeout.
    TimedOut,
    /// Every scenario passed or was inconclusive.
    Missed,
    /// The scenario no longer passes when its faults are removed.
    Effective,
    /// The scenario still passes when its faults are removed.
    Vacuous,
    /// The mutant could not be tested.
    Untested,
}

impl Mark {
    /// All results, from best to worst.
    pub const ALL: [Self; 7] = [
        Self::CaughtByRule,
        Self::Caught,
        Self::TimedOut,
        Self::Missed,
        Self::Effective,
        Self::Vacuous,
        Self::Untested,
    ];

    /// Returns whether the mutant was caught by something other than a timeout.
    pub fn is_caught(self) -> bool {
        matches!(self, Self::CaughtByRule | Self::Caught)
    }

    /// Returns whether the result reveals a weakness in the scenarios.
    pub fn is_gap(self) -> bool {
        matches!(self, Self::TimedOut | Self::Missed | Self::Vacuous)
    }

    /// Returns the exit status that this result causes.
    pub fn exit(self) -> Exit {
        match self {
            Self::CaughtByRule | Self::Caught | Self::Effective => Exit::Passed,
            Self::TimedOut | Self::Missed | Self::Vacuous => Exit::Failed,
            Self::Untested => Exit::Inconclusive,
        }
    }
}

impl fmt::Display for Mark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::CaughtByRule => "caught by rule",
            Self::Caught => "caught",
            Self::TimedOut => "timed out",
            Self::Missed => "missed",
            Self::Effective => "effective",
            Self::Vacuous => "vacuous",
            Self::Untested => "untested",
        })
    }
}

impl fmt::Display for MutantKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Control => "control",
            Self::Line => "line",
            Self::Code => "code",
        })
    }
}
