//! Crash points, and the tests that inject a fault at them.

use std::fmt;

use rehearsal_core::call::ReplyKind;
use rehearsal_core::ids::{DependencyName, RoleName};
use rehearsal_core::normalized::NormalizedCall;
use rehearsal_core::text::hex;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::fault_kind::FaultKind;

/// The moment just before or after a call. Its identity contains no message ID or other literal,
/// so it is the same in every rehearsal and on every machine.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CrashPoint {
    /// The process that makes the call.
    pub process: RoleName,
    pub call: NormalizedCall,
    /// The kind of reply after which the point lies, or `None` if it lies before the call.
    pub reply: Option<ReplyKind>,
    /// The number of the occurrence, counted from 1 since the start of the `phase`.
    pub nth: u32,
    pub phase: Phase,
}

/// The part of a rehearsal in which a crash point lies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    Startup,
    /// After startup and before the workload.
    Idle,
    /// From the submission of the first message on.
    Work,
    /// After the first fault of a pair.
    Recovery,
}

/// The place at which a fault is injected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Site {
    Call(CrashPoint),
    /// A dependency, before any message is submitted.
    BeforeWorkload(DependencyName),
    /// A dependency, after all work is done.
    AfterWorkload(DependencyName),
}

/// One test: a fault to inject at one site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TestCase {
    pub fault: FaultKind,
    pub site: Site,
    /// The site as the user sees it, without its process, such as `after "DeleteMessage"`.
    pub location: String,
    /// The locations of the equivalent crash points that this test covers too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub merged: Vec<String>,
    /// The crash points that `merged` describes. Saved results do not have them.
    #[serde(skip)]
    pub equivalents: Vec<CrashPoint>,
    /// The number of messages to submit.
    pub messages: u32,
    /// Whether to inject the fault every time the crash point is reached.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub every: bool,
    /// The second fault of a pair.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub then: Option<Box<TestCase>>,
}

impl CrashPoint {
    /// Describes the point as briefly as possible while telling it apart from all of `others`.
    pub(super) fn location(&self, others: &[Self]) -> String {
        let others = || others.iter().filter(|it| it.process == self.process);
        let is_unique = |name: &String| {
            others().all(|other| other.call == self.call || !other.call.names().contains(name))
        };
        let name = self.call.names().into_iter().find(is_unique);
        let name = name.map_or_else(
            || format!("\"{}\" on {}", self.call, self.call.dependency),
            |name| format!("\"{name}\""),
        );
        let has_reply = |kind| others().any(|it| it.call == self.call && it.reply == Some(kind));
        let reply = match self.reply {
            Some(ReplyKind::Empty)
                if has_reply(ReplyKind::Data) || has_reply(ReplyKind::Messages) =>
            {
                " with an empty reply"
            }
            Some(ReplyKind::Data) if has_reply(ReplyKind::Messages) => " with no message",
            _ => "",
        };
        let side = if self.reply.is_some() {
            "after"
        } else {
            "before"
        };
        let nth = match self.nth {
            1 => String::new(),
            nth => format!(" (call {nth})"),
        };
        let phase = match self.phase {
            Phase::Startup => " at startup",
            Phase::Idle => " while idle",
            Phase::Work | Phase::Recovery => "",
        };
        format!("{side} {name}{reply}{nth}{phase}")
    }
}

impl Site {
    pub fn crash_point(&self) -> Option<&CrashPoint> {
        match self {
            Self::Call(point) => Some(point),
            Self::BeforeWorkload(_) | Self::AfterWorkload(_) => None,
        }
    }

    /// Returns the dependency that is called or restarted.
    pub(super) fn dependency(&self) -> &DependencyName {
        match self {
            Self::Call(point) => &point.call.dependency,
            Self::BeforeWorkload(name) | Self::AfterWorkload(name) => name,
        }
    }

    /// Returns the name of the process, or of the dependency if the site is not a call.
    pub fn owner(&self) -> &str {
        let process = self.crash_point().map(|point| point.process.as_str());
        process.unwrap_or(self.dependency().as_str())
    }
}

impl TestCase {
    /// Returns the name that identifies this test in saved results.
    pub fn key(&self) -> String {
        self.to_string()
    }

    /// Returns a short form of [`Self::key`] for `--point`. The ID of a pair starts with the ID of
    /// its first fault.
    pub fn id(&self) -> String {
        let ids = self.parts().into_iter();
        let ids = ids.map(|part| hex(&Sha256::digest(part.key())[..4]));
        ids.collect::<Vec<_>>().join("-")
    }

    /// Splits a pair into two single-fault tests. A single-fault test is returned unchanged.
    pub fn parts(&self) -> Vec<Self> {
        let single = |test: &Self| Self {
            then: None,
            ..test.clone()
        };
        let parts = std::iter::once(self).chain(self.then.as_deref());
        parts.map(single).collect()
    }

    /// Returns the crash point of this test, followed by the equivalent ones.
    pub(super) fn points(&self) -> impl Iterator<Item = &CrashPoint> {
        self.site.crash_point().into_iter().chain(&self.equivalents)
    }

    /// Returns whether the system may respond to the fault by giving up on a message.
    pub(super) fn is_persistent(&self) -> bool {
        self.every || self.fault.hits_retries()
    }
}

impl fmt::Display for TestCase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {} {}", self.fault, self.site.owner(), self.location)?;
        if self.every {
            f.write_str(", every time")?;
        }
        match &self.then {
            Some(then) => write!(f, ", then {then}"),
            None => Ok(()),
        }
    }
}
