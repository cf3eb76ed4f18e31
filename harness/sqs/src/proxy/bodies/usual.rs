//! Nearly every request names its queue by one URL and in no other way. Such a body is read
//! once: for what it says, and for where that URL stands.

use std::fmt;

use bytes::Bytes;
use serde::Deserializer as _;
use serde::de::{Error, MapAccess, Visitor};
use serde_json::{Map, Value};

use super::Naming;

/// An object that names no queue but by one `QueueUrl`. Neither that URL nor the name of a
/// member has an escape in it.
pub(super) struct Usual<'b> {
    text: &'b str,
    /// A part of `text`.
    url: Option<&'b str>,
    others: Map<String, Value>,
}

impl<'b> Usual<'b> {
    /// Nothing of any other body, be it JSON or not.
    pub(super) fn read(body: &'b [u8]) -> Option<Self> {
        let text = std::str::from_utf8(body).ok()?;
        let unread = Self {
            text,
            url: None,
            others: Map::new(),
        };
        let mut json = serde_json::Deserializer::from_str(text);
        let usual = json.deserialize_map(unread).ok()?;
        json.end().ok()?;
        Some(usual)
    }

    /// What it says with the URL that `new` makes of its own, and its bytes if these are others.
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
                // Both without the quotes of the URL.
                let (before, after) = (&text[..at - 1], &text[at + url.len() + 1..]);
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

impl<'b> Visitor<'b> for Usual<'b> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<M: MapAccess<'b>>(mut self, mut members: M) -> Result<Self, M::Error> {
        while let Some(name) = members.next_key::<&str>()? {
            match Naming::of(name) {
                None => {
                    self.others.insert(name.to_owned(), members.next_value()?);
                }
                Some(Naming::Url) if self.url.is_none() => self.url = Some(members.next_value()?),
                Some(_) => return Err(Error::custom("it names a queue in another way")),
            }
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::super::{Audience, Origin, Rewriting};
    use super::*;
    use crate::proxy::QueueNames;

    fn to_server<T>(act: impl FnOnce(Rewriting<'_>) -> T) -> T {
        act(Rewriting {
            reader: Audience::Server,
            origin: &Origin("http://127.0.0.1:9".to_owned()),
            names: &QueueNames::beginning_with("run-1"),
        })
    }

    #[test]
    fn of_a_usual_request_no_byte_changes_but_those_of_its_url() {
        let body = |url| {
            format!(
                r#" {{"A": {{"QueueUrl": "http://ä/1/jobs"}}, "QueueUrl": "{url}" , "N": 1.0e3}} "#
            )
        };
        let mut bytes = Bytes::from(body("http://ä/1/jobs"));
        let said = to_server(|it| it.request("SendMessage", &mut bytes)).unwrap();
        assert_eq!(bytes, body("http://127.0.0.1:9/1/run-1-jobs"));
        assert_eq!(said, serde_json::from_slice::<Value>(&bytes).unwrap());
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
        fn a_request_that_is_read_once_says_the_same_and_is_refused_alike(
            action in select(&["SendMessage", "ListQueues"][..]),
            members in prop::collection::vec((select(NAMES), select(VALUES)), 0..4),
            end in select(&["}", "}", "} ", "}}", ""][..]),
        ) {
            let members = members.iter().map(|(name, value)| format!(r#""{name}": {value}"#));
            let body = Bytes::from(format!("{{{}{end}", members.collect::<Vec<_>>().join(", ")));
            let (mut once, mut twice) = (body.clone(), body);
            let said = to_server(|it| it.request(action, &mut once));
            let expected = to_server(|it| it.any_request(action, &mut twice));
            let told = |said: serde_json::Result<Value>| said.map_err(|fault| fault.to_string());
            let said = told(said);
            prop_assert_eq!(&said, &told(expected));
            prop_assert_eq!(said.ok(), serde_json::from_slice::<Value>(&once).ok());
        }
    }
}
