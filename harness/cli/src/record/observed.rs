//! The calls and IDs observed in one rehearsal without faults.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::ids::{DependencyName, MessageName, RoleName};
use rehearsal_core::sql::{Lexer, Token};
use rehearsal_core::url::decode;
use rehearsal_engine::rehearsal::RecordedCall;
use rehearsal_engine::rehearsal::search;
use rehearsal_engine::rehearsal::search::{IdMatch, KnownIds, Root};
use rehearsal_manifest::lookup;
use rehearsal_postgres::proxy::{Bind, PgRequest, Statement};
use rehearsal_proxy::call::Announcement;
use rehearsal_proxy::checkpoint;
use rehearsal_proxy::http::HttpRequest;
use rehearsal_proxy::intercept::Reply;
use rehearsal_sqs::proxy::{SqsReply, SqsRequest};
use serde_json::Value;

/// The calls, IDs and result of one rehearsal without faults.
pub struct ObservedRun {
    /// The message that each ID belongs to.
    pub(super) known_ids: KnownIds,
    pub(super) calls: Vec<RecordedCall>,
    /// The messages that each receipt handle belongs to.
    receipts: BTreeMap<String, BTreeSet<MessageName>>,
    /// The reasons why the rehearsal did not pass.
    pub(super) problems: Vec<String>,
}

/// The location of an ID in a call.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum IdLocation {
    /// A location that can be written as a selector in the manifest, such as `{ body: $.id }`.
    Selector(String),
    /// The index of a URL path segment, starting at 0.
    Segment(usize),
    /// The position of an SQL bind parameter, starting at 1.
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
pub(super) struct IdOccurrence {
    pub(super) location: IdLocation,
    pub(super) message: MessageName,
    pub(super) id: String,
}

impl ObservedRun {
    pub(super) fn new(
        calls: Vec<RecordedCall>,
        known_ids: KnownIds,
        problems: Vec<String>,
    ) -> Self {
        let mut observed = Self {
            known_ids,
            calls,
            receipts: BTreeMap::new(),
            problems,
        };
        observed.receipts = observed.all_receipts();
        observed
    }

    /// Returns whether a call is a checkpoint request instead of a call to a dependency.
    pub(super) fn is_checkpoint(recorded: &RecordedCall) -> bool {
        recorded.call.dependency.as_str() == checkpoint::DEPENDENCY
    }

    /// Returns the checkpoints that a process reported, in order.
    pub(super) fn checkpoints(&self, role: &RoleName) -> Vec<String> {
        let mut stages = Vec::new();
        for recorded in self
            .calls
            .iter()
            .filter(|one| Self::role(one) == Some(role))
        {
            if Self::is_checkpoint(recorded)
                && let Some(Announcement { stage, .. }) =
                    recorded.call.request.inner().announcement()
                && !stages.contains(&stage)
            {
                stages.push(stage);
            }
        }
        stages
    }

    /// Returns the process that made a call, or `None` if the harness made the call, for example to
    /// submit a message.
    pub(super) fn role(recorded: &RecordedCall) -> Option<&RoleName> {
        recorded.caller().incarnation().map(|one| &one.role)
    }

    fn all_receipts(&self) -> BTreeMap<String, BTreeSet<MessageName>> {
        let mut receipts = BTreeMap::new();
        for recorded in &self.calls {
            for message in delivered(recorded) {
                let Some(receipt) = message.get("ReceiptHandle").and_then(Value::as_str) else {
                    continue;
                };
                let owners = self.ids_in_message(message);
                let owners = owners
                    .into_iter()
                    .map(|id_match| id_match.message)
                    .collect();
                receipts.insert(receipt.to_owned(), owners);
            }
        }
        receipts
    }

    /// Finds the known IDs in a queue message.
    pub(super) fn ids_in_message(&self, message: &Value) -> Vec<IdMatch> {
        let body = lookup::message_body(message).unwrap_or_default();
        let mut id_matches = search::find(&self.known_ids, &Root::Body, body.as_bytes());
        for (name, value) in lookup::attributes(message) {
            let root = Root::Named("attribute", name.to_owned());
            id_matches.extend(search::find(&self.known_ids, &root, &value));
        }
        id_matches
    }

    /// Finds the known IDs in an HTTP request.
    pub(super) fn ids_in_request(&self, request: &HttpRequest) -> Vec<IdMatch> {
        let mut id_matches = search::find(&self.known_ids, &Root::Body, &request.body);
        for (name, value) in request.headers.iter() {
            let root = Root::Named("header", name.clone());
            id_matches.extend(search::find(&self.known_ids, &root, value.as_bytes()));
        }
        id_matches
    }

    /// Finds all known IDs in a call and its reply.
    pub(super) fn occurrences(&self, recorded: &RecordedCall) -> Vec<IdOccurrence> {
        let mut occurrences = Vec::new();
        let request = &recorded.call.request;
        if request.get::<SqsRequest>().is_some() {
            for message in sent(recorded).chain(delivered(recorded)) {
                let id_matches = self.ids_in_message(message);
                occurrences.extend(id_matches.into_iter().map(IdOccurrence::from));
            }
            for receipt in receipts_of(recorded) {
                for message in self.receipts.get(&receipt).into_iter().flatten() {
                    occurrences.push(IdOccurrence {
                        location: IdLocation::Receipt,
                        message: message.clone(),
                        id: receipt.clone(),
                    });
                }
            }
        } else if let Some(request) = request.get::<HttpRequest>() {
            let id_matches = self.ids_in_request(request);
            occurrences.extend(id_matches.into_iter().map(IdOccurrence::from));
            for (index, segment) in request.path.split('/').enumerate() {
                let segment = decode(segment);
                occurrences.extend(self.occurrence(IdLocation::Segment(index), &segment));
            }
        } else if let Some(request) = request.get::<PgRequest>() {
            for statement in &request.statements {
                occurrences.extend(self.ids_in_statement(statement));
            }
            // If this call commits a transaction, include the IDs from all statements in that
            // transaction.
            if recorded.durable {
                for statement in request.transaction.in_order() {
                    occurrences.extend(self.ids_in_statement(statement));
                }
            }
        } else {
            let texts = request.inner().searchable_texts();
            occurrences.extend(texts.iter().flat_map(|text| self.ids_in_value(text)));
        }
        occurrences
    }

    fn ids_in_value(&self, value: &[u8]) -> Vec<IdOccurrence> {
        let id_matches = search::find(&self.known_ids, &Root::Body, value).into_iter();
        id_matches
            .map(|id_match| IdOccurrence {
                location: IdLocation::Value,
                message: id_match.message,
                id: id_match.id,
            })
            .collect()
    }

    pub(super) fn ids_in_statement(&self, statement: &Statement) -> Vec<IdOccurrence> {
        let mut occurrences = Vec::new();
        for (index, bind) in statement.binds.iter().enumerate() {
            if let Bind::Text(text) = bind {
                occurrences.extend(self.occurrence(IdLocation::Bind(index + 1), text));
            }
        }
        for (token, _) in Lexer::new(statement.sql.original()) {
            if let Token::Text { raw, .. } = token {
                occurrences.extend(self.occurrence(IdLocation::Literal, raw));
            }
        }
        occurrences
    }

    fn occurrence(&self, location: IdLocation, text: &str) -> Option<IdOccurrence> {
        self.known_ids.get(text).map(|message| IdOccurrence {
            location,
            message: message.clone(),
            id: text.to_owned(),
        })
    }

    /// Returns the messages whose IDs appear in a call.
    pub(super) fn messages(&self, recorded: &RecordedCall) -> BTreeSet<MessageName> {
        let occurrences = self.occurrences(recorded).into_iter();
        occurrences.map(|occurrence| occurrence.message).collect()
    }

    /// Returns the calls to one dependency.
    pub(super) fn calls_to<'s>(
        &'s self,
        dependency: &'s DependencyName,
    ) -> impl Iterator<Item = &'s RecordedCall> {
        let calls = self.calls.iter();
        calls.filter(move |recorded| recorded.call.dependency == *dependency)
    }
}

impl From<IdMatch> for IdOccurrence {
    fn from(id_match: IdMatch) -> Self {
        Self {
            location: IdLocation::Selector(id_match.selector),
            message: id_match.message,
            id: id_match.id,
        }
    }
}

/// Returns the queue messages that a call received.
pub(super) fn delivered(recorded: &RecordedCall) -> impl Iterator<Item = &Value> {
    let reply = recorded.reply.as_deref().and_then(Reply::get::<SqsReply>);
    let body = reply.and_then(|reply| reply.body.get("Messages"));
    body.and_then(Value::as_array).into_iter().flatten()
}

/// Returns the queue messages that a call sent.
pub(super) fn sent(recorded: &RecordedCall) -> impl Iterator<Item = &Value> {
    let (one, many) = match recorded.call.request.get::<SqsRequest>() {
        Some(request) if request.action == "SendMessage" => (Some(&request.body), None),
        Some(request) if request.action == "SendMessageBatch" => {
            (None, request.body.get("Entries").and_then(Value::as_array))
        }
        _ => (None, None),
    };
    one.into_iter().chain(many.into_iter().flatten())
}

fn receipts_of(recorded: &RecordedCall) -> Vec<String> {
    let Some(request) = recorded.call.request.get::<SqsRequest>() else {
        return Vec::new();
    };
    let entries = request.body.get("Entries").and_then(Value::as_array);
    let all = std::iter::once(&request.body).chain(entries.into_iter().flatten());
    all.filter_map(|entry| entry.get("ReceiptHandle")?.as_str().map(str::to_owned))
        .collect()
}
