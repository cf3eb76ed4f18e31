//! The protocol-specific terms used in messages and suggestions.

/// The terms and example values for one protocol.
#[derive(Clone, Copy, Debug)]
pub struct ProtocolTerms {
    /// The display name, such as `PostgreSQL`.
    pub title: &'static str,
    /// The term for one call, with its article, such as `a statement`.
    pub call: &'static str,
    /// Common lowercase names for such a dependency, such as `database` and `db`.
    pub aliases: &'static [&'static str],
    /// The transient error that `explore` injects to reject one call.
    pub transient_error: &'static str,
    /// The error to use when a hint suggests an outage step.
    pub outage_error: &'static str,
    /// The call that acknowledges a message, for use in suggested steps.
    pub acknowledgment: Option<&'static str>,
}
