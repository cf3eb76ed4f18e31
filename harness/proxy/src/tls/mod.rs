//! TLS between a process and a proxy, and between the proxy and the dependency.
//!
//! ```text
//! process ── TLS, trusting the run's Authority ──▶ proxy ── TLS, verified ──▶ Remote
//! ```
//!
//! Either connection can use TLS whether or not the other does. Protocol code uses a [`Stream`],
//! which works the same with or without encryption.

mod authority;
mod received;
mod remote;
mod session;
mod stream;
#[cfg(test)]
mod tests;
mod verifier;

use std::sync::Arc;

pub use self::authority::Authority;
pub(crate) use self::received::Received;
pub use self::remote::Remote;
pub(crate) use self::session::is_tls_error;
pub use self::stream::Stream;
pub(crate) use self::stream::{ReadHalf, WriteHalf};
pub use rehearsal_manifest::Verification;

/// The TLS configuration of a proxy. By default, TLS is off for both the client and the dependency.
#[derive(Clone, Default)]
pub struct Tls {
    /// The certificate authority that signed the proxy's certificate. If it is set, clients can
    /// connect to the proxy with TLS.
    pub authority: Option<Arc<Authority>>,
    /// The certificate authority for the hosts that clients of an HTTP proxy ask for with
    /// `CONNECT`. If it is not set, `CONNECT` is an ordinary request.
    pub tunnels: Option<Arc<Authority>>,
    /// Whether an SMTP client starts with the handshake, instead of asking for it (RFC 8314).
    pub is_implicit: bool,
    /// The TLS settings for connecting to the dependency, if the dependency requires TLS.
    pub remote: Option<Arc<Remote>>,
}

// This provider lacks post-quantum algorithms, which a rehearsal does not need.
#[expect(
    deprecated,
    reason = "the alternative to `ring` takes minutes to build"
)]
fn provider() -> Arc<rustls::crypto::CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}
