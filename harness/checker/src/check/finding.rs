//! Reasons for the verdicts `error` and `inconclusive`.

use std::fmt;

macro_rules! kinds {
    ($($kind:ident $id:literal)*) => {
        /// The reason why a history can neither pass nor fail. Each kind is described under its ID
        /// in `docs/rules/diagnostics.md`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum FindingKind {
            $(#[doc = concat!("`", $id, "`")] $kind,)*
        }

        impl FindingKind {
            /// All kinds.
            pub const ALL: &[Self] = &[$(Self::$kind),*];

            /// Returns the stable ID that is shown in terminal output and JSON.
            pub fn id(self) -> &'static str {
                match self {
                    $(Self::$kind => $id,)*
                }
            }
        }
    };
}

kinds! {
    HarnessError "harness-error"
    AmbiguousObservation "ambiguous-observation"
    RefusedConnection "refused-connection"
    UnmatchedRequest "unmatched-request"
    UnexplainedExit "unexplained-exit"
    TerminalStageWithoutMessage "terminal-stage-without-message"
    TotalNotObserved "total-not-observed"
    UndeclaredTerminalCall "undeclared-terminal-call"
    TerminalStageNotMatched "terminal-stage-not-matched"
    JobIdNotObserved "job-id-not-observed"
    WriteWithoutJob "write-without-job"
    StageWithoutDelivery "stage-without-delivery"
    MisspelledStage "misspelled-stage"
    AmbiguousSubscriber "ambiguous-subscriber"
    UndeclaredSubscriber "undeclared-subscriber"
    HistoryAltered "history-altered"
    ScenarioError "scenario-error"
    FaultNotConfirmed "fault-not-confirmed"
    AnnouncedCrashMissing "announced-crash-missing"
    NoCallsObserved "no-calls-observed"
    MessageNotSubmitted "message-not-submitted"
    ScenarioInconclusive "scenario-inconclusive"
    HistoryTruncated "history-truncated"
}

/// A reason why a history can neither pass nor fail, with the entries that show it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub kind: FindingKind,
    /// The description for the user.
    pub text: String,
    /// The sequence numbers of the entries that show the problem. Empty if the problem is a missing
    /// entry.
    pub evidence: Vec<u64>,
}

impl Finding {
    pub fn new(kind: FindingKind, text: impl Into<String>, evidence: Vec<u64>) -> Self {
        Self {
            kind,
            text: text.into(),
            evidence,
        }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.kind.id(), self.text)
    }
}
