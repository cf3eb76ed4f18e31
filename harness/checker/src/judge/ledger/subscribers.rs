//! Splits the account of each job among its subscribers. It does nothing unless the manifest
//! declares subscribers.
//!
//! A queue message belongs to the subscriber whose queue it was in, and a terminal state to the one
//! that its `subscriber` key names. Any other send, terminal state or parking belongs to the
//! subscriber whose message the caller had received. Retries, relays and dead letters therefore
//! stay with their original subscriber.

use indexmap::IndexMap;
use rehearsal_core::ids::{CallId, DependencyName, Incarnation, MessageName};
use rehearsal_manifest::Manifest;
use rustc_hash::{FxBuildHasher, FxHashMap, FxHashSet};

use super::QueueCalls;
use crate::history::{Entry, Event, Text};
use crate::judge::account::Happened;
use crate::judge::{Account, Deletion, Evidence, Share};
use crate::model::{Deliveries, DeliveryRecord};

#[derive(Clone, Debug, Default)]
pub(super) struct Subscribers {
    /// The subscriber names, in manifest order.
    names: Vec<String>,
    /// The subscriber of each queue, by the queue's name on the server.
    queues: FxHashMap<(Option<DependencyName>, Text), Option<usize>>,
    /// The origin of each queue message, by the queue's message ID.
    origins: FxHashMap<Text, Origin>,
    /// The entries at which each job reached a terminal state or was parked.
    passages: FxHashMap<MessageName, Vec<u64>>,
    /// The jobs whose account has changed since it was last split.
    changed: FxHashSet<MessageName>,
    /// The jobs that reached at least one subscriber.
    divided: FxHashMap<MessageName, Division>,
}

/// The origin of a queue message.
#[derive(Clone, Debug, Default)]
struct Origin {
    /// The first subscriber whose queue held the message.
    subscriber: Option<usize>,
    sender: Option<(Incarnation, CallId)>,
}

impl Subscribers {
    pub(super) fn begin(&mut self, manifest: &Manifest) {
        if self.names.is_empty() {
            let names = manifest.subscribers.iter().map(|it| it.name.clone());
            self.names = names.collect();
        }
    }

    pub(super) fn note_change(&mut self, message: &MessageName) {
        if !self.names.is_empty() {
            self.changed.insert(message.clone());
        }
    }

    fn of_queue(
        &mut self,
        manifest: &Manifest,
        dependency: Option<&DependencyName>,
        queue: &Text,
    ) -> Option<usize> {
        let known = self.queues.entry((dependency.cloned(), queue.clone()));
        *known.or_insert_with(|| {
            let (dependency, queue) = manifest.queue_called(dependency, queue)?;
            let named = (dependency.clone(), queue.clone());
            let mut all = manifest.subscribers.iter();
            all.position(|it| it.queues.contains(&named))
        })
    }

    pub(super) fn feed(&mut self, calls: &QueueCalls, evidence: Evidence<'_>, entry: &Entry) {
        let manifest = evidence.manifest;
        let (copy, queue, dependency, sender) = match &entry.event {
            Event::Sent {
                call,
                queue,
                message_id,
                ..
            } => match calls.began(*call).and_then(|at| evidence.at(at)) {
                Some(Event::Called {
                    author, dependency, ..
                }) => {
                    let sender = author.incarnation().map(|by| (by.clone(), *call));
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
            } if manifest.is_end(stage) || manifest.resting.contains(stage) => {
                let passages = self.passages.entry(message.clone()).or_default();
                passages.push(entry.seq);
                return;
            }
            _ => return,
        };
        let subscriber = self.of_queue(manifest, dependency, queue);
        let origin = self.origins.entry(copy.clone()).or_default();
        origin.subscriber = origin.subscriber.or(subscriber);
        origin.sender = origin.sender.take().or(sender);
    }

    pub(super) fn divide_changed(
        &mut self,
        evidence: Evidence<'_>,
        accounts: &IndexMap<MessageName, Account, FxBuildHasher>,
        deliveries: &Deliveries,
    ) {
        for message in std::mem::take(&mut self.changed) {
            match divide(evidence, self, deliveries, &message, &accounts[&message]) {
                Some(division) => self.divided.insert(message, division),
                None => self.divided.remove(&message),
            };
        }
    }

    pub(super) fn shares_in<'l>(
        &'l self,
        message: &'l MessageName,
        whole: &'l Account,
    ) -> impl Iterator<Item = Share<'l>> {
        let division = self.divided.get(message);
        let rest = Share {
            message,
            subscriber: None,
            account: division.map_or(whole, |it| &it.rest),
            is_handed_on: division.is_some_and(|it| it.is_handed_on),
        };
        let shares = division.map_or(&[][..], |it| &it.shares).iter();
        std::iter::once(rest).chain(shares.map(move |(place, account)| Share {
            message,
            subscriber: Some(&self.names[*place]),
            account,
            is_handed_on: false,
        }))
    }

    pub(super) fn unclear(&self, message: &MessageName) -> Option<u64> {
        self.divided.get(message)?.unclear
    }
}

#[derive(Clone, Debug)]
struct Division {
    /// The part of the job that belongs to no subscriber, such as the steps before the fan-out.
    rest: Account,
    is_handed_on: bool,
    /// The account of each subscriber, with the subscriber's index.
    shares: Vec<(usize, Account)>,
    /// The first entry that cannot be assigned to a subscriber.
    unclear: Option<u64>,
}

/// The index of a subscriber, or `None` for the part that belongs to no subscriber.
type Whose = Option<usize>;

enum Step<'a> {
    Taken(&'a Text),
    Deleted(&'a Deletion),
    Delivered(&'a DeliveryRecord),
    Passed(&'a Event),
}

/// A queue message that a process received.
struct Held<'a> {
    copy: &'a Text,
    whose: Whose,
    deleted_by: Option<CallId>,
}

struct Divider<'a> {
    evidence: Evidence<'a>,
    known: &'a Subscribers,
    whole: &'a Account,
    division: Division,
    copies: FxHashMap<&'a Text, Whose>,
    hands: FxHashMap<&'a Incarnation, Vec<Held<'a>>>,
}

/// Splits the account of one job. Returns `None` if the job reached no subscriber.
fn divide(
    evidence: Evidence<'_>,
    known: &Subscribers,
    deliveries: &Deliveries,
    message: &MessageName,
    whole: &Account,
) -> Option<Division> {
    let taken = whole
        .sent
        .pairs()
        .map(|(copy, at)| (*at, Step::Taken(copy)));
    let deleted = whole.deletions.iter().map(|it| (it.at, Step::Deleted(it)));
    let passages = known.passages.get(message).into_iter().flatten();
    let passages = passages.filter_map(|at| Some((*at, Step::Passed(evidence.at(*at)?))));
    let delivered = whole.delivered.iter();
    let delivered = delivered.filter_map(|at| Some((*at, Step::Delivered(deliveries.at(*at)?))));
    let mut steps: Vec<_> = taken
        .chain(deleted)
        .chain(delivered)
        .chain(passages)
        .collect();
    // The sort is stable, so a message that is first seen at its delivery is sent before it is
    // delivered.
    steps.sort_by_key(|(at, _)| *at);
    let mut divider = Divider {
        evidence,
        known,
        whole,
        division: Division {
            rest: blank(whole),
            is_handed_on: false,
            shares: Vec::new(),
            unclear: None,
        },
        copies: FxHashMap::default(),
        hands: FxHashMap::default(),
    };
    for (at, step) in steps {
        match step {
            Step::Taken(copy) => divider.taken(at, copy),
            Step::Deleted(deletion) => divider.deleted(deletion),
            Step::Delivered(delivery) => divider.delivered(delivery),
            Step::Passed(event) => divider.passed(at, event),
        }
    }
    (!divider.division.shares.is_empty()).then(|| divider.finish())
}

fn blank(whole: &Account) -> Account {
    Account {
        accepted: whole.accepted,
        series: whole.series.clone(),
        ..Account::default()
    }
}

impl<'a> Divider<'a> {
    fn account(&mut self, whose: Whose) -> &mut Account {
        let Some(whose) = whose else {
            return &mut self.division.rest;
        };
        let shares = &mut self.division.shares;
        let place = shares.partition_point(|(of, _)| *of < whose);
        if shares.get(place).is_none_or(|(of, _)| *of != whose) {
            shares.reserve_exact(1);
            shares.insert(place, (whose, blank(self.whole)));
        }
        &mut shares[place].1
    }

    fn taken(&mut self, at: u64, copy: &'a Text) {
        let origin = self.known.origins.get(copy);
        let whose = origin.and_then(|origin| {
            origin.subscriber.or_else(|| {
                let (sender, call) = origin.sender.as_ref()?;
                self.at_work_for(at, sender, *call)
            })
        });
        self.copies.insert(copy, whose);
        self.account(whose).enter(Some(copy), Happened::Sent(at));
    }

    fn delivered(&mut self, delivery: &'a DeliveryRecord) {
        let copy = &delivery.message_id;
        let whose = self.copies.get(copy).copied().flatten();
        self.account(whose)
            .enter(Some(copy), Happened::Delivered(delivery.at));
        if let Some(by) = delivery.receiver.incarnation() {
            let hand = self.hands.entry(by).or_default();
            hand.retain(|held| held.copy != copy);
            hand.push(Held {
                copy,
                whose,
                deleted_by: None,
            });
        }
    }

    fn deleted(&mut self, deletion: &'a Deletion) {
        let copy = deletion.copy.as_ref();
        let whose = copy.and_then(|copy| *self.copies.get(copy)?);
        self.account(whose)
            .enter(copy, Happened::Deleted(deletion.clone()));
        let hand = deletion.by.as_ref().and_then(|by| self.hands.get_mut(by));
        let mut hand = hand.into_iter().flatten();
        if let Some(held) = hand.find(|held| Some(held.copy) == copy) {
            held.deleted_by = Some(deletion.call);
        }
    }

    fn passed(&mut self, at: u64, event: &'a Event) {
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
        let end = manifest.terminal.iter().rfind(|(_, it)| it.stage == *stage);
        let whose = end.and_then(|(_, end)| end.subscriber).or_else(|| {
            if !self.hands.contains_key(incarnation) && !self.division.shares.is_empty() {
                self.division.unclear.get_or_insert(at);
            }
            self.at_work_for(at, incarnation, *call)
        });
        if whose.is_none() && self.division.unclear.is_some() {
            return;
        }
        let account = self.account(whose);
        if manifest.resting.contains(stage) && !account.is_resting() {
            account.rests = Some(at);
        }
        if let Some((end, _)) = end {
            // The repeated write may have been made for another subscriber, so the first one here
            // counts.
            let repeats = *repeats && !account.ends.is_empty();
            account.enter_end((at, *call), end, repeats);
        }
    }

    /// Returns the subscriber for which a process makes a call, based on the messages that it
    /// received.
    ///
    /// It prefers messages that this call deletes, then in-flight ones, then unfinished ones, and
    /// then any.
    fn at_work_for(&mut self, at: u64, by: &Incarnation, call: CallId) -> Whose {
        let hand = self.hands.get(by)?;
        let is_open = |held: &Held<'_>| {
            let mut shares = self.division.shares.iter();
            shares.any(|(of, account)| Some(*of) == held.whose && account.ends.is_empty())
        };
        let distance = |held: &Held<'_>| match held.deleted_by {
            Some(deleting) if deleting == call => 0,
            None => 1,
            Some(_) if is_open(held) => 2,
            Some(_) => 3,
        };
        let least = hand.iter().map(distance).min()?;
        let mut nearest = hand.iter().filter(|held| distance(held) == least);
        let whose = nearest.next()?.whose;
        if nearest.any(|held| held.whose != whose) {
            self.division.unclear.get_or_insert(at);
            return None;
        }
        whose
    }

    fn finish(mut self) -> Division {
        let whole = self.whole;
        let has_part_in = |account: &Account, series: usize| {
            let ends = account.ends.iter().map(|(at, _)| at);
            let mut places = account.sent.values().chain(ends);
            places.any(|at| whole.series_at(*at) == series)
        };
        for (_, account) in &mut self.division.shares {
            self.division.is_handed_on |= has_part_in(account, whole.latest());
            // A replay for one subscriber does not start a new generation for the others.
            let all = whole.series.iter().enumerate();
            let own = all.filter(|(series, _)| *series == 0 || has_part_in(account, *series));
            account.series = own.map(|(_, start)| *start).collect();
        }
        if !self.may_go_no_further() {
            let all = self.evidence.manifest.subscribers.iter().enumerate();
            for (whose, _) in all.filter(|(_, it)| it.every_job) {
                self.account(Some(whose));
            }
        }
        self.division
    }

    /// Returns whether it is acceptable that a subscriber never got the job. That is the case if
    /// the sender finished the job partway through the fan-out, or still holds its own queue
    /// message. A terminal state before the first send does not count.
    fn may_go_no_further(&self) -> bool {
        let (rest, whole) = (&self.division.rest, self.whole);
        let shares = self.division.shares.iter();
        let given = shares.flat_map(|(_, account)| account.sent.values());
        let first = given
            .filter(|at| whole.series_at(**at) == whole.latest())
            .min();
        let mut received = self.hands.values().flatten();
        rest.is_finished() && rest.ends.iter().any(|(at, _)| Some(at) > first)
            || received.any(|held| held.whose.is_none() && rest.deleted.get(held.copy).is_none())
    }
}
