//! Describes HTTP for manifests and scenarios.

mod config;

pub(crate) use self::config::is_write_by_default;
pub use self::config::{HttpConfig, ReplyBody, Route, RouteReply};
use crate::SelectorTarget;
use crate::protocol::{CallPatternError, Capability, ManifestSyntax, Protocol, ProtocolTerms};
use rehearsal_core::normalized::{SignaturePattern, path};

pub const HTTP: &dyn Protocol = &Http;

struct Http;

impl Protocol for Http {
    fn key(&self) -> &'static str {
        "http"
    }

    fn images(&self) -> &'static [&'static str] {
        &[
            "wiremock",
            "mockserver",
            "httpbin",
            "nginx",
            "mountebank",
            "prism",
            "caddy",
        ]
    }

    fn terms(&self) -> ProtocolTerms {
        ProtocolTerms {
            title: "HTTP",
            call: "a request",
            aliases: &[
                "outside", "partner", "service", "party", "endpoint", "webhook", "upstream",
            ],
            transient_error: "503",
            outage_error: "503",
            acknowledgment: None,
        }
    }

    fn permanent_error(&self) -> Option<&'static str> {
        Some("400")
    }

    fn syntax(&self) -> ManifestSyntax {
        ManifestSyntax {
            provide_values: &["stub", "process", "container", "external"],
            patterns: &["request"],
            selector_target: Some(SelectorTarget::Request),
            ..ManifestSyntax::new(&["http", "https"], "http://127.0.0.1:8080")
        }
    }

    fn parse_pattern(&self, written: &str) -> Option<Result<SignaturePattern, CallPatternError>> {
        match *written.split_whitespace().collect::<Vec<_>>() {
            [method] if METHODS.contains(&method) => {
                Some(Err(CallPatternError::MissingPath(method.to_owned())))
            }
            [method, path] if is_method(method) && (path.starts_with('/') || path == "*") => {
                let path = if path == "*" {
                    path.to_owned()
                } else {
                    path::without_ids(path, [])
                };
                Some(Ok(SignaturePattern::Request(
                    method.to_ascii_uppercase(),
                    path,
                )))
            }
            _ => None,
        }
    }

    fn check_error(&self, code: &str) -> Result<(), &'static str> {
        match code.parse::<u16>() {
            Ok(200..600) => Ok(()),
            _ => Err("not a valid HTTP status code; use a number from 200 to 599"),
        }
    }

    fn capabilities(&self) -> &'static [Capability] {
        &[Capability::ErrorStatus]
    }

    fn is_service(&self) -> bool {
        true
    }
}

const METHODS: [&str; 7] = ["GET", "POST", "PUT", "PATCH", "DELETE", "HEAD", "OPTIONS"];

/// Returns whether `word` is an HTTP method or the wildcard `*`.
fn is_method(word: &str) -> bool {
    word == "*" || METHODS.contains(&word.to_ascii_uppercase().as_str())
}

/// Returns whether a method is read-only (RFC 9110, section 9.2.1).
pub fn is_read_only(method: &str) -> bool {
    matches!(method, "GET" | "HEAD" | "OPTIONS")
}
