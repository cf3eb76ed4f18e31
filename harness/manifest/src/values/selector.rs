//! Selectors, which locate an ID in a call.

use std::fmt;

use super::key_pattern::KeyPattern;
use super::pipeline::Pipeline;

/// The location of a job ID or message name in a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Selector {
    /// The body.
    Body(Pipeline),
    /// The header with this lowercase name.
    Header(String, Pipeline),
    /// The message attribute with this name.
    Attribute(String, Pipeline),
    /// The path segment that the route marks as `{job}` or `{message}`.
    Path(String),
    /// The ID in a Redis key that matches this pattern.
    Key(KeyPattern),
}

impl fmt::Display for Selector {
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

/// The kind of data that a selector searches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SelectorTarget {
    /// An HTTP request, which has a body, headers and a path.
    Request,
    /// An HTTP response, which has a body and headers.
    Response,
    /// A queue message, which has a body and attributes.
    QueueMessage,
    /// A Redis command, which has keys, and may have list elements or named fields.
    Command,
}

impl SelectorTarget {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Request => "an HTTP request",
            Self::Response => "an HTTP response",
            Self::QueueMessage => "a queue message",
            Self::Command => "a Redis command",
        }
    }
}
