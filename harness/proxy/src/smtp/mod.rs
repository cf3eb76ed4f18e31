//! The SMTP proxy. Each mail is one call.
//!
//! ```text
//! process ── SMTP ──▶ proxy ── `MAIL /sent` with the decoded mail as JSON ──▶ stub
//! ```
//!
//! The proxy answers every SMTP command itself, because a mail server has no effect until the end
//! of `DATA`. It then passes the mail to an ordinary HTTP stub. That stub counts the mail as an
//! external write, so mails need no separate path through the engine or the checker.

#[cfg(feature = "smtp")]
mod connection;
#[cfg_attr(not(feature = "smtp"), allow(dead_code))]
mod mail;
#[cfg(feature = "smtp")]
mod runtime;

use rehearsal_core::ids::DependencyName;
use rehearsal_manifest::protocol::http::{ReplyBody, Route, RouteReply};
use rehearsal_manifest::protocol::smtp::{MAIL, SMTP};
use rehearsal_manifest::{CorrelationRule, Manifest};

use self::mail::Mail;
#[cfg(feature = "smtp")]
pub use self::runtime::Runtime;
use crate::http::HttpRequest;

/// The path at which the stub receives mails. Users see it in the addresses of `explore.ignore`.
const PATH: &str = "/sent";

/// Describes a request to a stub by its method and path. For a mail, returns a text that identifies
/// the mail.
pub fn describe_stub_request(request: &HttpRequest) -> String {
    let HttpRequest { method, path, .. } = request;
    let mail = (method == MAIL).then(|| Mail::from_json(&request.body));
    let mail = mail.flatten();
    mail.map_or_else(|| format!("{method} {path}"), |mail| mail.identity())
}

/// Returns the routes of the stub for `dependency`. An SMTP stub has one built-in route.
pub fn stub_routes(manifest: &Manifest, dependency: &DependencyName) -> Vec<Route> {
    if manifest.protocol_of(dependency) != SMTP {
        return manifest.dependencies[dependency].routes().to_vec();
    }
    let job = match manifest.messages.correlate.get(dependency) {
        Some(CorrelationRule::Selectors(selectors)) => selectors.first().cloned(),
        _ => None,
    };
    vec![Route {
        method: MAIL.to_owned(),
        path: PATH.to_owned(),
        write: Some(true),
        store: false,
        job,
        group: None,
        key_header: None,
        replies: vec![RouteReply {
            // This is SMTP's code for an accepted mail, and not an HTTP status.
            status: 250,
            headers: Vec::new(),
            body: ReplyBody::Empty,
        }],
    }]
}
