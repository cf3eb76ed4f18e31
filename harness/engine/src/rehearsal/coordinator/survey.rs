//! Collects every call in normalized form, for `rehearse explore` and for faults that target a
//! call.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rehearsal_core::ids::{CallId, DependencyName, Incarnation, MessageName};
use rehearsal_core::shape::Shape;
use rehearsal_proxy::call::{Announcement, Answers, Subject};
use rehearsal_proxy::checkpoint;
use rehearsal_proxy::tap::{Call, Reply};

use super::fault_log::FaultLog;
use super::shared::Shared;
use crate::fault::Point;

/// The calls that were made since the survey began.
#[derive(Clone)]
pub(crate) struct Survey {
    shared: Arc<Shared>,
    log: FaultLog,
    sites: Arc<Mutex<Option<Vec<Kept>>>>,
}

impl Survey {
    pub(super) fn new(shared: Arc<Shared>, log: FaultLog) -> Self {
        Self {
            shared,
            log,
            sites: Arc::default(),
        }
    }

    /// Starts collecting calls.
    pub(crate) fn begin_survey(&self) {
        self.sites().get_or_insert_default();
    }

    /// Returns the collected calls, correlated with the IDs that are known now.
    pub(crate) fn survey(&self) -> Vec<Site> {
        let kept = self.sites().clone().unwrap_or_default();
        let state = self.shared.state();
        let messages = |concerned: &Concerned| -> Vec<MessageName> {
            let subjects = concerned.subjects.iter();
            let mut messages: Vec<MessageName> = subjects
                .flat_map(|subject| state.correlator.messages_of_subject(subject))
                .collect();
            if messages.is_empty() {
                messages.extend(concerned.in_hand.clone());
            }
            messages.sort();
            messages.dedup();
            messages
        };
        kept.into_iter()
            .map(|kept| Site {
                call: kept.call,
                named: std::iter::once(&kept.before)
                    .chain(&kept.after)
                    .flat_map(|concerned| &concerned.subjects)
                    .flat_map(|subject| state.correlator.messages_of_subject(subject))
                    .next()
                    .is_some(),
                before: messages(&kept.before),
                after: kept.after.as_ref().map(messages),
                incarnation: kept.incarnation,
                shape: kept.shape,
                durable: kept.durable,
            })
            .collect()
    }

    pub(super) fn survey_call(&self, call: &Call, shape: &Shape) {
        let Some(incarnation) = self.surveyed(call) else {
            return;
        };
        let kept = Kept {
            call: call.id,
            incarnation,
            shape: shape.clone(),
            before: Concerned {
                subjects: call.concerned(self.shared.manifest()),
                in_hand: self.shared.state().journal.sole_in_hand(&call.author),
            },
            after: None,
            durable: false,
        };
        if let Some(sites) = self.sites().as_mut() {
            sites.push(kept);
        }
    }

    pub(super) fn survey_reply(&self, call: &Call, reply: &Reply) {
        if self.surveyed(call).is_none() {
            return;
        }
        let Some(subjects) = call.concerned_after(self.shared.manifest(), reply) else {
            return;
        };
        let in_hand = self.shared.state().journal.sole_in_hand(&call.author);
        let durable = changes(call, reply) || reply.answers().is_some_and(Answers::ran_code);
        let mut sites = self.sites();
        let known = sites
            .as_mut()
            .and_then(|sites| sites.iter_mut().rev().find(|kept| kept.call == call.id));
        if let Some(kept) = known {
            kept.after = Some(Concerned { subjects, in_hand });
            kept.durable = durable;
        }
    }

    /// Returns the calling process if the call should be collected.
    fn surveyed(&self, call: &Call) -> Option<Incarnation> {
        if self.sites().is_none() || is_announcement(&call.dependency) {
            return None;
        }
        call.author.incarnation().cloned()
    }

    /// Marks each fault whose call was never made as unconfirmed, and lists the most similar calls.
    pub(crate) fn note_unmet(&self) {
        let sites = self.sites().clone().unwrap_or_default();
        let unmet: Vec<_> = {
            let state = self.shared.state();
            state
                .unmet()
                .filter_map(|armed| match &armed.fault.scope.point {
                    Point::Call { role, wanted, .. } => {
                        Some((armed.id, role.clone(), wanted.clone()))
                    }
                    _ => None,
                })
                .collect()
        };
        for (fault, role, wanted) in unmet {
            let shapes = || {
                let own = sites.iter().filter(|site| site.incarnation.role == role);
                own.map(|site| &site.shape)
            };
            let made = shapes().filter(|shape| wanted.is(shape)).count();
            if made > 0 {
                let reason = format!(
                    "the {role} made {made} matching calls, but none had the targeted message, \
                     instance or position"
                );
                self.log.miss(fault, reason);
                continue;
            }
            let nearest: Vec<String> = wanted
                .nearest(shapes(), 3)
                .into_iter()
                .map(|shape| format!("\"{shape}\""))
                .collect();
            let reason = if nearest.is_empty() {
                format!("the {role} made no calls")
            } else {
                format!(
                    "the {role} made no matching call; most similar calls: {}",
                    nearest.join(", ")
                )
            };
            self.log.miss(fault, reason);
        }
    }

    fn sites(&self) -> MutexGuard<'_, Option<Vec<Kept>>> {
        self.sites.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A call that a process made.
#[derive(Clone, Debug)]
pub struct Site {
    pub call: CallId,
    pub incarnation: Incarnation,
    pub shape: Shape,
    /// The messages that the request identifies.
    pub before: Vec<MessageName>,
    /// The messages that the call identifies once its reply is known. `None` if it had no effect.
    pub after: Option<Vec<MessageName>>,
    /// Whether the call made a durable change.
    pub durable: bool,
    /// Whether the messages were identified by an ID in the call, rather than by the caller's
    /// in-flight delivery.
    pub named: bool,
}

impl Site {
    /// Returns the messages of the call, preferring those from its reply.
    pub fn messages(&self) -> &[MessageName] {
        match &self.after {
            Some(after) if !after.is_empty() => after,
            _ => &self.before,
        }
    }
}

/// A call, stored until its IDs are known.
#[derive(Clone, Debug)]
struct Kept {
    call: CallId,
    incarnation: Incarnation,
    shape: Shape,
    before: Concerned,
    after: Option<Concerned>,
    durable: bool,
}

/// The evidence for correlating a call.
#[derive(Clone, Debug)]
struct Concerned {
    subjects: Vec<Subject>,
    /// The caller's in-flight message at the time, if it had exactly one.
    in_hand: Option<MessageName>,
}

/// Returns whether this is the checkpoint endpoint. Its requests are not calls to a dependency.
pub(super) fn is_announcement(dependency: &DependencyName) -> bool {
    dependency.as_str() == checkpoint::DEPENDENCY
}

/// Returns the announcement in a call to the checkpoint URL.
pub(super) fn announcement(call: &Call) -> Option<Announcement> {
    is_announcement(&call.dependency).then(|| call.request.asks().announcement())?
}

/// Returns whether a call made a durable change.
pub(super) fn changes(call: &Call, reply: &Reply) -> bool {
    call.request.asks().may_change()
        || reply.answers().is_some_and(Answers::may_have_written)
        || call.wrote(reply)
}
