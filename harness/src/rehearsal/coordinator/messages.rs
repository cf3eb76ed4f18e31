//! What the harness's client and the services it plays tell of messages.

use super::Coordinator;
use super::deferred::About;
use super::state::DeliveredMessage;
use crate::dependency::stub::Performed;
use crate::history::{Event, Other};
use crate::ids::{Author, CallId, DependencyName, MessageName};
use crate::protocol::http::HttpRequest;
use crate::rehearsal::client::told_job;
use crate::tap::{Call, Reply};

impl Coordinator {
    /// These ids mean a message of the scenario.
    pub(in crate::rehearsal) fn declare(&self, message: &MessageName, ids: &[&str]) {
        let mut state = self.state();
        for id in ids {
            state.learn(id, message);
        }
        self.resolve(&mut state);
        state.declared.insert(message.clone());
    }

    /// Whether an id, or a name, is one of this message.
    pub(in crate::rehearsal) fn means(&self, id: &str, message: &MessageName) -> bool {
        id == message.as_str() || self.state().aliases.get(id) == Some(message)
    }

    /// All ids that mean a message.
    pub(in crate::rehearsal) fn ids(&self) -> Vec<(String, MessageName)> {
        self.state().aliases.all()
    }

    /// The harness is about to put a message on a queue.
    pub(in crate::rehearsal) fn putting(&self, message: &MessageName, body: &str) {
        let mut state = self.state();
        state.learn(message.as_str(), message);
        drop(state);
        self.putting_copy(message, body);
        let content = self.0.history.blob(body.as_bytes());
        self.0.history.append(Event::Declared {
            message: message.clone(),
            kind: "foreign".to_owned(),
            kills: None,
            content: content.into(),
        });
    }

    /// The harness is about to put a copy of a known message on a queue.
    pub(in crate::rehearsal) fn putting_copy(&self, message: &MessageName, body: &str) {
        let foreign = &mut self.state().foreign;
        foreign.push((body.to_owned(), message.clone()));
    }

    /// Queues took it, by one call: each with the id of its copy.
    pub(in crate::rehearsal) fn put(&self, message: &MessageName, copies: &[(String, String)]) {
        {
            let mut state = self.state();
            for (_, message_id) in copies {
                state.learn(message_id, message);
            }
            state.foreign.retain(|(_, waiting)| waiting != message);
        }
        let call = self.own_call();
        for (queue, message_id) in copies {
            self.0.history.append(Event::Alias {
                id: message_id.as_str().into(),
                message: message.clone(),
            });
            let seq = self.0.history.append(Event::Sent {
                call,
                queue: queue.as_str().into(),
                message_id: message_id.as_str().into(),
                message: Some(message.clone()),
                ids: Vec::new(),
            });
            self.state().activity.effects.note(&Author::Client, seq);
        }
        self.resolve(&mut self.state());
        self.0.history.nudge();
    }

    pub(in crate::rehearsal) fn submitting(&self, message: &MessageName) {
        self.0.history.append(Event::Submitting {
            message: message.clone(),
            probe: false,
        });
    }

    pub(in crate::rehearsal) fn accepted(&self, message: &MessageName, job: &str) {
        // Held from here on: whoever finds the message answered must find its id known.
        let mut state = self.state();
        let seq = self.0.history.append(Event::Accepted {
            message: message.clone(),
            job: job.into(),
        });
        state.learn(job, message);
        state.activity.effects.note(&Author::Client, seq);
        self.resolve(&mut state);
        drop(state);
        self.0.history.nudge();
    }

    pub(in crate::rehearsal) fn refused(&self, message: &MessageName, reason: &str) {
        let mut state = self.state();
        self.0.history.append(Event::Refused {
            message: message.clone(),
            reason: reason.to_owned(),
        });
        self.adopt_copies(&mut state);
        drop(state);
        self.0.history.nudge();
    }

    /// An outside service has answered a request.
    pub(in crate::rehearsal) fn performed(
        &self,
        dependency: &DependencyName,
        request: String,
        job: Option<String>,
        performed: &Performed,
    ) {
        let message = job
            .as_ref()
            .and_then(|job| self.state().aliases.get(job).cloned());
        if performed.stray {
            self.doubt_once(&format!(
                "`{dependency}` was asked for `{request}`, which fits none of its routes in the manifest: add the route, with `write: false` if it changes nothing"
            ));
        }
        if performed.write && message.is_none() && performed.group.is_none() {
            self.note_strange_write(dependency, performed);
        }
        let others = performed.others.iter().map(|job| Other {
            job: job.as_str().into(),
            message: self.state().aliases.get(job).cloned(),
        });
        let others = others.collect();
        let dependency = dependency.clone();
        let unnamed = job.clone().filter(|_| message.is_none());
        let mut state = self.state();
        let entry = self.0.history.append(Event::Performed {
            dependency,
            request: request.into(),
            route: performed.route.as_deref().map(Into::into),
            write: performed.write,
            repeated: performed.repeated,
            message,
            job: job.map(Into::into),
            others,
            group: performed.group.clone(),
            bare: performed.is_bare(),
            status: performed.status,
        });
        if let Some(job) = unnamed {
            Self::defer_entry(&mut state, entry, &[job], About::Entry);
        }
    }

    /// A message of a dead-letter queue was put back on the queue that it came from.
    pub(in crate::rehearsal) fn redriving(&self, queue: &str, from: &str, to: &str) {
        let message = self.state().aliases.get(from).cloned();
        if let Some(message) = message {
            self.put(&message, &[(queue.to_owned(), to.to_owned())]);
            return;
        }
        let call = self.own_call();
        let seq = self.0.history.append(Event::Sent {
            call,
            queue: queue.into(),
            message_id: to.into(),
            message: None,
            ids: Vec::new(),
        });
        self.state().activity.effects.note(&Author::Client, seq);
    }

    /// And it is gone from the dead-letter queue.
    pub(in crate::rehearsal) fn redriven(&self, from: &str, to: &str, receipt: String) {
        let call = self.own_call();
        let message = self.state().aliases.get(from).cloned();
        self.0.history.append(Event::Deleted {
            call,
            author: Author::Client,
            receipt: receipt.into(),
            message_id: Some(from.into()),
            message: message.clone(),
            kept: None,
        });
        let seq = self.0.history.append(Event::Redriven {
            from: from.to_owned(),
            to: to.to_owned(),
            message,
        });
        self.state().activity.effects.note(&Author::Client, seq);
        self.0.history.nudge();
    }

    /// A number for a call that the harness made itself, past the taps.
    fn own_call(&self) -> CallId {
        let mut state = self.state();
        state.wires.calls += 1;
        CallId(state.wires.calls)
    }

    /// What the queue delivered of a message, the first time.
    pub(in crate::rehearsal) fn delivered_message(
        &self,
        message: &MessageName,
    ) -> Option<DeliveredMessage> {
        self.state().bodies.get(message).cloned()
    }

    /// Its body alone.
    pub(in crate::rehearsal) fn delivered_body(&self, message: &MessageName) -> Option<String> {
        Some(self.state().bodies.get(message)?.body.clone())
    }

    /// A client is about to be told its job.
    pub(super) fn learn_told(&self, call: &Call, reply: &Reply) {
        if call.author != Author::Client {
            return;
        }
        let Some(job) = told_job(&self.0.manifest, call, reply) else {
            return;
        };
        if let Some(message) = self.submitted_by(call) {
            self.learn_alias(&job, &message);
        }
    }

    pub(super) fn submitted_by(&self, call: &Call) -> Option<MessageName> {
        let request = call.request.get::<HttpRequest>()?;
        let state = self.state();
        // A content length may equal the number of another job.
        let values = request.headers.iter().map(|(_, value)| value);
        let named = state
            .aliases
            .messages(values.filter(|value| crate::call::is_telling(value)));
        let mut named = named.into_iter();
        match (named.next(), named.next()) {
            (Some(one), None) => Some(one),
            (None, _) => state.model.read(|model| {
                let all = model.submitting();
                all.first().filter(|_| all.len() == 1).cloned()
            }),
            _ => None,
        }
    }
}
