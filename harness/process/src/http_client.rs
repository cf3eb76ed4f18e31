//! The HTTP client with which the harness calls processes and servers on this machine.

use std::sync::Arc;

use rustls::{ClientConfig, RootCertStore};

/// Starts to build a client for plain HTTP. It ignores the proxy settings of the environment.
///
/// Cargo gives the harness the `reqwest` features of the package under test. With one of the TLS
/// features, a default client would load the system's certificates each time, or panic for lack of
/// a crypto provider. An explicit configuration avoids both.
#[expect(clippy::disallowed_methods, reason = "this is the replacement")]
pub fn http_client() -> reqwest::ClientBuilder {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let no_roots = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("ring supports the default versions")
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth();
    reqwest::Client::builder()
        .tls_backend_preconfigured(no_roots)
        .no_proxy()
}

#[cfg(test)]
mod tests {
    #[test]
    fn builds_without_a_default_crypto_provider() {
        super::http_client().build().unwrap();
        assert!(rustls::crypto::CryptoProvider::get_default().is_none());
    }
}
