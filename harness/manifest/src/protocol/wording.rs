//! The protocol-specific terms used in error messages and hints.

/// The terms and example values for one protocol.
#[derive(Clone, Copy, Debug)]
pub struct ProtocolTerms {
    /// The display name, such as `PostgreSQL`.
    pub title: &'static str,
    /// The term for one call, including "a" or "an". For PostgreSQL, this is `a statement`.
    pub call: &'static str,
    /// Lowercase names that users often give to a dependency with this protocol, such as `database`
    /// and `db`.
    pub aliases: &'static [&'static str],
    /// The transient error that `explore` injects to reject one call.
    pub transient_error: &'static str,
    /// The error code that hints use in an example outage step.
    pub outage_error: &'static str,
    /// The name of the call that acknowledges a message, such as `DeleteMessage`. It appears in
    /// hints that suggest a scenario step.
    pub acknowledgment: Option<&'static str>,
}
