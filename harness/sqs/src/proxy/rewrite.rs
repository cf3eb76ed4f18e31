//! Rewrites queue URLs, names and ARNs in request and response bodies.
//!
//! The system and the server use different addresses and queue names, so each body is translated
//! for its recipient. All other values are preserved byte for byte.

use std::borrow::Cow;
use std::net::SocketAddr;

use bytes::Bytes;
use indexmap::IndexMap;
use rustc_hash::FxBuildHasher;
use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};

use super::names::QueueNames;

/// The recipient of a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Recipient {
    Server,
    System,
}

/// Rewrites bodies to use the address and queue names that the recipient knows.
pub(super) struct Rewriter<'r> {
    pub(super) recipient: Recipient,
    pub(super) origin: &'r Origin,
    pub(super) names: &'r QueueNames,
}

/// The scheme and authority of a server's URLs.
pub(super) struct Origin(String);

impl Origin {
    pub(super) fn http(address: SocketAddr) -> Self {
        Self(format!("http://{address}"))
    }

    pub(super) fn https(host: impl std::fmt::Display) -> Self {
        Self(format!("https://{host}"))
    }
}

/// Substrings for a quick check. A body that contains none of them needs no rewriting. `ueueUrl`
/// matches both `QueueUrl` and `queueUrls`.
const MARKERS: [&str; 3] = ["ueueUrl", "QueueName", "arn:"];

/// The attribute that holds the ARN of a dead letter's source queue.
const SOURCE_ARN_ATTRIBUTE: &str = "DeadLetterQueueSourceArn";

/// The way a JSON field refers to queues.
#[derive(Clone, Copy)]
enum QueueReference {
    Url,
    Name,
    Prefix,
    Urls,
    Arns,
    Messages,
}

impl QueueReference {
    fn from_field(member: &str) -> Option<Self> {
        match member {
            "QueueUrl" => Some(Self::Url),
            "QueueName" => Some(Self::Name),
            "QueueNamePrefix" => Some(Self::Prefix),
            "QueueUrls" | "queueUrls" => Some(Self::Urls),
            "Attributes" | "SourceArn" | "DestinationArn" | "Results" => Some(Self::Arns),
            "Messages" => Some(Self::Messages),
            _ => None,
        }
    }
}

/// Returns `true` if a parsed response may need to be rewritten for the system.
pub(super) fn may_name_queues(body: &Value) -> bool {
    let Value::Object(members) = body else {
        return true;
    };
    let is_dead_letter =
        |message: &Value| message["Attributes"].get(SOURCE_ARN_ATTRIBUTE).is_some();
    members
        .iter()
        .any(|(name, value)| match QueueReference::from_field(name) {
            Some(QueueReference::Messages) => value
                .as_array()
                .is_some_and(|messages| messages.iter().any(is_dead_letter)),
            reference => reference.is_some(),
        })
}

type Names<'b, V> = IndexMap<Cow<'b, str>, V, FxBuildHasher>;
/// The members of a JSON object in their original order, each with its value as unparsed text.
type Members<'b> = Names<'b, Cow<'b, RawValue>>;

impl Rewriter<'_> {
    /// Rewrites a request body in place and returns the parsed result.
    pub(super) fn rewrite_request(
        &self,
        action: &str,
        body: &mut Bytes,
    ) -> serde_json::Result<Value> {
        if let Some(new) = self.rewrite(action, body) {
            *body = new;
        }
        if body.is_empty() {
            return Ok(Value::Object(serde_json::Map::new()));
        }
        serde_json::from_slice(body)
    }

    /// Returns the rewritten body, or `None` if it is unchanged.
    pub(super) fn rewrite(&self, action: &str, body: &Bytes) -> Option<Bytes> {
        let is_list_request = action == "ListQueues" && self.recipient == Recipient::Server;
        let body = std::str::from_utf8(body).ok()?;
        if !is_list_request && !MARKERS.iter().any(|marker| body.contains(marker)) {
            return None;
        }
        let mut members = if body.is_empty() {
            Members::default()
        } else {
            read(body)?
        };
        let mut changed = false;
        for (name, value) in &mut members {
            if let Some(new) = self.member(name, value) {
                *value = Cow::Owned(new);
                changed = true;
            }
        }
        // Without a prefix, `ListQueues` would also return the queues of other rehearsals.
        if is_list_request
            && !self.names.prefix().is_empty()
            && !members.contains_key("QueueNamePrefix")
        {
            let prefix = to_raw_value(self.names.prefix()).ok()?;
            members.insert(Cow::Borrowed("QueueNamePrefix"), Cow::Owned(prefix));
            changed = true;
        }
        if !changed {
            return None;
        }
        serde_json::to_vec(&members).ok().map(Bytes::from)
    }

    fn member(&self, name: &str, value: &RawValue) -> Option<Box<RawValue>> {
        match QueueReference::from_field(name)? {
            QueueReference::Url => text(value, |url| self.url(url)),
            QueueReference::Name => text(value, |name| self.name(name)),
            QueueReference::Prefix => text(value, |start| {
                let prefix = self.names.prefix();
                (!start.starts_with(prefix)).then(|| format!("{prefix}{start}"))
            }),
            QueueReference::Urls => {
                let urls: Vec<String> = serde_json::from_str(value.get()).ok()?;
                let new: Vec<String> = urls
                    .iter()
                    .map(|url| self.url(url).unwrap_or_else(|| url.clone()))
                    .collect();
                (new != urls).then(|| to_raw_value(&new).ok()).flatten()
            }
            QueueReference::Arns => self.arns(value),
            QueueReference::Messages => self.messages(value),
        }
    }

    fn name(&self, name: &str) -> Option<String> {
        let new = match self.recipient {
            Recipient::Server => self.names.server_name(name),
            Recipient::System => self.names.system_name(name)?,
        };
        (new != name).then_some(new)
    }

    /// Returns the rewritten URL, or `None` if it is unchanged.
    fn url(&self, url: &str) -> Option<String> {
        // Amazon SQS takes the name of a queue in place of its URL.
        if !url.contains('/') {
            return self.name(url);
        }
        let rest = url
            .strip_prefix("http://")
            .or_else(|| url.strip_prefix("https://"))?;
        let origin = self.origin.0.as_str();
        let path = rest.find('/').map_or("", |at| &rest[at..]);
        let new = match path.trim_end_matches('/').rsplit_once('/') {
            Some((account, name)) if !name.is_empty() => {
                let new = self.name(name);
                [
                    origin,
                    &self.names.with_own_account(account),
                    "/",
                    new.as_deref().unwrap_or(name),
                ]
                .concat()
            }
            _ => [origin, path].concat(),
        };
        (new != url).then_some(new)
    }

    /// Rewrites every queue ARN in raw JSON text. Editing the text directly is safe, because ARNs
    /// contain no characters that JSON escapes.
    fn arns(&self, value: &RawValue) -> Option<Box<RawValue>> {
        let mut new = String::new();
        let mut rest = value.get();
        while let Some(at) = rest.find("arn:") {
            let (before, from) = rest.split_at(at);
            new.push_str(before);
            let end = from.find(|c: char| !(c.is_ascii_alphanumeric() || ":-_.".contains(c)));
            let (arn, after) = from.split_at(end.unwrap_or(from.len()));
            new.push_str(&self.arn(arn).unwrap_or_else(|| arn.to_owned()));
            rest = after;
        }
        new.push_str(rest);
        (new != value.get())
            .then(|| RawValue::from_string(new).ok())
            .flatten()
    }

    fn arn(&self, arn: &str) -> Option<String> {
        let (start, name) = arn.rsplit_once(':')?;
        let is_queue = start.split(':').nth(2) == Some("sqs") && start.split(':').count() == 5;
        let name = self.name(name).filter(|_| is_queue)?;
        Some(format!("{start}:{name}"))
    }

    /// Rewrites the `DeadLetterQueueSourceArn` attribute of received messages. Everything else is
    /// unchanged.
    fn messages(&self, value: &RawValue) -> Option<Box<RawValue>> {
        if !value.get().contains(SOURCE_ARN_ATTRIBUTE) {
            return None;
        }
        let raw: Vec<&RawValue> = serde_json::from_str(value.get()).ok()?;
        let mut changed = false;
        let mut messages = Vec::new();
        for raw in raw {
            let mut message = read(raw.get())?;
            if let Some(attributes) = message.get_mut("Attributes")
                && let Some(new) = self.source(attributes)
            {
                *attributes = Cow::Owned(new);
                changed = true;
            }
            messages.push(to_raw_value(&message).ok()?);
        }
        changed.then(|| to_raw_value(&messages).ok()).flatten()
    }

    fn source(&self, attributes: &RawValue) -> Option<Box<RawValue>> {
        let mut members = read(attributes.get())?;
        let source = members.get_mut(SOURCE_ARN_ATTRIBUTE)?;
        *source = Cow::Owned(self.arns(source)?);
        to_raw_value(&members).ok()
    }
}

fn text(value: &RawValue, new: impl FnOnce(&str) -> Option<String>) -> Option<Box<RawValue>> {
    let text: String = serde_json::from_str(value.get()).ok()?;
    to_raw_value(&new(&text)?).ok()
}

fn read(body: &str) -> Option<Members<'_>> {
    let members: Names<'_, &RawValue> = serde_json::from_str(body).ok()?;
    let members = members.into_iter();
    Some(
        members
            .map(|(name, value)| (name, Cow::Borrowed(value)))
            .collect(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rewritten(
        recipient: Recipient,
        names: &QueueNames,
        action: &str,
        body: &str,
    ) -> Option<String> {
        let rewriter = Rewriter {
            recipient,
            origin: &Origin("http://127.0.0.1:9".to_owned()),
            names,
        };
        let bytes = rewriter.rewrite(action, &Bytes::copy_from_slice(body.as_bytes()))?;
        if recipient == Recipient::System {
            assert!(may_name_queues(&serde_json::from_str(body).unwrap()));
        }
        Some(String::from_utf8(bytes.to_vec()).unwrap())
    }

    fn without_prefix(body: &str) -> Option<String> {
        rewritten(
            Recipient::Server,
            &QueueNames::default(),
            "SendMessage",
            body,
        )
    }

    #[test]
    fn rewrites_only_the_url() {
        let body = r#"{"MessageBody":"{\"a\" : \"\ud83d\\ud800\u00e4\"}", "N": 1.0e3,"QueueUrl":"http://localhost:4566/000000000000/jobs","Z":[ 1 ]}"#;
        let expected = r#"{"MessageBody":"{\"a\" : \"\ud83d\\ud800\u00e4\"}","N":1.0e3,"QueueUrl":"http://127.0.0.1:9/000000000000/jobs","Z":[ 1 ]}"#;
        assert_eq!(without_prefix(body).unwrap(), expected);
    }

    #[test]
    fn rewrites_url_lists() {
        let body = r#"{"QueueUrls":["http://a/1/x","https://b:2/1/y"],"NextToken":"t"}"#;
        let expected =
            r#"{"QueueUrls":["http://127.0.0.1:9/1/x","http://127.0.0.1:9/1/y"],"NextToken":"t"}"#;
        assert_eq!(without_prefix(body).unwrap(), expected);
        assert!(without_prefix(r#"{"queueUrls":["http://a/1/x"]}"#).is_some());
    }

    #[test]
    fn returns_none_if_unchanged() {
        assert_eq!(
            without_prefix(r#"{"QueueUrl":"http://127.0.0.1:9/1/x"}"#),
            None
        );
        assert_eq!(without_prefix(r#"{"QueueUrl":"jobs"}"#), None);
        assert_eq!(without_prefix(r#"{"QueueUrl":7}"#), None);
        assert_eq!(without_prefix(r#"{"Messages":[]}"#), None);
        assert_eq!(without_prefix("QueueUrl, but no JSON"), None);
    }

    #[test]
    fn names_and_arns_round_trip() {
        let names = QueueNames::with_prefix("run-1");
        let policy = r#"{\"deadLetterTargetArn\":\"arn:aws:sqs:r:1:NAME\",\"maxReceiveCount\":3}"#;
        for (action, body) in [
            ("CreateQueue", format!(r#"{{"QueueName":"NAME","Attributes":{{"RedrivePolicy":"{policy}"}}}}"#)),
            ("GetQueueUrl", r#"{"QueueName":"NAME"}"#.to_owned()),
            ("ReceiveMessage", r#"{"QueueUrl":"http://127.0.0.1:9/1/NAME"}"#.to_owned()),
            ("ReceiveMessage", r#"{"QueueUrl":"NAME"}"#.to_owned()),
            ("StartMessageMoveTask", r#"{"SourceArn":"arn:aws-cn:sqs:r:1:NAME","DestinationArn":"arn:aws:sqs:r:1:NAME.fifo"}"#.to_owned()),
        ] {
            let ours = body.replace("NAME", "jobs");
            let theirs = body.replace("NAME", "run-1-jobs");
            assert_eq!(rewritten(Recipient::Server, &names, action, &ours).unwrap(), theirs);
            assert_eq!(rewritten(Recipient::Server, &names, action, &theirs), None);
            assert_eq!(rewritten(Recipient::System, &names, action, &theirs).unwrap(), ours);
        }
    }

    #[test]
    fn list_queues_is_limited_to_prefix() {
        let names = QueueNames::with_prefix("run-1");
        let rewrite_list = |body| rewritten(Recipient::Server, &names, "ListQueues", body);
        assert_eq!(
            rewrite_list("{}").unwrap(),
            r#"{"QueueNamePrefix":"run-1-"}"#
        );
        let with = r#"{"MaxResults":3,"QueueNamePrefix":"jo"}"#;
        assert_eq!(
            rewrite_list(with).unwrap(),
            r#"{"MaxResults":3,"QueueNamePrefix":"run-1-jo"}"#
        );
    }

    #[test]
    fn rewrites_only_dead_letter_source() {
        let names = QueueNames::with_prefix("run-1");
        let message = |name: &str| {
            format!(
                r#"{{"Messages":[{{"Body":"DeadLetterQueueSourceArn arn:aws:sqs:r:1:run-1-jobs \u00e4","Attributes":{{"DeadLetterQueueSourceArn":"arn:aws:sqs:r:1:{name}","SentTimestamp":"1"}}}}]}}"#
            )
        };
        let seen = rewritten(
            Recipient::System,
            &names,
            "ReceiveMessage",
            &message("run-1-jobs"),
        );
        assert_eq!(seen.unwrap(), message("jobs"));
    }

    #[test]
    fn any_account_leads_to_that_of_the_server() {
        let names = QueueNames::default();
        names.record_url("http://server/000000000000/jobs");
        assert_eq!(names.with_own_account("/123456789012"), "/000000000000");
        assert_eq!(names.with_own_account("/queue"), "/queue");
    }
}
