//! Types that the proxies and the checker share to describe a call.

/// The history records each checkpoint as a call to a dependency with this name.
pub const CHECKPOINT: &str = "checkpoint";

/// The key in a stage's `capture` map that holds a job ID. Capturing it lets the harness learn the
/// ID before the system has replied to the submission.
pub const JOB: &str = "job";

/// Whether a fault or a stage applies before or after a call.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize,
)]
#[serde(rename_all = "kebab-case")]
pub enum Side {
    /// No byte of the call has reached the dependency.
    Before,
    /// The call has taken effect, but no byte of the reply has reached the caller.
    After,
}

/// What a reply carried. This tells a poll that found work from one that found none.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize,
)]
#[serde(rename_all = "kebab-case")]
pub enum ReplyKind {
    /// The call returned nothing and changed nothing.
    Empty,
    /// The call returned or changed data.
    Data,
    /// The call sent, received, deleted or released a queue message.
    Messages,
}

/// How much of a request reached the dependency.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Extent {
    Full,
    /// An unknown number of bytes arrived, possibly all of them. A stop request or a broken
    /// connection interrupted the proxy's write.
    Partial,
    Nothing,
}

/// The Kafka partition that a call uses, for the text of a finding.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct PartitionUse {
    pub topic: String,
    pub partition: i32,
    /// The consumer group. A producer has none.
    pub group: Option<String>,
    /// The name of the client library, if its requests show it.
    pub client: Option<String>,
}

/// The payload of a call.
#[derive(Debug, Default)]
pub struct Payload {
    /// The SQL statements, one per line. They are separate from `content` so that the history can
    /// store repeated statements only once.
    pub statements: Option<String>,
    /// The request body. For a SQL call, line N holds the bind values of statement N.
    pub content: Vec<u8>,
}

impl Payload {
    /// Returns the whole payload as bytes, with each SQL statement followed by its bind values. The
    /// history uses this form when it does not store the statements separately.
    pub fn into_bytes(self) -> Vec<u8> {
        let Some(statements) = self.statements else {
            return self.content;
        };
        let bound = String::from_utf8_lossy(&self.content);
        let mut bound = bound.lines();
        let lines: Vec<String> = statements
            .lines()
            .map(|line| format!("{line} {}", bound.next().unwrap_or_default()))
            .collect();
        lines.join("\n").into_bytes()
    }
}
