//! Terms that the proxies and the checker share to describe a call.

/// The name under which announcements appear as calls.
pub const CHECKPOINT: &str = "checkpoint";

/// A value captured under this name is the job's id: known before any client learns it,
/// and where no client ever does.
pub const JOB: &str = "job";

/// Which of a call's two boundaries.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize,
)]
#[serde(rename_all = "kebab-case")]
pub enum Side {
    /// No byte of the call reached the dependency.
    Before,
    /// The effect took place and no byte of the reply reached the caller.
    After,
}

/// How much of a call the dependency got.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Extent {
    /// Every byte.
    Whole,
    /// Some bytes, perhaps all of them: the write was under way when the gate closed
    /// or the connection broke.
    Partly,
    /// Not one byte.
    Nothing,
}

/// What a call says.
#[derive(Debug, Default)]
pub struct Said {
    /// Its statements, one a line: they stand with its kind where they can.
    pub statements: Option<String>,
    /// Its body; or what is bound to each of its statements, one a line.
    pub content: Vec<u8>,
}

impl Said {
    /// All of it, where its statements stand nowhere else.
    pub fn whole(self) -> Vec<u8> {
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
