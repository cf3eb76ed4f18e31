//! The fate of one call: lost, answered by the harness, doubled or altered. Only one thing
//! can become of it: the fault that was armed first decides, and another one misses unless it
//! asks for the same.

use std::sync::Arc;

use bytes::Bytes;
use serde_json::{Value, json};

use super::Coordinator;
use super::decision::Triggered;
use crate::fault::Effect;
use crate::fault::inject::{self, Injection, Landing};
use crate::history::Event;
use crate::ids::{FaultId, MessageName};
use crate::protocol::http::HttpRequest;
use crate::protocol::sqs::{SqsReply, SqsRequest, TOO_LONG, is_the_queues_fault};
use crate::tap::{Before, Call, Discard, Reply};

/// What a fault has made of a call.
pub(super) struct Fate {
    pub(super) fault: FaultId,
    effect: Effect,
    pub(super) injection: Injection,
}

impl Fate {
    /// A call goes down with its process.
    pub(super) fn of_the_killed(fault: FaultId) -> Self {
        Self {
            fault,
            effect: Effect::LoseRequest,
            injection: Injection::now(Before::Discard(Discard::Close), "was dropped"),
        }
    }
}

impl Coordinator {
    /// Lets one fault act on the call, after those that made `fate` of it.
    pub(super) fn decide(&self, call: &Call, one: Triggered, fate: &mut Option<Fate>) {
        let Triggered { fault, effect, .. } = &one;
        let verdict = fate.as_ref().map(|fate| &fate.injection.verdict);
        let injected = match (effect, verdict) {
            // It is a call of the harness, whatever becomes of this one.
            (Effect::Again(later), _) if call.request.get::<HttpRequest>().is_some() => {
                if let Some(injector) = self.injector() {
                    tokio::spawn(injector.make_again(Arc::new(call.clone()), *later));
                }
                let landing = Landing::Now("is made again later".to_owned());
                return self.await_landing(call, *fault, &landing);
            }
            (Effect::LoseRequest | Effect::LoseReply, Some(Before::Discard(_))) => {
                let landing = Landing::Now("was dropped with it".to_owned());
                return self.await_landing(call, *fault, &landing);
            }
            (Effect::RefuseEntry(code), None | Some(Before::ForwardInstead(_))) => {
                let verdict = self.refuse_entry(call, code, one.message.as_ref());
                verdict.map(|it| Injection::now(it, format!("its entry was refused with {code}")))
            }
            (_, None) => inject::into_call(effect, call),
            (_, Some(_)) => {
                let is_shared = !matches!(effect, Effect::RefuseEntry(_));
                if let Some(same) = fate.as_ref().filter(|it| is_shared && it.effect == *effect) {
                    return self.await_landing(call, *fault, &same.injection.landing);
                }
                let id = call.id;
                Err(format!(
                    "no {effect}: another fault decided over {id} first"
                ))
            }
        };
        match injected {
            Ok(injection) => {
                if *effect == Effect::Lengthen {
                    let (call, seconds) = (call.id, TOO_LONG);
                    self.0.history.append(Event::Lengthened { call, seconds });
                }
                self.await_landing(call, *fault, &injection.landing);
                *fate = Some(Fate {
                    fault: *fault,
                    effect: one.effect,
                    injection,
                });
            }
            Err(reason) => self.miss(*fault, reason),
        }
    }

    /// A fault lands now, or once the tap reports what it waits for.
    pub(super) fn await_landing(&self, call: &Call, fault: FaultId, landing: &Landing) {
        match landing {
            Landing::Now(what) => self.land(fault, format!("{what} ({})", call.id)),
            Landing::BothCopies => self
                .state()
                .treated
                .doubled
                .entry(call.id)
                .or_default()
                .0
                .push(fault),
            Landing::ByTap => self
                .state()
                .treated
                .misbehaving
                .entry(call.id)
                .or_default()
                .push(fault),
        }
    }

    /// One copy of a doubled call was answered, or broke off.
    pub(super) fn note_copy(&self, call: &Call, reply: &Reply) {
        let broken = reply.answers().is_none();
        let mut state = self.state();
        let Some((_, answered)) = state.treated.doubled.get_mut(&call.id) else {
            return;
        };
        *answered += 1;
        if !broken && *answered < 2 {
            return;
        }
        let (faults, _) = state.treated.doubled.remove(&call.id).unwrap_or_default();
        drop(state);
        let seen = if broken {
            Err(format!(
                "one of the two copies of {} got no answer",
                call.id
            ))
        } else {
            Ok(format!("was passed on twice ({})", call.id))
        };
        self.witness_all(faults, &seen);
    }

    /// A tap tells what it could do to a call.
    pub(super) fn note_misdeed(&self, call: &Call, outcome: Result<&str, &str>) {
        let faults = self.state().treated.misbehaving.remove(&call.id);
        let of_call = |what: &str| format!("{what} ({})", call.id);
        let seen = outcome.map(of_call).map_err(of_call);
        self.witness_all(faults.unwrap_or_default(), &seen);
    }

    fn refuse_entry(
        &self,
        call: &Call,
        code: &str,
        message: Option<&MessageName>,
    ) -> Result<Before, String> {
        let Some(request) = call.request.get::<SqsRequest>() else {
            return Err("only calls to a queue have entries".to_owned());
        };
        let Some(entries) = request.body.get("Entries").and_then(Value::as_array) else {
            return call.request.asks().refusal(code).map(Before::Answer);
        };
        let mut state = self.state();
        let already = state.treated.refused_entries.get(&call.id).cloned();
        let mut refused = already.unwrap_or_default();
        let mut kept = Vec::new();
        for entry in entries {
            let id = entry.get("Id").and_then(Value::as_str).unwrap_or_default();
            let ids = crate::protocol::sqs::subject::ids(&self.0.manifest, &call.dependency, entry);
            let wanted = state.aliases.messages(&ids).iter().next() == message;
            let known = refused.iter().any(|(refused, _)| refused == id);
            if wanted && !known {
                refused.push((id.to_owned(), code.to_owned()));
            } else if !known {
                kept.push(entry.clone());
            }
        }
        if kept.is_empty() {
            let body = json!({"Successful": [], "Failed": failed(&refused)});
            let reply = Reply::new(SqsReply {
                status: 200,
                error: None,
                body,
                deletions: Vec::new(),
            });
            return Ok(Before::Answer(reply));
        }
        state.treated.refused_entries.insert(call.id, refused);
        let mut body = request.body.clone();
        body["Entries"] = Value::Array(kept);
        Ok(Before::ForwardInstead(Bytes::from(body.to_string())))
    }

    /// The reply with the entries that never reached the queue.
    pub(super) fn with_refused_entries(&self, call: &Call, reply: &Reply) -> Option<Reply> {
        let refused = self.state().treated.refused_entries.remove(&call.id)?;
        let reply = reply.get::<SqsReply>()?;
        let mut reply = reply.clone();
        let mut all = reply.body.get("Failed").cloned().unwrap_or(json!([]));
        if let Some(all) = all.as_array_mut() {
            all.extend(failed(&refused));
        }
        reply.body["Failed"] = all;
        Some(Reply::new(reply))
    }
}

fn failed(refused: &[(String, String)]) -> Vec<Value> {
    refused
        .iter()
        .map(|(id, code)| {
            json!({
                "Id": id, "Code": code, "SenderFault": !is_the_queues_fault(code),
                "Message": "refused by rehearsal"
            })
        })
        .collect()
}
