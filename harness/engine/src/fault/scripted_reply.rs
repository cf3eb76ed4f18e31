//! A reply whose status, headers, body or delay a scenario has chosen.

use std::fmt;
use std::time::Duration;

use rehearsal_proxy::http::{HttpReply, guess_media_type};

/// The changes that an outage makes to a reply.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScriptedReply {
    /// The HTTP status. Without one, the dependency's own reply is delivered after the delay.
    pub status: Option<u16>,
    /// The headers to set, with names in lower case.
    pub headers: Vec<(String, String)>,
    pub body: Option<String>,
    pub delay: Duration,
    /// Whether the dependency gets the request, and so applies it.
    pub is_forwarded: bool,
}

impl ScriptedReply {
    /// A delay that lasts until the caller gives up.
    pub const NEVER: Duration = Duration::MAX;

    /// Returns the effect that forwards a call and delays its reply.
    pub fn delayed(delay: Duration) -> Self {
        Self {
            delay,
            is_forwarded: true,
            ..Self::default()
        }
    }

    /// Builds the reply to send, or returns `None` if the reply is only delayed.
    ///
    /// A success keeps the headers and the body of the `actual` reply unless the scenario sets
    /// them, because the caller may need an ID from that body.
    pub(crate) fn build(&self, actual: Option<&HttpReply>) -> Option<HttpReply> {
        let status = self.status?;
        let kept = actual.filter(|_| status < 300);
        let (mut headers, body) = match (&self.body, kept) {
            (Some(body), _) => {
                let media_type = guess_media_type(body).to_owned();
                (
                    vec![("content-type".to_owned(), media_type)],
                    body.clone().into(),
                )
            }
            (None, Some(actual)) => (actual.headers.to_vec(), actual.body.clone()),
            (None, None) => Default::default(),
        };
        headers.retain(|(name, _)| self.headers.iter().all(|(own, _)| own != name));
        headers.extend(self.headers.iter().cloned());
        Some(HttpReply {
            status,
            headers: headers.into(),
            body,
        })
    }
}

impl fmt::Display for ScriptedReply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.status, self.delay) {
            (None, Self::NEVER) => write!(f, "times out"),
            (None, delay) => write!(f, "takes {delay:?} to respond"),
            (Some(status), Duration::ZERO) => write!(f, "responds with {status}"),
            (Some(status), delay) => write!(f, "responds with {status} after {delay:?}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn build(reply: &ScriptedReply) -> (Vec<String>, String) {
        let actual = HttpReply {
            status: 201,
            headers: vec![("location".to_owned(), "/charges/7".to_owned())].into(),
            body: "7".into(),
        };
        let built = reply.build(Some(&actual)).unwrap();
        let headers = built.headers.iter();
        let headers = headers.map(|(name, value)| format!("{name}: {value}"));
        let body = String::from_utf8_lossy(&built.body).into_owned();
        (headers.collect(), body)
    }

    #[test]
    fn only_a_success_keeps_the_actual_content() {
        let with_status = |status| ScriptedReply {
            status: Some(status),
            ..ScriptedReply::default()
        };
        let kept = (vec!["location: /charges/7".to_owned()], "7".to_owned());
        assert_eq!(build(&with_status(202)), kept);
        assert_eq!(build(&with_status(502)), Default::default());
    }

    #[test]
    fn own_header_replaces_the_inferred_one() {
        let mut reply = ScriptedReply {
            status: Some(402),
            body: Some("{}".to_owned()),
            ..ScriptedReply::default()
        };
        assert_eq!(build(&reply).0, ["content-type: application/json"]);
        reply.headers = vec![("content-type".to_owned(), "text/html".to_owned())];
        assert_eq!(build(&reply).0, ["content-type: text/html"]);
    }
}
