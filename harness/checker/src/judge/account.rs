//! The account of one message: everything that the history shows about it.

use rehearsal_core::ids::{CallId, Incarnation};

use crate::history::{SmallMap, Text};

/// Everything that the history shows about one message.
///
/// Every `u64` here is the sequence number of an entry. A message starts a new *generation* when it
/// is submitted and each time that it is replayed.
#[derive(Clone, Debug, Default)]
pub struct Account {
    /// The job ID, once the client has received it.
    pub(crate) job: Option<Text>,
    /// The entry at which the client learned that the message was accepted.
    pub(crate) accepted: Option<u64>,
    /// The start of each generation.
    pub(crate) series: Vec<u64>,
    /// Each hit of a terminal stage, with the name of the terminal state.
    pub ends: Vec<(u64, String)>,
    /// The calls that reached a terminal stage.
    pub(crate) ended_at: Vec<CallId>,
    /// The entry at which each queue message was sent, by the queue's message ID.
    pub sent: SmallMap<u64>,
    /// The entry at which each queue message was deleted, by the queue's message ID.
    pub(crate) deleted: SmallMap<u64>,
    pub delivered: Vec<u64>,
    pub deletions: Vec<Deletion>,
    /// The entry at which the message was parked (`parked` in the manifest).
    pub(crate) rests: Option<u64>,
    /// The writes that external services performed for the message.
    pub writes: Vec<u64>,
    /// The writes that external services skipped because of their idempotency key.
    pub repetitions: Vec<u64>,
}

/// The deletion of a queue message by its receiver.
#[derive(Clone, Debug)]
pub struct Deletion {
    /// The entry of the queue's reply.
    pub(crate) at: u64,
    /// The entry at which the call started.
    pub(crate) began: u64,
    pub(crate) call: CallId,
    /// The queue's message ID, if the delivery was observed.
    pub(crate) copy: Option<Text>,
    /// The process that made the call, or `None` if the harness did.
    pub by: Option<Incarnation>,
}

#[derive(Clone, Debug)]
pub(super) enum Happened {
    Sent(u64),
    Delivered(u64),
    Deleted(Deletion),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Write {
    Performed,
    Repeated,
}

impl Account {
    /// Returns the zero-based generation that an entry belongs to.
    pub(crate) fn series_at(&self, seq: u64) -> usize {
        self.series
            .iter()
            .filter(|start| **start <= seq)
            .count()
            .saturating_sub(1)
    }

    /// Returns the terminal states that were reached in one generation.
    pub(crate) fn ends_in(&self, series: usize) -> Vec<&(u64, String)> {
        self.ends
            .iter()
            .filter(|(seq, _)| self.series_at(*seq) == series)
            .collect()
    }

    /// Returns whether the message was accepted and is neither finished nor parked in its current
    /// generation.
    pub fn is_unsettled(&self) -> bool {
        self.accepted.is_some() && !self.is_finished() && !self.is_resting()
    }

    /// Returns whether the message is parked in its current generation.
    pub(crate) fn is_resting(&self) -> bool {
        self.rests.is_some_and(|seq| self.is_latest(seq))
    }

    /// Returns whether the message was sent to a queue in its current generation.
    pub fn is_sent(&self) -> bool {
        self.sent.values().any(|seq| self.is_latest(*seq))
    }

    /// Returns whether the message reached a terminal state in its current generation.
    pub(crate) fn is_finished(&self) -> bool {
        self.ends.iter().any(|(seq, _)| self.is_latest(*seq))
    }

    pub(super) fn latest(&self) -> usize {
        self.series.len().saturating_sub(1)
    }

    fn is_latest(&self, seq: u64) -> bool {
        self.series_at(seq) == self.latest()
    }

    /// Returns the IDs of the queue messages that were sent and not deleted.
    pub fn left(&self) -> Vec<&Text> {
        self.sent
            .keys()
            .filter(|copy| self.deleted.get(*copy).is_none())
            .collect()
    }

    /// Records a queue event. It keeps the lists sorted, because an event can be attributed late.
    pub(super) fn enter(&mut self, copy: Option<&Text>, happened: Happened) {
        match happened {
            Happened::Sent(seq) => {
                self.took(copy, seq);
            }
            Happened::Delivered(seq) => {
                self.took(copy, seq);
                if let Some(copy) = copy
                    && self.deleted.get(copy).is_some_and(|at| *at < seq)
                {
                    self.deleted.remove(copy);
                }
                let place = self.delivered.partition_point(|at| *at < seq);
                self.delivered.insert(place, seq);
            }
            Happened::Deleted(deletion) => {
                if let Some(copy) = &deletion.copy {
                    self.deleted.insert(copy, deletion.at);
                }
                let place = self.deletions.partition_point(|one| one.at < deletion.at);
                self.deletions.reserve_exact(1);
                self.deletions.insert(place, deletion);
            }
        }
    }

    fn took(&mut self, copy: Option<&Text>, seq: u64) {
        if let Some(copy) = copy.filter(|copy| self.sent.get(*copy).is_none()) {
            self.sent.insert(copy, seq);
        }
    }

    pub(super) fn enter_end(&mut self, (seq, call): (u64, CallId), end: &str, repeats: bool) {
        if !repeats {
            self.ends.reserve_exact(1);
            self.ends.push((seq, end.to_owned()));
        }
        self.ended_at.push(call);
    }

    pub(super) fn enter_write(&mut self, seq: u64, what: Write) {
        let writes = match what {
            Write::Performed => &mut self.writes,
            Write::Repeated => &mut self.repetitions,
        };
        let place = writes.partition_point(|at| *at < seq);
        writes.insert(place, seq);
    }
}
