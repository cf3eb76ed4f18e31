//! Stores complete calls and their replies for `rehearse record`.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rehearsal_core::ids::Author;
use rehearsal_core::shape::Shape;
use rehearsal_proxy::tap::{Call, Reply};

use super::survey::changes;

/// The calls that were made since the recording began.
pub(crate) struct Recording {
    recorded: Mutex<Option<Vec<Passed>>>,
}

impl Recording {
    pub(super) fn new() -> Self {
        Self {
            recorded: Mutex::default(),
        }
    }

    pub(crate) fn begin_recording(&self) {
        self.recorded().get_or_insert_default();
    }

    pub(crate) fn recording(&self) -> Vec<Passed> {
        self.recorded().clone().unwrap_or_default()
    }

    pub(super) fn keep_call(&self, call: &Arc<Call>, shape: &Shape) {
        let mut recorded = self.recorded();
        let Some(recorded) = recorded
            .as_mut()
            .filter(|recorded| recorded.len() < MAX_CALLS)
        else {
            return;
        };
        recorded.push(Passed {
            call: Arc::clone(call),
            shape: shape.clone(),
            reply: None,
            durable: false,
        });
    }

    pub(super) fn keep_reply(&self, call: &Call, reply: &Arc<Reply>) {
        let mut recorded = self.recorded();
        let own = recorded
            .as_mut()
            .and_then(|recorded| recorded.iter_mut().rev().find(|one| one.call.id == call.id));
        if let Some(own) = own {
            own.reply = Some(Arc::clone(reply));
            own.durable = changes(call, reply);
        }
    }

    fn recorded(&self) -> MutexGuard<'_, Option<Vec<Passed>>> {
        self.recorded.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Limits memory use for a system whose timers never stop.
const MAX_CALLS: usize = 20_000;

/// A call with its reply.
#[derive(Clone, Debug)]
pub struct Passed {
    pub call: Arc<Call>,
    pub shape: Shape,
    pub reply: Option<Arc<Reply>>,
    /// Whether the call made a durable change.
    pub durable: bool,
}

impl Passed {
    pub fn author(&self) -> &Author {
        &self.call.author
    }
}
