//! The ledger holds the account of every message. It is updated incrementally, so a growing history
//! does not have to be read again from the start.

mod subscribers;

use std::collections::{BTreeMap, BTreeSet};

use indexmap::IndexMap;
use rehearsal_core::boundary::CHECKPOINT;
use rehearsal_core::ids::{CallId, DependencyName, MessageName, StageName};
use rehearsal_manifest::{Manifest, Recognise};
use rustc_hash::{FxBuildHasher, FxHashMap};

use self::subscribers::Subscribers;
use super::account::{Happened, Write};
use super::names::{ById, IdMeanings};
use super::{Account, Deletion, Evidence, Share, work};
use crate::history::{Entry, Event, Text};
use crate::model::Deliveries;

/// The accounts of all declared messages.
#[derive(Clone, Debug, Default)]
pub struct Ledger {
    /// The accounts, sorted by message name.
    pub accounts: IndexMap<MessageName, Account, FxBuildHasher>,
    /// External writes that belong to no message, each with its sequence number and the job ID in
    /// the request. Writes for a group or by a global stage are not included.
    pub(crate) strange_writes: BTreeSet<(u64, Option<Text>)>,
    /// The sequence number of the last entry that was read.
    read: u64,
    names: IdMeanings,
    /// Every queue message that was sent or delivered, including those of unknown jobs.
    copies: ById<Copy>,
    /// Queue messages by the IDs in their body that no client has received yet.
    awaited: FxHashMap<Text, Vec<Text>>,
    /// Writes by the job ID that no client has received yet.
    unclaimed: FxHashMap<Text, Vec<(u64, Write)>>,
    deliveries: Deliveries,
    calls: QueueCalls,
    subscribers: Subscribers,
}

/// The state of one queue message.
#[derive(Clone, Debug, Default)]
struct Copy {
    deleted: bool,
    /// Whether `deleted` is uncertain because the delete used a stale receipt. A queue reports
    /// success for such a delete whether or not it removes the message.
    undecided: bool,
    /// The events from before the job was known. For a message with several jobs, all events.
    unnamed: Vec<Happened>,
    /// The known jobs of a queue message that carries several.
    carries: Option<BTreeSet<MessageName>>,
}

impl Ledger {
    /// Builds the ledger of a history.
    pub fn of(evidence: Evidence<'_>) -> Self {
        let mut ledger = Self::default();
        ledger.catch_up(evidence);
        ledger
    }

    /// Reads the entries that were appended since the last call.
    pub fn catch_up(&mut self, evidence: Evidence<'_>) {
        if self.read >= evidence.last() {
            return;
        }
        // A late attribution changes entries that were already read, so start over.
        let new = evidence.since(self.read);
        if self.read > 0
            && new
                .iter()
                .any(|entry| matches!(entry.event, Event::Named { .. }))
        {
            *self = Self::default();
        }
        if !self.names.are_settled() {
            self.feed_from(evidence);
        }
        // If one ID was assigned to two messages, earlier events may be in the wrong account.
        // Resolve the IDs from the whole history and start over.
        if self.names.are_settled() || self.names.are_contradicted() {
            *self = Self {
                names: IdMeanings::from_history(evidence),
                ..Self::default()
            };
            self.feed_from(evidence);
        }
    }

    fn feed_from(&mut self, evidence: Evidence<'_>) {
        let known = self.accounts.len();
        self.subscribers.begin(evidence.manifest);
        for entry in evidence.since(self.read) {
            self.feed(evidence.manifest, entry);
            if !evidence.manifest.subscribers.is_empty() {
                self.subscribers.feed(&self.calls, evidence, entry);
            }
        }
        self.subscribers
            .divide_changed(evidence, &self.accounts, &self.deliveries);
        if self.accounts.len() > known {
            // Accounts are large, and this sort moves each of them only once.
            self.accounts
                .sort_by_cached_key(|message, _| message.clone());
        }
        self.read = evidence.last();
    }

    fn feed(&mut self, manifest: &Manifest, entry: &Entry) {
        work::note();
        self.deliveries.apply(entry);
        let seq = entry.seq;
        match &entry.event {
            Event::Declared { message, .. } => {
                self.of_mut(message);
            }
            // A client that retries a submission does not start a new generation.
            Event::Submitting { message, .. } => {
                let series = &mut self.of_mut(message).series;
                if series.is_empty() {
                    series.push(seq);
                }
            }
            Event::Accepted { message, job } => {
                let account = self.of_mut(message);
                account.accepted.get_or_insert(seq);
                account.job = Some(job.clone());
                self.know_job(job, message);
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
                let what = match write {
                    true => Write::Performed,
                    false => Write::Repeated,
                };
                let of_nobody = job.is_none()
                    && message.is_none()
                    && (group.is_some() || manifest.is_the_fleets(dependency, request));
                if !of_nobody {
                    self.wrote(seq, what, message.as_ref(), job.as_ref());
                }
                for other in others {
                    self.wrote(seq, what, other.message.as_ref(), Some(&other.job));
                }
            }
            Event::Made { message, job, .. } => {
                let account = self.of_mut(message);
                account.series.push(seq);
                account.accepted.get_or_insert(seq);
                account.job = Some(job.clone());
                self.know_job(job, message);
            }
            Event::Stage {
                stage,
                call,
                message: Some(message),
                repeats,
                ..
            } => self.passed(manifest, (seq, *call), (stage, *repeats), message),
            _ => self.feed_queues(manifest, entry),
        }
    }

    /// Applies the events that concern queue messages.
    fn feed_queues(&mut self, manifest: &Manifest, entry: &Entry) {
        let seq = entry.seq;
        match &entry.event {
            Event::Called {
                call, dependency, ..
            } => self.calls.enter(manifest, dependency, *call, seq),
            Event::Sent {
                call,
                message_id,
                message,
                ids,
                ..
            } => {
                if ids.len() > 1 && self.calls.is_placed(*call) {
                    self.name_each(message_id, message.as_ref(), ids);
                } else {
                    self.name_one(message_id, message.as_ref(), ids);
                }
                self.happened(message_id, Happened::Sent(seq));
            }
            Event::Delivered {
                message_id,
                message,
                ..
            } => {
                if let Some(named) = message {
                    self.name(message_id, named);
                }
                self.received(message_id);
                self.happened(message_id, Happened::Delivered(seq));
            }
            Event::Alias { id, message } => self.name(id, message),
            Event::Deleted {
                call,
                author,
                receipt,
                message_id,
                message,
                kept,
            } if *kept != Some(true) => {
                let deletion = Deletion {
                    at: seq,
                    began: self.calls.began(*call).unwrap_or(seq),
                    call: *call,
                    copy: message_id.clone(),
                    by: author.incarnation().cloned(),
                };
                if *kept == Some(false) || !self.is_outdated(&deletion, receipt) {
                    self.deleted(message.as_ref(), deletion);
                }
            }
            _ => {}
        }
    }

    fn passed(
        &mut self,
        manifest: &Manifest,
        (seq, call): (u64, CallId),
        (stage, repeats): (&StageName, bool),
        message: &MessageName,
    ) {
        let mut terminal = manifest.terminal.iter().rev();
        let end = terminal.find(|(_, by)| by.stage == *stage);
        let account = self.of_mut(message);
        if manifest.replay.as_ref() == Some(stage) {
            account.series.push(seq);
        }
        if manifest.resting.contains(stage) && !account.is_resting() {
            account.rests = Some(seq);
        }
        if let Some((end, _)) = end {
            account.enter_end((seq, call), end, repeats);
        }
    }

    /// Attributes a sent queue message to its job, either now or when a client receives one of its
    /// IDs.
    fn name_one(&mut self, copy: &Text, message: Option<&MessageName>, ids: &[String]) {
        if let Some(named) = message.or_else(|| self.names.of_jobs(ids)).cloned() {
            self.name(copy, &named);
            return;
        }
        for id in ids {
            let copies = self.awaited.entry(id.as_str().into()).or_default();
            copies.push(copy.clone());
        }
    }

    /// Attributes a queue message to every job whose ID it contains.
    fn name_each(&mut self, id: &Text, message: Option<&MessageName>, ids: &[String]) {
        let copy = self.copies.entry(id.clone()).or_default();
        let carried = copy.carries.get_or_insert_default();
        // The message may have been delivered before its sender got the reply.
        if let Some(first) = self.names.of_copy(id)
            && let Some(latest) = self.deliveries.of_copy(id).next_back()
            && carried.insert(first.clone())
        {
            let account = self.accounts.get(first).into_iter();
            let deletions = account.flat_map(|account| &account.deletions);
            let of_copy = deletions.filter(|one| one.copy.as_ref() == Some(id));
            copy.unnamed.push(Happened::Delivered(latest.at));
            copy.unnamed.extend(of_copy.cloned().map(Happened::Deleted));
        }
        self.name_one(id, message, &[]);
        for job in ids {
            self.name_one(id, None, std::slice::from_ref(job));
        }
    }

    /// Records a delivery. It shows that the message is in its queue, even if an earlier delete
    /// reported success.
    fn received(&mut self, id: &Text) {
        let copy = self.copies.entry(id.clone()).or_default();
        copy.deleted = false;
        copy.undecided = false;
    }

    /// Returns whether the delete had no effect, because a later delivery had already replaced its
    /// receipt.
    fn is_outdated(&mut self, deletion: &Deletion, receipt: &str) -> bool {
        let Some(id) = &deletion.copy else {
            return false;
        };
        let copy = self.copies.get_mut(id);
        let Some(copy) = copy.filter(|_| self.deliveries.is_stale(receipt)) else {
            return false;
        };
        copy.undecided = true;
        let latest = self.deliveries.of_copy(id).next_back();
        latest.is_some_and(|it| it.receipt != *receipt && it.at < deletion.began)
    }

    fn deleted(&mut self, message: Option<&MessageName>, deletion: Deletion) {
        let mut message = message;
        if let Some(copy) = &deletion.copy {
            let copy = self.copies.entry(copy.clone()).or_default();
            copy.deleted = true;
            message = message.filter(|_| copy.carries.is_none());
        }
        match (message, deletion.copy.clone()) {
            (Some(message), _) => self
                .of_mut(message)
                .enter(None, Happened::Deleted(deletion)),
            (None, Some(copy)) => self.happened(&copy, Happened::Deleted(deletion)),
            (None, None) => {}
        }
    }

    fn wrote(&mut self, seq: u64, what: Write, message: Option<&MessageName>, job: Option<&Text>) {
        let message = message.or_else(|| self.names.of_job(job?));
        if let Some(message) = message.cloned() {
            self.of_mut(&message).enter_write(seq, what);
            return;
        }
        if what == Write::Performed {
            self.strange_writes.insert((seq, job.cloned()));
        }
        if let Some(job) = job {
            let waiting = self.unclaimed.entry(job.clone()).or_default();
            waiting.push((seq, what));
        }
    }

    /// Records a job ID, and attributes the earlier sends and writes with that ID to its message.
    fn know_job(&mut self, job: &Text, message: &MessageName) {
        self.names.learn_job(job, message);
        for copy in self.awaited.remove(job).unwrap_or_default() {
            self.name(&copy, message);
        }
        for (seq, what) in self.unclaimed.remove(job).unwrap_or_default() {
            self.strange_writes.remove(&(seq, Some(job.clone())));
            self.of_mut(message).enter_write(seq, what);
        }
    }

    fn name(&mut self, id: &Text, message: &MessageName) {
        let untold = match self.copies.get_mut(id) {
            Some(Copy {
                carries: Some(carried),
                unnamed,
                ..
            }) => {
                let is_new = carried.insert(message.clone());
                if is_new { unnamed.clone() } else { Vec::new() }
            }
            copy => {
                self.names.learn_copy(id, message);
                copy.map_or_else(Vec::new, |copy| std::mem::take(&mut copy.unnamed))
            }
        };
        for happened in untold {
            self.of_mut(message).enter(Some(id), happened);
        }
    }

    fn happened(&mut self, id: &Text, happened: Happened) {
        let copy = self.copies.entry(id.clone()).or_default();
        if let Some(carried) = &copy.carries {
            for message in carried {
                self.subscribers.note_change(message);
                let account = self.accounts.entry(message.clone()).or_default();
                account.enter(Some(id), happened.clone());
            }
            copy.unnamed.push(happened);
            return;
        }
        match self.names.of_copy(id).cloned() {
            Some(message) => self.of_mut(&message).enter(Some(id), happened),
            None => copy.unnamed.push(happened),
        }
    }

    fn of_mut(&mut self, message: &MessageName) -> &mut Account {
        self.subscribers.note_change(message);
        match self.accounts.get_index_of(message) {
            Some(place) => &mut self.accounts[place],
            None => self.accounts.entry(message.clone()).or_default(),
        }
    }

    /// Returns the minimum and maximum number of messages that the queues should still hold.
    pub fn copies_left(&self) -> (i64, i64) {
        let count = |holds: fn(&Copy) -> bool| {
            let copies = self.copies.values().filter(|copy| holds(copy));
            i64::try_from(copies.count()).unwrap_or(i64::MAX)
        };
        (
            count(|copy| !copy.deleted && !copy.undecided),
            count(|copy| !copy.deleted || copy.undecided),
        )
    }

    /// Returns the delivery table for the entries that were read.
    pub(crate) fn deliveries(&self) -> &Deliveries {
        &self.deliveries
    }

    /// Returns the messages of each delivery, by the delivery's sequence number.
    pub(in crate::judge) fn messages_by_delivery(&self) -> FxHashMap<u64, Vec<&MessageName>> {
        let mut deliveries: FxHashMap<u64, Vec<&MessageName>> = FxHashMap::default();
        for (message, account) in &self.accounts {
            for at in &account.delivered {
                deliveries.entry(*at).or_default().push(message);
            }
        }
        deliveries
    }

    /// Returns the messages that reached this terminal state in their current generation, as a
    /// whole or for a subscriber.
    pub fn ended(&self, end: &str) -> BTreeSet<&MessageName> {
        self.shares()
            .filter(|Share { account, .. }| {
                account.ends.last().is_some_and(|(seq, last)| {
                    last == end && account.series_at(*seq) == account.latest()
                })
            })
            .map(|share| share.message)
            .collect()
    }

    /// Returns the messages that still need a terminal state for `subscriber`, or for any
    /// subscriber if it is `None`.
    pub fn unsettled(&self, subscriber: Option<&str>) -> Vec<&MessageName> {
        let is_meant = |share: &Share<'_>| {
            subscriber.is_none() || share.subscriber.is_none() || share.subscriber == subscriber
        };
        let shares = self.shares().filter(|it| it.is_unsettled() && is_meant(it));
        let mut messages: Vec<_> = shares.map(|share| share.message).collect();
        messages.dedup();
        messages
    }

    /// Returns the subscriber accounts of all jobs.
    pub fn shares(&self) -> impl Iterator<Item = Share<'_>> {
        let accounts = self.accounts.iter();
        accounts.flat_map(|(message, account)| self.subscribers.shares_in(message, account))
    }

    /// Returns the subscriber accounts of one job, starting with the one that has no subscriber.
    pub(crate) fn shares_of<'l>(
        &'l self,
        message: &MessageName,
    ) -> impl Iterator<Item = Share<'l>> + use<'l> {
        let account = self.accounts.get_key_value(message).into_iter();
        account.flat_map(|(message, account)| self.subscribers.shares_in(message, account))
    }

    /// Returns the first entry of a job that could belong to more than one subscriber.
    pub(super) fn unclear(&self, message: &MessageName) -> Option<u64> {
        self.subscribers.unclear(message)
    }
}

/// The calls to queues. Later entries refer to them by their call ID.
#[derive(Clone, Debug, Default)]
struct QueueCalls {
    /// The sequence number at which each call started. Calls arrive almost in order and are looked
    /// up soon afterward.
    calls: BTreeMap<CallId, (u64, Wire)>,
    wires: FxHashMap<DependencyName, Wire>,
}

/// The role of a dependency in correlating queue messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wire {
    NoQueues,
    Queues,
    /// The dependency has queues, and `correlate` has selectors for them. Every selected value is a
    /// job ID.
    Placed,
}

impl Wire {
    fn of(manifest: &Manifest, dependency: &DependencyName) -> Self {
        let has_queues = match manifest.dependencies.get(dependency) {
            Some(known) => !known.config.queues().is_empty(),
            None => dependency.as_str() != CHECKPOINT,
        };
        match manifest.messages.recognise.get(dependency) {
            _ if !has_queues => Self::NoQueues,
            Some(Recognise::Places(_)) => Self::Placed,
            _ => Self::Queues,
        }
    }
}

impl QueueCalls {
    fn enter(&mut self, manifest: &Manifest, to: &DependencyName, call: CallId, at: u64) {
        let wire = self.wires.get(to).copied().unwrap_or_else(|| {
            let wire = Wire::of(manifest, to);
            self.wires.insert(to.clone(), wire);
            wire
        });
        if wire != Wire::NoQueues {
            self.calls.insert(call, (at, wire));
        }
    }

    fn began(&self, call: CallId) -> Option<u64> {
        self.calls.get(&call).map(|(at, _)| *at)
    }

    fn is_placed(&self, call: CallId) -> bool {
        matches!(self.calls.get(&call), Some((_, Wire::Placed)))
    }
}

#[cfg(test)]
mod tests;
