//! What the ledger keeps where the manifest names subscribers, and nowhere else: where each copy
//! came from, and the account of each job divided among them.

use indexmap::IndexMap;
use rehearsal_core::ids::{CallId, DependencyName, Incarnation, MessageName};
use rehearsal_manifest::Manifest;
use rustc_hash::{FxBuildHasher, FxHashMap, FxHashSet};

use super::dividing::{Division, divide};
use super::queues::QueueCalls;
use crate::history::{Entry, Event, Text};
use crate::judge::{Account, Evidence, Share};
use crate::model::Deliveries;

#[derive(Clone, Debug, Default)]
pub(super) struct Subscribers {
    /// Their names, as the manifest has them in order.
    names: Vec<String>,
    /// Whose each queue is, by its name at the server.
    queues: FxHashMap<(Option<DependencyName>, Text), Option<usize>>,
    /// By copy.
    pub(super) origins: FxHashMap<Text, Origin>,
    /// Where each job passed an end or came to rest.
    pub(super) passages: FxHashMap<MessageName, Vec<u64>>,
    /// Jobs whose account has changed since it was divided.
    changed: FxHashSet<MessageName>,
    /// The jobs of which a subscriber has something.
    divided: FxHashMap<MessageName, Division>,
}

/// Where a copy came from.
#[derive(Clone, Debug, Default)]
pub(super) struct Origin {
    /// The subscriber in whose queue it was first.
    pub(super) subscriber: Option<usize>,
    pub(super) sender: Option<(Incarnation, CallId)>,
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
