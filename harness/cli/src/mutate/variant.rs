//! Mutants, their kinds and their results.

use std::collections::BTreeMap;
use std::fmt;

use rehearsal_gherkin::Exit;
use serde::{Deserialize, Serialize};

/// The kind of change that a mutant makes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum VariantKind {
    /// A scenario with all of its faults removed.
    Control,
    /// A scenario with one fault step removed.
    Line,
    /// A deliberate bug in the system's code.
    Defect,
    /// A call that the proxy skips, repeats or alters.
    Wire,
    /// A setting that is off by one.
    Setting,
    /// A reported total that is off by one.
    Claim,
}

impl VariantKind {
    /// All kinds, in report order.
    pub const ALL: [Self; 6] = [
        Self::Control,
        Self::Line,
        Self::Defect,
        Self::Wire,
        Self::Setting,
        Self::Claim,
    ];

    /// Returns whether this kind changes the scenario instead of the system.
    pub fn is_control(self) -> bool {
        matches!(self, Self::Control | Self::Line)
    }

    /// Returns the heading for this kind in reports.
    pub fn plural(self) -> &'static str {
        match self {
            Self::Control => "controls",
            Self::Line => "single-step controls",
            Self::Defect => "code mutants",
            Self::Wire => "protocol mutants",
            Self::Setting => "setting mutants",
            Self::Claim => "total mutants",
        }
    }
}

/// One change to the system or to a scenario.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Variant {
    pub kind: VariantKind,
    /// A name that is stable across runs.
    pub name: String,
    pub what: String,
    /// The steps to insert before a scenario's own steps.
    pub given: Vec<String>,
    /// The variables, settings or call sites that those steps change.
    pub changes: Vec<String>,
    /// The indexes of the steps to remove.
    pub left_out: Vec<usize>,
    /// The indexes of the scenarios that are expected to catch the mutant.
    pub meant: Vec<usize>,
    /// The scenarios to try if the targeted ones miss it.
    pub others: Vec<usize>,
    /// The change to the build or manifest, if the mutant needs one.
    pub made: Option<Made>,
    /// Whether the mutant corrupts text in a call, and so does not apply to a call without text.
    pub needs_text: bool,
}

/// A change that requires its own environment.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Made {
    /// Builds the system with a code mutant.
    Defect {
        /// The build commands. If empty, the shared build commands for mutants are used.
        build: Vec<String>,
        /// Extra environment variables for the `prepare` commands.
        prepare: BTreeMap<String, String>,
    },
    /// Adds 1 to the reported total with this name.
    Claim(String),
}

impl Variant {
    /// Creates an unnamed mutant that changes nothing.
    pub(super) fn of(kind: VariantKind) -> Self {
        Self {
            kind,
            name: String::new(),
            what: String::new(),
            given: Vec::new(),
            changes: Vec::new(),
            left_out: Vec::new(),
            meant: Vec::new(),
            others: Vec::new(),
            made: None,
            needs_text: false,
        }
    }

    /// Returns whether both mutants can be active in one run without overriding each other.
    pub(super) fn goes_with(&self, other: &Self) -> bool {
        let overlap = self.changes.iter().any(|it| other.changes.contains(it));
        self.kind == other.kind && self.made == other.made && !overlap
    }

    /// Returns the mutant's key in the accepted-results file.
    pub fn key(&self) -> String {
        format!("{}: {}", self.kind, self.name)
    }
}

/// The result of testing a mutant or control.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Mark {
    /// A built-in checker rule was violated.
    SeenByRule,
    /// An expectation in a scenario failed.
    Seen,
    /// The only failure was a timeout.
    Late,
    /// Every scenario passed or was inconclusive.
    Unseen,
    /// The scenario no longer passes when its faults are removed.
    Decides,
    /// The scenario still passes when its faults are removed.
    DecidesNothing,
    /// The mutant could not be tested.
    Untold,
}

impl Mark {
    /// All marks, best first.
    pub const ALL: [Self; 7] = [
        Self::SeenByRule,
        Self::Seen,
        Self::Late,
        Self::Unseen,
        Self::Decides,
        Self::DecidesNothing,
        Self::Untold,
    ];

    /// Returns whether the mutant was caught by something other than a timeout.
    pub fn is_seen(self) -> bool {
        matches!(self, Self::SeenByRule | Self::Seen)
    }

    /// Returns whether the result shows a gap in the suite.
    pub fn is_gap(self) -> bool {
        matches!(self, Self::Late | Self::Unseen | Self::DecidesNothing)
    }

    /// Returns the exit status that this result causes.
    pub fn exit(self) -> Exit {
        match self {
            Self::SeenByRule | Self::Seen | Self::Decides => Exit::Passed,
            Self::Late | Self::Unseen | Self::DecidesNothing => Exit::Failed,
            Self::Untold => Exit::Unproven,
        }
    }
}

impl fmt::Display for Mark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::SeenByRule => "caught by rule",
            Self::Seen => "caught",
            Self::Late => "timed out",
            Self::Unseen => "missed",
            Self::Decides => "effective",
            Self::DecidesNothing => "vacuous",
            Self::Untold => "untested",
        })
    }
}

impl fmt::Display for VariantKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Control => "control",
            Self::Line => "line",
            Self::Defect => "code",
            Self::Wire => "protocol",
            Self::Setting => "setting",
            Self::Claim => "total",
        })
    }
}
