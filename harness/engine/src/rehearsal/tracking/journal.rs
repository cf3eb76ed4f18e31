//! Gives access to the history and to the *model*. The model is the current state of the rehearsal,
//! computed from the history.

use std::collections::BTreeSet;
use std::sync::Arc;

use rehearsal_checker::history::{Event, History};
use rehearsal_checker::model::{Deliveries, Delivery, FaultCounts, LiveModel, Model, OpenCalls};
use rehearsal_core::ids::{Caller, FaultId, Incarnation, MessageName};
use rehearsal_manifest::Manifest;

/// Appends events to the history, and reads the model, which is updated after each event.
#[derive(Clone)]
pub(crate) struct Journal {
    history: Arc<History>,
    model: LiveModel,
}

impl Journal {
    pub(crate) fn new(manifest: Arc<Manifest>, history: Arc<History>) -> Self {
        let model = LiveModel::follow(manifest, &history);
        Self { history, model }
    }

    /// Appends an event and returns its sequence number.
    pub(crate) fn append(&self, event: Event) -> u64 {
        self.history.append(event)
    }

    /// Records that the harness saw something that it cannot interpret without guessing. The
    /// verdict then becomes `error`. Does nothing if the same reason was already recorded.
    pub(crate) fn record_ambiguous_once(&self, reason: &str) {
        if !self.model.read(|model| model.has_ambiguity(reason)) {
            self.append(Event::Ambiguous {
                reason: reason.to_owned(),
            });
        }
    }

    /// Calls `f` with the model. `f` must not append an event or read the model again, because that
    /// would deadlock.
    pub(crate) fn read<T>(&self, f: impl FnOnce(&Model) -> T) -> T {
        self.model.read(f)
    }

    pub(crate) fn deliveries<T>(&self, f: impl FnOnce(&Deliveries) -> T) -> T {
        self.model.read(|model| f(model.deliveries()))
    }

    pub(crate) fn open_calls<T>(&self, f: impl FnOnce(&OpenCalls) -> T) -> T {
        self.model.read(|model| f(model.calls()))
    }

    /// Returns whether a submission is waiting for its reply.
    pub(crate) fn is_submitting(&self) -> bool {
        self.model.read(|model| !model.submitting().is_empty())
    }

    pub(crate) fn is_caller_left_suspended(&self, caller: &Caller) -> bool {
        caller
            .incarnation()
            .is_some_and(|process| self.is_left_suspended(process))
    }

    pub(crate) fn is_left_suspended(&self, incarnation: &Incarnation) -> bool {
        self.model
            .read(|model| model.is_left_suspended(incarnation))
    }

    /// Returns the deliveries that a process has not yet deleted or released.
    pub(crate) fn in_flight(&self, owner: Option<&Incarnation>) -> Vec<Delivery> {
        let deliveries_of =
            |owner| self.deliveries(|all| all.unsettled_by_owner(owner).cloned().collect());
        owner.map_or_default(deliveries_of)
    }

    /// Returns the message that `caller` has in flight, if `caller` has exactly one delivery.
    pub(crate) fn sole_in_flight(&self, caller: &Caller) -> Option<MessageName> {
        let incarnation = caller.incarnation()?;
        self.deliveries(|all| all.sole_delivery(incarnation)?.message.clone())
    }

    /// Returns the messages whose job ID the client has not received yet.
    pub(crate) fn outstanding_messages(&self) -> Arc<BTreeSet<MessageName>> {
        self.model.read(Model::awaiting_id)
    }

    /// Returns at most two of the deliveries that `caller` has in flight. Two are enough to tell
    /// whether it has none, one or several.
    pub(crate) fn peek_in_flight(&self, caller: &Caller) -> Vec<Delivery> {
        let deliveries_of =
            |owner| self.deliveries(|all| all.unsettled_by_owner(owner).take(2).cloned().collect());
        caller.incarnation().map_or_default(deliveries_of)
    }

    /// Returns the messages that `caller` may have in flight. An unmatched delivery could be any
    /// message whose job ID is still unknown.
    pub(crate) fn possibly_in_flight(&self, caller: &Caller) -> BTreeSet<MessageName> {
        let deliveries = self.in_flight(caller.incarnation());
        let mut messages: BTreeSet<_> = deliveries
            .iter()
            .filter_map(|delivery| delivery.message.clone())
            .collect();
        if deliveries.iter().any(|delivery| delivery.message.is_none()) {
            messages.extend(self.outstanding_messages().iter().cloned());
        }
        messages
    }

    pub(crate) fn fault_counts(&self, fault: FaultId) -> FaultCounts {
        self.model.read(|model| model.fault_counts(fault))
    }
}
