//! Chooses partitions, so that chance does not decide whether two jobs can run at once.

use std::collections::BTreeMap;

use bytes::Bytes;
use rehearsal_core::ids::Caller;

use crate::records::Record;

/// The partitions of one topic.
#[derive(Default)]
pub(crate) struct Partitioner {
    count: i32,
    previous: Option<i32>,
    keys: BTreeMap<Bytes, i32>,
    /// The process that has last fetched from each partition.
    consumers: BTreeMap<i32, Caller>,
}

impl Partitioner {
    /// Sets the number of partitions, and returns the previous one.
    pub(crate) fn set_count(&mut self, count: i32) -> i32 {
        std::mem::replace(&mut self.count, count)
    }

    pub(crate) fn set_consumer(&mut self, partition: i32, consumer: &Caller) {
        self.consumers.insert(partition, consumer.clone());
    }

    /// Returns the partition for a batch. A known key keeps its partition, and any other batch goes
    /// to another process than the one before it.
    pub(crate) fn spread(&mut self, batch: &[Record]) -> i32 {
        let keys = batch.iter().filter_map(|record| record.key.clone());
        let known = keys.clone().find_map(|key| self.keys.get(&key).copied());
        let partition = known.or_else(|| self.next()).unwrap_or(0);
        self.keys.extend(keys.map(|key| (key, partition)));
        self.previous = Some(partition);
        partition
    }

    fn next(&self) -> Option<i32> {
        let previous = self.previous?;
        let others = (1..self.count).map(|distance| (previous + distance) % self.count);
        others.min_by_key(|other| self.consumers.get(other) == self.consumers.get(&previous))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spread(topic: &mut Partitioner, key: &'static str) -> i32 {
        topic.spread(&[Record {
            key: Some(key.into()),
            ..Record::default()
        }])
    }

    #[test]
    fn only_equal_keys_share_a_partition() {
        let mut topic = Partitioner::default();
        topic.set_count(2);
        assert_eq!(
            ["a", "a", "b", "a"].map(|key| spread(&mut topic, key)),
            [0, 0, 1, 0]
        );
    }

    #[test]
    fn partitions_of_the_same_consumer_are_passed_over() {
        let mut topic = Partitioner::default();
        topic.set_count(3);
        topic.set_consumer(0, &Caller::Client);
        topic.set_consumer(1, &Caller::Client);
        assert_eq!(["a", "b"].map(|key| spread(&mut topic, key)), [0, 2]);
    }
}
