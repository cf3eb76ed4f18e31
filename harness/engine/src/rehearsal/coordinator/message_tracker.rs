//! Records what the client, the harness and the stub services do with messages.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rehearsal_checker::history::{Event, OtherJob};
use rehearsal_core::ids::{Caller, DependencyName, MessageName};
use rehearsal_core::iter::sole;
use rehearsal_proxy::call::{IdCandidate, MessageContent};
use rehearsal_proxy::dependency::stub::HandledRequest;
use rehearsal_proxy::intercept::{Call, Reply};

use super::fault_schedule::FaultSchedule;
use super::shared::{Shared, State};
use crate::fault::armed::Timing;
use crate::rehearsal::correlation::PendingCorrelation;
use crate::rehearsal::correlation::deferred::RecordKind;

/// Tells the correlator which IDs belong to which message, and records what happens to each message
/// in the history.
#[derive(Clone)]
pub(crate) struct MessageTracker {
    shared: Arc<Shared>,
    faults: Arc<FaultSchedule>,
}

impl MessageTracker {
    pub(super) fn new(shared: &Arc<Shared>, faults: Arc<FaultSchedule>) -> Self {
        Self {
            shared: Arc::clone(shared),
            faults,
        }
    }

    /// Registers one of the scenario's messages and the IDs that identify it.
    pub(crate) fn declare(&self, message: &MessageName, ids: &[&str]) {
        let mut state = self.shared.state();
        for id in ids {
            state.correlator.learn(id, message);
        }
        self.resolve(&mut state);
        state.correlator.add_declared(message);
    }

    /// Returns whether `id` is the name of `message` or one of its known IDs.
    pub(crate) fn identifies(&self, id: &str, message: &MessageName) -> bool {
        id == message.as_str() || self.shared.state().correlator.message_of(id) == Some(message)
    }

    /// Returns a map from every known ID to the message that it identifies.
    pub(crate) fn known_ids(&self) -> BTreeMap<String, MessageName> {
        self.shared.state().correlator.known_ids().clone()
    }

    /// Records that the harness is about to put a new message on a queue.
    pub(crate) fn begin_put(&self, message: &MessageName, body: &str) {
        let mut state = self.shared.state();
        state.correlator.learn(message.as_str(), message);
        state.put_bodies.push((message.clone(), body.to_owned()));
        drop(state);
        self.begin_put_duplicate(message, body);
        let content = self.shared.history().blob(body.as_bytes());
        self.shared.history().append(Event::Declared {
            message: message.clone(),
            kind: "foreign".to_owned(),
            kills: None,
            content: content.into(),
        });
    }

    /// Records that the harness is about to enqueue a duplicate of a known message.
    pub(crate) fn begin_put_duplicate(&self, message: &MessageName, body: &str) {
        let mut state = self.shared.state();
        state.correlator.expect_put(message, body);
        state.work.record_submission();
    }

    /// Records that the harness enqueued a message. Each item of `queue_messages` is a queue name
    /// and the ID that this queue assigned.
    pub(crate) fn record_put(&self, message: &MessageName, queue_messages: &[(String, String)]) {
        {
            let mut state = self.shared.state();
            for (_, message_id) in queue_messages {
                state.correlator.learn(message_id, message);
            }
            state.correlator.forget_put(message);
        }
        let call = self.shared.state().connections.next_call();
        for (queue, message_id) in queue_messages {
            self.shared.history().append(Event::Alias {
                id: message_id.as_str().into(),
                message: message.clone(),
            });
            let seq = self.shared.history().append(Event::Sent {
                call,
                queue: queue.as_str().into(),
                message_id: message_id.as_str().into(),
                message: Some(message.clone()),
                ids: Vec::new(),
            });
            self.shared
                .state()
                .activity
                .record_effect(&Caller::Client, seq);
        }
        self.resolve(&mut self.shared.state());
        self.shared.history().wake_watchers();
    }

    pub(crate) fn record_submitting(&self, message: &MessageName) {
        self.shared.state().work.record_submission();
        self.shared.state().correlator.record_submission();
        self.shared.history().append(Event::Submitting {
            message: message.clone(),
            probe: false,
        });
    }

    pub(crate) fn record_accepted(&self, message: &MessageName, job: &str) {
        // Hold the lock, so that the `Accepted` event and the job ID become visible together.
        let mut state = self.shared.state();
        let seq = self.shared.history().append(Event::Accepted {
            message: message.clone(),
            job: job.into(),
        });
        state.correlator.learn(job, message);
        state.activity.record_effect(&Caller::Client, seq);
        self.resolve(&mut state);
        drop(state);
        self.shared.history().wake_watchers();
    }

    pub(crate) fn record_rejected(&self, message: &MessageName, reason: &str) {
        let mut state = self.shared.state();
        self.shared.history().append(Event::Rejected {
            message: message.clone(),
            reason: reason.to_owned(),
        });
        state.correlator.correlate_unanswered_queue_messages();
        self.resolve(&mut state);
        drop(state);
        self.shared.history().wake_watchers();
    }

    /// Records that an external service has answered a request.
    ///
    /// `job` is the ID that was read from the request, if any. If the request belongs to several
    /// messages, one becomes the entry's `message`, and the rest are listed in `others`.
    pub(crate) fn record_external_request(
        &self,
        dependency: &DependencyName,
        request: String,
        job: Option<String>,
        performed: &HandledRequest,
    ) {
        if let Some(job) = &job {
            self.learn_job_of_put(job);
        }
        let message = job
            .as_ref()
            .and_then(|job| self.shared.state().correlator.message_of(job).cloned());
        let searched = self.searched_ids(dependency, job.as_ref(), performed);
        let mut found = self.messages_in(dependency, &searched).into_iter();
        // Without a known job ID, take a message whose ID is in the request, or else that of its
        // sender.
        let message = message.or_else(|| found.next()).or_else(|| {
            let correlator = &mut self.shared.state().correlator;
            let sender = correlator.take_anonymous_request(dependency, &performed.request.body);
            sender.filter(|_| !searched.is_empty())
        });
        // The checker reports the requests that a stub could not answer.
        let provide = &self.shared.manifest().dependencies[dependency].provide;
        if performed.is_unmatched() && !matches!(provide, rehearsal_manifest::Provide::Stub) {
            self.shared.record_ambiguous_once(&format!(
                "`{dependency}` received `{request}`, which matches none of its routes; add the \
                 route to the manifest, with `write: false` if it changes nothing"
            ));
        }
        if performed.is_write && message.is_none() && performed.group.is_none() {
            self.shared
                .state()
                .correlator
                .record_uncorrelated_write(dependency, performed);
        }
        // One request can be for several jobs: those that the service has listed, and the remaining
        // messages that the search has found.
        let others = performed.other_jobs.iter().map(|job| OtherJob {
            job: job.as_str().into(),
            message: self.shared.state().correlator.message_of(job).cloned(),
        });
        let inferred = found.map(|message| OtherJob {
            job: message.as_str().into(),
            message: Some(message),
        });
        let others = others.chain(inferred).collect();
        let is_pending = message.is_none() && !searched.is_empty();
        let uncorrelated = job.clone().filter(|_| message.is_none());
        let mut state = self.shared.state();
        if let Some(key) = &performed.repeated_key {
            state.terminal_stages.record_repeated_key(dependency, key);
        }
        let entry = self.shared.history().append(Event::Performed {
            dependency: dependency.clone(),
            request: request.into(),
            route: performed.route.as_deref().map(Into::into),
            write: performed.is_write,
            repeated: performed.is_deduplicated,
            message,
            job: job.map(Into::into),
            others,
            group: performed.group.as_deref().map(Into::into),
            bare: performed.is_bare(),
            digest: (!searched.is_empty()).then(|| performed.digest().into()),
            status: performed.status,
        });
        // The ID may become known later, for example if the API has not replied yet.
        if let Some(job) = uncorrelated {
            state
                .correlator
                .defer_entry(entry, &[IdCandidate::Exact(job)], RecordKind::Entry);
        } else if is_pending && !state.journal.outstanding_messages().is_empty() {
            state
                .correlator
                .defer_entry(entry, &searched, RecordKind::Entry);
        }
    }

    /// Assigns an unknown job ID to the only message whose body a scenario has written with that ID.
    /// No submission tells the harness the ID of such a message.
    fn learn_job_of_put(&self, job: &str) {
        let state = self.shared.state();
        if job.is_empty() || state.correlator.message_of(job).is_some() {
            return;
        }
        let is_word = |letter: char| letter.is_alphanumeric() || matches!(letter, '-' | '_');
        let mut owners = state.put_bodies.iter().filter(|(_, body)| {
            body.match_indices(job).any(|(start, _)| {
                !body[..start].ends_with(is_word) && !body[start + job.len()..].starts_with(is_word)
            })
        });
        let (Some((message, _)), None) = (owners.next(), owners.next()) else {
            return;
        };
        let message = message.clone();
        drop(state);
        self.learn_alias(job, &message);
    }

    /// Returns the parts of a request to search for IDs. There are none if the manifest says where
    /// its ID is, or if a stage with `global: true` says that the request belongs to no message.
    fn searched_ids(
        &self,
        dependency: &DependencyName,
        job: Option<&String>,
        performed: &HandledRequest,
    ) -> Vec<IdCandidate> {
        let manifest = self.shared.manifest();
        let mut routes = manifest.dependencies[dependency].routes().iter();
        let has_selector = routes.any(|route| {
            Some(route.request_line()) == performed.route
                && (route.job.is_some() || route.group.is_some())
        });
        let request = format!("{} {}", performed.request.method, performed.request.path);
        let is_global = manifest.is_global_request(dependency, &request);
        if job.is_some()
            || has_selector
            || is_global
            || !manifest.correlates_automatically(dependency)
        {
            return Vec::new();
        }
        performed.request.searched_ids()
    }

    /// Returns the messages whose IDs appear in a call, its transaction or its reply.
    pub(crate) fn messages_of_call(
        &self,
        call: &Call,
        reply: Option<&Reply>,
    ) -> BTreeSet<MessageName> {
        let manifest = self.shared.manifest();
        let mut ids = call.ids(manifest);
        if let Some(reply) = reply {
            let subjects = call.subjects_after(manifest, reply).into_iter().flatten();
            ids.extend(subjects.flat_map(|subject| subject.ids));
            ids.extend(call.durable_ids(manifest, reply));
        }
        self.messages_in(&call.dependency, &ids)
    }

    fn messages_in(
        &self,
        dependency: &DependencyName,
        ids: &[IdCandidate],
    ) -> BTreeSet<MessageName> {
        let correlator = &self.shared.state().correlator;
        let mut messages = correlator.messages_of(ids);
        if messages.is_empty() {
            messages.extend(correlator.linked_message(dependency, ids));
        }
        messages
    }

    /// Records that the harness sent a message from a dead-letter queue back to its source `queue`.
    /// `from` is the ID of the old queue message, and `to` is the ID of the new one.
    pub(crate) fn record_redrive_sent(&self, queue: &str, from: &str, to: &str) {
        let message = self.shared.state().correlator.message_of(from).cloned();
        if let Some(message) = message {
            self.record_put(&message, &[(queue.to_owned(), to.to_owned())]);
            return;
        }
        let call = self.shared.state().connections.next_call();
        let seq = self.shared.history().append(Event::Sent {
            call,
            queue: queue.into(),
            message_id: to.into(),
            message: None,
            ids: Vec::new(),
        });
        self.shared
            .state()
            .activity
            .record_effect(&Caller::Client, seq);
    }

    /// Records that the harness deleted a message from a dead-letter queue after sending it back to
    /// its source queue.
    pub(crate) fn record_redrive_deleted(&self, from: &str, to: &str, receipt: String) {
        let call = self.shared.state().connections.next_call();
        let message = self.shared.state().correlator.message_of(from).cloned();
        self.shared.history().append(Event::Deleted {
            call,
            caller: Caller::Client,
            receipt: receipt.into(),
            message_id: Some(from.into()),
            message: message.clone(),
            kept: None,
        });
        let seq = self.shared.history().append(Event::Redriven {
            from: from.to_owned(),
            to: to.to_owned(),
            message,
        });
        self.shared
            .state()
            .activity
            .record_effect(&Caller::Client, seq);
        self.shared.history().wake_watchers();
    }

    /// Returns the body and attributes that `message` had when it was first delivered.
    pub(crate) fn delivered_message(&self, message: &MessageName) -> Option<MessageContent> {
        self.shared
            .state()
            .correlator
            .first_delivery(message)
            .cloned()
    }

    /// Returns the body that `message` had when it was first delivered.
    pub(crate) fn delivered_body(&self, message: &MessageName) -> Option<String> {
        Some(
            self.shared
                .state()
                .correlator
                .first_delivery(message)?
                .body
                .clone(),
        )
    }

    /// Reads the job ID from the reply to a submission, before the reply reaches the client.
    pub(super) fn learn_job_id(&self, call: &Call, reply: &Reply) {
        if call.caller != Caller::Client {
            return;
        }
        let request = call.request.inner();
        let manifest = self.shared.manifest();
        let Some(job) = request.submitted_job(manifest, &call.dependency, reply) else {
            return;
        };
        if let Some(message) = self.submitted_message(call) {
            self.learn_alias(&job, &message);
        }
    }

    /// Returns the message that a request of the client submits. That is the one whose ID is in the
    /// headers, or else the only one that is being submitted. Returns `None` if there are several.
    pub(super) fn submitted_message(&self, call: &Call) -> Option<MessageName> {
        let request = call.request.inner();
        let state = self.shared.state();
        // Ignore headers that are small numbers. For example, `Content-Length: 42` must not match
        // the job with ID 42.
        let values = request.headers().iter().map(|(_, value)| value);
        let candidates = state.correlator.messages_of_values(
            values.filter(|value| rehearsal_proxy::call::is_distinctive(value)),
        );
        let mut candidates = candidates.into_iter();
        match (candidates.next(), candidates.next()) {
            (Some(one), None) => Some(one),
            (None, _) => state
                .journal
                .read(|model| sole(model.submitting()).cloned()),
            _ => None,
        }
    }

    /// Records that `id` identifies `message`.
    pub(super) fn learn_alias(&self, id: &str, message: &MessageName) {
        let mut state = self.shared.state();
        if state.correlator.learn(id, message) {
            self.shared.history().append(Event::Alias {
                id: id.into(),
                message: message.clone(),
            });
            self.resolve(&mut state);
        }
    }

    /// Assigns messages to the events that were waiting for a newly learned ID. Call this method
    /// whenever the correlator has learned an ID.
    pub(super) fn resolve(&self, state: &mut State) {
        let late = state.resolve();
        // The caller holds the state lock, which `advance_by_stage` needs too. So that runs in a
        // separate task.
        if !late.is_empty()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let faults = Arc::clone(&self.faults);
            runtime.spawn(async move {
                for (stage, message, incarnation) in late {
                    faults
                        .advance_by_stage(&stage, Some(&message), &incarnation, Timing::Late)
                        .await;
                }
            });
        }
    }

    /// If `call` asks a stub service for the content of a job, returns the ID of that job.
    pub(super) fn requested_job(&self, call: &Call) -> Option<String> {
        call.request
            .inner()
            .requested_job(self.shared.manifest(), &call.dependency)
    }

    /// Waits until the job ID `job` can be matched to a message, or until every submission has a
    /// reply.
    pub(super) async fn wait_for_job(&self, job: &str) {
        let none_outstanding = || !self.shared.state().journal.is_submitting();
        self.shared
            .wait_until(|| {
                (self.infer_job_message(job).is_some() || none_outstanding()).then_some(())
            })
            .await;
    }

    /// Returns the message that `job` belongs to, if there is only one possibility.
    pub(crate) fn infer_job_message(&self, job: &str) -> Option<MessageName> {
        self.shared.state().correlator.infer_job_message(job)
    }

    /// Creates a *deferred record* and returns its number. Once an ID in `pending` is known, the
    /// record assigns a message to `entries`.
    pub(super) fn defer(
        &self,
        pending: PendingCorrelation,
        messages: &BTreeSet<MessageName>,
        entries: impl IntoIterator<Item = u64>,
        kind: RecordKind,
    ) -> u64 {
        let mut state = self.shared.state();
        let number = state.correlator.defer(pending, messages, entries, kind);
        // The ID may have become known since the caller looked it up.
        self.resolve(&mut state);
        number
    }

    /// Records an [`Event::Ambiguous`] for each queue, route or service with unexpectedly unmatched
    /// traffic.
    pub(crate) fn report_uncorrelated_traffic(&self) {
        self.shared
            .state()
            .correlator
            .report_uncorrelated_traffic(self.shared.queues());
    }

    /// Records an [`Event::Ambiguous`] for each fault that is still waiting for a job ID.
    pub(crate) fn report_unresolved_faults(&self) {
        self.shared.state().correlator.report_unresolved_faults();
    }
}
