//! What the names in a manifest stand for.

use std::fmt;

/// What a name stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Noun {
    Process,
    Dependency,
    Queue,
    Stage,
    Setting,
    Kind,
    Total,
    End,
    OperatorCommand,
    Observation,
    Profile,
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
            Self::Kind => "kind of message",
            Self::Total => "total",
            Self::End => "end of a job",
            Self::OperatorCommand => "operator command",
            Self::Observation => "observation",
            Self::Profile => "profile",
            Self::Capture => "captured value",
            Self::Action => "SQS action",
            Self::Command => "command of Redis",
            Self::Method => "method of AMQP",
            Self::WriteRoute => "route that writes",
        })
    }
}

impl Noun {
    /// Whether names of this kind are phrases that may have blanks.
    pub(crate) fn has_blanks(self) -> bool {
        !matches!(self, Self::Process | Self::Dependency | Self::Queue)
    }

    pub(crate) fn with_article(self) -> String {
        let article = match self {
            Self::End | Self::OperatorCommand | Self::Observation | Self::Action => "an",
            _ => "a",
        };
        format!("{article} {self}")
    }
}
