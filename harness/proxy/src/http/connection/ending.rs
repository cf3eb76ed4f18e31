//! How a connection ends, and why.

use crate::http::client::Parting;
use crate::tap::Discard;

/// How a connection comes to its end.
pub(crate) struct HttpEnding {
    pub(crate) parting: Parting,
    pub(crate) reason: String,
}

impl HttpEnding {
    pub(crate) fn new(parting: Parting, reason: impl Into<String>) -> Self {
        Self {
            parting,
            reason: reason.into(),
        }
    }

    pub(crate) fn left() -> Self {
        Self::new(Parting::Left, "the client closed the connection")
    }

    pub(crate) fn gate_closed() -> Self {
        Self::new(Parting::AwaitDeath, "the gate was closed")
    }

    pub(crate) fn close(reason: impl Into<String>) -> Self {
        Self::new(Parting::Discard(Discard::Close), reason)
    }

    pub(crate) fn discarded(how: Discard) -> Self {
        Self::new(Parting::Discard(how), "the call was discarded")
    }
}
