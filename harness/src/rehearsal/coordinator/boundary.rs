//! Both boundaries of every call: what the taps ask, and what they are told.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;

use super::super::queue_effects;
use super::Coordinator;
use super::injection::{Held, Misdeed};
use crate::call::{QueueEffect, text_with_telling_ids};
use crate::checkpoint;
use crate::history::{Event, hex};
use crate::ids::{Author, CallId, ConnectionId, DependencyName};
use crate::protocol::http::{HttpReply, HttpRequest};
use crate::stage::{self, StageHit};
use crate::tap::{After, Before, Call, Director, Discard, Extent, Gate, Reply, Side};

impl Director for Coordinator {
    fn next_call(&self) -> CallId {
        let mut state = self.state();
        state.calls += 1;
        CallId(state.calls)
    }

    fn connected(&self, author: &Author, dependency: &DependencyName) -> ConnectionId {
        let connection = {
            let mut state = self.state();
            state.connections += 1;
            ConnectionId(state.connections)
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
        self.state().sockets.insert(connection, socket);
    }

    fn reached(&self, dependency: &DependencyName, local: SocketAddr) {
        let mut state = self.state();
        let ports = state.tap_ports.entry(dependency.clone()).or_default();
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
            state.sockets.remove(&connection);
            state.writing.remove(&connection);
            state.transactions.remove(&connection);
            state.open.retain(|_, (of, _)| *of != connection);
        }
        self.0.history.append(Event::Disconnected {
            connection,
            reason: reason.to_owned(),
        });
    }

    fn before(&self, call: Arc<Call>) -> BoxFuture<'static, Before> {
        let messages = self.record_call(&call);
        self.survey_call(&call);
        self.keep_call(&call);
        let coordinator = self.clone();
        Box::pin(async move {
            if coordinator.is_ending(&call.author) {
                coordinator.inject(&call, Side::Before, "dropped: its author is ending", None);
                return Before::Discard(Discard::Close);
            }
            if let Some(job) = coordinator.job_served(&call) {
                coordinator.until_told(&job).await;
            }
            let passages = match call.request.get::<HttpRequest>() {
                Some(request) if call.dependency.as_str() == checkpoint::DEPENDENCY => {
                    match coordinator.checkpoint(&call, request) {
                        Ok(passages) => passages,
                        Err(reason) => {
                            coordinator.doubt_once(&reason);
                            coordinator.inject(&call, Side::Before, "answered 404", None);
                            return Before::Answer(no_such_stage(&reason));
                        }
                    }
                }
                _ => stage::passed_before(&coordinator.0.manifest, &call, &coordinator.0.queues),
            };
            match coordinator.hold(&call, Side::Before, None, passages).await {
                Held::Free => match coordinator.outlast(&call, &messages).await {
                    Before::Forward if coordinator.asks_on(&call).is_some() => {
                        Before::ForwardAgain(None)
                    }
                    before => before,
                },
                Held::Drop(fault) => {
                    coordinator.inject(&call, Side::Before, "dropped", Some(fault));
                    Before::Discard(Discard::Close)
                }
                Held::Reply(fault, reply) => {
                    let what = format!("answered {}", reply.describe());
                    coordinator.inject(&call, Side::Before, &what, Some(fault));
                    Before::Answer(reply)
                }
                Held::Twice(fault) => {
                    coordinator.note_injection(&call, Side::Before, "passed on twice", Some(fault));
                    Before::ForwardTwice
                }
                Held::Alter(fault, body) => {
                    let what = "passed on with another body";
                    coordinator.note_injection(&call, Side::Before, what, Some(fault));
                    Before::ForwardInstead(body)
                }
                Held::Misbehave(fault, misdeed) => {
                    let (what, before) = match misdeed {
                        Misdeed::TakeBack => ("to be taken back", Before::TakeBack),
                        Misdeed::AnswerFirst(later) => {
                            ("to be answered first", Before::AnswerFirst(later))
                        }
                        Misdeed::Again(later) => {
                            ("to be made again", Before::ForwardAgain(Some(later)))
                        }
                        Misdeed::Spoil => ("to get there altered", Before::Spoil),
                    };
                    coordinator.note_injection(&call, Side::Before, what, Some(fault));
                    before
                }
            }
        })
    }

    fn forwarded(&self, call: &Call, extent: Extent) {
        // An announcement has no reply that would end it.
        if call.dependency.as_str() == checkpoint::DEPENDENCY {
            self.state().open.remove(&call.id);
        }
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
        Box::pin(async move {
            coordinator.doubt_hidden(&call, &reply);
            coordinator.doubt_unbacked(&reply);
            let passages = stage::passed_after(
                &coordinator.0.manifest,
                &call,
                &reply,
                &coordinator.0.queues,
            );
            if !deliverable || coordinator.is_ending(&call.author) {
                // The effect took place: the passage counts, but nobody is there to act on.
                coordinator.record_hits(&call, passages).await;
                return After::Discard(Discard::Close);
            }
            match coordinator
                .hold(&call, Side::After, Some(&reply), passages)
                .await
            {
                Held::Drop(fault) => {
                    coordinator.inject(&call, Side::After, "reply dropped", Some(fault));
                    // Nobody has what a lost reply hands over.
                    coordinator.give_back(coordinator.forget_delivered(&call, &reply));
                    After::Discard(Discard::Close)
                }
                Held::Reply(fault, reply) => {
                    let what = format!("replaced by {}", reply.describe());
                    coordinator.inject(&call, Side::After, &what, Some(fault));
                    After::Replace(reply)
                }
                Held::Free | Held::Twice(_) | Held::Alter(..) | Held::Misbehave(..) => {
                    match coordinator.with_refused_entries(&call, &reply) {
                        Some(reply) => After::Replace(reply),
                        None => coordinator.aftermath(&call, &reply).await,
                    }
                }
            }
        })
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
        self.state().late.contains(&call.id)
    }

    fn is_swallowed(&self, call: CallId) -> bool {
        self.0.outages.has_swallowed(call)
    }

    fn died(&self, author: &Author) -> BoxFuture<'static, bool> {
        Box::pin(self.clone().has_died(author.clone()))
    }

    fn queue_effects(&self, call: &Call, effects: &[QueueEffect]) {
        let mut orphans = Vec::new();
        for effect in effects {
            let fact = queue_effects::of_effect(&self.0.manifest, call, effect);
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
        let mut state = self.state();
        state.open.remove(&call.id);
        state.late.remove(&call.id);
        drop(state);
        self.0.history.append(Event::Abandoned {
            call: call.id,
            side,
        });
    }
}

fn no_such_stage(reason: &str) -> Reply {
    Reply::new(HttpReply {
        status: 404,
        headers: vec![("content-type".to_owned(), "text/plain".to_owned())],
        body: Bytes::from(format!("{reason}\n")),
    })
}

impl Coordinator {
    /// Runs a decision and marks the call as held meanwhile; an author that dies of
    /// something else ends it.
    async fn hold(
        &self,
        call: &Call,
        side: Side,
        reply: Option<&Reply>,
        passages: Vec<StageHit>,
    ) -> Held {
        let interfered = self.interfered(call, side, reply);
        if passages.is_empty() && interfered.is_empty() {
            return Held::Free;
        }
        let guard = HeldGuard::new(self.clone(), call, side);
        let mut triggered = self.pass(call, passages).await;
        triggered.extend(self.interfere(call, side, interfered));
        let held = self.carry_out(call, triggered).await;
        drop(guard);
        held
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
        coordinator.state().held.insert(call.id, what);
        Self {
            coordinator,
            call: call.id,
        }
    }
}

impl Drop for HeldGuard {
    fn drop(&mut self) {
        self.coordinator.state().held.remove(&self.call);
        self.coordinator.0.history.nudge();
    }
}
