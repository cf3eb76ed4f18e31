//! The AMQP errors that a scenario can inject.

/// An injectable AMQP error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InjectedError {
    /// Rejects one published message by sending `basic.nack` to the publisher.
    Nack,
    /// Closes the channel with this reply code.
    Channel(u16),
    /// Closes the connection with this reply code.
    Connection(u16),
}

pub const NACK: &str = "NACK";
pub const NOT_FOUND: u16 = 404;
pub const RESOURCE_LOCKED: u16 = 405;
pub const INTERNAL_ERROR: u16 = 541;

impl InjectedError {
    pub fn from_name(name: &str) -> Option<Self> {
        Some(match name {
            NACK => Self::Nack,
            "CONTENT_TOO_LARGE" => Self::Channel(311),
            "ACCESS_REFUSED" => Self::Channel(403),
            "NOT_FOUND" => Self::Channel(NOT_FOUND),
            "RESOURCE_LOCKED" => Self::Channel(RESOURCE_LOCKED),
            "PRECONDITION_FAILED" => Self::Channel(406),
            "CONNECTION_FORCED" => Self::Connection(320),
            "RESOURCE_ERROR" => Self::Connection(506),
            "NOT_ALLOWED" => Self::Connection(530),
            "INTERNAL_ERROR" => Self::Connection(INTERNAL_ERROR),
            _ => return None,
        })
    }
}

/// Returns whether `name` is an error that a scenario can inject.
pub fn is_error(name: &str) -> bool {
    InjectedError::from_name(name).is_some()
}
