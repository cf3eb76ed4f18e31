//! Types that the proxies and the checker share to describe a call.

/// The dependency name under which checkpoints are recorded as calls.
pub const CHECKPOINT: &str = "checkpoint";

/// The name under which a stage captures a job ID. The harness then learns the ID from the stage
/// and does not have to wait for the reply to the client.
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

/// The part of a call that reached the dependency.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Extent {
    Full,
    /// An unknown number of bytes, possibly all. The proxy was still writing when it had to
    /// stop forwarding, or when the connection broke.
    Partial,
    Nothing,
}

/// The payload of a call.
#[derive(Debug, Default)]
pub struct Payload {
    /// The SQL statements, one per line. If a call is repeated, the history stores its statements
    /// only once.
    pub statements: Option<String>,
    /// The body. For SQL, this has one line of bind values per statement.
    pub content: Vec<u8>,
}

impl Payload {
    /// Returns the statements and their bind values together. Used when the history cannot share
    /// the statements with an earlier call.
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
