//! The HTTP client with which the harness calls processes and servers on this machine.

/// Starts to build a client for plain HTTP. It ignores the proxy settings of the environment.
///
/// Cargo gives the harness the `reqwest` features of the package under test. With `rustls-no-provider`, a
/// default client panics for lack of a crypto provider. The harness must not enable that feature by itself,
/// or the package's own clients would panic in its tests.
#[expect(clippy::disallowed_methods, reason = "this is the replacement")]
pub fn http_client() -> reqwest::ClientBuilder {
    let builder = reqwest::Client::builder().no_proxy();
    #[cfg(feature = "rustls-no-provider")]
    let builder = builder.tls_backend_preconfigured(without_roots());
    builder
}

#[cfg(feature = "rustls-no-provider")]
#[expect(
    deprecated,
    reason = "the alternative to `ring` takes minutes to build"
)]
fn without_roots() -> rustls::ClientConfig {
    let provider = rustls::crypto::ring::default_provider();
    rustls::ClientConfig::builder_with_provider(provider.into())
        .with_safe_default_protocol_versions()
        .expect("ring supports the default versions")
        .with_root_certificates(rustls::RootCertStore::empty())
        .with_no_client_auth()
}

#[cfg(all(test, feature = "rustls-no-provider"))]
mod tests {
    #[test]
    fn builds_without_a_default_crypto_provider() {
        super::http_client().build().unwrap();
        assert!(rustls::crypto::CryptoProvider::get_default().is_none());
    }
}
