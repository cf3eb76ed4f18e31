//! The [`Protocol`] trait, which describes a protocol to the manifest loader and the steps.

use std::fmt;
use std::sync::Arc;

use rehearsal_core::normalized::{Signature, SignaturePattern};

use super::{CallPatternError, Config, ManifestSyntax, ProtocolTerms};

/// Describes a protocol that a manifest can use. Proxies and servers are implemented separately, by
/// `ProtocolRuntime`.
///
/// The default methods describe a protocol that has no queues and no manifest keys of its own.
pub trait Protocol: Sync {
    /// Returns the unique value that selects this protocol in a manifest.
    fn key(&self) -> &'static str;

    fn terms(&self) -> ProtocolTerms;

    fn syntax(&self) -> ManifestSyntax;

    /// Returns the prefixes of Docker image names for this protocol's servers. `rehearse init` uses
    /// them to recognize services in a Compose file.
    fn images(&self) -> &'static [&'static str] {
        &[]
    }

    /// Returns the configuration for every dependency that uses this protocol. Built-in protocols
    /// do not use this method, because their configuration is read from the manifest.
    fn fixed_config(&self) -> Arc<dyn Config> {
        Arc::new(())
    }

    /// Returns the valid values of a pattern's `action` key.
    fn actions(&self) -> Vec<&'static str> {
        Vec::new()
    }

    /// Parses a call pattern, or returns `None` if the text is not meant for this protocol.
    fn parse_pattern(&self, written: &str) -> Option<Result<SignaturePattern, CallPatternError>> {
        SignaturePattern::parse_action(written, |word| self.actions().contains(&word)).map(Ok)
    }

    /// Checks that `code` is an error that a scenario can inject.
    ///
    /// # Errors
    /// Returns text that completes the sentence "`CODE` is …", such as `not a valid SQLSTATE; use
    /// …`.
    fn check_error(&self, code: &str) -> Result<(), &'static str>;

    /// Checks that the proxy can duplicate a call. `action` is the call's action, if known.
    ///
    /// # Errors
    /// Returns the reason why the call cannot be duplicated.
    fn check_duplication(&self, _action: Option<&str>) -> Result<(), Unsupported> {
        Ok(())
    }

    /// Returns the faults that this protocol supports in addition to holding, delaying, dropping
    /// and rejecting calls.
    fn capabilities(&self) -> &'static [Capability] {
        &[Capability::ErrorCode, Capability::StopServer]
    }

    /// Returns how consumers receive messages, or `None` if the protocol has no queues.
    fn receive_mode(&self) -> Option<ReceiveMode> {
        None
    }

    /// Returns the queue operation that an action performs, if any.
    fn queue_operation(&self, _action: &str) -> Option<QueueOperation> {
        None
    }

    /// Returns whether dependencies of this protocol are external services, whose writes cannot be
    /// undone.
    fn is_service(&self) -> bool {
        false
    }

    /// Returns whether dependencies of this protocol are databases, which support `prepare` and
    /// queries.
    fn is_database(&self) -> bool {
        false
    }

    /// Returns the mutations that `rehearse mutate` applies to a call. Return only mutations that
    /// would break a correct system, because no scenario could catch a harmless mutation.
    fn mutations(&self, _request: &Signature) -> &'static [ProtocolMutation] {
        &[]
    }
}

impl dyn Protocol {
    pub fn supports(&self, capability: Capability) -> bool {
        self.capabilities().contains(&capability)
    }

    pub fn has_queues(&self) -> bool {
        self.receive_mode().is_some()
    }
}

impl PartialEq for dyn Protocol {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl Eq for dyn Protocol {}

impl fmt::Debug for dyn Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.key())
    }
}

impl fmt::Display for dyn Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.terms().title)
    }
}

/// A fault that only some protocols support.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Capability {
    /// Errors can be given as an HTTP status.
    ErrorStatus,
    /// Errors can be given as a protocol-specific code.
    ErrorCode,
    /// Error codes come from a fixed list, and scenarios are validated against it.
    ListedErrorCode,
    /// The server can be suspended or killed.
    StopServer,
    /// The server can reject all writes.
    ReadOnly,
    /// A single entry of a batch can be rejected.
    RejectEntry,
    /// A call can be replayed later on a new connection.
    Replay,
    /// A request can be corrupted by changing one character.
    Corrupt,
}

/// The way a consumer receives messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReceiveMode {
    /// The consumer polls with a dedicated receive call. Any process that makes this call is known
    /// to be a consumer.
    Polled,
    /// The consumer subscribes once, and the broker pushes messages.
    Pushed,
    /// The consumer runs a command on the Redis key that holds the queue.
    Popped,
    /// The consumer claims a table row with an SQL statement.
    Claimed,
}

/// The effect of a call on a queue message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueueOperation {
    Send,
    Receive,
    Delete,
}

/// A change to a call that simulates a bug in the system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProtocolMutation {
    /// The call is duplicated immediately.
    Duplicate,
    /// The call is replayed later.
    Replay,
    /// The call is dropped, and the caller gets a fake success reply.
    FakeSuccess,
    /// One byte of the request is changed.
    Corrupt,
    /// The message stays invisible for too long.
    LongVisibility,
    /// The caller gets its reply before the write is durable.
    EarlyReply,
    /// The consumer keeps polling while it is paused and after SIGTERM.
    KeepPolling,
}

/// The reason why a protocol does not support a requested fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unsupported {
    pub reason: &'static str,
    pub help: Option<&'static str>,
}
