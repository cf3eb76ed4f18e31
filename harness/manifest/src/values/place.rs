//! The location of an ID in a call.

use std::fmt;

use super::key_pattern::KeyPattern;
use super::pipeline::Pipeline;

/// Where a job's id (or a message's name) stands in a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Place {
    /// In the body: `$.job_id`, `$.Message | json | $.job`.
    Body(Pipeline),
    /// In the header with this name (lower case).
    Header(String, Pipeline),
    /// In the attribute of a queue message with this name.
    Attribute(String, Pipeline),
    /// In the segment of the path that this pattern names `{job}` or `{message}`.
    Path(String),
    /// In a key of Redis, where this pattern names it.
    Key(KeyPattern),
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let named = |f: &mut fmt::Formatter<'_>, key, name: &str, pipeline: &Pipeline| {
            let bar = if pipeline.0.is_empty() { "" } else { " | " };
            write!(f, "{key}: {name}{bar}{pipeline}")
        };
        match self {
            Self::Body(pipeline) => write!(f, "body: {pipeline}"),
            Self::Header(name, pipeline) => named(f, "header", name, pipeline),
            Self::Attribute(name, pipeline) => named(f, "attribute", name, pipeline),
            Self::Path(segment) => write!(f, "path: {segment}"),
            Self::Key(pattern) => write!(f, "key: {pattern}"),
        }
    }
}

/// What is searched for a place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holder {
    /// A request: body, header and path.
    Request,
    /// An answer: body and header.
    Answer,
    /// A queue message: its body and its attributes.
    QueueMessage,
    /// A command of Redis: its keys, elements and fields.
    Command,
}

impl Holder {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Request => "a request",
            Self::Answer => "an answer",
            Self::QueueMessage => "a queue message",
            Self::Command => "a command of Redis",
        }
    }
}
