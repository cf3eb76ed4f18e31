//! TLS on both sides of a proxy.
//!
//! ```text
//! process ── TLS, trusting the run's Authority ──▶ proxy ── TLS, verified ──▶ Remote
//! ```
//!
//! The two sides are independent. Protocols read and write a [`Stream`], encrypted or not.

mod authority;
mod remote;
mod session;
mod stream;
#[cfg(test)]
mod tests;
mod verifier;

use std::sync::Arc;

pub use self::authority::Authority;
pub use self::remote::Remote;
pub(crate) use self::session::is_tls_error;
pub use self::stream::Stream;
pub(crate) use self::stream::{ReadHalf, WriteHalf};
pub use rehearsal_manifest::Verification;

/// The TLS configuration for both sides of a proxy. By default, neither side uses TLS.
#[derive(Clone, Default)]
pub struct Tls {
    /// The authority for clients that request TLS.
    pub authority: Option<Arc<Authority>>,
    /// The dependency, if it is reached over TLS.
    pub remote: Option<Arc<Remote>>,
}

fn provider() -> Arc<rustls::crypto::CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}
