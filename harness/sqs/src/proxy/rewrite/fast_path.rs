//! The fast path for requests that refer to their queue only by `QueueUrl`, as nearly all requests
//! do. A single pass parses the body and locates the URL.

use std::fmt;

use bytes::Bytes;
use serde::Deserializer as _;
use serde::de::{Error, MapAccess, Visitor};
use serde_json::{Map, Value};

use super::QueueReference;

/// A JSON object that has at most one `QueueUrl` and does not refer to queues in any other way. The
/// URL and the field names contain no escape sequences.
pub(super) struct SimpleRequest<'b> {
    text: &'b str,
    /// The URL, as a slice of `text`.
    url: Option<&'b str>,
    others: Map<String, Value>,
}

impl<'b> SimpleRequest<'b> {
    /// Parses a body. Returns `None` if it is not valid JSON or does not qualify for the fast path.
    pub(super) fn parse(body: &'b [u8]) -> Option<Self> {
        let text = std::str::from_utf8(body).ok()?;
        let visitor = Self {
            text,
            url: None,
            others: Map::new(),
        };
        let mut json = serde_json::Deserializer::from_str(text);
        let request = json.deserialize_map(visitor).ok()?;
        json.end().ok()?;
        Some(request)
    }

    /// Replaces the URL with the result of `new`. Returns the parsed body. If the URL changed, also
    /// returns the new bytes.
    pub(super) fn with_url(
        self,
        new: impl FnOnce(&str) -> Option<String>,
    ) -> serde_json::Result<(Value, Option<Bytes>)> {
        let mut members = self.others;
        let mut bytes = None;
        if let Some(url) = self.url {
            let new = new(url);
            if let Some(new) = &new {
                let text = self.text.as_bytes();
                let at = url.as_ptr().addr() - text.as_ptr().addr();
                // `before` and `after` exclude the quotes around the URL, because `to_writer`
                // writes new ones.
                let before = &text[..at - 1];
                let after = &text[at + url.len() + 1..];
                let mut whole = Vec::with_capacity(text.len() - url.len() + new.len());
                whole.extend_from_slice(before);
                serde_json::to_writer(&mut whole, new)?;
                whole.extend_from_slice(after);
                bytes = Some(whole.into());
            }
            let url = new.unwrap_or_else(|| url.to_owned());
            members.insert("QueueUrl".to_owned(), url.into());
        }
        Ok((Value::Object(members), bytes))
    }
}

impl<'b> Visitor<'b> for SimpleRequest<'b> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<M: MapAccess<'b>>(mut self, mut members: M) -> Result<Self, M::Error> {
        while let Some(name) = members.next_key::<&str>()? {
            match QueueReference::from_field(name) {
                None => {
                    self.others.insert(name.to_owned(), members.next_value()?);
                }
                Some(QueueReference::Url) if self.url.is_none() => {
                    self.url = Some(members.next_value()?);
                }
                Some(_) => return Err(Error::custom("the body refers to a queue in another way")),
            }
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::super::{Origin, Recipient, Rewriter};
    use super::*;
    use crate::proxy::QueueNames;

    fn to_server<T>(act: impl FnOnce(Rewriter<'_>) -> T) -> T {
        act(Rewriter {
            recipient: Recipient::Server,
            origin: &Origin("http://127.0.0.1:9".to_owned()),
            names: &QueueNames::with_prefix("run-1"),
        })
    }

    #[test]
    fn changes_only_the_url_bytes() {
        let body = |url| {
            format!(
                r#" {{"A": {{"QueueUrl": "http://ä/1/jobs"}}, "QueueUrl": "{url}" , "N": 1.0e3}} "#
            )
        };
        let mut bytes = Bytes::from(body("http://ä/1/jobs"));
        let parsed =
            to_server(|rewriter| rewriter.rewrite_request("SendMessage", &mut bytes)).unwrap();
        assert_eq!(bytes, body("http://127.0.0.1:9/1/run-1-jobs"));
        assert_eq!(parsed, serde_json::from_slice::<Value>(&bytes).unwrap());
    }

    const NAMES: &[&str] = &[
        "QueueUrl",
        "QueueUrl",
        r"Queue\u0055rl",
        "QueueName",
        "Attributes",
        "MessageBody",
        "Entries",
        "N",
    ];
    const VALUES: &[&str] = &[
        r#""http://a/1/jobs""#,
        r#""https://ä/1/jobs/""#,
        r#""http:\/\/a\/1\/jobs""#,
        r#""http://127.0.0.1:9/1/run-1-jobs""#,
        r#""jobs""#,
        r#""""#,
        r#""\ud800""#,
        r#"{"QueueUrl":"http://a/1/jobs","A":"arn:aws:sqs:r:1:jobs"}"#,
        "[1e999]",
        "7",
        "nul",
    ];

    proptest! {
        #[test]
        fn fast_path_agrees_with_slow_path(
            action in select(&["SendMessage", "ListQueues"][..]),
            members in prop::collection::vec((select(NAMES), select(VALUES)), 0..4),
            end in select(&["}", "}", "} ", "}}", ""][..]),
        ) {
            let members = members.iter().map(|(name, value)| format!(r#""{name}": {value}"#));
            let body = Bytes::from(format!("{{{}{end}", members.collect::<Vec<_>>().join(", ")));
            let (mut once, mut twice) = (body.clone(), body);
            let parsed = to_server(|rewriter| rewriter.rewrite_request(action, &mut once));
            let expected = to_server(|rewriter| rewriter.rewrite_any_request(action, &mut twice));
            let comparable = |result: serde_json::Result<Value>| result.map_err(|error| error.to_string());
            let parsed = comparable(parsed);
            prop_assert_eq!(&parsed, &comparable(expected));
            prop_assert_eq!(parsed.ok(), serde_json::from_slice::<Value>(&once).ok());
        }
    }
}
