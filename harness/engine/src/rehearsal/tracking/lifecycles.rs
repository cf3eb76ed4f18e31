//! The state of each process that has not exited yet.

use std::collections::BTreeMap;
use std::sync::Arc;

use rehearsal_core::ids::Incarnation;
use rehearsal_proxy::tap::Gate;

/// The state of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lifecycle {
    Running,
    Stopped,
    Ending,
}

/// The live processes, each with the gate that controls all its connections.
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
        self.0.get(incarnation).map(|(life, _)| *life)
    }

    /// Changes the state of a process. Does nothing if it has exited.
    pub(crate) fn set(&mut self, incarnation: &Incarnation, life: Lifecycle) {
        if let Some((current, _)) = self.0.get_mut(incarnation) {
            *current = life;
        }
    }

    /// Marks a process as exiting and closes its gate, so that none of its traffic gets through.
    pub(crate) fn shut(&mut self, incarnation: &Incarnation) {
        if let Some((life, gate)) = self.0.get_mut(incarnation) {
            *life = Lifecycle::Ending;
            gate.shut();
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
    pub(crate) fn in_state(&self, wanted: Lifecycle) -> impl Iterator<Item = &Incarnation> {
        self.0
            .iter()
            .filter(move |(_, (life, _))| *life == wanted)
            .map(|(incarnation, _)| incarnation)
    }
}
