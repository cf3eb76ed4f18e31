//! Answers the requests of an SNS client for a stub whose route has no body.
//!
//! A publish is an external write like any other. Subscriptions are accepted, but get no messages.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use rehearsal_core::url::decode;

use crate::http::HttpRequest;

/// The version of the API, which tells SNS from the other services of AWS's query protocol.
const VERSION: &str = "2010-03-31";
const ARN_PREFIX: &str = "arn:aws:sns:us-east-1:000000000000";

/// The parameters of a request to SNS.
pub(super) struct SnsRequest(BTreeMap<String, String>);

/// Returns whether `request` is for SNS, so that its route needs no `reply`.
pub fn is_for_sns(request: &HttpRequest) -> bool {
    SnsRequest::parse(request).is_some()
}

impl SnsRequest {
    pub(super) fn parse(request: &HttpRequest) -> Option<Self> {
        let body = str::from_utf8(&request.body)
            .ok()
            .filter(|body| body.contains(VERSION))?;
        let pairs = body.split('&').filter_map(|pair| pair.split_once('='));
        let pairs = pairs.map(|(name, value)| (decode(name), decode(&value.replace('+', " "))));
        let parsed = Self(pairs.collect());
        (parsed.get("Version") == VERSION && !parsed.word("Action").is_empty()).then_some(parsed)
    }

    fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// Returns a parameter without the characters that AWS does not allow in a name, and that XML would need escaped.
    fn word(&self, name: &str) -> String {
        self.get(name).replace(
            |c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c),
            "",
        )
    }

    pub(super) fn is_publish(&self) -> bool {
        self.get("Action").starts_with("Publish")
    }

    /// Returns the key by which a FIFO topic recognizes a repeated publish.
    pub(super) fn deduplication_key(&self) -> Option<String> {
        let id = self.0.get("MessageDeduplicationId")?;
        Some(format!("{} {id}", self.get("TopicArn")))
    }

    /// Returns the XML of a successful reply.
    pub(super) fn reply(&self) -> String {
        let new_id = || format!("<MessageId>{}</MessageId>", uuid::Uuid::new_v4());
        let action = self.word("Action");
        let result = match action.as_str() {
            "Publish" => new_id(),
            "PublishBatch" => {
                let ids = (1..).map(|number| {
                    self.word(&format!("PublishBatchRequestEntries.member.{number}.Id"))
                });
                let mut members = String::new();
                for id in ids.take_while(|id| !id.is_empty()) {
                    let _ = write!(members, "<member><Id>{id}</Id>{}</member>", new_id());
                }
                format!("<Successful>{members}</Successful><Failed/>")
            }
            "CreateTopic" => format!("<TopicArn>{ARN_PREFIX}:{}</TopicArn>", self.word("Name")),
            "Subscribe" => {
                format!("<SubscriptionArn>{ARN_PREFIX}:topic:subscription</SubscriptionArn>")
            }
            "ListTopics" => "<Topics/>".to_owned(),
            _ => String::new(),
        };
        format!("<{action}Response><{action}Result>{result}</{action}Result></{action}Response>")
    }
}
