//! Collects every call in normalized form. The resulting list is called the *survey*.
//!
//! `rehearse explore` uses the survey to find crash points. The harness also uses the survey to
//! explain why a fault never matched a call.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rehearsal_core::ids::{CallId, DependencyName, Incarnation, MessageName};
use rehearsal_core::normalized::NormalizedCall;
use rehearsal_proxy::call::{Announcement, ProtocolResponse, Subject};
use rehearsal_proxy::checkpoint;
use rehearsal_proxy::intercept::{Call, Reply};

use super::fault_log::FaultLog;
use super::shared::Shared;
use crate::fault::Point;

/// The calls that were made since the survey began.
#[derive(Clone)]
pub(crate) struct Survey {
    shared: Arc<Shared>,
    log: FaultLog,
    entries: Arc<Mutex<Option<Vec<StoredCall>>>>,
}

impl Survey {
    pub(super) fn new(shared: Arc<Shared>, log: FaultLog) -> Self {
        Self {
            shared,
            log,
            entries: Arc::default(),
        }
    }

    /// Starts collecting calls.
    pub(crate) fn start(&self) {
        self.entries().get_or_insert_default();
    }

    /// Returns the collected calls. Each call is matched to messages using the IDs that are known
    /// now.
    pub(crate) fn calls(&self) -> Vec<SurveyedCall> {
        let stored = self.entries().clone().unwrap_or_default();
        let state = self.shared.state();
        let messages = |input: &CorrelationInput| -> Vec<MessageName> {
            let subjects = input.subjects.iter();
            let mut messages: Vec<MessageName> = subjects
                .flat_map(|subject| state.correlator.messages_of_subject(subject))
                .collect();
            if messages.is_empty() {
                messages.extend(input.in_flight.clone());
            }
            messages.sort();
            messages.dedup();
            messages
        };
        stored
            .into_iter()
            .map(|stored| SurveyedCall {
                call: stored.call,
                has_id: std::iter::once(&stored.before)
                    .chain(&stored.after)
                    .flat_map(|input| &input.subjects)
                    .flat_map(|subject| state.correlator.messages_of_subject(subject))
                    .next()
                    .is_some(),
                before: messages(&stored.before),
                after: stored.after.as_ref().map(messages),
                incarnation: stored.incarnation,
                normalized: stored.normalized,
                durable: stored.durable,
            })
            .collect()
    }

    pub(super) fn record_call(&self, call: &Call, normalized: &NormalizedCall) {
        let Some(incarnation) = self.surveyed_process(call) else {
            return;
        };
        let stored = StoredCall {
            call: call.id,
            incarnation,
            normalized: normalized.clone(),
            before: CorrelationInput {
                subjects: call.subjects_before(self.shared.manifest()),
                in_flight: self.shared.state().journal.sole_in_flight(&call.caller),
            },
            after: None,
            durable: false,
        };
        if let Some(entries) = self.entries().as_mut() {
            entries.push(stored);
        }
    }

    pub(super) fn record_reply(&self, call: &Call, reply: &Reply) {
        if self.surveyed_process(call).is_none() {
            return;
        }
        let Some(subjects) = call.subjects_after(self.shared.manifest(), reply) else {
            return;
        };
        let in_flight = self.shared.state().journal.sole_in_flight(&call.caller);
        let durable = is_durable_change(call, reply)
            || reply
                .response()
                .is_some_and(ProtocolResponse::ran_server_code);
        let mut entries = self.entries();
        let known = entries.as_mut().and_then(|entries| {
            entries
                .iter_mut()
                .rev()
                .find(|stored| stored.call == call.id)
        });
        if let Some(stored) = known {
            stored.after = Some(CorrelationInput {
                subjects,
                in_flight,
            });
            stored.durable = durable;
        }
    }

    /// Returns the calling process if the call should be collected.
    fn surveyed_process(&self, call: &Call) -> Option<Incarnation> {
        if self.entries().is_none() || is_checkpoint(&call.dependency) {
            return None;
        }
        call.caller.incarnation().cloned()
    }

    /// Records each untriggered call fault as unconfirmed. If its pattern matched nothing, the
    /// reason lists similar calls.
    pub(crate) fn report_untriggered_faults(&self) {
        let entries = self.entries().clone().unwrap_or_default();
        let untriggered: Vec<_> = {
            let state = self.shared.state();
            state
                .untriggered_faults()
                .filter_map(|armed| match &armed.fault.scope.point {
                    Point::Call { role, pattern, .. } => {
                        Some((armed.id, role.clone(), pattern.clone()))
                    }
                    _ => None,
                })
                .collect()
        };
        for (fault, role, pattern) in untriggered {
            let calls = || {
                let own = entries
                    .iter()
                    .filter(|entry| entry.incarnation.role == role);
                own.map(|entry| &entry.normalized)
            };
            let count = calls()
                .filter(|normalized| pattern.matches(normalized))
                .count();
            if count > 0 {
                let reason = format!(
                    "the {role} made {count} matching calls, but none had the targeted message, \
                     instance or position"
                );
                self.log.record_unconfirmed(fault, reason);
                continue;
            }
            let nearest: Vec<String> = pattern
                .nearest(calls(), 3)
                .into_iter()
                .map(|normalized| format!("\"{normalized}\""))
                .collect();
            let reason = if nearest.is_empty() {
                format!("the {role} made no calls")
            } else {
                format!(
                    "the {role} made no matching call; most similar calls: {}",
                    nearest.join(", ")
                )
            };
            self.log.record_unconfirmed(fault, reason);
        }
    }

    fn entries(&self) -> MutexGuard<'_, Option<Vec<StoredCall>>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A call that a process made.
#[derive(Clone, Debug)]
pub struct SurveyedCall {
    pub call: CallId,
    pub incarnation: Incarnation,
    pub normalized: NormalizedCall,
    /// The messages that the call belongs to, judging by the request alone.
    pub before: Vec<MessageName>,
    /// The messages that the call belongs to, judging by both the request and the reply. `None` if
    /// the call had no effect.
    pub after: Option<Vec<MessageName>>,
    /// Whether the call made a durable change.
    pub durable: bool,
    /// Whether an ID in the call identified the messages. Otherwise the caller's only in-flight
    /// message is used, if any.
    pub has_id: bool,
}

impl SurveyedCall {
    /// Returns the messages that the call belongs to: `after` if it has any, and `before`
    /// otherwise.
    pub fn messages(&self) -> &[MessageName] {
        match &self.after {
            Some(after) if !after.is_empty() => after,
            _ => &self.before,
        }
    }
}

/// A call that has not been matched to messages yet. Matching is postponed because a job ID may
/// become known only later.
#[derive(Clone, Debug)]
struct StoredCall {
    call: CallId,
    incarnation: Incarnation,
    normalized: NormalizedCall,
    before: CorrelationInput,
    after: Option<CorrelationInput>,
    durable: bool,
}

/// The data that is needed to correlate a call.
#[derive(Clone, Debug)]
struct CorrelationInput {
    subjects: Vec<Subject>,
    /// The caller's in-flight message at the time of the call, if there was exactly one.
    in_flight: Option<MessageName>,
}

/// Returns whether `dependency` is the harness's checkpoint endpoint instead of a real dependency.
pub(super) fn is_checkpoint(dependency: &DependencyName) -> bool {
    dependency.as_str() == checkpoint::DEPENDENCY
}

/// If `call` is a checkpoint request, returns the stage and the IDs that it reports.
pub(super) fn announcement(call: &Call) -> Option<Announcement> {
    is_checkpoint(&call.dependency).then(|| call.request.inner().announcement())?
}

/// Returns whether a call made a durable change.
pub(super) fn is_durable_change(call: &Call, reply: &Reply) -> bool {
    call.request.inner().may_change_state()
        || reply
            .response()
            .is_some_and(ProtocolResponse::may_have_written)
        || call.wrote(reply)
}
