//! Splits the events of each job (its [`Account`]) among the job's subscribers. This module is used
//! only if the manifest declares subscribers.
//!
//! A queue message belongs to the subscriber that owns the queue. A terminal state belongs to the
//! subscriber named by its `subscriber` key.
//!
//! Other sends and stages inherit their subscriber from a queue message that the caller received
//! earlier. Retries, forwarded messages and dead letters therefore stay with their original
//! subscriber.

use indexmap::IndexMap;
use rehearsal_core::ids::{CallId, DependencyName, Incarnation, MessageName};
use rehearsal_manifest::Manifest;
use rustc_hash::{FxBuildHasher, FxHashMap, FxHashSet};

use super::QueueCalls;
use crate::check::account::QueueEvent;
use crate::check::account::StageCall;
use crate::check::{Account, Deletion, Evidence, SubscriberAccount};
use crate::history::{Entry, Event, Text};
use crate::model::{Deliveries, DeliveryRecord};

#[derive(Clone, Debug, Default)]
pub(super) struct Subscribers {
    /// The subscriber names, in manifest order.
    names: Vec<String>,
    /// Maps a queue to the index of its subscriber in `names`. The key contains the queue's name on
    /// the server, which can differ from its name in the manifest.
    queues: FxHashMap<(Option<DependencyName>, Text), Option<usize>>,
    /// The origin of each queue message. The key is the ID of the queue message.
    origins: FxHashMap<Text, Origin>,
    /// The entries at which each job reached a terminal state or was parked.
    stage_hits: FxHashMap<MessageName, Vec<u64>>,
    /// The jobs whose account has changed since `split_changed` last ran.
    changed: FxHashSet<MessageName>,
    /// The result of `split_account` for each job that reached at least one subscriber.
    splits: FxHashMap<MessageName, Split>,
}

/// The information that determines which subscriber a queue message belongs to.
#[derive(Clone, Debug, Default)]
struct Origin {
    /// The first subscriber whose queue held the message.
    subscriber: Option<usize>,
    sender: Option<(Incarnation, CallId)>,
}

impl Subscribers {
    pub(super) fn init(&mut self, manifest: &Manifest) {
        if self.names.is_empty() {
            let names = manifest
                .subscribers
                .iter()
                .map(|subscriber| subscriber.name.clone());
            self.names = names.collect();
        }
    }

    pub(super) fn mark_changed(&mut self, message: &MessageName) {
        if !self.names.is_empty() {
            self.changed.insert(message.clone());
        }
    }

    fn subscriber_of_queue(
        &mut self,
        manifest: &Manifest,
        dependency: Option<&DependencyName>,
        queue: &Text,
    ) -> Option<usize> {
        let cached = self.queues.entry((dependency.cloned(), queue.clone()));
        *cached.or_insert_with(|| {
            let (dependency, queue) = manifest.find_queue(dependency, queue)?;
            let named = (dependency.clone(), queue.clone());
            let mut all = manifest.subscribers.iter();
            all.position(|subscriber| subscriber.queues.contains(&named))
        })
    }

    pub(super) fn apply(&mut self, calls: &QueueCalls, evidence: Evidence<'_>, entry: &Entry) {
        let manifest = evidence.manifest;
        let (id, queue, dependency, sender) = match &entry.event {
            Event::Sent {
                call,
                queue,
                message_id,
                ..
            } => match calls.started_at(*call).and_then(|at| evidence.at(at)) {
                Some(Event::Called {
                    caller, dependency, ..
                }) => {
                    let sender = caller.incarnation().map(|process| (process.clone(), *call));
                    (message_id, queue, Some(dependency), sender)
                }
                _ => (message_id, queue, None, None),
            },
            Event::Delivered {
                via,
                queue,
                message_id,
                ..
            } => (message_id, queue, Some(&via.1), None),
            Event::Stage {
                stage,
                message: Some(message),
                ..
            } if manifest.is_terminal(stage) || manifest.parked.contains(stage) => {
                let stage_hits = self.stage_hits.entry(message.clone()).or_default();
                stage_hits.push(entry.seq);
                return;
            }
            _ => return,
        };
        let subscriber = self.subscriber_of_queue(manifest, dependency, queue);
        let origin = self.origins.entry(id.clone()).or_default();
        origin.subscriber = origin.subscriber.or(subscriber);
        origin.sender = origin.sender.take().or(sender);
    }

    pub(super) fn split_changed(
        &mut self,
        evidence: Evidence<'_>,
        accounts: &IndexMap<MessageName, Account, FxBuildHasher>,
        deliveries: &Deliveries,
    ) {
        for message in std::mem::take(&mut self.changed) {
            match split_account(evidence, self, deliveries, &message, &accounts[&message]) {
                Some(split) => self.splits.insert(message, split),
                None => self.splits.remove(&message),
            };
        }
    }

    pub(super) fn accounts_for<'l>(
        &'l self,
        message: &'l MessageName,
        job: &'l Account,
    ) -> impl Iterator<Item = SubscriberAccount<'l>> {
        let split = self.splits.get(message);
        let shared = SubscriberAccount {
            message,
            subscriber: None,
            account: split.map_or(job, |split| &split.shared),
            is_fanned_out: split.is_some_and(|split| split.is_fanned_out),
        };
        let parts = split.map_or(&[][..], |split| &split.parts).iter();
        std::iter::once(shared).chain(parts.map(move |(index, account)| SubscriberAccount {
            message,
            subscriber: Some(&self.names[*index]),
            account,
            is_fanned_out: false,
        }))
    }

    pub(super) fn ambiguous_entry(&self, message: &MessageName) -> Option<u64> {
        self.splits.get(message)?.ambiguous_entry
    }
}

#[derive(Clone, Debug)]
struct Split {
    /// The events that belong to no subscriber, such as those before the fan-out.
    shared: Account,
    /// Whether a subscriber has a send or a terminal state in the job's current generation.
    is_fanned_out: bool,
    /// The account of each subscriber, with the subscriber's index.
    parts: Vec<(usize, Account)>,
    /// The first entry that cannot be assigned to a subscriber.
    ambiguous_entry: Option<u64>,
}

/// The index of a subscriber, or `None` for events that belong to no subscriber.
type SubscriberIndex = Option<usize>;

enum Step<'a> {
    Sent(&'a Text),
    Deleted(&'a Deletion),
    Delivered(&'a DeliveryRecord),
    Stage(&'a Event),
}

/// A queue message that a process received.
struct Held<'a> {
    message_id: &'a Text,
    owner: SubscriberIndex,
    deleted_by: Option<CallId>,
}

struct Splitter<'a> {
    evidence: Evidence<'a>,
    subscribers: &'a Subscribers,
    job: &'a Account,
    split: Split,
    owners: FxHashMap<&'a Text, SubscriberIndex>,
    received_by: FxHashMap<&'a Incarnation, Vec<Held<'a>>>,
}

/// Splits the account of one job. Returns `None` if the job reached no subscriber.
fn split_account(
    evidence: Evidence<'_>,
    subscribers: &Subscribers,
    deliveries: &Deliveries,
    message: &MessageName,
    job: &Account,
) -> Option<Split> {
    let sent = job.sent.pairs().map(|(id, at)| (*at, Step::Sent(id)));
    let deleted = job
        .deletions
        .iter()
        .map(|deletion| (deletion.at, Step::Deleted(deletion)));
    let stage_hits = subscribers.stage_hits.get(message).into_iter().flatten();
    let stage_hits = stage_hits.filter_map(|at| Some((*at, Step::Stage(evidence.at(*at)?))));
    let delivered = job.delivered.iter();
    let delivered = delivered.filter_map(|at| Some((*at, Step::Delivered(deliveries.at(*at)?))));
    let mut steps: Vec<_> = sent
        .chain(deleted)
        .chain(delivered)
        .chain(stage_hits)
        .collect();
    // An unobserved send shares the sequence number of its first delivery. The sort is stable, so
    // the send stays before the delivery.
    steps.sort_by_key(|(at, _)| *at);
    let mut splitter = Splitter {
        evidence,
        subscribers,
        job,
        split: Split {
            shared: empty_account(job),
            is_fanned_out: false,
            parts: Vec::new(),
            ambiguous_entry: None,
        },
        owners: FxHashMap::default(),
        received_by: FxHashMap::default(),
    };
    for (at, step) in steps {
        match step {
            Step::Sent(id) => splitter.on_sent(at, id),
            Step::Deleted(deletion) => splitter.on_deleted(deletion),
            Step::Delivered(delivery) => splitter.on_delivered(delivery),
            Step::Stage(event) => splitter.on_stage(at, event),
        }
    }
    (!splitter.split.parts.is_empty()).then(|| splitter.finish())
}

fn empty_account(job: &Account) -> Account {
    Account {
        accepted: job.accepted,
        generations: job.generations.clone(),
        ..Account::default()
    }
}

impl<'a> Splitter<'a> {
    fn account(&mut self, owner: SubscriberIndex) -> &mut Account {
        let Some(owner) = owner else {
            return &mut self.split.shared;
        };
        let parts = &mut self.split.parts;
        let index = parts.partition_point(|(subscriber, _)| *subscriber < owner);
        if parts
            .get(index)
            .is_none_or(|(subscriber, _)| *subscriber != owner)
        {
            parts.reserve_exact(1);
            parts.insert(index, (owner, empty_account(self.job)));
        }
        &mut parts[index].1
    }

    fn on_sent(&mut self, at: u64, id: &'a Text) {
        let origin = self.subscribers.origins.get(id);
        let owner = origin.and_then(|origin| {
            origin.subscriber.or_else(|| {
                let (sender, call) = origin.sender.as_ref()?;
                self.subscriber_of_call(at, sender, *call)
            })
        });
        self.owners.insert(id, owner);
        self.account(owner).record(Some(id), QueueEvent::Sent(at));
    }

    fn on_delivered(&mut self, delivery: &'a DeliveryRecord) {
        let id = &delivery.message_id;
        let owner = self.owners.get(id).copied().flatten();
        self.account(owner)
            .record(Some(id), QueueEvent::Delivered(delivery.at));
        if let Some(process) = delivery.receiver.incarnation() {
            let held_messages = self.received_by.entry(process).or_default();
            held_messages.retain(|held| held.message_id != id);
            held_messages.push(Held {
                message_id: id,
                owner,
                deleted_by: None,
            });
        }
    }

    fn on_deleted(&mut self, deletion: &'a Deletion) {
        let id = deletion.message_id.as_ref();
        let owner = id.and_then(|id| *self.owners.get(id)?);
        self.account(owner)
            .record(id, QueueEvent::Deleted(deletion.clone()));
        let held_messages = deletion
            .deleter
            .as_ref()
            .and_then(|process| self.received_by.get_mut(process));
        let mut held_messages = held_messages.into_iter().flatten();
        if let Some(held) = held_messages.find(|held| Some(held.message_id) == id) {
            held.deleted_by = Some(deletion.call);
        }
    }

    fn on_stage(&mut self, at: u64, event: &'a Event) {
        let Event::Stage {
            stage,
            incarnation,
            call,
            repeats,
            ..
        } = event
        else {
            return;
        };
        let manifest = self.evidence.manifest;
        let terminal = manifest
            .terminal
            .iter()
            .rfind(|(_, terminal)| terminal.stage == *stage);
        // Use the subscriber that the terminal state names, or else that of the call. If the job
        // has reached subscribers but this process never received it, the stage is ambiguous.
        let owner = terminal
            .and_then(|(_, terminal)| terminal.subscriber)
            .or_else(|| {
                if !self.received_by.contains_key(incarnation) && !self.split.parts.is_empty() {
                    self.split.ambiguous_entry.get_or_insert(at);
                }
                self.subscriber_of_call(at, incarnation, *call)
            });
        // The stage may belong to a subscriber, so do not record it in the shared account.
        if owner.is_none() && self.split.ambiguous_entry.is_some() {
            return;
        }
        let account = self.account(owner);
        if manifest.parked.contains(stage) && !account.is_parked() {
            account.parked_at = Some(at);
        }
        if let Some((terminal, _)) = terminal {
            // If `repeats` is true, an identical write happened earlier, and this one would
            // normally be ignored. But another subscriber may have made the earlier write, so never
            // ignore a subscriber's first terminal state.
            let repeats = *repeats && !account.terminals.is_empty();
            account.record_terminal(
                StageCall {
                    seq: at,
                    call: *call,
                    repeats,
                },
                terminal,
            );
        }
    }

    /// Returns the subscriber that `call` belongs to. This is the subscriber of a queue message
    /// that `process` received earlier.
    ///
    /// If the process received several queue messages, the first non-empty group below is used:
    ///
    /// 1. Queue messages that `call` deletes.
    /// 2. Queue messages that the process has not deleted.
    /// 3. Deleted queue messages whose subscriber has not finished the job.
    /// 4. All other queue messages.
    ///
    /// If that group has messages of different subscribers, the entry `at` is ambiguous and the
    /// result is `None`.
    fn subscriber_of_call(
        &mut self,
        at: u64,
        process: &Incarnation,
        call: CallId,
    ) -> SubscriberIndex {
        let held_messages = self.received_by.get(process)?;
        let is_open = |held: &Held<'_>| {
            let mut parts = self.split.parts.iter();
            parts.any(|(subscriber, account)| {
                Some(*subscriber) == held.owner && account.terminals.is_empty()
            })
        };
        let rank = |held: &Held<'_>| match held.deleted_by {
            Some(deleting) if deleting == call => 0,
            None => 1,
            Some(_) if is_open(held) => 2,
            Some(_) => 3,
        };
        let best_rank = held_messages.iter().map(rank).min()?;
        let mut candidates = held_messages.iter().filter(|held| rank(held) == best_rank);
        let owner = candidates.next()?.owner;
        if candidates.any(|held| held.owner != owner) {
            self.split.ambiguous_entry.get_or_insert(at);
            return None;
        }
        owner
    }

    fn finish(mut self) -> Split {
        let job = self.job;
        let has_part_in = |account: &Account, generation: usize| {
            let terminals = account.terminals.iter().map(|(at, _)| at);
            let mut seqs = account.sent.values().chain(terminals);
            seqs.any(|at| job.generation_at(*at) == generation)
        };
        for (_, account) in &mut self.split.parts {
            self.split.is_fanned_out |= has_part_in(account, job.current_generation());
            // If the job is replayed for only one subscriber, the other subscribers do not start a
            // new generation.
            let all = job.generations.iter().enumerate();
            let own_generations =
                all.filter(|(generation, _)| *generation == 0 || has_part_in(account, *generation));
            account.generations = own_generations.map(|(_, start)| *start).collect();
        }
        // Create an empty account for each subscriber that should have got the job but did not, so
        // that `message-lost` can report it.
        if !self.may_skip_subscribers() {
            let all = self.evidence.manifest.subscribers.iter().enumerate();
            for (owner, _) in all.filter(|(_, subscriber)| subscriber.every_job) {
                self.account(Some(owner));
            }
        }
        self.split
    }

    /// Returns whether it is acceptable that a subscriber never got the job. This depends on the
    /// *sender*, the process that distributes the job to the subscribers. There are two acceptable
    /// cases:
    ///
    /// - The sender finished the job itself after it had started sending to the subscribers.
    /// - The sender has not deleted its own queue message, so it can still send the job to the
    ///   remaining subscribers.
    fn may_skip_subscribers(&self) -> bool {
        let shared = &self.split.shared;
        let job = self.job;
        let parts = self.split.parts.iter();
        let sends = parts.flat_map(|(_, account)| account.sent.values());
        let first = sends
            .filter(|at| job.generation_at(**at) == job.current_generation())
            .min();
        let mut received = self.received_by.values().flatten();
        shared.is_finished() && shared.terminals.iter().any(|(at, _)| Some(at) > first)
            || received
                .any(|held| held.owner.is_none() && shared.deleted.get(held.message_id).is_none())
    }
}
