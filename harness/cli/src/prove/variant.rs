//! What is changed, and what became of it.

use std::collections::BTreeMap;
use std::fmt;

use rehearsal_gherkin::Exit;
use serde::{Deserialize, Serialize};

/// Which kind of change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum VariantKind {
    /// A scenario without all its faults.
    Control,
    /// A scenario without one line of them.
    Line,
    /// A defect of the team's own.
    Defect,
    /// A call that misbehaves.
    Wire,
    /// A setting that is off by one.
    Setting,
    /// A claim that is off by one.
    Claim,
}

impl VariantKind {
    /// All, in the order in which they are told.
    pub const ALL: [Self; 6] = [
        Self::Control,
        Self::Line,
        Self::Defect,
        Self::Wire,
        Self::Setting,
        Self::Claim,
    ];

    /// Whether it leaves something out of a scenario, and the system is as it is.
    pub fn is_control(self) -> bool {
        matches!(self, Self::Control | Self::Line)
    }

    /// Several of them, as a heading.
    pub fn plural(self) -> &'static str {
        match self {
            Self::Control => "controls",
            Self::Line => "lines",
            Self::Defect => "defects",
            Self::Wire => "wire mutants",
            Self::Setting => "settings",
            Self::Claim => "claims",
        }
    }
}

/// One change, to be tried with scenarios.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Variant {
    pub kind: VariantKind,
    /// What it is called: the same from run to run.
    pub name: String,
    /// What it means, in a sentence.
    pub what: String,
    /// Steps that are set up before those of a scenario.
    pub given: Vec<String>,
    /// What those steps change: a variable, a setting, a call site.
    pub changes: Vec<String>,
    /// Places of the steps that are left out.
    pub left_out: Vec<usize>,
    /// The scenarios that are meant to see it, by their place in the suite.
    pub meant: Vec<usize>,
    /// Those that are tried where these see nothing.
    pub others: Vec<usize>,
    /// How a system with it is made, where that is otherwise than usual.
    pub made: Option<Made>,
    /// It alters a text of a call: where the call has none, it is no variant.
    pub needs_text: bool,
}

/// How a broken system is made.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Made {
    /// With defects built in.
    Defect {
        /// Command lines that build it; none: as all defects are built.
        build: Vec<String>,
        /// What `prepare` gets too.
        prepare: BTreeMap<String, String>,
    },
    /// As usual, with the claim of this name one more.
    Claim(String),
}

impl Variant {
    /// One of this kind that has no name and changes nothing.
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

    /// Whether both can be at work in one run without one replacing the other.
    pub(super) fn goes_with(&self, other: &Self) -> bool {
        let overlap = self.changes.iter().any(|it| other.changes.contains(it));
        self.kind == other.kind && self.made == other.made && !overlap
    }

    /// How the list of accepted variants calls it.
    pub fn key(&self) -> String {
        format!("{}: {}", self.kind, self.name)
    }
}

/// What became of a variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Mark {
    /// A rule broke, which holds for every system.
    SeenByRule,
    /// An expectation of a scenario failed.
    Seen,
    /// Nothing was seen but that something did not come in time.
    Late,
    /// Every scenario stayed green, or proved nothing.
    Unseen,
    /// Without the line, or the faults, the scenario is not green.
    Decides,
    /// Without the line, or the faults, all is as green as with.
    DecidesNothing,
    /// It could not be tried.
    Untold,
}

impl Mark {
    /// All, the best first.
    pub const ALL: [Self; 7] = [
        Self::SeenByRule,
        Self::Seen,
        Self::Late,
        Self::Unseen,
        Self::Decides,
        Self::DecidesNothing,
        Self::Untold,
    ];

    /// Whether a broken system was noticed for a fact.
    pub fn is_seen(self) -> bool {
        matches!(self, Self::SeenByRule | Self::Seen)
    }

    /// Whether it speaks against the suite.
    pub fn is_gap(self) -> bool {
        matches!(self, Self::Late | Self::Unseen | Self::DecidesNothing)
    }

    /// What a proof with such a variant exits with.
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
            Self::SeenByRule => "seen by a rule",
            Self::Seen => "seen",
            Self::Late => "late",
            Self::Unseen => "not seen",
            Self::Decides => "decides",
            Self::DecidesNothing => "decides nothing",
            Self::Untold => "not told",
        })
    }
}

impl fmt::Display for VariantKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Control => "control",
            Self::Line => "line",
            Self::Defect => "defect",
            Self::Wire => "wire",
            Self::Setting => "setting",
            Self::Claim => "claim",
        })
    }
}
