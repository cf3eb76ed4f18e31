//! Stores complete calls and their replies for `rehearse init`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use rehearsal_core::ids::{CallId, Caller, MessageName};
use rehearsal_core::normalized::NormalizedCall;
use rehearsal_preload::stacks::Position;
use rehearsal_proxy::intercept::{Call, Reply};

use super::survey::is_durable_change;

/// The calls that were made since the recording began.
pub(crate) struct Recording {
    recorded: Mutex<Option<Vec<RecordedCall>>>,
    /// Where each request ends in its connection, if that was asked for.
    positions: OnceLock<Mutex<BTreeMap<CallId, Position>>>,
}

impl Recording {
    pub(super) fn new() -> Self {
        Self {
            recorded: Mutex::default(),
            positions: OnceLock::new(),
        }
    }

    pub(crate) fn start(&self) {
        self.recorded().get_or_insert_default();
    }

    /// Forgets the calls of an earlier test.
    pub(super) fn start_over(&self) {
        self.recorded().iter_mut().for_each(Vec::clear);
    }

    pub(crate) fn start_positions(&self) {
        self.positions.get_or_init(Mutex::default);
    }

    pub(super) fn record_position(&self, call: CallId, position: Position) {
        if let Some(positions) = self.positions.get() {
            positions
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .insert(call, position);
        }
    }

    pub(crate) fn position(&self, call: CallId) -> Option<Position> {
        let positions = self.positions.get()?.lock();
        positions
            .unwrap_or_else(PoisonError::into_inner)
            .get(&call)
            .cloned()
    }

    pub(crate) fn calls(&self) -> Vec<RecordedCall> {
        self.recorded().clone().unwrap_or_default()
    }

    pub(super) fn record_call(&self, call: &Arc<Call>, normalized: &NormalizedCall) {
        let mut recorded = self.recorded();
        let Some(recorded) = recorded
            .as_mut()
            .filter(|recorded| recorded.len() < MAX_CALLS)
        else {
            return;
        };
        recorded.push(RecordedCall {
            call: Arc::clone(call),
            normalized: normalized.clone(),
            reply: None,
            durable: false,
            messages: BTreeSet::new(),
        });
    }

    pub(super) fn record_reply(&self, call: &Call, reply: &Arc<Reply>) {
        let mut recorded = self.recorded();
        let entry = recorded
            .as_mut()
            .and_then(|recorded| recorded.iter_mut().rev().find(|one| one.call.id == call.id));
        if let Some(entry) = entry {
            entry.reply = Some(Arc::clone(reply));
            entry.durable = is_durable_change(call, reply);
        }
    }

    fn recorded(&self) -> MutexGuard<'_, Option<Vec<RecordedCall>>> {
        self.recorded.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The maximum number of calls to store. This limits memory use if the system keeps making
/// background calls.
const MAX_CALLS: usize = 20_000;

/// A call with its reply.
#[derive(Clone, Debug)]
pub struct RecordedCall {
    pub call: Arc<Call>,
    pub normalized: NormalizedCall,
    pub reply: Option<Arc<Reply>>,
    /// Whether the call made a durable change.
    pub durable: bool,
    /// The messages whose IDs appear in the call, its transaction or its reply.
    pub messages: BTreeSet<MessageName>,
}

impl RecordedCall {
    pub fn caller(&self) -> &Caller {
        &self.call.caller
    }
}
