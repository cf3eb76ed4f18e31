//! The nouns that error messages use for the named items in a manifest, such as "process" or
//! "queue".

use std::fmt;

/// A kind of named item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Noun {
    Process,
    Dependency,
    Queue,
    Stage,
    Setting,
    Kind,
    Total,
    Terminal,
    OperatorCommand,
    Observation,
    Capture,
    Action,
    Command,
    Method,
    WriteRoute,
}

impl fmt::Display for Noun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Process => "process",
            Self::Dependency => "dependency",
            Self::Queue => "queue",
            Self::Stage => "stage",
            Self::Setting => "setting",
            Self::Kind => "message kind",
            Self::Total => "total",
            Self::Terminal => "terminal state",
            Self::OperatorCommand => "operator command",
            Self::Observation => "observation",
            Self::Capture => "captured value",
            Self::Action => "SQS action",
            Self::Command => "Redis command",
            Self::Method => "AMQP method",
            Self::WriteRoute => "write route",
        })
    }
}

impl Noun {
    /// Returns whether names of this kind may contain spaces.
    pub(crate) fn allows_spaces(self) -> bool {
        !matches!(self, Self::Process | Self::Dependency | Self::Queue)
    }
}
