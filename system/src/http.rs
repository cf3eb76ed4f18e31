//! The code that all HTTP clients of the service share.

use std::time::Duration;

use reqwest::header::{HeaderMap, RETRY_AFTER};
use reqwest::{ClientBuilder, Url};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc2822;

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

/// Returns the delay that the `Retry-After` header asks for, as seconds or as a date. Returns zero
/// if the header is missing or invalid.
pub(crate) fn retry_after(headers: &HeaderMap, now: OffsetDateTime) -> Duration {
    let parse = |text: &str| match text.parse() {
        Ok(seconds) => Some(Duration::from_secs(seconds)),
        Err(_) => (OffsetDateTime::parse(text, &Rfc2822).ok()? - now)
            .try_into()
            .ok(),
    };
    let text = headers
        .get(RETRY_AFTER)
        .and_then(|value| value.to_str().ok());
    text.and_then(parse).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let now = OffsetDateTime::UNIX_EPOCH + Duration::from_secs(10);
        for (text, seconds) in [
            ("3", 3),
            ("Thu, 01 Jan 1970 00:01:00 GMT", 50),
            ("Thu, 01 Jan 1970 00:00:01 GMT", 0),
            ("-1", 0),
            ("soon", 0),
        ] {
            let headers = HeaderMap::from_iter([(RETRY_AFTER, text.parse().unwrap())]);
            assert_eq!(retry_after(&headers, now).as_secs(), seconds, "{text}");
        }
        assert_eq!(retry_after(&HeaderMap::new(), now), Duration::ZERO);
    }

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
