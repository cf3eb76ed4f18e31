//! The settings that all HTTP clients of the service share.

use std::time::Duration;

use reqwest::{ClientBuilder, Url};

/// Parses the base URL of a dependency.
pub(crate) fn parse_base_url(url: &str) -> Result<Url, String> {
    let base = Url::parse(url).map_err(|error| format!("invalid URL `{url}`: {error}"))?;
    match base.scheme() {
        "http" | "https" => Ok(base),
        _ => Err(format!(
            "unsupported URL `{url}`: expected `http://` or `https://`"
        )),
    }
}

pub(crate) fn uses_tls(url: &Url) -> bool {
    url.scheme() == "https"
}

/// Starts to build a client for `urls`. It sends each request exactly once, and waits at most
/// `timeout`. It trusts the system's root certificates, or those in `SSL_CERT_FILE`.
pub(crate) fn client(urls: &[&Url], timeout: Duration) -> ClientBuilder {
    // `reqwest` needs a default provider. This fails only if one is already installed.
    #[expect(
        deprecated,
        reason = "the alternative to `ring` takes minutes to build"
    )]
    let _ = rustls::crypto::ring::default_provider().install_default();
    let builder = ClientBuilder::new()
        .no_proxy()
        .http1_only()
        .retry(reqwest::retry::never())
        .redirect(reqwest::redirect::Policy::none())
        .timeout(timeout);
    if urls.iter().copied().any(uses_tls) {
        builder
    } else {
        // Loading the roots takes time, and fails in an image that has none.
        builder.tls_certs_only([])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_only_http_and_https() {
        for url in ["http://store:8080/v1", "https://store"] {
            assert!(parse_base_url(url).is_ok(), "{url}");
        }
        for url in ["store:8080", "ftp://store", "/documents"] {
            assert!(parse_base_url(url).is_err(), "{url}");
        }
    }
}
