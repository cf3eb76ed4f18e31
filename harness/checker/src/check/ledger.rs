//! The ledger groups the events of a history by message. The events of one message form its
//! *account*. A *generation* is one run of a message's job: the submission starts the first, and
//! each replay starts another.
//!
//! A send or an external write can occur before the client has received the job's ID. Such events
//! wait in the `pending_*` fields, and move to the account once the ID is known.
//!
//! The ledger is updated incrementally, so a growing history does not have to be read again from
//! the start.

mod subscribers;

use std::collections::{BTreeMap, BTreeSet};

use indexmap::IndexMap;
use rehearsal_core::call::CHECKPOINT;
use rehearsal_core::ids::{CallId, DependencyName, MessageName, StageName};
use rehearsal_manifest::{CorrelationRule, Manifest};
use rustc_hash::{FxBuildHasher, FxHashMap};

use self::subscribers::Subscribers;
use super::account::StageCall;
use super::account::{QueueEvent, WriteOutcome};
use super::id_map::{ById, IdMap};
use super::{Account, Deletion, Evidence, SubscriberAccount, read_counter};
use crate::history::{Entry, Event, Text};
use crate::model::Deliveries;

/// The accounts of all declared messages.
#[derive(Clone, Debug, Default)]
pub struct Ledger {
    /// The accounts, sorted by message name.
    pub accounts: IndexMap<MessageName, Account, FxBuildHasher>,
    /// External writes that match no message, each with its sequence number and job ID, if any.
    /// Group writes and writes that match a `global: true` stage are omitted.
    pub(crate) unattributed_writes: BTreeSet<(u64, Option<Text>)>,
    /// The sequence number of the last entry that was read.
    last_read: u64,
    id_map: IdMap,
    /// Every queue message that was sent or delivered, including those of unknown jobs.
    queue_messages: ById<QueueMessage>,
    /// The IDs of queue messages whose job is not known yet. The key is a value from the message
    /// body that could be a job ID. If a client later receives that value as its job ID, the queue
    /// message is assigned to that job.
    pending_sends: FxHashMap<Text, Vec<Text>>,
    /// External writes whose job is not known yet, keyed by job ID. When a client receives the ID,
    /// the writes are assigned to that job.
    pending_writes: FxHashMap<Text, Vec<(u64, WriteOutcome)>>,
    deliveries: Deliveries,
    calls: QueueCalls,
    subscribers: Subscribers,
}

/// The state of one queue message.
#[derive(Clone, Debug, Default)]
struct QueueMessage {
    deleted: bool,
    /// Whether the harness cannot tell if the queue message was really deleted. This happens if a
    /// delete used the receipt handle of an expired delivery. The queue reports success for such a
    /// delete even if it keeps the message.
    uncertain: bool,
    /// The events that cannot be assigned to a job yet. A queue message with several job IDs keeps
    /// this list, because each job needs a copy.
    pending_events: Vec<QueueEvent>,
    /// The jobs identified so far, if the queue message contains several job IDs.
    jobs: Option<BTreeSet<MessageName>>,
}

impl Ledger {
    /// Builds the ledger of a history.
    pub fn new(evidence: Evidence<'_>) -> Self {
        let mut ledger = Self::default();
        ledger.catch_up(evidence);
        ledger
    }

    /// Reads the entries that were appended to the history since this method last ran.
    pub fn catch_up(&mut self, evidence: Evidence<'_>) {
        if self.last_read >= evidence.last() {
            return;
        }
        // An `Attributed` event names the message that an earlier entry belongs to. The ledger may
        // have read that entry already, so rebuild the ledger from the start.
        let new = evidence.since(self.last_read);
        if self.last_read > 0
            && new
                .iter()
                .any(|entry| matches!(entry.event, Event::Attributed { .. }))
        {
            *self = Self::default();
        }
        // A *final* `IdMap` was built from the whole history, and is not updated incrementally.
        if !self.id_map.is_final() {
            self.apply_new(evidence);
        }
        // If one ID was assigned to two messages, earlier events may be in the wrong account. Build
        // the `IdMap` from the whole history, and then rebuild the ledger with that map.
        if self.id_map.is_final() || self.id_map.has_conflict() {
            *self = Self {
                id_map: IdMap::from_history(evidence),
                ..Self::default()
            };
            self.apply_new(evidence);
        }
    }

    fn apply_new(&mut self, evidence: Evidence<'_>) {
        let account_count = self.accounts.len();
        self.subscribers.init(evidence.manifest);
        for entry in evidence.since(self.last_read) {
            self.apply(evidence.manifest, entry);
            if !evidence.manifest.subscribers.is_empty() {
                self.subscribers.apply(&self.calls, evidence, entry);
            }
        }
        self.subscribers
            .split_changed(evidence, &self.accounts, &self.deliveries);
        if self.accounts.len() > account_count {
            // Use `sort_by_cached_key`, because it moves each of the large `Account` values only
            // once.
            self.accounts
                .sort_by_cached_key(|message, _| message.clone());
        }
        self.last_read = evidence.last();
    }

    fn apply(&mut self, manifest: &Manifest, entry: &Entry) {
        read_counter::increment();
        self.deliveries.apply(entry);
        let seq = entry.seq;
        match &entry.event {
            Event::Declared { message, .. } => {
                self.account_mut(message);
            }
            // A client that retries a submission does not start a new generation.
            Event::Submitting { message, .. } => {
                let generations = &mut self.account_mut(message).generations;
                if generations.is_empty() {
                    generations.push(seq);
                }
            }
            Event::Accepted { message, job } => {
                let account = self.account_mut(message);
                account.accepted.get_or_insert(seq);
                account.job = Some(job.clone());
                self.on_job_id(job, message);
            }
            Event::Performed {
                dependency,
                request,
                write,
                repeated,
                message,
                job,
                others,
                group,
                ..
            } if *write || *repeated => {
                let outcome = match write {
                    true => WriteOutcome::Performed,
                    false => WriteOutcome::Deduplicated,
                };
                let is_global = job.is_none()
                    && message.is_none()
                    && (group.is_some() || manifest.is_global_request(dependency, request));
                if !is_global {
                    self.on_write(seq, outcome, message.as_ref(), job.as_ref());
                }
                for other in others {
                    self.on_write(seq, outcome, other.message.as_ref(), Some(&other.job));
                }
            }
            Event::Created { message, job, .. } => {
                let account = self.account_mut(message);
                account.generations.push(seq);
                account.accepted.get_or_insert(seq);
                account.job = Some(job.clone());
                self.on_job_id(job, message);
            }
            Event::Stage {
                stage,
                call,
                message: Some(message),
                repeats,
                ..
            } => self.on_stage(
                manifest,
                StageCall {
                    seq,
                    call: *call,
                    repeats: *repeats,
                },
                stage,
                message,
            ),
            _ => self.apply_queue_event(manifest, entry),
        }
    }

    /// Applies the events that concern queue messages.
    fn apply_queue_event(&mut self, manifest: &Manifest, entry: &Entry) {
        let seq = entry.seq;
        match &entry.event {
            Event::Called {
                call, dependency, ..
            } => self.calls.record(manifest, dependency, *call, seq),
            Event::Sent {
                call,
                message_id,
                message,
                ids,
                ..
            } => {
                if ids.len() > 1 && self.calls.has_selectors(*call) {
                    self.attribute_multi_job_send(message_id, message.as_ref(), ids);
                } else {
                    self.attribute_send(message_id, message.as_ref(), ids);
                }
                self.record(message_id, QueueEvent::Sent(seq));
            }
            Event::Delivered {
                message_id,
                message,
                ..
            } => {
                if let Some(owner) = message {
                    self.attribute(message_id, owner);
                }
                self.on_delivered(message_id);
                self.record(message_id, QueueEvent::Delivered(seq));
            }
            Event::Alias { id, message } => self.attribute(id, message),
            Event::Deleted {
                call,
                caller,
                receipt,
                message_id,
                message,
                kept,
            } if *kept != Some(true) => {
                let deletion = Deletion {
                    at: seq,
                    started_at: self.calls.started_at(*call).unwrap_or(seq),
                    call: *call,
                    message_id: message_id.clone(),
                    deleter: caller.incarnation().cloned(),
                };
                // `kept` says whether the queue kept the message despite the delete. If that is
                // unknown, assume that the delete worked unless its receipt was out of date.
                if *kept == Some(false) || !self.record_if_stale(&deletion, receipt) {
                    self.on_deleted(message.as_ref(), deletion);
                }
            }
            _ => {}
        }
    }

    fn on_stage(
        &mut self,
        manifest: &Manifest,
        reached: StageCall,
        stage: &StageName,
        message: &MessageName,
    ) {
        let mut terminals = manifest.terminal.iter().rev();
        let terminal_name = terminals.find(|(_, terminal)| terminal.stage == *stage);
        let account = self.account_mut(message);
        if manifest.replay.as_ref() == Some(stage) {
            account.generations.push(reached.seq);
        }
        if manifest.parked.contains(stage) && !account.is_parked() {
            account.parked_at = Some(reached.seq);
        }
        if let Some((terminal_name, _)) = terminal_name {
            account.record_terminal(reached, terminal_name);
        }
    }

    /// Assigns a sent queue message to its job. If the job is not known yet, this happens later,
    /// when a client receives one of the `ids`.
    fn attribute_send(&mut self, message_id: &Text, message: Option<&MessageName>, ids: &[String]) {
        if let Some(owner) = message.or_else(|| self.id_map.by_any_job(ids)).cloned() {
            self.attribute(message_id, &owner);
            return;
        }
        for id in ids {
            let waiting = self.pending_sends.entry(id.as_str().into()).or_default();
            waiting.push(message_id.clone());
        }
    }

    /// Assigns a queue message to every job whose ID appears in the message.
    fn attribute_multi_job_send(
        &mut self,
        id: &Text,
        message: Option<&MessageName>,
        ids: &[String],
    ) {
        let queued = self.queue_messages.entry(id.clone()).or_default();
        let known_jobs = queued.jobs.get_or_insert_default();
        // The history can show the delivery before the send, because a send is recorded only when
        // the queue replies. Copy the earlier events to `pending_events`, so that the other jobs
        // get them too.
        if let Some(first) = self.id_map.by_message_id(id)
            && let Some(latest) = self.deliveries.by_message_id(id).next_back()
            && known_jobs.insert(first.clone())
        {
            let account = self.accounts.get(first).into_iter();
            let deletions = account.flat_map(|account| &account.deletions);
            let own_deletions =
                deletions.filter(|deletion| deletion.message_id.as_ref() == Some(id));
            queued.pending_events.push(QueueEvent::Delivered(latest.at));
            queued
                .pending_events
                .extend(own_deletions.cloned().map(QueueEvent::Deleted));
        }
        self.attribute_send(id, message, &[]);
        for job in ids {
            self.attribute_send(id, None, std::slice::from_ref(job));
        }
    }

    /// Records a delivery. A delivery proves that the queue still has the message, even if an
    /// earlier delete reported success.
    fn on_delivered(&mut self, id: &Text) {
        let queued = self.queue_messages.entry(id.clone()).or_default();
        queued.deleted = false;
        queued.uncertain = false;
    }

    /// Returns whether `deletion` had no effect because its `receipt` was out of date. That is the
    /// case if the queue delivered the message again, with a new receipt, before the deletion
    /// started. Any outdated receipt also marks its message as uncertain.
    fn record_if_stale(&mut self, deletion: &Deletion, receipt: &str) -> bool {
        let Some(id) = &deletion.message_id else {
            return false;
        };
        let queued = self.queue_messages.get_mut(id);
        let Some(queued) = queued.filter(|_| self.deliveries.is_stale(receipt)) else {
            return false;
        };
        queued.uncertain = true;
        let latest = self.deliveries.by_message_id(id).next_back();
        latest.is_some_and(|delivery| {
            delivery.receipt != *receipt && delivery.at < deletion.started_at
        })
    }

    fn on_deleted(&mut self, message: Option<&MessageName>, deletion: Deletion) {
        let mut message = message;
        if let Some(queued) = &deletion.message_id {
            let queued = self.queue_messages.entry(queued.clone()).or_default();
            queued.deleted = true;
            // A queue message with several jobs is deleted for all of them, not only for `message`.
            message = message.filter(|_| queued.jobs.is_none());
        }
        match (message, deletion.message_id.clone()) {
            (Some(message), _) => self
                .account_mut(message)
                .record(None, QueueEvent::Deleted(deletion)),
            (None, Some(queued)) => self.record(&queued, QueueEvent::Deleted(deletion)),
            (None, None) => {}
        }
    }

    fn on_write(
        &mut self,
        seq: u64,
        outcome: WriteOutcome,
        message: Option<&MessageName>,
        job: Option<&Text>,
    ) {
        let message = message.or_else(|| self.id_map.by_job(job?));
        if let Some(message) = message.cloned() {
            self.account_mut(&message).record_write(seq, outcome);
            return;
        }
        if outcome == WriteOutcome::Performed {
            self.unattributed_writes.insert((seq, job.cloned()));
        }
        if let Some(job) = job {
            let waiting = self.pending_writes.entry(job.clone()).or_default();
            waiting.push((seq, outcome));
        }
    }

    /// Records that `job` is the ID of `message`. Earlier sends and writes with that ID move to the
    /// account of `message`.
    fn on_job_id(&mut self, job: &Text, message: &MessageName) {
        self.id_map.insert_job(job, message);
        for queued in self.pending_sends.remove(job).unwrap_or_default() {
            self.attribute(&queued, message);
        }
        for (seq, outcome) in self.pending_writes.remove(job).unwrap_or_default() {
            self.unattributed_writes.remove(&(seq, Some(job.clone())));
            self.account_mut(message).record_write(seq, outcome);
        }
    }

    /// Assigns the queue message `id` to `message`, and adds its pending events to that account. If
    /// the queue message has several jobs, each job gets one copy of the events.
    fn attribute(&mut self, id: &Text, message: &MessageName) {
        let events = match self.queue_messages.get_mut(id) {
            Some(QueueMessage {
                jobs: Some(known_jobs),
                pending_events,
                ..
            }) => {
                let is_new = known_jobs.insert(message.clone());
                if is_new {
                    pending_events.clone()
                } else {
                    Vec::new()
                }
            }
            queued => {
                self.id_map.insert_message_id(id, message);
                queued.map_or_else(Vec::new, |queued| {
                    std::mem::take(&mut queued.pending_events)
                })
            }
        };
        for event in events {
            self.account_mut(message).record(Some(id), event);
        }
    }

    /// Adds an event of the queue message `id` to the account of each of its known jobs. Keeps the
    /// event as pending if the job is unknown, or if more jobs may be identified later.
    fn record(&mut self, id: &Text, event: QueueEvent) {
        let queued = self.queue_messages.entry(id.clone()).or_default();
        if let Some(known_jobs) = &queued.jobs {
            for message in known_jobs {
                self.subscribers.mark_changed(message);
                let account = self.accounts.entry(message.clone()).or_default();
                account.record(Some(id), event.clone());
            }
            queued.pending_events.push(event);
            return;
        }
        match self.id_map.by_message_id(id).cloned() {
            Some(message) => self.account_mut(&message).record(Some(id), event),
            None => queued.pending_events.push(event),
        }
    }

    fn account_mut(&mut self, message: &MessageName) -> &mut Account {
        self.subscribers.mark_changed(message);
        match self.accounts.get_index_of(message) {
            Some(index) => &mut self.accounts[index],
            None => self.accounts.entry(message.clone()).or_default(),
        }
    }

    /// Returns the minimum and maximum number of messages that the queues should still hold.
    pub fn remaining_queue_messages(&self) -> (i64, i64) {
        let count = |holds: fn(&QueueMessage) -> bool| {
            let matching = self.queue_messages.values().filter(|queued| holds(queued));
            i64::try_from(matching.count()).unwrap_or(i64::MAX)
        };
        (
            count(|queued| !queued.deleted && !queued.uncertain),
            count(|queued| !queued.deleted || queued.uncertain),
        )
    }

    /// Returns the deliveries in the entries that have been read so far.
    pub(crate) fn deliveries(&self) -> &Deliveries {
        &self.deliveries
    }

    /// Maps the sequence number of each delivery to the messages that were delivered.
    pub(in crate::check) fn messages_by_delivery(&self) -> FxHashMap<u64, Vec<&MessageName>> {
        let mut deliveries: FxHashMap<u64, Vec<&MessageName>> = FxHashMap::default();
        for (message, account) in &self.accounts {
            for at in &account.delivered {
                deliveries.entry(*at).or_default().push(message);
            }
        }
        deliveries
    }

    /// Returns the messages that reached this terminal state in their current generation. A message
    /// with several subscribers is included if at least one subscriber reached the state.
    pub fn finished_as(&self, terminal_name: &str) -> BTreeSet<&MessageName> {
        self.subscriber_accounts()
            .filter(|SubscriberAccount { account, .. }| {
                account.terminals.last().is_some_and(|(seq, last)| {
                    last == terminal_name
                        && account.generation_at(*seq) == account.current_generation()
                })
            })
            .map(|view| view.message)
            .collect()
    }

    /// Returns the messages that `subscriber` has not finished yet. If `subscriber` is `None`,
    /// returns the messages that are unfinished for at least one subscriber.
    pub fn unsettled(&self, subscriber: Option<&str>) -> Vec<&MessageName> {
        let is_selected = |view: &SubscriberAccount<'_>| {
            subscriber.is_none() || view.subscriber.is_none() || view.subscriber == subscriber
        };
        let views = self
            .subscriber_accounts()
            .filter(|view| view.is_unsettled() && is_selected(view));
        let mut messages: Vec<_> = views.map(|view| view.message).collect();
        messages.dedup();
        messages
    }

    /// Returns the accounts of all jobs, with each job's events split by subscriber.
    pub fn subscriber_accounts(&self) -> impl Iterator<Item = SubscriberAccount<'_>> {
        let accounts = self.accounts.iter();
        accounts.flat_map(|(message, account)| self.subscribers.accounts_for(message, account))
    }

    /// Returns the events of one job, split into one account per subscriber. An additional account
    /// comes first and holds the events that belong to no subscriber.
    pub(crate) fn subscriber_accounts_of<'l>(
        &'l self,
        message: &MessageName,
    ) -> impl Iterator<Item = SubscriberAccount<'l>> + use<'l> {
        let account = self.accounts.get_key_value(message).into_iter();
        account.flat_map(|(message, account)| self.subscribers.accounts_for(message, account))
    }

    /// Returns the job's first entry that could belong to more than one subscriber.
    pub(super) fn ambiguous_entry(&self, message: &MessageName) -> Option<u64> {
        self.subscribers.ambiguous_entry(message)
    }
}

/// The calls that were made to queues. Later entries refer to these calls by call ID.
#[derive(Clone, Debug, Default)]
struct QueueCalls {
    /// The sequence number at which each call started. A `BTreeMap` is fast here, because call IDs
    /// are inserted in almost ascending order and most lookups are for recent calls.
    calls: BTreeMap<CallId, (u64, QueueSupport)>,
    support_by_dependency: FxHashMap<DependencyName, QueueSupport>,
}

/// Whether a dependency has queues, and whether the manifest has selectors for the job IDs in its
/// queue messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum QueueSupport {
    NoQueues,
    Queues,
    /// The dependency has queues, and the manifest has selectors for it under `messages.correlate`.
    /// Every value that these selectors find is treated as a job ID.
    WithSelectors,
}

impl QueueSupport {
    fn from_manifest(manifest: &Manifest, dependency: &DependencyName) -> Self {
        let has_queues = match manifest.dependencies.get(dependency) {
            Some(declared) => !declared.config.queues().is_empty(),
            None => dependency.as_str() != CHECKPOINT,
        };
        match manifest.messages.correlate.get(dependency) {
            _ if !has_queues => Self::NoQueues,
            Some(CorrelationRule::Selectors(_)) => Self::WithSelectors,
            _ => Self::Queues,
        }
    }
}

impl QueueCalls {
    fn record(&mut self, manifest: &Manifest, dependency: &DependencyName, call: CallId, at: u64) {
        let support = self
            .support_by_dependency
            .get(dependency)
            .copied()
            .unwrap_or_else(|| {
                let support = QueueSupport::from_manifest(manifest, dependency);
                self.support_by_dependency
                    .insert(dependency.clone(), support);
                support
            });
        if support != QueueSupport::NoQueues {
            self.calls.insert(call, (at, support));
        }
    }

    fn started_at(&self, call: CallId) -> Option<u64> {
        self.calls.get(&call).map(|(at, _)| *at)
    }

    fn has_selectors(&self, call: CallId) -> bool {
        matches!(
            self.calls.get(&call),
            Some((_, QueueSupport::WithSelectors))
        )
    }
}

#[cfg(test)]
mod tests;
