//! The state of each process that has not exited yet.

use std::collections::BTreeMap;
use std::sync::Arc;

use rehearsal_core::ids::Incarnation;
use rehearsal_proxy::intercept::Gate;

/// The state of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lifecycle {
    Running,
    Suspended,
    Exiting,
}

/// The live processes. Each has a [`Gate`], which can block all its connections.
#[derive(Default)]
pub(crate) struct Lifecycles(BTreeMap<Incarnation, (Lifecycle, Arc<Gate>)>);

impl Lifecycles {
    pub(crate) fn insert(&mut self, incarnation: Incarnation, gate: Arc<Gate>) {
        self.0.insert(incarnation, (Lifecycle::Running, gate));
    }

    pub(crate) fn remove(&mut self, incarnation: &Incarnation) {
        self.0.remove(incarnation);
    }

    pub(crate) fn contains(&self, incarnation: &Incarnation) -> bool {
        self.0.contains_key(incarnation)
    }

    pub(crate) fn get(&self, incarnation: &Incarnation) -> Option<Lifecycle> {
        self.0.get(incarnation).map(|(lifecycle, _)| *lifecycle)
    }

    /// Changes the state of a process. Does nothing if the process has exited.
    pub(crate) fn set(&mut self, incarnation: &Incarnation, lifecycle: Lifecycle) {
        if let Some((current, _)) = self.0.get_mut(incarnation) {
            *current = lifecycle;
        }
    }

    /// Marks a process as exiting and closes its gate, so that none of its traffic gets through.
    pub(crate) fn close_gate(&mut self, incarnation: &Incarnation) {
        if let Some((lifecycle, gate)) = self.0.get_mut(incarnation) {
            *lifecycle = Lifecycle::Exiting;
            gate.close_now();
        }
    }

    pub(crate) fn has_open_gate(&self, incarnation: &Incarnation) -> bool {
        self.0
            .get(incarnation)
            .is_some_and(|(_, gate)| !gate.is_closed())
    }

    pub(crate) fn incarnations(&self) -> impl Iterator<Item = &Incarnation> {
        self.0.keys()
    }

    /// Returns the processes that are in the given state.
    pub(crate) fn in_state(&self, state: Lifecycle) -> impl Iterator<Item = &Incarnation> {
        self.0
            .iter()
            .filter(move |(_, (lifecycle, _))| *lifecycle == state)
            .map(|(incarnation, _)| incarnation)
    }
}
