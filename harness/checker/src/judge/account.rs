//! An account: everything that the history proves about one message.

use rehearsal_core::ids::{CallId, Incarnation};

use crate::history::{SmallMap, Text};

/// What the history proves about one message.
#[derive(Clone, Debug, Default)]
pub struct Account {
    /// Its job id, once the client knew it.
    pub(crate) job: Option<Text>,
    /// Where its client learned that it was accepted.
    pub(crate) accepted: Option<u64>,
    /// Where each series begins: at its submission, and at every replay.
    pub(crate) series: Vec<u64>,
    /// Terminal passages: where, and which end (`terminal` in the manifest).
    pub ends: Vec<(u64, String)>,
    /// The calls at which it had an end.
    pub(crate) ended_at: Vec<CallId>,
    /// Copies that a queue took, by `MessageId`, and where.
    pub sent: SmallMap<u64>,
    /// Copies that were deleted, and where.
    pub(crate) deleted: SmallMap<u64>,
    /// Its deliveries.
    pub delivered: Vec<u64>,
    /// Deletions by its receivers.
    pub deletions: Vec<Deletion>,
    /// Where it came to rest outside of all queues (`resting` in the manifest).
    pub(crate) rests: Option<u64>,
    /// Writes that an outside service performed for it.
    pub writes: Vec<u64>,
    /// Writes for it that were answered and not performed, because of their idempotency key.
    pub repetitions: Vec<u64>,
}

/// A deletion by a receiver.
#[derive(Clone, Debug)]
pub struct Deletion {
    /// Where the queue's answer stands.
    pub(crate) at: u64,
    /// Where the call began.
    pub(crate) began: u64,
    pub(crate) call: CallId,
    /// The copy, if its delivery was witnessed.
    pub(crate) copy: Option<Text>,
    /// Who asked for it; none: no process of the system.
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
    /// Which series a place in the history belongs to, from 0.
    pub(crate) fn series_at(&self, seq: u64) -> usize {
        self.series
            .iter()
            .filter(|start| **start <= seq)
            .count()
            .saturating_sub(1)
    }

    /// The terminal passages of one series.
    pub(crate) fn ends_in(&self, series: usize) -> Vec<&(u64, String)> {
        self.ends
            .iter()
            .filter(|(seq, _)| self.series_at(*seq) == series)
            .collect()
    }

    /// Whether it was accepted and has, in its present series, neither an end nor a place
    /// to rest.
    pub fn is_unsettled(&self) -> bool {
        self.accepted.is_some() && !self.is_finished() && !self.is_resting()
    }

    /// Whether it came to rest in its present series.
    pub(crate) fn is_resting(&self) -> bool {
        self.rests.is_some_and(|seq| self.is_latest(seq))
    }

    /// Whether a queue took a copy of it in its present series.
    pub fn is_sent(&self) -> bool {
        self.sent.values().any(|seq| self.is_latest(*seq))
    }

    /// Whether it has an end in its present series.
    pub(crate) fn is_finished(&self) -> bool {
        self.ends.iter().any(|(seq, _)| self.is_latest(*seq))
    }

    pub(super) fn latest(&self) -> usize {
        self.series.len().saturating_sub(1)
    }

    fn is_latest(&self, seq: u64) -> bool {
        self.series_at(seq) == self.latest()
    }

    /// Copies that a queue took and that nobody deleted.
    pub fn left(&self) -> Vec<&Text> {
        self.sent
            .keys()
            .filter(|copy| self.deleted.get(*copy).is_none())
            .collect()
    }

    /// Enters what happened to a copy, at its place: it may have become known late.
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
