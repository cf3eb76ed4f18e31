//! Decides which message a call or a queue message belongs to.
//!
//! Each row or batch entry in a call is called a [`Subject`], and is correlated separately. A
//! *stage hit* occurs when a subject reaches a stage.
//!
//! # Order of precedence
//!
//! [`Correlator::correlate`] uses the first of these rules that gives a result:
//!
//! 1. **Own IDs.** The subject contains a known ID. This can be a message's name or key, a job ID,
//!    a queue message ID or a receipt handle. An ID always identifies the same message.
//! 2. **Inherited IDs.** Another statement or command in the same transaction contains a known ID.
//! 3. **Sole delivery.** The calling process has exactly one delivery in flight, and the harness
//!    knows which message that delivery belongs to. Failing that, the subject contains a generated
//!    ID that is [linked](links) to one message.
//!
//! A job ID is *outstanding* from the submission until the client receives the ID. During that
//! time, any unknown value in a call may be that job ID. Rules 4 to 6 therefore guess the message.
//! The guess is called the *presumed* message. It can trigger a fault, but it is not written to the
//! history:
//!
//! 4. **Co-occurrence.** An unknown value in the subject appeared earlier next to a known ID. That
//!    ID's message must be the only match, and its job ID must be outstanding. Own values are tried
//!    before inherited values.
//! 5. **Co-occurrence in the delivery.** The process has exactly one delivery in flight, and its
//!    message is unknown. Rule 4 is applied to the values in that delivery.
//! 6. **Elimination.** Exactly one job ID is outstanding, so its message is the only candidate.
//!    This rule does not apply if the process has several deliveries in flight, or one whose
//!    message is known.
//!
//! The results of rules 2 to 6 are provisional while a job ID is outstanding. The harness keeps a
//! [deferred] record, and corrects the result when a value in the subject turns out to be an ID.
//!
//! A proxy can report that an ID is *unrelated*, which means that it belongs to no message. A
//! subject that has an unrelated ID and no known ID gets no message. Neither does a hit of a stage
//! that the manifest marks as `global`.
//!
//! A queue message is correlated by rule 1. If that fails, it belongs to the same message as the
//! call that sent it, which covers a library that queues only its own job number. Next come links,
//! and rule 4 against the submissions that got no reply. If all of these fail, the queue message is
//! reported as [unattributed] when the rehearsal ends.
//!
//! Links and the sender's message are used only for dependencies that have no entry in
//! `messages.correlate`.
//!
//! # Short IDs
//!
//! Three length limits guard against accidental matches:
//!
//! - [`is_distinctive`](rehearsal_proxy::call::is_distinctive) rejects small numbers as IDs.
//! - `MIN_EMBEDDED_LEN` in [`search`] is the minimum length of an ID to search for in binary data.
//! - An ID with at least `MIN_UNIQUE_LEN` characters also matches inside a word (see [`aliases`]).

mod aliases;
mod co_occurrence;
pub(crate) mod deferred;
mod links;
pub(crate) mod occurrences;
pub mod search;
pub(crate) mod unattributed;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::BuildHasher as _;
use std::sync::Arc;

use indexmap::IndexSet;
use rehearsal_checker::history::Event;
use rehearsal_core::ids::{CallId, Caller, DependencyName, Incarnation, MessageName, StageName};
use rehearsal_core::iter::sole;
use rehearsal_core::url::match_path;
use rehearsal_manifest::{Manifest, Stage};
use rehearsal_proxy::call::{
    DurableStatement, Effect, IdCandidate, MessageContent, Reply, Request, Subject,
};
use rehearsal_proxy::dependency::stub::HandledRequest;
use rehearsal_proxy::intercept::Call;
use rustc_hash::FxBuildHasher;

use self::aliases::Aliases;
use self::co_occurrence::CoOccurrences;
use self::deferred::{Deferrals, DeferredRecord, ProvisionalInjection, RecordKind, UndecidedFault};
use self::links::{Links, Origin, generated_ids};
use self::search::KnownIds;
use self::unattributed::{Diagnosis, SampleContent, Traffic, TrafficKind, Unattributed};
use crate::fault::armed::Faults;
use crate::rehearsal::tracking::QueueNames;
use crate::rehearsal::tracking::activity::Activity;
use crate::rehearsal::tracking::journal::Journal;
use crate::rehearsal::tracking::terminal_stages::TerminalStages;
use crate::stage::StageHit;

/// A stage hit whose message became known after the hit was recorded.
pub(crate) type LateHit = (StageName, MessageName, Incarnation);

/// The messages that a subject has been attributed to so far.
#[derive(Debug)]
pub(crate) struct Correlation {
    pub(crate) messages: BTreeSet<MessageName>,
    /// The message that rules 4 to 6 in the module docs guess when no ID is known.
    pub(crate) presumed: Option<MessageName>,
    /// The IDs that may identify a message later.
    pub(crate) pending: Option<PendingCorrelation>,
}

impl Correlation {
    fn none() -> Self {
        Self {
            messages: BTreeSet::new(),
            presumed: None,
            pending: None,
        }
    }
}

#[derive(Debug)]
pub(crate) struct PendingCorrelation {
    /// The subject's own values that are not known IDs yet.
    pub(crate) ids: Vec<IdCandidate>,
    /// Values from the same transaction or the caller's delivery. Used if `ids` gives no message.
    pub(crate) fallback_ids: Vec<IdCandidate>,
    /// Whether the message may be corrected later, because the subject has no known ID of its own.
    pub(crate) guessed: bool,
    /// The maximum number of additional messages that the subject may turn out to belong to.
    pub(crate) max_extra: usize,
}

/// A request without an ID, and the message that its caller had in flight.
struct AnonymousRequest {
    call: CallId,
    dependency: DependencyName,
    /// A hash of the body, which can have many megabytes.
    content: u64,
    message: Option<MessageName>,
}

/// Returns the candidates that must equal an ID exactly.
fn exact(candidates: &[IdCandidate]) -> impl Iterator<Item = &String> {
    candidates.iter().filter_map(IdCandidate::as_exact)
}

/// Tracks the IDs of each message and uses them to correlate traffic.
pub(crate) struct Correlator {
    manifest: Arc<Manifest>,
    journal: Journal,
    aliases: Aliases,
    co_occurrences: CoOccurrences,
    links: Links,
    /// Whether a message has been submitted. Values that appear earlier belong to no message.
    has_submission: bool,
    /// The requests to services that contain no ID and have not been handled yet.
    anonymous_requests: Vec<AnonymousRequest>,
    deferred: Deferrals,
    unattributed: Unattributed,
    /// IDs that are known to belong to no message.
    unrelated: BTreeSet<String>,
    /// The first delivery of each message.
    bodies: BTreeMap<MessageName, MessageContent>,
    /// The messages of the scenario, in order.
    declared: IndexSet<MessageName>,
    /// The body and name of each message that the harness is currently putting on a queue.
    pending_puts: Vec<(String, MessageName)>,
}

impl Correlator {
    pub(crate) fn new(manifest: Arc<Manifest>, journal: Journal) -> Self {
        Self {
            manifest,
            journal,
            aliases: Aliases::default(),
            co_occurrences: CoOccurrences::default(),
            links: Links::default(),
            has_submission: false,
            anonymous_requests: Vec::new(),
            deferred: Deferrals::default(),
            unattributed: Unattributed::default(),
            unrelated: BTreeSet::new(),
            bodies: BTreeMap::new(),
            declared: IndexSet::new(),
            pending_puts: Vec::new(),
        }
    }

    /// Returns the message that an ID identifies.
    pub(crate) fn message_of(&self, id: &str) -> Option<&MessageName> {
        self.aliases.get(id)
    }

    /// Returns the messages that any of these IDs identify.
    pub(crate) fn messages_of<'a>(
        &self,
        ids: impl IntoIterator<Item = &'a IdCandidate>,
    ) -> BTreeSet<MessageName> {
        self.aliases.messages(ids)
    }

    /// Returns the messages that have an ID equal to one of `values`.
    pub(crate) fn messages_of_values<'a>(
        &self,
        values: impl IntoIterator<Item = &'a String>,
    ) -> BTreeSet<MessageName> {
        self.aliases.messages_of_values(values)
    }

    pub(crate) fn known_ids(&self) -> &KnownIds {
        self.aliases.known()
    }

    pub(crate) fn add_declared(&mut self, message: &MessageName) {
        self.declared.insert(message.clone());
    }

    pub(crate) fn declared(&self) -> &IndexSet<MessageName> {
        &self.declared
    }

    /// Records that an ID belongs to no message.
    pub(crate) fn add_unrelated(&mut self, id: String) {
        self.unrelated.insert(id);
    }

    /// Records that the harness is about to put this body on a queue.
    pub(crate) fn expect_put(&mut self, message: &MessageName, body: &str) {
        self.has_submission = true;
        self.pending_puts.push((body.to_owned(), message.clone()));
    }

    pub(crate) fn forget_put(&mut self, message: &MessageName) {
        self.pending_puts.retain(|(_, pending)| pending != message);
    }

    /// Stores the content of a message on its first delivery.
    pub(crate) fn record_first_delivery(
        &mut self,
        message: &MessageName,
        content: impl FnOnce() -> MessageContent,
    ) {
        self.bodies.entry(message.clone()).or_insert_with(content);
    }

    pub(crate) fn first_delivery(&self, message: &MessageName) -> Option<&MessageContent> {
        self.bodies.get(message)
    }

    /// Resolves the deferred records whose IDs became known.
    pub(crate) fn resolve(
        &mut self,
        terminal_stages: &mut TerminalStages,
        activity: &mut Activity,
        faults: &mut Faults,
    ) -> Vec<LateHit> {
        let mut late = Vec::new();
        // Resolving a record can reveal more IDs, which makes further records due.
        while let Some(number) = self.deferred.pop_due() {
            late.extend(self.resolve_one(terminal_stages, activity, faults, number));
        }
        late
    }

    /// Records an [`Event::Ambiguous`] for each queue, route or service with unexpectedly unmatched
    /// traffic.
    pub(crate) fn report_uncorrelated_traffic(&self, queues: &QueueNames) {
        let diagnosis = Diagnosis::new(&self.manifest, queues);
        let all = self.unattributed.summarize(self.aliases.known());
        for summary in all.iter().filter(|summary| summary.is_ambiguous()) {
            self.journal
                .record_ambiguous_once(&diagnosis.explain(summary));
        }
    }

    /// Records an [`Event::Ambiguous`] for each fault that is still waiting for a job ID.
    pub(crate) fn report_unresolved_faults(&self) {
        for deferred in self.deferred.pending() {
            let presumptions = deferred
                .injections
                .iter()
                .filter_map(ProvisionalInjection::describe_if_presumed);
            let undecided = deferred
                .undecided
                .iter()
                .map(|undecided| undecided.ambiguity.clone());
            for ambiguity in presumptions.chain(undecided) {
                self.journal.record_ambiguous_once(&ambiguity);
            }
        }
    }

    /// Correlates one subject of a call, using the rules in the module docs.
    pub(crate) fn correlate(&self, call: &Call, subject: &Subject) -> Correlation {
        // Apply rules 1 to 3, which use the IDs that are known now.
        let own = self.aliases.messages(&subject.ids);
        let mut messages = self.aliases.messages_of_subject(subject);
        let guessed = own.is_empty();
        if messages.is_empty() {
            messages.extend(self.journal.sole_in_flight(&call.caller));
        }
        if messages.is_empty() {
            let linked = |ids| self.linked_message(&call.dependency, ids);
            messages.extend(linked(&subject.ids).or_else(|| linked(&subject.inherited)));
        }
        // Collect the unknown values. Any of them may turn out to be an outstanding job ID.
        let outstanding = self.journal.outstanding_messages();
        let unknown = |ids: &[IdCandidate]| -> Vec<IdCandidate> {
            let unknown = |id: &&IdCandidate| {
                !id.as_exact().is_some_and(String::is_empty) && !self.aliases.knows(id)
            };
            ids.iter().filter(unknown).cloned().collect()
        };
        let ids = unknown(&subject.ids);
        let mut fallback_ids = Vec::new();
        if messages.is_empty() {
            fallback_ids = unknown(&subject.inherited);
            if let [only] = self.journal.peek_in_flight(&call.caller).as_slice() {
                // The delivery's message is unknown, but resolving it later resolves this call too.
                fallback_ids.push(IdCandidate::Exact(only.message_id.clone()));
            }
        }
        let no_candidates = ids.is_empty() && fallback_ids.is_empty();
        if outstanding.is_empty() || no_candidates {
            return Correlation {
                messages,
                presumed: None,
                pending: None,
            };
        }
        // Apply rules 4 to 6 if there is no message yet.
        let presumed = messages
            .is_empty()
            .then(|| self.presume(&call.caller, &ids, &fallback_ids))
            .flatten();
        if let Some(message) = &presumed {
            tracing::trace!(call = %call.id, %message, "presumed the message of a call");
        }
        // Count how many more messages the subject could belong to. Each needs an outstanding job
        // ID and an unknown value in the subject.
        let others = outstanding.len() - outstanding.intersection(&messages).count();
        // A statement that wrote N rows cannot belong to more than N messages.
        let rows_left = match subject.effect {
            Effect::Rows(rows) => usize::try_from(rows)
                .unwrap_or(usize::MAX)
                .saturating_sub(messages.len().max(1)),
            Effect::Applied | Effect::Unreported(_) => usize::MAX,
        };
        // The caller reserves `max_extra` placeholder entries in the history, one for each message
        // that may be identified later. If the message is only a guess, the entry for that guess
        // can be reused, so subtract one.
        let max_extra = others
            .min(ids.len())
            .saturating_sub(usize::from(guessed))
            .min(rows_left);
        // The result is final if an own ID gave it and no other message can be added.
        if !guessed && max_extra == 0 {
            return Correlation {
                messages,
                presumed: None,
                pending: None,
            };
        }
        Correlation {
            messages,
            presumed,
            pending: Some(PendingCorrelation {
                ids,
                fallback_ids,
                guessed,
                max_extra,
            }),
        }
    }

    /// Like [`Self::correlate`], but returns no messages if the manifest marks `stage` as `global`.
    pub(crate) fn correlate_hit(
        &self,
        call: &Call,
        stage: &StageName,
        subject: &Subject,
    ) -> Correlation {
        let stage = self.manifest.stages.get(stage);
        if stage.is_some_and(Stage::is_global) {
            return Correlation::none();
        }
        self.correlate(call, subject)
    }

    /// Returns the subjects that count as reaching the stage. A subject that belongs to no message
    /// can reach only global stages.
    pub(crate) fn subjects<'p>(&self, hit: &'p StageHit) -> Vec<&'p Subject> {
        let stage = self.manifest.stages.get(&hit.stage);
        let is_global = stage.is_some_and(Stage::is_global);
        let all = hit.subjects.iter();
        let has_known_id = |subject: &Subject| !self.aliases.messages(&subject.ids).is_empty();
        // A row that the same statement already wrote counts again only if it names its message.
        all.filter(|subject| !subject.is_repeated_row || (!is_global && has_known_id(subject)))
            .filter(|subject| is_global || !self.is_unrelated(subject))
            .collect()
    }

    /// Returns whether a subject belongs to no message: it has an unrelated ID and no known ID.
    pub(crate) fn is_unrelated(&self, subject: &Subject) -> bool {
        let ids = || exact(&subject.ids).chain(exact(&subject.inherited));
        !self.unrelated.is_empty()
            && ids().any(|id| self.unrelated.contains(id))
            && self.aliases.messages_of_subject(subject).is_empty()
            && ids().all(|id| self.deferred.ids_of_queue_message(id).is_empty())
    }

    /// Returns the message that `job` belongs to, if there is only one possibility.
    pub(crate) fn infer_job_message(&self, job: &str) -> Option<MessageName> {
        if let Some(message) = self.aliases.get(job) {
            return Some(message.clone());
        }
        let outstanding = self.journal.outstanding_messages();
        let by_co_occurrence = self.co_occurrences.presume([&job.to_owned()], &outstanding);
        by_co_occurrence.or_else(|| match outstanding.len() {
            1 => outstanding.first().cloned(),
            _ => None,
        })
    }

    pub(crate) fn record_submission(&mut self) {
        self.has_submission = true;
    }

    /// Returns the only message that `ids` are linked to, unless the manifest says where the IDs in
    /// calls to `dependency` are.
    pub(crate) fn linked_message(
        &self,
        dependency: &DependencyName,
        ids: &[IdCandidate],
    ) -> Option<MessageName> {
        let is_automatic = self.manifest.correlates_automatically(dependency);
        is_automatic.then(|| self.links.message(ids))?
    }

    /// Returns the message that the IDs of a whole call identify, if there is exactly one.
    fn sole_message(&self, ids: &[IdCandidate]) -> Option<MessageName> {
        let mut messages = self.aliases.messages(ids);
        match messages.len() {
            0 => self.links.message(ids),
            1 => messages.pop_first(),
            _ => None,
        }
    }

    /// Returns the message that `caller` is working on, judging by its deliveries, or by the
    /// submissions if it is the process that accepts them.
    fn current_message(&self, caller: &Caller) -> Option<MessageName> {
        let process = caller.incarnation()?;
        if !self.journal.peek_in_flight(caller).is_empty() {
            return self.journal.sole_in_flight(caller);
        }
        let is_consumer = (self.manifest.processes.get(&process.role))
            .is_some_and(|declared| !declared.listens || !declared.consumes.is_empty());
        let accepts = self
            .manifest
            .messages
            .are_submitted_to(process.role.as_str())
            || !is_consumer;
        if !accepts {
            return None;
        }
        self.journal.read(|model| sole(model.submitting()).cloned())
    }

    /// Returns the message to which the generated IDs among `ids` are linked.
    pub(crate) fn message_of_links(&self, ids: &[IdCandidate]) -> Option<MessageName> {
        self.links.message(ids)
    }

    /// Links the generated IDs in a request to `message`, which is the only one that it names.
    pub(crate) fn link_request(&mut self, call: &Call, message: Option<&MessageName>) {
        if call.caller.incarnation().is_none() || !self.manifest.follows_generated_ids() {
            return;
        }
        // A value that appears before the first submission is recorded as belonging to no message.
        if message.is_some() || !self.has_submission {
            let texts = call.request.inner().searchable_texts();
            let values = texts.iter().flat_map(|text| generated_ids(text));
            self.link(values, message, Origin::Sent);
        }
    }

    /// Links the keys that the database returned for the inserts of a committed transaction. `ids`
    /// are the candidates of the whole transaction.
    pub(crate) fn link_reply(&mut self, call: &Call, reply: &Reply, ids: &[IdCandidate]) {
        let Some(response) = reply.response() else {
            return;
        };
        let statements = (0..).map_while(|index| response.durable_statement(index));
        let returned: Vec<String> = statements
            .flat_map(DurableStatement::inserted_values)
            .collect();
        if returned.is_empty() || !self.manifest.follows_generated_ids() {
            return;
        }
        let message = self.sole_message(ids);
        if let Some(message) = message.or_else(|| self.current_message(&call.caller)) {
            let values = returned
                .iter()
                .flat_map(|value| generated_ids(value.as_bytes()));
            self.link(values, Some(&message), Origin::Returned);
        }
    }

    /// Links each of `values` that is not a known ID to `message`. Then uses the new links to
    /// correlate the queue messages that are still waiting for a message.
    fn link(
        &mut self,
        values: impl Iterator<Item = String>,
        message: Option<&MessageName>,
        origin: Origin,
    ) {
        let mut is_new = false;
        for value in values.filter(|value| self.aliases.get(value).is_none()) {
            is_new |= self.links.add(value, message, origin);
        }
        if !is_new {
            return;
        }
        // Another process can act on a committed row before the proxy has seen the commit's reply.
        let waiting = self
            .deferred
            .pending()
            .filter_map(|record| match &record.kind {
                RecordKind::QueueMessage { message_id, .. } => {
                    let texts = record.ids.iter().filter(|id| id.as_exact().is_none());
                    let texts: Vec<IdCandidate> = texts.cloned().collect();
                    Some((message_id.clone(), self.links.message(&texts)?))
                }
                _ => None,
            });
        for (message_id, message) in waiting.collect::<Vec<_>>() {
            self.learn(&message_id, &message);
        }
    }

    /// Infers the message of a queue message that has no known ID.
    fn infer(&self, call: &Call, kind: &TrafficKind, ids: &[IdCandidate]) -> Option<MessageName> {
        if !self.manifest.correlates_automatically(&call.dependency) {
            return None;
        }
        if !matches!(kind, TrafficKind::Sent { .. }) {
            return self.links.message(ids);
        }
        let subjects = call.subjects_before(&self.manifest);
        let of_call = subjects
            .iter()
            .flat_map(|subject| subject.ids.iter().chain(&*subject.inherited));
        sole(self.aliases.messages(of_call))
            .or_else(|| self.links.message(ids))
            .or_else(|| self.current_message(&call.caller))
    }

    /// Records the values that appear together in a call while a job ID is outstanding.
    pub(crate) fn record_co_occurrences(&mut self, call: &Call) {
        if !self.journal.is_submitting() {
            return;
        }

        for values in call.value_groups(&self.manifest) {
            self.co_occurrences.record(&values, &self.aliases);
        }
    }

    /// Matches `ids` to an unanswered submission by co-occurrence (rule 4). If exactly one
    /// submission matches, learns the matching IDs and returns its message.
    fn correlate_unanswered(&mut self, ids: &[IdCandidate]) -> Option<MessageName> {
        let co_occurrences = &self.co_occurrences;
        let message = self
            .journal
            .read(|model| co_occurrences.presume(exact(ids), model.unanswered()))?;
        tracing::debug!(%message, "correlated a job with an unanswered submission");
        let candidates = BTreeSet::from([message.clone()]);
        let matching = exact(ids).filter(|id| co_occurrences.presume([*id], &candidates).is_some());
        for id in matching.cloned().collect::<Vec<_>>() {
            if self.learn(&id, &message) {
                self.journal.append(Event::Alias {
                    id: id.into(),
                    message: message.clone(),
                });
            }
        }
        Some(message)
    }

    /// Applies [`Self::correlate_unanswered`] to every uncorrelated queue message.
    pub(crate) fn correlate_unanswered_queue_messages(&mut self) {
        let records = self.deferred.pending();
        let ids: Vec<Vec<IdCandidate>> = records
            .filter(|deferred| matches!(deferred.kind, RecordKind::QueueMessage { .. }))
            .map(|deferred| deferred.ids.clone())
            .collect();
        for ids in ids {
            self.correlate_unanswered(&ids);
        }
    }

    /// Correlates a queue message. If that fails, stores the queue message for the final report.
    pub(crate) fn correlate_queue_message(
        &mut self,
        call: &Call,
        kind: TrafficKind,
        ids: &[IdCandidate],
        content: &MessageContent,
    ) -> Option<MessageName> {
        let message = self.aliases.messages(ids).into_iter().next();
        let message = message.or_else(|| self.infer(call, &kind, ids));
        let message = message.or_else(|| self.correlate_unanswered(ids));
        if message.is_some() && self.manifest.follows_generated_ids() {
            // A database function returns a job's number without an insert that the proxy can see.
            let values = exact(ids).flat_map(|id| generated_ids(id.as_bytes()));
            self.link(values, message.as_ref(), Origin::Sent);
        }
        if message.is_none() && call.caller.incarnation().is_some() {
            self.unattributed.record(
                Traffic {
                    dependency: call.dependency.clone(),
                    kind,
                    caller: call.caller.to_string(),
                    ids: ids.to_vec(),
                },
                || SampleContent::Message(content.clone()),
                self.aliases.known(),
            );
        }
        message
    }

    /// Records whether a call to an HTTP service contained a known ID. If no call to the service
    /// ever does, the final report can point out a wrong selector. `by_id` is true if it did.
    ///
    /// A service without an entry in `messages.correlate` has no selector. Its requests without an
    /// ID are kept for `take_anonymous_request` instead, for as long as they are open.
    pub(crate) fn record_service_call(&mut self, call: &Call, ids: &[IdCandidate], by_id: bool) {
        if !call.request.inner().is_service_request() || call.caller.incarnation().is_none() {
            return;
        }
        if !self
            .manifest
            .messages
            .correlate
            .contains_key(&call.dependency)
        {
            let journal = &self.journal;
            self.anonymous_requests
                .retain(|request| journal.open_calls(|open| open.contains(request.call)));
            self.anonymous_requests
                .extend((!by_id).then(|| AnonymousRequest {
                    call: call.id,
                    dependency: call.dependency.clone(),
                    content: FxBuildHasher.hash_one(&call.request.inner().payload().content[..]),
                    message: journal.sole_in_flight(&call.caller),
                }));
            return;
        }
        if by_id {
            self.unattributed.mark_correlated(&call.dependency);
            return;
        }
        self.unattributed.record(
            Traffic {
                dependency: call.dependency.clone(),
                kind: TrafficKind::Called,
                caller: call.caller.to_string(),
                ids: ids.to_vec(),
            },
            || SampleContent::Request(call.request.clone()),
            self.aliases.known(),
        );
    }

    /// Returns the message of the process that sent a request without an ID. A stub does not know its
    /// callers, so this looks among the calls that are open. Equal requests are interchangeable.
    pub(crate) fn take_anonymous_request(
        &mut self,
        dependency: &DependencyName,
        body: &[u8],
    ) -> Option<MessageName> {
        let requests = &mut self.anonymous_requests;
        let to_service = || {
            requests
                .iter()
                .enumerate()
                .filter(|(_, request)| request.dependency == *dependency)
        };
        let content = FxBuildHasher.hash_one(body);
        let equal = to_service().rfind(|(_, request)| request.content == content);
        let (index, _) = equal.or(sole(to_service()))?;
        requests.remove(index).message
    }

    /// Records a write to a stub service that could not be correlated with a message.
    pub(crate) fn record_uncorrelated_write(
        &mut self,
        dependency: &DependencyName,
        performed: &HandledRequest,
    ) {
        let request = &performed.request;
        let Some(service) = self.manifest.dependencies.get(dependency) else {
            return;
        };
        let matches = |method: &str, path: &str| {
            (method == "*" || method == request.method) && match_path(path, &request.path).is_some()
        };
        let mut routes = service.routes().iter();
        let Some(route) = routes.find(|route| matches(&route.method, &route.path)) else {
            return;
        };
        if route.job.is_none() {
            return;
        }
        let kind = TrafficKind::Written {
            route: format!("{} {}", route.method, route.path),
        };
        self.unattributed.record(
            Traffic {
                dependency: dependency.clone(),
                kind,
                caller: dependency.to_string(),
                ids: IdCandidate::from_values(performed.job.clone()),
            },
            || SampleContent::Request(Request::new(request.clone())),
            self.aliases.known(),
        );
    }

    /// Creates a deferred record that waits for the IDs in `pending` to become known. Returns the
    /// number that identifies the record.
    pub(crate) fn defer(
        &mut self,
        pending: PendingCorrelation,
        messages: &BTreeSet<MessageName>,
        entries: impl IntoIterator<Item = u64>,
        kind: RecordKind,
    ) -> u64 {
        let PendingCorrelation {
            ids,
            fallback_ids,
            guessed,
            ..
        } = pending;
        // An ID may have become known since the call was correlated.
        let has_known_id = !self
            .aliases
            .messages(ids.iter().chain(&fallback_ids))
            .is_empty();
        let number = self.deferred.add(DeferredRecord {
            entries: entries.into_iter().collect(),
            ids,
            fallback_ids,
            guessed: messages.first().filter(|_| guessed).cloned(),
            // Remember the messages that are already certain, so that learning another of their IDs
            // does not record the hit twice.
            messages: if guessed {
                BTreeSet::new()
            } else {
                messages.clone()
            },
            kind,
            injections: Vec::new(),
            undecided: Vec::new(),
        });
        if has_known_id {
            self.deferred.mark_due(number);
        }
        number
    }

    /// Creates a deferred record that assigns a message to `entry` once one of `ids` is known.
    pub(crate) fn defer_entry(&mut self, entry: u64, ids: &[IdCandidate], kind: RecordKind) {
        self.deferred.add(DeferredRecord {
            entries: VecDeque::from([entry]),
            ids: ids.to_vec(),
            fallback_ids: Vec::new(),
            guessed: None,
            messages: BTreeSet::new(),
            kind,
            injections: Vec::new(),
            undecided: Vec::new(),
        });
    }

    /// Returns the message that the deferred record with this number turned out to belong to.
    pub(crate) fn resolved(&self, number: u64) -> Option<MessageName> {
        let messages = self.deferred.resolution(number)?;
        messages.first().cloned()
    }

    /// Adds provisional injections to record `number`. If the record is already resolved, checks
    /// them immediately.
    pub(crate) fn record_injections(&mut self, number: u64, injections: Vec<ProvisionalInjection>) {
        let messages = self.deferred.resolution(number).cloned();
        match (messages, self.deferred.get_mut(number)) {
            (Some(messages), _) => {
                let errors = injections
                    .iter()
                    .filter_map(|injection| injection.describe_if_wrong(&messages));
                for reason in errors {
                    self.journal.append(Event::Ambiguous { reason });
                }
            }
            (None, Some(pending)) => pending.injections.extend(injections),
            (None, None) => {}
        }
    }

    /// Adds undecided faults to record `number`. If the record is already resolved, checks them
    /// immediately.
    pub(crate) fn record_undecided(
        &mut self,
        faults: &mut Faults,
        number: u64,
        undecided: Vec<UndecidedFault>,
    ) {
        let messages = self.deferred.resolution(number).cloned();
        match (self.deferred.get_mut(number), messages) {
            (Some(pending), None) => pending.undecided.extend(undecided),
            (_, messages) => {
                self.record_late_hits(faults, &messages.unwrap_or_default(), undecided);
            }
        }
    }

    /// Updates the deferred record `number` after one of its IDs has become known.
    ///
    /// An own ID is certain, so it confirms or replaces the guess. A fallback ID only supplies a
    /// guess, and only if the record has none.
    fn resolve_one(
        &mut self,
        terminal_stages: &mut TerminalStages,
        activity: &mut Activity,
        faults: &mut Faults,
        number: u64,
    ) -> Vec<LateHit> {
        let mut late = Vec::new();
        let Some(mut deferred) = self.deferred.take(number) else {
            return late;
        };
        let own = self.aliases.messages(&deferred.ids);
        let by_own_id = !own.is_empty();
        let found = if by_own_id {
            own
        } else {
            self.aliases.messages(&deferred.fallback_ids)
        };
        if by_own_id {
            // If the guess was correct, its history entry needs no change. If the guess was wrong,
            // the loop below reassigns that entry.
            let correct = deferred
                .guessed
                .take()
                .filter(|guess| found.contains(guess));
            if let Some(correct) = correct {
                deferred.entries.pop_front();
                deferred.messages.insert(correct);
            }
            let fresh: Vec<MessageName> = found.difference(&deferred.messages).cloned().collect();
            for message in fresh {
                late.extend(self.assign_entry(
                    terminal_stages,
                    activity,
                    &mut deferred,
                    &message,
                    true,
                ));
                deferred.messages.insert(message);
            }
        } else if deferred.guessed.is_none()
            && let Some(message) = found.first()
        {
            late.extend(self.assign_entry(
                terminal_stages,
                activity,
                &mut deferred,
                message,
                false,
            ));
        }
        // Check the faults that were injected or skipped while the message was uncertain.
        for ambiguity in deferred
            .injections
            .iter()
            .filter_map(|injection| injection.describe_if_wrong(&found))
        {
            self.journal.append(Event::Ambiguous { reason: ambiguity });
        }
        if !found.is_empty() {
            deferred.injections.clear();
        }
        let undecided = std::mem::take(&mut deferred.undecided);
        self.record_late_hits(faults, &found, undecided);
        tracing::debug!(record = number, messages = ?found, "resolved a deferred record");
        self.deferred.add_resolution(number, found);
        // One statement can hit a stage for several messages, whose IDs become known one by one.
        let is_finished = deferred.entries.is_empty()
            || (by_own_id && !matches!(deferred.kind, RecordKind::StageHit { .. }));
        if is_finished {
            self.deferred.forget(number, &deferred);
        } else {
            let unknown = deferred.ids.iter().filter(|id| !self.aliases.knows(id));
            for id in unknown {
                self.deferred.await_id(id, number);
            }
            self.deferred.put_back(number, deferred);
        }
        late
    }

    /// Assigns `message` to the next history entry that is waiting in `deferred`. Returns the stage
    /// hit if it still has to be checked for the faults of `message`.
    fn assign_entry(
        &mut self,
        terminal_stages: &mut TerminalStages,
        activity: &mut Activity,
        deferred: &mut DeferredRecord,
        message: &MessageName,
        by_own_id: bool,
    ) -> Option<LateHit> {
        if let RecordKind::StageHit {
            stage,
            rows_unknown,
            ..
        } = &deferred.kind
        {
            // The database did not report how many rows were written, and the job has already
            // finished. Assume that `ON CONFLICT` skipped the write.
            if *rows_unknown && terminal_stages.has_finished(stage, message) {
                return None;
            }
        }
        let entry = if by_own_id {
            deferred.entries.pop_front()?
        } else {
            // Leave the entry waiting, so that an own ID can still correct it.
            deferred.guessed = Some(message.clone());
            *deferred.entries.front()?
        };
        let at = self.journal.append(Event::Attributed {
            entry,
            message: message.clone(),
        });
        match deferred.kind.clone() {
            RecordKind::StageHit {
                stage,
                incarnation,
                job,
                reported,
                ..
            } => {
                terminal_stages.record_hit(&stage, message);
                activity.record_effect(&Caller::Process(incarnation.clone()), at);
                if let Some(job) = job.filter(|job| self.learn(job, message)) {
                    self.journal.append(Event::Alias {
                        id: job.into(),
                        message: message.clone(),
                    });
                }
                // A hit that was already checked for this message's faults must not count twice.
                (reported.as_ref() != Some(message)).then(|| (stage, message.clone(), incarnation))
            }
            RecordKind::QueueMessage {
                message_id,
                receipt,
                body,
            } => {
                self.learn(&message_id, message);
                if let Some(receipt) = receipt {
                    self.learn(&receipt, message);
                }
                if let Some(body) = body {
                    self.bodies.entry(message.clone()).or_insert(body);
                }
                None
            }
            RecordKind::Entry => None,
        }
    }

    /// Records each skipped fault as unconfirmed if it would have been injected for one of
    /// `messages`.
    fn record_late_hits(
        &self,
        faults: &mut Faults,
        messages: &BTreeSet<MessageName>,
        undecided: Vec<UndecidedFault>,
    ) {
        for UndecidedFault {
            fault, location, ..
        } in undecided
        {
            let armed = faults.get(fault);
            for message in messages {
                if armed.count_late_hit(message) {
                    let reason =
                        format!("{message} reached {location} before its job ID was known");
                    self.journal.append(Event::Unconfirmed { fault, reason });
                }
            }
        }
    }

    /// Records that `id` identifies `message`. Returns false if the ID is empty or already known.
    pub(crate) fn learn(&mut self, id: &str, message: &MessageName) -> bool {
        let is_new = self.aliases.learn(id, message);
        if is_new {
            tracing::trace!(%message, "learned an ID");
            self.deferred.on_id_learned(id);
        }
        is_new
    }

    /// Guesses the message that a call belongs to, using rules 4 to 6 in the module docs.
    pub(super) fn presume(
        &self,
        caller: &Caller,
        ids: &[IdCandidate],
        fallback_ids: &[IdCandidate],
    ) -> Option<MessageName> {
        let outstanding = self.journal.outstanding_messages();
        let co_occurrences = &self.co_occurrences;
        let by_co_occurrence = co_occurrences
            .presume(exact(ids), &outstanding)
            .or_else(|| co_occurrences.presume(exact(fallback_ids), &outstanding));
        if by_co_occurrence.is_some() {
            return by_co_occurrence;
        }
        let deliveries = self.journal.peek_in_flight(caller);
        let message_id = match deliveries.as_slice() {
            [] => None,
            [only] if only.message.is_none() => Some(&only.message_id),
            // The call could belong to any message that the process has in flight, so do not guess.
            _ => return None,
        };
        let sent_with = message_id.map(|message_id| self.deferred.ids_of_queue_message(message_id));
        let by_delivery =
            sent_with.and_then(|ids| co_occurrences.presume(exact(&ids), &outstanding));
        by_delivery.or_else(|| match outstanding.len() {
            1 => outstanding.first().cloned(),
            _ => None,
        })
    }

    /// Returns the message that the harness is currently enqueuing with this body. The lookup uses
    /// the body because the queue can deliver the message before the harness learns its
    /// `MessageId`.
    pub(crate) fn take_pending_put(&mut self, body: &str) -> Option<MessageName> {
        let position = self
            .pending_puts
            .iter()
            .position(|(known, _)| known == body)?;
        Some(self.pending_puts.remove(position).1)
    }
}
