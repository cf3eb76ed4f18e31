//! Both boundaries of every call: what the taps ask, and what they are told.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;

use super::Coordinator;
use super::fate::Fate;
use super::matching::{Matched, Spot};
use crate::call::{QueueEffect, text_with_telling_ids};
use crate::fault::inject;
use crate::history::{Event, Handling, Shared, hex};
use crate::ids::{Author, CallId, ConnectionId, DependencyName, MessageName};
use crate::protocol::http::HttpReply;
use crate::stage;
use crate::tap::{After, Before, Call, Director, Discard, Extent, Gate, Reply, Side};

impl Director for Coordinator {
    fn next_call(&self) -> CallId {
        let mut state = self.state();
        state.wires.calls += 1;
        CallId(state.wires.calls)
    }

    fn connected(&self, author: &Author, dependency: &DependencyName) -> ConnectionId {
        let connection = {
            let mut state = self.state();
            state.wires.connections += 1;
            ConnectionId(state.wires.connections)
        };
        self.0.history.append(Event::Connected {
            connection,
            author: author.clone(),
            dependency: dependency.clone(),
        });
        connection
    }

    fn accepted(&self, connection: ConnectionId, ends: (SocketAddr, SocketAddr), gate: &Arc<Gate>) {
        let socket = (ends, Arc::clone(gate));
        self.state().wires.sockets.insert(connection, socket);
    }

    fn reached(&self, dependency: &DependencyName, local: SocketAddr) {
        let mut state = self.state();
        let ports = state.wires.tap_ports.entry(dependency.clone()).or_default();
        ports.insert(local.port());
    }

    fn reads_bodies(&self, dependency: &DependencyName) -> bool {
        stage::reads_bodies(&self.0.manifest, dependency)
    }

    fn reads_replies(&self, dependency: &DependencyName) -> bool {
        let submit = self.0.manifest.messages.submit.role();
        submit.is_some_and(|role| role.as_str() == dependency.as_str())
            || stage::reads_columns(&self.0.manifest, dependency)
    }

    fn streamed(&self, call: &Call, side: Side, len: u64, sha256: &[u8], whole: bool) {
        self.0.history.append(Event::Streamed {
            call: call.id,
            side,
            len,
            sha256: hex(sha256),
            whole,
        });
    }

    fn disconnected(&self, connection: ConnectionId, reason: &str) {
        {
            let mut state = self.state();
            state.wires.sockets.remove(&connection);
            state.wires.used.remove(&connection);
        }
        self.0.history.append(Event::Disconnected {
            connection,
            reason: reason.to_owned(),
        });
    }

    fn before(&self, call: Arc<Call>) -> BoxFuture<'static, Before> {
        let shape = Shared::from(call.shape(&self.0.manifest, &self.0.queues));
        let messages = self.record_call(&call, &shape);
        self.survey_call(&call, &shape);
        self.keep_call(&call, &shape);
        let coordinator = self.clone();
        Box::pin(async move { coordinator.decide_before(&call, &messages).await })
    }

    fn forwarded(&self, call: &Call, extent: Extent) {
        if extent != Extent::Whole {
            self.0.history.append(Event::NotForwarded {
                call: call.id,
                extent,
            });
        }
    }

    fn after(
        &self,
        call: Arc<Call>,
        reply: Arc<Reply>,
        deliverable: bool,
    ) -> BoxFuture<'static, After> {
        self.note_copy(&call, &reply);
        self.survey_reply(&call, &reply);
        self.keep_reply(&call, &reply);
        self.learn_told(&call, &reply);
        let orphans = self.record_reply(&call, &reply, deliverable);
        self.give_back(orphans);
        let coordinator = self.clone();
        Box::pin(async move { coordinator.decide_after(&call, &reply, deliverable).await })
    }

    fn notified(&self, author: &Author, dependency: &DependencyName, channel: &str, payload: &str) {
        let ids = [text_with_telling_ids(payload)];
        let messages = self.state().aliases.messages(&ids);
        self.0.history.append(Event::Notified {
            author: author.clone(),
            dependency: dependency.clone(),
            channel: channel.to_owned(),
            payload: payload.to_owned(),
            messages: messages.into_iter().collect(),
        });
    }

    fn nobodys(&self, id: String) {
        self.state().nobodys.insert(id);
    }

    fn tls_failed(&self, reason: &str) {
        self.doubt_once(reason);
    }

    fn misannounced(&self, author: &Author, reason: &str) {
        let who = author.incarnation().map_or_else(
            || "something".to_owned(),
            |incarnation| format!("the {}", incarnation.role),
        );
        self.doubt_once(&format!("{who} announced no stage: {reason}"));
    }

    fn is_late(&self, call: &Call) -> bool {
        self.state().treated.late.contains(&call.id)
    }

    fn is_swallowed(&self, call: CallId) -> bool {
        self.state().treated.swallowed.contains(&call)
    }

    fn died(&self, author: &Author) -> BoxFuture<'static, bool> {
        Box::pin(self.clone().has_died(author.clone()))
    }

    fn queue_effects(&self, call: &Call, effects: &[QueueEffect]) {
        let mut orphans = Vec::new();
        for effect in effects {
            let fact = call.proven(&self.0.manifest, effect);
            orphans.extend(self.apply_queue_effect(call, fact, true));
        }
        self.give_back(orphans);
        self.0.history.nudge();
    }

    fn misbehaved(&self, call: &Call, outcome: Result<&str, &str>) {
        self.note_misdeed(call, outcome);
    }

    fn moment(&self, call: &Call) -> BoxFuture<'static, bool> {
        self.moment_to_ask(call)
    }

    fn abandoned(&self, call: &Call, side: Side) {
        self.state().treated.late.remove(&call.id);
        self.0.history.append(Event::Abandoned {
            call: call.id,
            side,
        });
    }
}

fn no_such_stage(reason: &str) -> Reply {
    Reply::new(HttpReply {
        status: 404,
        headers: vec![("content-type".to_owned(), "text/plain".to_owned())].into(),
        body: Bytes::from(format!("{reason}\n")),
    })
}

impl Coordinator {
    /// What becomes of a call that was recorded: first by the faults that it triggers, and
    /// then, if those let it go on as it is, by the outages that are on by that time.
    async fn decide_before(&self, call: &Call, messages: &BTreeSet<MessageName>) -> Before {
        if self.is_ending(&call.author) {
            let what = "dropped: its author is ending";
            self.note_injection(call, Side::Before, Handling::Dropped, what, None);
            return Before::Discard(Discard::Close);
        }
        if let Some(job) = self.job_served(call) {
            self.until_told(&job).await;
        }
        let mut matched = self.match_call(call, None);
        match self.checkpoint(call) {
            Ok(announced) => matched.hits.extend(announced),
            Err(reason) => {
                self.doubt_once(&reason);
                self.note_injection(call, Side::Before, Handling::Answered, "answered 404", None);
                return Before::Answer(no_such_stage(&reason));
            }
        }
        if let Some(fate) = self.hold(call, Side::Before, matched).await {
            let verdict = fate.injection.verdict;
            let what = inject::describe(&verdict);
            let handling = match verdict {
                Before::Answer(_) => Handling::Answered,
                Before::Discard(_) => Handling::Dropped,
                _ => Handling::Pending,
            };
            self.note_injection(call, Side::Before, handling, &what, Some(fate.fault));
            return verdict;
        }
        match self.through_outages(call, messages).await {
            Before::Forward if self.asks_on(call).is_some() => Before::ForwardAgain(None),
            verdict => verdict,
        }
    }

    /// The same for a reply.
    async fn decide_after(&self, call: &Call, reply: &Reply, deliverable: bool) -> After {
        self.doubt_hidden(call, reply);
        self.doubt_unbacked(reply);
        let matched = self.match_call(call, Some(reply));
        if !deliverable || self.is_ending(&call.author) {
            // The effect took place: the hit counts, but nobody is there to act on.
            self.record_hits(call, matched.hits).await;
            return After::Discard(Discard::Close);
        }
        let fate = self.hold(call, Side::After, matched).await;
        let fault = fate.as_ref().map(|fate| fate.fault);
        let mut verdict = fate.map_or(After::Deliver, |it| inject::at_reply(it.injection.verdict));
        match &verdict {
            After::Discard(_) => {
                self.note_injection(call, Side::After, Handling::Dropped, "reply dropped", fault);
            }
            After::Replace(instead) => {
                let what = format!("replaced by {}", instead.describe());
                self.note_injection(call, Side::After, Handling::Answered, &what, fault);
            }
            After::Deliver => match self.with_refused_entries(call, reply) {
                Some(whole) => return After::Replace(whole),
                None => verdict = self.reply_through_outages(call).await,
            },
        }
        if !matches!(verdict, After::Deliver) {
            // Nobody has what a lost reply hands over.
            self.give_back(self.forget_delivered(call, reply));
        }
        verdict
    }

    /// Records the hits of a call and carries out the faults that it triggers. The call counts
    /// as held meanwhile; an author that dies of something else ends that.
    async fn hold(&self, call: &Call, side: Side, matched: Matched) -> Option<Fate> {
        if matched.hits.is_empty() && matched.targets.is_empty() {
            return None;
        }
        let _held = HeldGuard::new(self.clone(), call, side);
        let mut triggered = Vec::new();
        for (stage, whose) in self.record_hits(call, matched.hits).await {
            triggered.extend(self.trigger_for(call, Spot::Stage(&stage), None, whose));
        }
        for target in matched.targets {
            triggered.extend(self.trigger_at(call, side, target));
        }
        self.carry_out(call, triggered).await
    }
}

/// Marks a call as held for as long as it lives.
pub(super) struct HeldGuard {
    coordinator: Coordinator,
    call: CallId,
}

impl HeldGuard {
    pub(super) fn new(coordinator: Coordinator, call: &Call, side: Side) -> Self {
        let what = format!(
            "{} of {} ({side:?})",
            call.request.asks().describe(),
            call.author
        );
        let held = (call.author.clone(), what);
        coordinator.state().treated.held.insert(call.id, held);
        Self {
            coordinator,
            call: call.id,
        }
    }
}

impl Drop for HeldGuard {
    fn drop(&mut self) {
        self.coordinator.state().treated.held.remove(&self.call);
        self.coordinator.0.history.nudge();
    }
}
