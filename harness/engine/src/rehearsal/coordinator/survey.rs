//! Collects every call in normalized form. The resulting list is called the *survey*.
//!
//! `rehearse explore` uses the survey to find crash points. The harness also uses the survey to
//! explain why a fault never matched a call.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::BuildHasher as _;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use regex::Regex;
use rehearsal_core::call::ReplyKind;
use rehearsal_core::catalog::Catalog;
use rehearsal_core::evidence::{AnsweredCall, Hit, SurveyedCall};
use rehearsal_core::ids::{CallId, ConnectionId, DependencyName, FaultId, Incarnation};
use rehearsal_core::normalized::NormalizedCall;
use rehearsal_core::timestamps::mask_timestamps;
use rehearsal_manifest::Manifest;
use rehearsal_proxy::call::{Announcement, ConfirmedEffect, ProtocolResponse};
use rehearsal_proxy::checkpoint;
use rehearsal_proxy::intercept::{Call, Reply};
use rustc_hash::FxBuildHasher;

use super::examiner::Examiner;
use super::fault_log::FaultLog;
use super::shared::Shared;
use crate::fault::Point;

/// The calls that were made since the survey began.
#[derive(Clone)]
pub(crate) struct Survey {
    shared: Arc<Shared>,
    log: FaultLog,
    /// `None` until the survey is started.
    entries: Arc<Mutex<Option<Entries>>>,
    examiner: Arc<Mutex<Examiner>>,
}

#[derive(Clone, Default)]
struct Entries {
    /// The calls that got a reply from their dependency, in the order of the replies.
    answered: Vec<AnsweredCall>,
    unanswered: BTreeMap<CallId, SurveyedCall>,
    hits: Vec<Hit>,
    /// The calls that their server has asked to be sent again.
    to_resend: Vec<SurveyedCall>,
    /// The calls that repeat one from `to_resend`.
    resent: BTreeSet<CallId>,
    /// The real time at which each connection was opened, until its first call.
    logins: BTreeMap<ConnectionId, Instant>,
    /// For each connection, whether a child process uses it. `None` unless child tracking is on.
    origins: Option<BTreeMap<ConnectionId, bool>>,
}

impl Survey {
    pub(super) fn new(shared: &Arc<Shared>) -> Self {
        Self {
            shared: Arc::clone(shared),
            log: FaultLog::new(shared),
            entries: Arc::default(),
            examiner: Arc::default(),
        }
    }

    /// Starts collecting calls.
    pub(crate) fn start(&self) {
        self.entries().get_or_insert_default();
    }

    /// Starts collecting calls, and sets [`AnsweredCall::is_from_child`] for each.
    pub(crate) fn enable_child_tracking(&self) {
        self.entries().get_or_insert_default().origins = Some(BTreeMap::new());
    }

    /// Forgets all but the calls that are waiting for a reply.
    pub(super) fn start_over(&self) {
        let open = self.open().into_iter();
        if let Some(entries) = self.entries().as_mut() {
            entries.unanswered = open.map(|call| (call.id, call)).collect();
            entries.answered.clear();
            entries.hits.clear();
        }
    }

    /// See [`Examiner::needs_catalog`].
    pub(crate) fn needs_catalog(&self, database: &DependencyName) -> bool {
        self.examiner().needs_catalog(database)
    }

    /// Sets the catalog from which the footprints of later calls are computed.
    pub(crate) fn set_catalog(&self, database: DependencyName, catalog: Catalog) {
        self.examiner().set_catalog(database, catalog);
    }

    /// Returns whether the survey needs to know if `call` comes from a child process.
    pub(super) fn lacks_origin(&self, call: &Call) -> bool {
        let entries = self.entries();
        let origins = entries
            .as_ref()
            .and_then(|entries| entries.origins.as_ref());
        origins.is_some_and(|origins| !origins.contains_key(&call.connection))
    }

    pub(super) fn record_origin(&self, call: &Call, is_child: bool) {
        if let Some(origins) = self
            .entries()
            .as_mut()
            .and_then(|entries| entries.origins.as_mut())
        {
            origins.insert(call.connection, is_child);
        }
    }

    /// Returns the answered calls, except for the first `skip`.
    pub(crate) fn answered(&self, skip: usize) -> Vec<AnsweredCall> {
        let entries = self.entries();
        let later = entries
            .as_ref()
            .and_then(|entries| entries.answered.get(skip..));
        later.unwrap_or_default().to_vec()
    }

    /// Shows `keep` the answered calls after the first `seen`, and forgets those that it rejects.
    /// Updates `seen`.
    pub(crate) fn retain_new(&self, seen: &mut usize, mut keep: impl FnMut(&AnsweredCall) -> bool) {
        if let Some(entries) = self.entries().as_mut() {
            let new = entries.answered.split_off(*seen);
            entries
                .answered
                .extend(new.into_iter().filter(|call| keep(call)));
            *seen = entries.answered.len();
        }
    }

    pub(super) fn record_connect(&self, connection: ConnectionId) {
        if let Some(entries) = self.entries().as_mut() {
            entries.logins.insert(connection, Instant::now());
        }
    }

    pub(super) fn end_login(&self, connection: ConnectionId) {
        if let Some(entries) = self.entries().as_mut() {
            entries.logins.remove(&connection);
        }
    }

    /// Returns the real time at which the latest unused connection was opened.
    pub(crate) fn latest_login(&self) -> Option<Instant> {
        self.entries().as_ref()?.logins.values().max().copied()
    }

    /// Returns the calls that are waiting for a reply.
    pub(crate) fn open(&self) -> Vec<SurveyedCall> {
        let mut calls: Vec<SurveyedCall> = {
            let entries = self.entries();
            let unanswered = entries
                .iter()
                .flat_map(|entries| entries.unanswered.values());
            unanswered.cloned().collect()
        };
        let state = self.shared.state();
        calls.retain(|call| state.journal.open_calls(|open| open.contains(call.id)));
        calls
    }

    /// Returns the calls at which `fault` was triggered.
    pub(crate) fn hits(&self, fault: FaultId) -> Vec<Hit> {
        let entries = self.entries();
        let hits = entries.iter().flat_map(|entries| &entries.hits);
        hits.filter(|hit| hit.fault == fault).cloned().collect()
    }

    pub(super) fn record_call(
        &self,
        call: &Call,
        normalized: &NormalizedCall,
        names_message: bool,
    ) {
        if let Some(incarnation) = self.surveyed_process(call)
            && let Some(entries) = self.entries().as_mut()
        {
            let surveyed = SurveyedCall {
                id: call.id,
                incarnation,
                normalized: self.examiner().examine(call, normalized),
                values: value_digests(call),
                takes_permanent_lock: call.request.inner().takes_permanent_lock(),
                names_message,
                began: self.shared.time().now().into(),
            };
            let is_same = |first: &SurveyedCall| {
                first.incarnation == surveyed.incarnation && first.normalized == surveyed.normalized
            };
            if let Some(index) = entries.to_resend.iter().position(is_same) {
                entries.to_resend.swap_remove(index);
                entries.resent.insert(call.id);
            }
            entries.unanswered.insert(call.id, surveyed);
            entries.logins.remove(&call.connection);
        }
    }

    /// Moves `call` to the answered calls, with the facts that its reply shows. A call whose
    /// connection broke before the reply stays unanswered.
    pub(super) fn record_reply(&self, call: &Call, reply: &Reply) {
        if self.surveyed_process(call).is_none() {
            return;
        }
        // A reply such as `NOSCRIPT` is not a crash point. The call counts when the client sends it
        // again.
        if reply
            .response()
            .is_some_and(ProtocolResponse::asks_to_resend)
            && let Some(entries) = self.entries().as_mut()
        {
            entries
                .to_resend
                .extend(entries.unanswered.remove(&call.id));
        }
        let manifest = self.shared.manifest();
        let Some(kind) = reply_kind(manifest, call, reply) else {
            return;
        };
        let effects = call.confirmed_effects(manifest, reply);
        let count = |is_counted: fn(&ConfirmedEffect) -> bool| {
            effects.iter().filter(|effect| is_counted(effect)).count()
        };
        let is_awaited = call.request.inner().is_awaited();
        let wrote = call.wrote(reply);
        // A call is durable if it changed a queue or may have written data. A request to a service
        // and a server-side script count too, because their replies do not show what has changed.
        let is_durable = kind == ReplyKind::Messages
            || is_durable_change(call, reply)
            || call.request.inner().is_service_request()
            || reply
                .response()
                .is_some_and(ProtocolResponse::ran_server_code);
        if let Some(entries) = self.entries().as_mut()
            && let Some(surveyed) = entries.unanswered.remove(&call.id)
        {
            let origin = entries
                .origins
                .as_ref()
                .and_then(|origins| origins.get(&call.connection));
            let may_load_job = has_unnamed_job(&entries.answered, &surveyed.incarnation);
            entries.answered.push(AnsweredCall {
                call: surveyed,
                job: job_name(manifest, call, reply, &effects, may_load_job),
                partition: call.request.inner().partition().cloned().map(Box::new),
                is_from_child: origin == Some(&true),
                is_awaited,
                answered: self.shared.time().now().into(),
                kind,
                is_durable,
                wrote,
                is_in_transaction: reply
                    .response()
                    .and_then(ProtocolResponse::is_in_transaction)
                    == Some(true),
                conflict: reply.response().and_then(ProtocolResponse::conflict),
                sent: count(|effect| matches!(effect, ConfirmedEffect::Sent(_))),
                received: count(|effect| matches!(effect, ConfirmedEffect::Delivered(..))),
                settled: count(|effect| {
                    matches!(
                        effect,
                        ConfirmedEffect::Deleted { .. } | ConfirmedEffect::Released { .. }
                    )
                }),
            });
        }
    }

    /// Returns whether `call` repeats one for which the server has [asked](ProtocolResponse::asks_to_resend).
    pub(super) fn is_resent(&self, call: &Call) -> bool {
        self.entries()
            .as_ref()
            .is_some_and(|entries| entries.resent.contains(&call.id))
    }

    pub(super) fn record_hit(&self, fault: FaultId, call: &Call) {
        if let Some(incarnation) = self.surveyed_process(call)
            && let Some(entries) = self.entries().as_mut()
        {
            entries.hits.push(Hit {
                fault,
                incarnation,
                call: call.id,
                values: value_digests(call),
                at: self.shared.time().now().into(),
            });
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
                let answered = entries.answered.iter().map(|answered| &answered.call);
                answered
                    .chain(entries.unanswered.values())
                    .filter(|call| call.incarnation.role == role)
                    .map(|call| &*call.normalized)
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

    fn examiner(&self) -> MutexGuard<'_, Examiner> {
        self.examiner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn entries(&self) -> MutexGuard<'_, Option<Entries>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns whether `process` has just received a job whose message has no name. Some queues hold only
/// IDs, and the worker then loads the job with another call.
fn has_unnamed_job(answered: &[AnsweredCall], process: &Incarnation) -> bool {
    // A library loads a job at once, and later replies belong to the application.
    const MAX_DISTANCE: usize = 8;
    let recent = answered.iter().rev().take(MAX_DISTANCE);
    let own = recent.filter(|earlier| earlier.call.incarnation == *process);
    own.take_while(|earlier| earlier.job.is_none())
        .any(|earlier| earlier.received > 0)
}

/// Returns the job's name, if the dependency's worker library can find one. The library searches
/// the first delivered message and then the whole reply. A reply without a message is searched
/// only if `may_load_job` is set (see `has_unnamed_job`).
fn job_name(
    manifest: &Manifest,
    call: &Call,
    reply: &Reply,
    effects: &[ConfirmedEffect],
    may_load_job: bool,
) -> Option<String> {
    let library = manifest.dependencies.get(&call.dependency)?.library()?;
    let message = effects.iter().find_map(|effect| match effect {
        ConfirmedEffect::Delivered(message, _) => Some(&message.content),
        _ => None,
    });
    let response = reply
        .response()
        .filter(|_| message.is_some() || may_load_job)?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let mut texts = Vec::new();
    if let Some(message) = message {
        // Each header is written like a JSON member: `"name": "value"`. One pattern then finds the
        // name both in a header and in a JSON body.
        texts.extend(
            message
                .attributes
                .iter()
                .map(|header| format!("{:?}: {:?}", header.name, text(&header.value))),
        );
        texts.push(message.body.clone());
        // Most libraries encode their messages for SQS.
        texts.extend(
            BASE64_STANDARD
                .decode(&message.body)
                .map(|body| text(&body)),
        );
    }
    library.job_name(
        texts
            .into_iter()
            .chain(std::iter::once_with(|| text(&response.content()))),
    )
}

/// See [`SurveyedCall::values`].
pub(super) fn value_digests(call: &Call) -> [u64; 2] {
    const MAX_LEN: usize = 4096;
    static ID: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"(?-u)[\w+/=.-]*\d[\w+/=.-]*").expect("the regex is valid"));
    let payload = call.request.inner().payload().into_bytes();
    let text = String::from_utf8_lossy(&payload[..payload.len().min(MAX_LEN)]);
    let text = mask_timestamps(&text);
    let results = call.request.inner().committed_results();
    [
        FxBuildHasher.hash_one((0, results, &text)),
        FxBuildHasher.hash_one((1, results, ID.replace_all(&text, "*"))),
    ]
}

/// Classifies a reply. Returns `None` if the connection broke before the reply arrived, or the real
/// reply is yet to come.
pub(super) fn reply_kind(manifest: &Manifest, call: &Call, reply: &Reply) -> Option<ReplyKind> {
    let response = reply
        .response()
        .filter(|response| !response.asks_to_resend())?;
    let effects = call.confirmed_effects(manifest, reply);
    let is_observed =
        |effect: &ConfirmedEffect| !matches!(effect, ConfirmedEffect::Unobservable { .. });
    Some(if effects.iter().any(is_observed) {
        ReplyKind::Messages
    } else if response.is_empty() && !call.wrote(reply) {
        ReplyKind::Empty
    } else {
        ReplyKind::Data
    })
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
