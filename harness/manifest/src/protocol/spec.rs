//! The [`Protocol`] trait, which describes a protocol to the manifest loader and to scenario steps.

use std::fmt;
use std::sync::Arc;

use rehearsal_core::normalized::SignaturePattern;

use super::{CallPatternError, Config, ManifestSyntax, ProtocolTerms};

/// Describes a protocol that a manifest can use. Proxies and servers are implemented separately, by
/// `ProtocolRuntime`.
///
/// The default methods describe a protocol that has no queues and no manifest keys of its own.
pub trait Protocol: Sync {
    /// Returns the unique name that manifests use for this protocol, such as `sqs` in `protocol:
    /// sqs`.
    fn key(&self) -> &'static str;

    fn terms(&self) -> ProtocolTerms;

    fn syntax(&self) -> ManifestSyntax;

    /// Returns words in the Docker image names of this protocol's servers. `rehearse init` uses
    /// them to recognize services in a Compose file.
    fn images(&self) -> &'static [&'static str] {
        &[]
    }

    /// Returns the configuration of a custom protocol. Built-in protocols read theirs from the
    /// manifest.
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
    /// Returns text that completes "`CODE` is …", such as "not a valid SQLSTATE".
    fn check_error(&self, code: &str) -> Result<(), &'static str>;

    /// Checks that the proxy can duplicate a call. `action` is the call's action, if known.
    ///
    /// # Errors
    /// Returns the reason why the call cannot be duplicated.
    fn check_duplication(&self, _action: Option<&str>) -> Result<(), Unsupported> {
        Ok(())
    }

    /// Returns the optional faults that this protocol supports. Every protocol also supports
    /// holding, delaying, dropping and rejecting calls.
    fn capabilities(&self) -> &'static [Capability] {
        &[Capability::ErrorCode, Capability::StopServer]
    }

    /// Returns whether a server in an image of the user's choice keeps its data across a restart,
    /// as the production server would. Emulators of hosted services often do not.
    fn images_keep_data(&self) -> bool {
        true
    }

    /// Returns how consumers receive messages, or `None` if the protocol has no queues.
    fn receive_mode(&self) -> Option<ReceiveMode> {
        None
    }

    /// Returns the queue operation that an action performs, if any.
    fn queue_operation(&self, _action: &str) -> Option<QueueOperation> {
        None
    }

    /// Returns the code of an error that no retry can get past, if the protocol has one that depends
    /// on the data of a call.
    fn permanent_error(&self) -> Option<&'static str> {
        None
    }

    /// Returns the code with which one entry of `action` can fail for a while, although the call succeeds.
    fn entry_error(&self, _action: &str) -> Option<&'static str> {
        None
    }

    /// Returns whether a dependency with this protocol is an external service. A write to an
    /// external service cannot be undone.
    fn is_service(&self) -> bool {
        false
    }

    /// Returns whether a dependency with this protocol is a database. The manifest's `prepare`
    /// commands and SQL queries can only use databases.
    fn is_database(&self) -> bool {
        false
    }

    /// Returns whether a dependency with this protocol stores objects in buckets.
    fn has_objects(&self) -> bool {
        false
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
    /// A scenario can inject an error by giving an HTTP status.
    ErrorStatus,
    /// A scenario can inject an error by giving a protocol-specific error code.
    ErrorCode,
    /// A scenario may only inject error codes from a fixed list.
    ListedErrorCode,
    /// The server can be suspended or killed.
    StopServer,
    /// The server can reject all writes.
    ReadOnly,
    /// The proxy can reject a single entry of a batch request.
    RejectEntry,
}

/// The way a consumer receives messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReceiveMode {
    /// The consumer polls with a call that exists only for receiving, such as `ReceiveMessage` in
    /// SQS. Any process that makes this call must therefore be a consumer.
    Polled,
    /// The consumer subscribes once, and the broker pushes messages.
    Pushed,
    /// The consumer runs a command on the Redis key that holds the queue.
    Popped,
    /// The consumer runs an SQL statement that locks a table row or marks the row as taken.
    Claimed,
    /// The consumer owns whole partitions of a log, and can read their messages again at will.
    Assigned,
}

impl ReceiveMode {
    /// Returns whether a consumer has a subscription. It then makes no call while it is idle, and keeps its
    /// messages for as long as the subscription lasts.
    pub fn is_subscription(self) -> bool {
        matches!(self, Self::Pushed | Self::Assigned)
    }

    /// Returns whether the system's own code, and not the server, takes a message back from a dead consumer.
    pub fn is_recovered_by_system(self) -> bool {
        matches!(self, Self::Popped | Self::Claimed)
    }

    /// Returns whether only a consumer makes the call that receives.
    pub fn reveals_consumers(self) -> bool {
        self == Self::Polled || self.is_subscription()
    }
}

/// The effect of a call on a queue message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueueOperation {
    Send,
    Receive,
    Delete,
}

/// The reason why a protocol does not support a requested fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unsupported {
    pub reason: &'static str,
    pub help: Option<&'static str>,
}
