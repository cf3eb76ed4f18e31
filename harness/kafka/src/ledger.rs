//! The records of one rehearsal, and how far each group has come with them.
//!
//! Every write passes through the proxy, and the ledger changes only after the broker has confirmed
//! it. So the harness can read the state at any time without asking the broker.
//!
//! A *queue* of the manifest is a topic as one group, or a consumer without a group, reads it. A
//! record is stored once, and becomes one *message* in each queue that can see it.

use std::collections::{BTreeMap, BTreeSet};

use indexmap::IndexMap;
use rehearsal_core::ids::Caller;
use rehearsal_core::state::{self, Store, StoreKind};
use rehearsal_manifest::protocol::kafka::KafkaQueue;
use rehearsal_proxy::call::{Item, QueueEffect};
use rehearsal_proxy::dependency::QueueCounts;

use crate::records::{Partition, Record};

/// A record as one queue has it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct MessageId {
    pub(crate) queue: String,
    pub(crate) partition: Partition,
    pub(crate) offset: i64,
}

impl std::fmt::Display for MessageId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{}[{}]@{}",
            self.queue, self.partition.index, self.offset
        )
    }
}

/// A group's statement that it has finished all records before `offset`.
#[derive(Clone, Debug)]
pub(crate) struct Commit {
    pub(crate) group: String,
    pub(crate) partition: Partition,
    pub(crate) offset: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Visibility {
    Committed,
    /// The transaction with this ID is still open.
    Pending(String),
    Aborted,
}

struct Entry {
    record: Record,
    visibility: Visibility,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Progress {
    #[default]
    Waiting,
    /// The reply with the record has not reached its consumer yet.
    Sending,
    /// The consumer has received the record, and has not tried to commit it.
    Held,
    /// Its consumer has tried to commit it. kafkajs repeats a failed commit only with the next
    /// record, so this counts as finished for as long as that consumer keeps the partition.
    Processed,
    Finished,
}

struct Message {
    item: Item,
    progress: Progress,
    /// The consumer of each delivery.
    consumers: Vec<Caller>,
}

impl Message {
    /// Identifies the latest delivery. For example, `orders[0]@7#2` is the second delivery of
    /// offset 7 in partition 0 of the queue `orders`.
    fn receipt(&self) -> String {
        format!("{}#{}", self.item.message_id, self.consumers.len())
    }

    fn owner(&self) -> Option<&Caller> {
        self.consumers
            .last()
            .filter(|_| !matches!(self.progress, Progress::Waiting | Progress::Finished))
    }

    fn is_unfinished(&self) -> bool {
        !matches!(self.progress, Progress::Processed | Progress::Finished)
    }

    fn finish(&mut self) -> QueueEffect {
        self.progress = Progress::Finished;
        QueueEffect::Deleted(self.item.clone(), self.receipt())
    }
}

/// The consumer that has a delivery.
pub(crate) struct Owner {
    pub(crate) caller: Caller,
    pub(crate) group: String,
    pub(crate) has_received: bool,
}

pub(crate) struct Ledger {
    queues: IndexMap<String, KafkaQueue>,
    logs: BTreeMap<Partition, BTreeMap<i64, Entry>>,
    messages: BTreeMap<MessageId, Message>,
    /// The groups and partitions that have a committed offset.
    positioned: BTreeSet<(String, Partition)>,
    /// The commits of each open transaction.
    pending_commits: BTreeMap<String, Vec<Commit>>,
}

impl Ledger {
    pub(crate) fn new(queues: IndexMap<String, KafkaQueue>) -> Self {
        Self {
            queues,
            logs: BTreeMap::new(),
            messages: BTreeMap::new(),
            positioned: BTreeSet::new(),
            pending_commits: BTreeMap::new(),
        }
    }

    /// Adds a record that the broker has stored. An idempotent retry gets the offset of the first
    /// attempt, and so has no effect.
    pub(crate) fn append(
        &mut self,
        partition: &Partition,
        offset: i64,
        record: Record,
        transaction: Option<&str>,
    ) -> Vec<QueueEffect> {
        let visibility = transaction.map_or(Visibility::Committed, |id| {
            Visibility::Pending(id.to_owned())
        });
        let log = self.logs.entry(partition.clone()).or_default();
        log.entry(offset).or_insert(Entry { record, visibility });
        self.publish(partition, offset)
    }

    /// Adds a record to each queue that can see it.
    fn publish(&mut self, partition: &Partition, offset: i64) -> Vec<QueueEffect> {
        let is_committed = self.logs[partition][&offset].visibility == Visibility::Committed;
        let ids: Vec<_> = self
            .queues
            .iter()
            .filter(|(_, queue)| {
                queue.topic == partition.topic && (is_committed || queue.reads_uncommitted)
            })
            .map(|(queue, _)| MessageId {
                queue: queue.clone(),
                partition: partition.clone(),
                offset,
            })
            .collect();
        ids.iter().filter_map(|id| self.enqueue(id)).collect()
    }

    fn enqueue(&mut self, id: &MessageId) -> Option<QueueEffect> {
        if self.messages.contains_key(id) {
            return None;
        }
        let item = self.record(id).to_item(&id.queue, id.to_string());
        let message = Message {
            item: item.clone(),
            progress: Progress::Waiting,
            consumers: Vec::new(),
        };
        self.messages.insert(id.clone(), message);
        Some(QueueEffect::Sent(item))
    }

    fn record(&self, id: &MessageId) -> &Record {
        &self.logs[&id.partition][&id.offset].record
    }

    pub(crate) fn is_aborted(&self, partition: &Partition, offset: i64) -> bool {
        let entry = self.logs.get(partition).and_then(|log| log.get(&offset));
        entry.is_some_and(|entry| entry.visibility == Visibility::Aborted)
    }

    /// Returns whether a fetch from `offset` must find a record.
    pub(crate) fn has_records(
        &self,
        partition: &Partition,
        offset: i64,
        reads_uncommitted: bool,
    ) -> bool {
        let log = self.logs.get(partition).into_iter().flatten();
        // An open transaction also hides the records of other producers after it.
        log.take_while(|(_, entry)| {
            reads_uncommitted || !matches!(entry.visibility, Visibility::Pending(_))
        })
        .any(|(at, entry)| {
            *at >= offset && (reads_uncommitted || entry.visibility == Visibility::Committed)
        })
    }

    /// Records that a fetch has returned a record. Call [`Self::end_sending`] next.
    pub(crate) fn deliver(
        &mut self,
        id: &MessageId,
        record: Record,
        consumer: &Caller,
    ) -> Vec<QueueEffect> {
        // The record is new if the broker has crashed before it answered the producer. The message
        // is new if this consumer reads uncommitted records.
        let mut effects = self.append(&id.partition, id.offset, record, None);
        effects.extend(self.enqueue(id));
        let message = self.messages.get_mut(id).expect("the message was enqueued");
        message.consumers.push(consumer.clone());
        effects.push(QueueEffect::Delivered(
            message.item.clone(),
            message.receipt(),
        ));
        // No commit follows without a group, or after a seek to before the committed offset.
        if self.queues[&id.queue].group.is_none() || message.progress == Progress::Finished {
            effects.push(message.finish());
        } else {
            message.progress = Progress::Sending;
        }
        effects
    }

    pub(crate) fn end_sending(&mut self, id: &MessageId, has_arrived: bool) {
        if let Some(message) = self
            .messages
            .get_mut(id)
            .filter(|message| message.progress == Progress::Sending)
        {
            message.progress = if has_arrived {
                Progress::Held
            } else {
                Progress::Waiting
            };
        }
    }

    /// Drops the messages that `consumer` has passed over by fetching from `position`. A consumer
    /// without a committed offset does that if its `auto.offset.reset` is `latest`.
    pub(crate) fn skip_to(&mut self, position: &MessageId, consumer: &Caller) {
        let group = self.queues[&position.queue].group.clone();
        if position.offset <= 0
            || group.is_some_and(|group| {
                self.positioned
                    .contains(&(group, position.partition.clone()))
            })
        {
            return;
        }
        let first = MessageId {
            offset: 0,
            ..position.clone()
        };
        for (_, message) in self.messages.range_mut(&first..position) {
            if message.progress == Progress::Waiting && !message.consumers.contains(consumer) {
                message.progress = Progress::Finished;
            }
        }
    }

    fn of_group<'a>(
        &'a mut self,
        group: &'a str,
    ) -> impl Iterator<Item = (&'a MessageId, &'a mut Message)> {
        let queues = &self.queues;
        self.messages
            .iter_mut()
            .filter(move |(id, _)| queues[&id.queue].group.as_deref() == Some(group))
    }

    /// Returns the group's messages before the offset of `commit` that are not `Finished` yet.
    fn covered_by<'a>(&'a mut self, commit: &'a Commit) -> impl Iterator<Item = &'a mut Message> {
        self.of_group(&commit.group)
            .filter(|(id, message)| {
                id.partition == commit.partition
                    && id.offset < commit.offset
                    && message.progress != Progress::Finished
            })
            .map(|(_, message)| message)
    }

    /// Returns the messages that `commit` would finish.
    pub(crate) fn preview(&mut self, commit: &Commit) -> Vec<Item> {
        self.covered_by(commit)
            .map(|message| message.item.clone())
            .collect()
    }

    /// Records that `consumer` has sent `commit`, which may yet fail.
    pub(crate) fn attempt(&mut self, commit: &Commit, consumer: &Caller) {
        for message in self
            .covered_by(commit)
            .filter(|message| message.owner() == Some(consumer))
        {
            message.progress = Progress::Processed;
        }
    }

    pub(crate) fn commit(&mut self, commit: &Commit) -> Vec<QueueEffect> {
        self.positioned
            .insert((commit.group.clone(), commit.partition.clone()));
        // A lower offset brings records back, but only for the next owner of the partition.
        for (id, message) in self.of_group(&commit.group) {
            if id.partition == commit.partition
                && id.offset >= commit.offset
                && message.progress == Progress::Finished
            {
                message.progress = Progress::Processed;
            }
        }
        self.covered_by(commit).map(Message::finish).collect()
    }

    pub(crate) fn commit_in(&mut self, transaction: &str, commit: Commit) {
        self.pending_commits
            .entry(transaction.to_owned())
            .or_default()
            .push(commit);
    }

    /// Returns the records that `transaction` has written, and the messages that it would finish.
    pub(crate) fn preview_transaction(&mut self, transaction: &str) -> Vec<Item> {
        let commits = self
            .pending_commits
            .get(transaction)
            .cloned()
            .unwrap_or_default();
        let mut items: Vec<Item> = commits
            .iter()
            .flat_map(|commit| self.preview(commit))
            .collect();
        let pending = Visibility::Pending(transaction.to_owned());
        for (partition, log) in &self.logs {
            let written = log.values().filter(|entry| entry.visibility == pending);
            items
                .extend(written.map(|entry| entry.record.to_item(&partition.topic, String::new())));
        }
        items
    }

    pub(crate) fn end_transaction(
        &mut self,
        transaction: &str,
        is_commit: bool,
    ) -> Vec<QueueEffect> {
        let pending = Visibility::Pending(transaction.to_owned());
        let mut written = Vec::new();
        for (partition, log) in &mut self.logs {
            for (offset, entry) in log
                .iter_mut()
                .filter(|(_, entry)| entry.visibility == pending)
            {
                entry.visibility = if is_commit {
                    Visibility::Committed
                } else {
                    Visibility::Aborted
                };
                written.push((partition.clone(), *offset));
            }
        }
        let mut effects: Vec<_> = written
            .iter()
            .flat_map(|(partition, offset)| self.publish(partition, *offset))
            .collect();
        let commits = self.pending_commits.remove(transaction).unwrap_or_default();
        if is_commit {
            effects.extend(commits.iter().flat_map(|commit| self.commit(commit)));
        }
        effects
    }

    /// Takes the uncommitted messages of `group`, or of all groups, from `consumer`. Returns their receipts.
    pub(crate) fn release(&mut self, consumer: &Caller, group: Option<&str>) -> Vec<String> {
        let mut receipts = Vec::new();
        for (id, message) in &mut self.messages {
            let is_in_group = group.is_none() || self.queues[&id.queue].group.as_deref() == group;
            if is_in_group && message.owner() == Some(consumer) {
                message.progress = Progress::Waiting;
                receipts.push(message.receipt());
            }
        }
        receipts
    }

    pub(crate) fn owner(&self, receipt: &str) -> Option<Owner> {
        let (id, message) = self
            .messages
            .iter()
            .find(|(_, message)| message.receipt() == receipt)?;
        Some(Owner {
            caller: message.owner()?.clone(),
            group: self.queues[&id.queue].group.clone()?,
            has_received: message.progress != Progress::Sending,
        })
    }

    pub(crate) fn has_work_for(&mut self, group: &str) -> bool {
        self.of_group(group)
            .any(|(_, message)| message.progress != Progress::Finished)
    }

    /// Returns whether a message that `consumer` has received would share its partition with another
    /// in production too.
    pub(crate) fn has_ordered_pair(&self, consumer: &Caller) -> bool {
        // Finished messages count, because a background commit can come while a job still runs.
        self.messages
            .iter()
            .filter(|(_, message)| message.consumers.contains(consumer))
            .any(|(received, _)| {
                self.messages
                    .keys()
                    .any(|other| self.are_ordered(received, other))
            })
    }

    /// Returns whether a group gets two messages from one partition, however the producer chooses
    /// it. That is so if the queue declares one partition, or if the records have the same key.
    fn are_ordered(&self, one: &MessageId, other: &MessageId) -> bool {
        let queue = &self.queues[&one.queue];
        let key = &self.record(one).key;
        let share_partition =
            queue.partitions == Some(1) || key.is_some() && *key == self.record(other).key;
        one != other && one.queue == other.queue && queue.group.is_some() && share_partition
    }

    /// Returns the other queues' messages for the same record as `message_id`.
    pub(crate) fn copies(&self, message_id: &str) -> Vec<&MessageId> {
        let Some(original) = self.messages.keys().find(|id| id.to_string() == message_id) else {
            return Vec::new();
        };
        let is_copy = |id: &&MessageId| {
            id.queue != original.queue
                && id.partition == original.partition
                && id.offset == original.offset
        };
        self.messages.keys().filter(is_copy).collect()
    }

    fn unfinished<'a>(
        &'a self,
        queue: &'a str,
    ) -> impl Iterator<Item = (&'a MessageId, &'a Message)> {
        self.messages
            .iter()
            .filter(move |(id, message)| id.queue == queue && message.is_unfinished())
    }

    pub(crate) fn counts(&self, queue: &str) -> QueueCounts {
        let mut counts = QueueCounts::default();
        for (_, message) in self.unfinished(queue) {
            match message.owner() {
                Some(_) => counts.in_flight += 1,
                None => counts.visible += 1,
            }
        }
        counts
    }

    /// Returns the unfinished messages of each queue, and the committed records of the other topics.
    pub(crate) fn stores(&self, dependency: &str) -> Vec<Store> {
        let mut stores: BTreeMap<&String, Vec<&Record>> = BTreeMap::new();
        for queue in self.queues.keys() {
            stores.insert(
                queue,
                self.unfinished(queue)
                    .map(|(id, _)| self.record(id))
                    .collect(),
            );
        }
        for (partition, log) in &self.logs {
            if self
                .queues
                .values()
                .all(|queue| queue.topic != partition.topic)
            {
                let committed = log
                    .values()
                    .filter(|entry| entry.visibility == Visibility::Committed);
                stores
                    .entry(&partition.topic)
                    .or_default()
                    .extend(committed.map(|entry| &entry.record));
            }
        }
        let to_store = |(name, records): (_, Vec<_>)| {
            Store::new(
                StoreKind::Queue,
                format!("{dependency}/{name}"),
                records.into_iter().map(to_state).collect(),
            )
        };
        stores.into_iter().map(to_store).collect()
    }
}

fn to_state(record: &Record) -> state::Record {
    let body = ("body", record.value.as_deref().map(state::text).into());
    let fields = match &record.key {
        Some(key) => state::Record::new([("key", state::text(key).into()), body]),
        None => state::Record::new([body]),
    };
    let headers = record.headers.iter();
    fields.with_headers(headers.map(|(name, value)| (name.clone(), state::text(value))))
}

#[cfg(test)]
mod tests {
    use super::*;

    const WORKER: Caller = Caller::Client;

    fn partition() -> Partition {
        Partition::new("payments", 0)
    }

    fn id(offset: i64) -> MessageId {
        MessageId {
            queue: "billing".into(),
            partition: partition(),
            offset,
        }
    }

    fn commit(offset: i64) -> Commit {
        Commit {
            group: "billing".into(),
            partition: partition(),
            offset,
        }
    }

    /// Returns a ledger with two groups, and with records at `offsets`.
    fn ledger(offsets: &[i64]) -> Ledger {
        let queue = |group: &str| {
            let queue = KafkaQueue {
                topic: "payments".into(),
                group: Some(group.into()),
                reads_uncommitted: group == "audit",
                ..KafkaQueue::default()
            };
            (group.to_owned(), queue)
        };
        let mut ledger = Ledger::new([queue("billing"), queue("audit")].into());
        for offset in offsets {
            ledger.append(&partition(), *offset, Record::default(), None);
        }
        ledger
    }

    #[test]
    fn commit_deletes_each_earlier_record_of_its_group_despite_gaps() {
        let mut ledger = ledger(&[0, 2, 4]);
        assert_eq!(ledger.commit(&commit(4)).len(), 2);
        assert_eq!(ledger.commit(&commit(4)), []);
        assert_eq!(ledger.counts("billing").total(), 1);
        assert_eq!(ledger.counts("audit").total(), 3);
    }

    #[test]
    fn idempotent_retry_sends_nothing() {
        assert_eq!(
            ledger(&[0]).append(&partition(), 0, Record::default(), None),
            []
        );
    }

    #[test]
    fn failed_commit_counts_only_while_its_consumer_keeps_the_partition() {
        let mut ledger = ledger(&[0]);
        ledger.deliver(&id(0), Record::default(), &WORKER);
        ledger.attempt(&commit(1), &WORKER);
        assert_eq!(ledger.counts("billing").total(), 0);
        ledger.release(&WORKER, None);
        ledger.attempt(&commit(1), &WORKER);
        assert_eq!(ledger.counts("billing").visible, 1);
    }

    #[test]
    fn lower_commit_brings_a_record_back_for_the_next_owner() {
        let mut ledger = ledger(&[0]);
        ledger.deliver(&id(0), Record::default(), &WORKER);
        ledger.commit(&commit(1));
        ledger.commit(&commit(0));
        assert_eq!(ledger.counts("billing").total(), 0);
        ledger.release(&WORKER, None);
        assert_eq!(ledger.counts("billing").visible, 1);
    }

    #[test]
    fn lost_reply_leaves_no_owner_to_evict() {
        let mut ledger = ledger(&[0]);
        ledger.deliver(&id(0), Record::default(), &WORKER);
        assert!(!ledger.owner("billing[0]@0#1").unwrap().has_received);
        ledger.end_sending(&id(0), false);
        assert!(ledger.owner("billing[0]@0#1").is_none());
    }

    #[test]
    fn transaction_takes_effect_only_at_its_commit() {
        for (is_commit, effects) in [(true, 2), (false, 0)] {
            let mut ledger = ledger(&[0]);
            ledger.append(&partition(), 1, Record::default(), Some("copy"));
            ledger.commit_in("copy", commit(1));
            assert!(!ledger.has_records(&partition(), 1, false));
            assert_eq!(ledger.end_transaction("copy", is_commit).len(), effects);
            assert_eq!(ledger.has_records(&partition(), 1, false), is_commit);
            assert_eq!(ledger.counts("audit").total(), 2);
        }
    }

    #[test]
    fn only_a_group_without_an_offset_can_pass_over_a_record() {
        for (commits, left) in [(vec![], 0), (vec![commit(0)], 1)] {
            let mut ledger = ledger(&[0]);
            for commit in commits {
                ledger.commit(&commit);
            }
            ledger.skip_to(&id(1), &WORKER);
            assert_eq!(ledger.counts("billing").total(), left);
        }
    }

    #[test]
    fn only_equal_keys_order_two_records() {
        let mut ledger = ledger(&[0, 1]);
        for (offset, key, is_ordered) in [(2, "a", false), (3, "b", false), (4, "a", true)] {
            ledger.append(
                &partition(),
                offset,
                Record {
                    key: Some(key.into()),
                    ..Record::default()
                },
                None,
            );
            ledger.deliver(&id(offset), Record::default(), &WORKER);
            assert_eq!(ledger.has_ordered_pair(&WORKER), is_ordered);
        }
    }

    #[test]
    fn order_of_other_records_does_not_bind_a_consumer() {
        let mut ledger = ledger(&[0]);
        for offset in [1, 2] {
            let record = Record {
                key: Some("a".into()),
                ..Record::default()
            };
            ledger.append(&partition(), offset, record, None);
        }
        ledger.deliver(&id(0), Record::default(), &WORKER);
        assert!(!ledger.has_ordered_pair(&WORKER));
    }
}
