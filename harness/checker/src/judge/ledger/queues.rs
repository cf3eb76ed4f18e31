//! Calls to queues, for what their answers tell of later.

use std::collections::BTreeMap;

use rehearsal_core::ids::{CallId, DependencyName};
use rehearsal_manifest::{Manifest, Recognise};
use rehearsal_proxy::checkpoint;
use rustc_hash::FxHashMap;

#[derive(Clone, Debug, Default)]
pub(super) struct QueueCalls {
    /// Where each began. They come nearly in order, and are asked for soon after.
    calls: BTreeMap<CallId, (u64, Wire)>,
    wires: FxHashMap<DependencyName, Wire>,
}

/// What a manifest says of a dependency.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wire {
    NoQueues,
    Queues,
    /// Queues in whose messages `recognise` names places: each value there means a job.
    Placed,
}

impl Wire {
    fn of(manifest: &Manifest, dependency: &DependencyName) -> Self {
        let has_queues = match manifest.dependencies.get(dependency) {
            Some(known) => !known.config.queues().is_empty(),
            None => dependency.as_str() != checkpoint::DEPENDENCY,
        };
        match manifest.messages.recognise.get(dependency) {
            _ if !has_queues => Self::NoQueues,
            Some(Recognise::Places(_)) => Self::Placed,
            _ => Self::Queues,
        }
    }
}

impl QueueCalls {
    pub(super) fn enter(
        &mut self,
        manifest: &Manifest,
        to: &DependencyName,
        call: CallId,
        at: u64,
    ) {
        let wire = self.wires.get(to).copied().unwrap_or_else(|| {
            let wire = Wire::of(manifest, to);
            self.wires.insert(to.clone(), wire);
            wire
        });
        if wire != Wire::NoQueues {
            self.calls.insert(call, (at, wire));
        }
    }

    pub(super) fn began(&self, call: CallId) -> Option<u64> {
        self.calls.get(&call).map(|(at, _)| *at)
    }

    pub(super) fn is_placed(&self, call: CallId) -> bool {
        matches!(self.calls.get(&call), Some((_, Wire::Placed)))
    }
}
