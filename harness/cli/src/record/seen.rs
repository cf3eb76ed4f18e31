//! The calls and IDs observed in one rehearsal without faults.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::ids::{DependencyName, MessageName, RoleName};
use rehearsal_core::sql::{Lexer, Token};
use rehearsal_core::url::decode;
use rehearsal_engine::rehearsal::Passed;
use rehearsal_engine::rehearsal::search;
use rehearsal_engine::rehearsal::search::{Find, KnownIds, Root};
use rehearsal_manifest::lookup;
use rehearsal_postgres::proxy::{Bind, PgRequest, Statement};
use rehearsal_proxy::call::Announcement;
use rehearsal_proxy::checkpoint;
use rehearsal_proxy::http::HttpRequest;
use rehearsal_proxy::tap::Reply;
use rehearsal_sqs::proxy::{SqsReply, SqsRequest};
use serde_json::Value;

use crate::explore::Mark;

/// The observations from one rehearsal without faults.
pub struct Seen {
    /// The message that each ID belongs to.
    pub(super) known: KnownIds,
    pub(super) calls: Vec<Passed>,
    /// The messages that each receipt handle belongs to.
    receipts: BTreeMap<String, BTreeSet<MessageName>>,
    /// The result of checking the rehearsal.
    pub(super) mark: Mark,
    pub(super) reasons: Vec<String>,
}

/// The location of an ID in a call.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Spot {
    /// A manifest selector, such as `{ body: $.id }`.
    Place(String),
    /// A path segment, counted from 0.
    Segment(usize),
    /// A bind parameter, counted from 1.
    Bind(usize),
    /// A literal in an SQL statement.
    Literal,
    /// A receipt handle.
    Receipt,
    /// A Redis key, element or field.
    Value,
}

/// An occurrence of an ID in a call.
#[derive(Clone, Debug)]
pub(super) struct Sighting {
    pub(super) spot: Spot,
    pub(super) message: MessageName,
    pub(super) id: String,
}

impl Seen {
    pub(super) fn new(
        calls: Vec<Passed>,
        known: KnownIds,
        mark: Mark,
        reasons: Vec<String>,
    ) -> Self {
        let mut seen = Self {
            known,
            calls,
            receipts: BTreeMap::new(),
            mark,
            reasons,
        };
        seen.receipts = seen.all_receipts();
        seen
    }

    /// Returns whether a call is a checkpoint request instead of a call to a dependency.
    pub(super) fn is_announcement(passed: &Passed) -> bool {
        passed.call.dependency.as_str() == checkpoint::DEPENDENCY
    }

    /// Returns the checkpoints that a process reported, in order.
    pub(super) fn announced(&self, role: &RoleName) -> Vec<String> {
        let mut stages = Vec::new();
        for passed in self
            .calls
            .iter()
            .filter(|one| Self::role(one) == Some(role))
        {
            if Self::is_announcement(passed)
                && let Some(Announcement { stage, .. }) = passed.call.request.asks().announcement()
                && !stages.contains(&stage)
            {
                stages.push(stage);
            }
        }
        stages
    }

    /// Returns the process that made a call, or `None` for the client.
    pub(super) fn role(passed: &Passed) -> Option<&RoleName> {
        passed.author().incarnation().map(|one| &one.role)
    }

    fn all_receipts(&self) -> BTreeMap<String, BTreeSet<MessageName>> {
        let mut receipts = BTreeMap::new();
        for passed in &self.calls {
            for message in delivered(passed) {
                let Some(receipt) = message.get("ReceiptHandle").and_then(Value::as_str) else {
                    continue;
                };
                let whose = self.finds_in_message(message);
                let whose = whose.into_iter().map(|find| find.message).collect();
                receipts.insert(receipt.to_owned(), whose);
            }
        }
        receipts
    }

    /// Finds the known IDs in a queue message.
    pub(super) fn finds_in_message(&self, message: &Value) -> Vec<Find> {
        let body = lookup::message_body(message).unwrap_or_default();
        let mut finds = search::find(&self.known, &Root::Body, body.as_bytes());
        for (name, value) in lookup::attributes(message) {
            let root = Root::Named("attribute", name.to_owned());
            finds.extend(search::find(&self.known, &root, &value));
        }
        finds
    }

    /// Finds the known IDs in an HTTP request.
    pub(super) fn finds_in_request(&self, request: &HttpRequest) -> Vec<Find> {
        let mut finds = search::find(&self.known, &Root::Body, &request.body);
        for (name, value) in request.headers.iter() {
            let root = Root::Named("header", name.clone());
            finds.extend(search::find(&self.known, &root, value.as_bytes()));
        }
        finds
    }

    /// Finds all known IDs in a call and its reply.
    pub(super) fn sightings(&self, passed: &Passed) -> Vec<Sighting> {
        let mut sightings = Vec::new();
        let request = &passed.call.request;
        if request.get::<SqsRequest>().is_some() {
            for message in sent(passed).chain(delivered(passed)) {
                let finds = self.finds_in_message(message);
                sightings.extend(finds.into_iter().map(Sighting::from));
            }
            for receipt in receipts_of(passed) {
                for message in self.receipts.get(&receipt).into_iter().flatten() {
                    sightings.push(Sighting {
                        spot: Spot::Receipt,
                        message: message.clone(),
                        id: receipt.clone(),
                    });
                }
            }
        } else if let Some(request) = request.get::<HttpRequest>() {
            let finds = self.finds_in_request(request);
            sightings.extend(finds.into_iter().map(Sighting::from));
            for (index, segment) in request.path.split('/').enumerate() {
                let segment = decode(segment);
                sightings.extend(self.sighting(Spot::Segment(index), &segment));
            }
        } else if let Some(request) = request.get::<PgRequest>() {
            for statement in &request.statements {
                sightings.extend(self.in_statement(statement));
            }
            // A commit belongs to all messages that its transaction touched.
            if passed.durable {
                for statement in request.transaction.in_order() {
                    sightings.extend(self.in_statement(statement));
                }
            }
        } else {
            let texts = request.asks().texts();
            sightings.extend(texts.iter().flat_map(|text| self.in_value(text)));
        }
        sightings
    }

    fn in_value(&self, value: &[u8]) -> Vec<Sighting> {
        let finds = search::find(&self.known, &Root::Body, value).into_iter();
        finds
            .map(|find| Sighting {
                spot: Spot::Value,
                message: find.message,
                id: find.id,
            })
            .collect()
    }

    pub(super) fn in_statement(&self, statement: &Statement) -> Vec<Sighting> {
        let mut sightings = Vec::new();
        for (index, bind) in statement.binds.iter().enumerate() {
            if let Bind::Text(text) = bind {
                sightings.extend(self.sighting(Spot::Bind(index + 1), text));
            }
        }
        for (token, _) in Lexer::new(statement.sql.written()) {
            if let Token::Text { raw, .. } = token {
                sightings.extend(self.sighting(Spot::Literal, raw));
            }
        }
        sightings
    }

    fn sighting(&self, spot: Spot, text: &str) -> Option<Sighting> {
        self.known.get(text).map(|message| Sighting {
            spot,
            message: message.clone(),
            id: text.to_owned(),
        })
    }

    /// Returns the messages whose IDs appear in a call.
    pub(super) fn messages(&self, passed: &Passed) -> BTreeSet<MessageName> {
        let sightings = self.sightings(passed).into_iter();
        sightings.map(|sighting| sighting.message).collect()
    }

    /// Returns the calls to one dependency.
    pub(super) fn at<'s>(
        &'s self,
        dependency: &'s DependencyName,
    ) -> impl Iterator<Item = &'s Passed> {
        let calls = self.calls.iter();
        calls.filter(move |passed| passed.call.dependency == *dependency)
    }
}

impl From<Find> for Sighting {
    fn from(find: Find) -> Self {
        Self {
            spot: Spot::Place(find.place),
            message: find.message,
            id: find.id,
        }
    }
}

/// Returns the queue messages that a call received.
pub(super) fn delivered(passed: &Passed) -> impl Iterator<Item = &Value> {
    let reply = passed.reply.as_deref().and_then(Reply::get::<SqsReply>);
    let body = reply.and_then(|reply| reply.body.get("Messages"));
    body.and_then(Value::as_array).into_iter().flatten()
}

/// Returns the queue messages that a call sent.
pub(super) fn sent(passed: &Passed) -> impl Iterator<Item = &Value> {
    let (one, many) = match passed.call.request.get::<SqsRequest>() {
        Some(request) if request.action == "SendMessage" => (Some(&request.body), None),
        Some(request) if request.action == "SendMessageBatch" => {
            (None, request.body.get("Entries").and_then(Value::as_array))
        }
        _ => (None, None),
    };
    one.into_iter().chain(many.into_iter().flatten())
}

fn receipts_of(passed: &Passed) -> Vec<String> {
    let Some(request) = passed.call.request.get::<SqsRequest>() else {
        return Vec::new();
    };
    let entries = request.body.get("Entries").and_then(Value::as_array);
    let all = std::iter::once(&request.body).chain(entries.into_iter().flatten());
    all.filter_map(|entry| entry.get("ReceiptHandle")?.as_str().map(str::to_owned))
        .collect()
}
