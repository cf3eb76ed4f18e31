//! Defines [`Account`], which collects the sends, deliveries, deletions, external writes and
//! terminal states of one message.

use rehearsal_core::ids::{CallId, Incarnation};

use crate::history::{SmallMap, Text};

/// Everything that the history shows about one message.
///
/// Every `u64` here is the sequence number of a history entry. A *generation* is one run of the
/// message's job. The first generation starts at submission, and each replay starts another.
#[derive(Clone, Debug, Default)]
pub struct Account {
    /// The job ID, once the client has received it.
    pub(crate) job: Option<Text>,
    /// The entry at which the client learned that the message was accepted.
    pub(crate) accepted: Option<u64>,
    /// The entry at which each generation started.
    pub(crate) generations: Vec<u64>,
    /// The entries at which the message reached a terminal state, each with the name of that state.
    pub terminals: Vec<(u64, String)>,
    /// The calls with which the message reached a terminal state.
    pub(crate) terminal_calls: Vec<CallId>,
    /// The entry at which each queue message was sent. The key is the ID of the queue message.
    pub sent: SmallMap<u64>,
    /// The entry at which each queue message was deleted. The key is the ID of the queue message.
    pub(crate) deleted: SmallMap<u64>,
    pub delivered: Vec<u64>,
    pub deletions: Vec<Deletion>,
    /// The entry at which the message reached one of the stages that the manifest lists under
    /// `parked`.
    pub(crate) parked_at: Option<u64>,
    /// The writes that external services performed for the message.
    pub writes: Vec<u64>,
    /// The writes that external services skipped because the idempotency key had been used before.
    pub deduplicated_writes: Vec<u64>,
}

/// The deletion of a queue message by its receiver.
#[derive(Clone, Debug)]
pub struct Deletion {
    /// The entry that records the queue's reply.
    pub(crate) at: u64,
    /// The entry at which the delete call started.
    pub(crate) started_at: u64,
    pub(crate) call: CallId,
    /// The ID of the deleted queue message, or `None` if the harness did not see its delivery.
    pub(crate) message_id: Option<Text>,
    /// The process that deleted the queue message, or `None` if the harness deleted it.
    pub deleter: Option<Incarnation>,
}

#[derive(Clone, Debug)]
pub(super) enum QueueEvent {
    Sent(u64),
    Delivered(u64),
    Deleted(Deletion),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WriteOutcome {
    Performed,
    Deduplicated,
}

/// A call that has reached a stage.
#[derive(Clone, Copy)]
pub(super) struct StageCall {
    pub(super) seq: u64,
    pub(super) call: CallId,
    /// Whether the call only repeated an idempotent write, so that the job does not finish again.
    pub(super) repeats: bool,
}

impl Account {
    /// Returns the zero-based generation that contains the entry `seq`.
    pub(crate) fn generation_at(&self, seq: u64) -> usize {
        self.generations
            .iter()
            .filter(|start| **start <= seq)
            .count()
            .saturating_sub(1)
    }

    /// Returns the terminal states that were reached in one generation.
    pub(crate) fn terminals_in(&self, generation: usize) -> Vec<&(u64, String)> {
        self.terminals
            .iter()
            .filter(|(seq, _)| self.generation_at(*seq) == generation)
            .collect()
    }

    /// Returns whether the message was accepted but is not finished or parked yet. Only the current
    /// generation counts.
    pub fn is_unsettled(&self) -> bool {
        self.accepted.is_some() && !self.is_finished() && !self.is_parked()
    }

    /// Returns whether the message is parked in its current generation.
    pub(crate) fn is_parked(&self) -> bool {
        self.parked_at.is_some_and(|seq| self.is_current(seq))
    }

    /// Returns whether the message was sent to a queue in its current generation.
    pub fn is_sent(&self) -> bool {
        self.sent.values().any(|seq| self.is_current(*seq))
    }

    /// Returns whether the message reached a terminal state in its current generation.
    pub(crate) fn is_finished(&self) -> bool {
        self.terminals.iter().any(|(seq, _)| self.is_current(*seq))
    }

    pub(super) fn current_generation(&self) -> usize {
        self.generations.len().saturating_sub(1)
    }

    fn is_current(&self, seq: u64) -> bool {
        self.generation_at(seq) == self.current_generation()
    }

    /// Returns the IDs of the queue messages that were sent and not deleted.
    pub fn undeleted(&self) -> Vec<&Text> {
        self.sent
            .keys()
            .filter(|message_id| self.deleted.get(*message_id).is_none())
            .collect()
    }

    /// Records a send, delivery or deletion. Events can be recorded out of order, because the
    /// harness may need some time to learn which message an event belongs to. This method keeps
    /// `delivered` and `deletions` sorted by sequence number.
    pub(super) fn record(&mut self, message_id: Option<&Text>, event: QueueEvent) {
        match event {
            QueueEvent::Sent(seq) => {
                self.record_sent(message_id, seq);
            }
            QueueEvent::Delivered(seq) => {
                self.record_sent(message_id, seq);
                // A delivery after a deletion shows that the queue still has the message.
                if let Some(message_id) = message_id
                    && self.deleted.get(message_id).is_some_and(|at| *at < seq)
                {
                    self.deleted.remove(message_id);
                }
                let index = self.delivered.partition_point(|at| *at < seq);
                self.delivered.insert(index, seq);
            }
            QueueEvent::Deleted(deletion) => {
                if let Some(message_id) = &deletion.message_id {
                    self.deleted.insert(message_id, deletion.at);
                }
                let index = self
                    .deletions
                    .partition_point(|other| other.at < deletion.at);
                self.deletions.reserve_exact(1);
                self.deletions.insert(index, deletion);
            }
        }
    }

    fn record_sent(&mut self, message_id: Option<&Text>, seq: u64) {
        if let Some(message_id) =
            message_id.filter(|message_id| self.sent.get(*message_id).is_none())
        {
            self.sent.insert(message_id, seq);
        }
    }

    /// Records that a call reached a terminal state.
    pub(super) fn record_terminal(
        &mut self,
        StageCall { seq, call, repeats }: StageCall,
        terminal: &str,
    ) {
        if !repeats {
            self.terminals.reserve_exact(1);
            self.terminals.push((seq, terminal.to_owned()));
        }
        self.terminal_calls.push(call);
    }

    pub(super) fn record_write(&mut self, seq: u64, outcome: WriteOutcome) {
        let writes = match outcome {
            WriteOutcome::Performed => &mut self.writes,
            WriteOutcome::Deduplicated => &mut self.deduplicated_writes,
        };
        let index = writes.partition_point(|at| *at < seq);
        writes.insert(index, seq);
    }
}
