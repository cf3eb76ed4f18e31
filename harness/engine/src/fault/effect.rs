//! The kinds of fault that can be injected.

use std::fmt;
use std::time::Duration;

use nix::sys::signal::Signal;
use rehearsal_core::call::Side;
use rehearsal_core::ids::{MessageName, StageName};

use super::ScriptedReply;

/// The result of injecting a fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Sends a signal to the process that reaches the stage.
    ///
    /// The proxy holds the triggering call. For SIGKILL, the proxy drops that call after the
    /// process has exited. For SIGSTOP, the call continues when the process resumes. For any other
    /// signal, the call continues after the signal is delivered.
    Signal(Signal),
    /// Sends SIGKILL only to the child process that reaches the stage. The proxy holds the child's
    /// call until the child has exited, and then drops the call.
    KillChild,
    /// Kills the child process that makes the call, or the whole process if no child does. Unlike the other
    /// kills, it comes after any hold of the call.
    KillCaller,
    /// Refuses a mail at `RCPT TO` with this code, before the client sends its content.
    RefuseRecipient(String),
    /// Like [`Self::RejectEntry`], for the last entry of the batch.
    RejectLastEntry(String),
    /// Blocks the process at the stage until the [`HoldCondition`] is met or a scenario step
    /// releases the process.
    Hold(Option<HoldCondition>),
    /// Blocks the process until the job of this message has finished, or can make no progress.
    HoldForJob(MessageName),
    /// Ends the visibility timeout, so that the queue redelivers a message that is still in flight.
    Redeliver,
    /// Drops the request and closes the caller's connection.
    LoseRequest,
    /// Forwards the request, then closes the caller's connection instead of replying.
    LoseReply,
    /// Replies with an error instead of forwarding the request. The code is an HTTP status, an SQS
    /// error name or a PostgreSQL SQLSTATE.
    ErrorReply(String),
    /// Delays the request. A queue receive has its reply delayed instead, because only the reply
    /// identifies the message.
    Delay(Duration),
    /// Suspends the process with SIGSTOP, and resumes it with SIGCONT after this duration. The
    /// process's call is held in the meantime.
    Pause(Duration),
    /// Forwards the request twice. The caller gets the second reply.
    Duplicate,
    /// Removes one entry from a batch request, and reports that entry as failed with this error
    /// code. The other entries take effect.
    RejectEntry(String),
    /// Forwards the request and replaces its reply with an error that has this code.
    ReplaceReply(String),
    /// Sends a reply that the scenario has described, or delays the dependency's own reply.
    Reply(Box<ScriptedReply>),
    /// Forwards the request and holds its reply until the outage ends.
    HoldReply,
    /// Refuses new connections. On a connection that is already open, the current call finishes and
    /// the next call causes a reset. An open connection that has not been used yet can still make
    /// one call.
    Refuse,
    /// Resets open connections immediately. A new connection is reset when it is first used.
    Reset,
    /// Holds all traffic until the outage ends, then forwards it.
    Hang,
    /// Drops all traffic. The dropped calls never get a reply.
    BlackHole,
    /// Rejects writes with SQLSTATE 25006 and forwards reads.
    ReadOnly,
    /// Suspends the dependency's server with SIGSTOP. Connections succeed but get no reply.
    Freeze,
    /// Kills the dependency's server with SIGKILL, and restarts it when the outage ends.
    Crash,
    /// Disconnects the process from the network.
    Partition,
}

/// The condition that releases a held process: `message` must reach `stage`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HoldCondition {
    pub message: MessageName,
    pub stage: StageName,
    /// Whether the condition is also met if `message` reached `stage` before the hold began.
    pub include_past: bool,
}

impl Effect {
    /// Returns whether the effect applies before or after the call. `None` follows the stage's
    /// definition, except for [`Self::Redeliver`], which `FaultSchedule` times.
    pub fn side(&self) -> Option<Side> {
        match self {
            Self::Signal(_)
            | Self::KillChild
            | Self::KillCaller
            | Self::Hold(_)
            | Self::HoldForJob(_)
            | Self::Pause(_)
            | Self::Redeliver
            | Self::Partition => None,
            Self::LoseReply | Self::ReplaceReply(_) | Self::HoldReply => Some(Side::After),
            Self::Reply(reply) if reply.is_forwarded => Some(Side::After),
            Self::LoseRequest
            | Self::Reply(_)
            | Self::ErrorReply(_)
            | Self::Delay(_)
            | Self::Duplicate
            | Self::RejectEntry(_)
            | Self::RejectLastEntry(_)
            | Self::RefuseRecipient(_)
            | Self::Refuse
            | Self::Reset
            | Self::Hang
            | Self::BlackHole
            | Self::ReadOnly
            | Self::Freeze
            | Self::Crash => Some(Side::Before),
        }
    }

    /// Returns whether the effect suspends or kills the dependency's server. Such a server cannot
    /// be shared with other rehearsals.
    pub fn needs_dedicated_server(&self) -> bool {
        matches!(self, Self::Freeze | Self::Crash)
    }

    /// Describes the effect as a phrase that follows a dependency's name, such as `responds with
    /// 503`.
    pub fn describe_as_outage(&self) -> String {
        match self {
            Self::ErrorReply(code) => format!("responds with {code}"),
            Self::LoseReply => "applies requests but drops the connection".to_owned(),
            other => other.to_string(),
        }
    }
}

impl fmt::Display for Effect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Signal(signal) => write!(f, "{signal}"),
            Self::KillChild => write!(f, "SIGKILL of a child process"),
            Self::KillCaller => write!(f, "SIGKILL of the caller"),
            Self::RefuseRecipient(code) => write!(f, "recipient refused with {code}"),
            Self::Hold(None) => write!(f, "hold"),
            Self::Hold(Some(HoldCondition { message, stage, .. })) => {
                write!(f, "hold until {message} has reached {stage}")
            }
            Self::HoldForJob(message) => {
                write!(f, "hold until {message} has finished or is blocked")
            }
            Self::Redeliver => write!(f, "redelivery"),
            Self::LoseRequest => write!(f, "lost request"),
            Self::LoseReply => write!(f, "lost reply"),
            Self::ErrorReply(code) => write!(f, "error reply {code}"),
            Self::Delay(delay) => write!(f, "delay of {delay:?}"),
            Self::Pause(pause) => write!(f, "pause of {pause:?}"),
            Self::Duplicate => write!(f, "duplicate request"),
            Self::RejectEntry(code) | Self::RejectLastEntry(code) => {
                write!(f, "batch entry rejected with {code}")
            }
            Self::ReplaceReply(code) => write!(f, "applies requests but responds with {code}"),
            Self::Reply(reply) => write!(f, "{reply}"),
            Self::HoldReply => write!(f, "applies requests but does not respond"),
            Self::Refuse => write!(f, "refuses connections"),
            Self::Reset => write!(f, "resets connections"),
            Self::Hang => write!(f, "hangs"),
            Self::BlackHole => write!(f, "drops all traffic"),
            Self::ReadOnly => write!(f, "is read-only"),
            Self::Freeze => write!(f, "freezes"),
            Self::Crash => write!(f, "crashes"),
            Self::Partition => write!(f, "is partitioned"),
        }
    }
}
