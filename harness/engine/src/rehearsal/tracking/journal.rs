//! The history of a rehearsal, and queries on the model that is derived from it.

use std::collections::BTreeSet;
use std::sync::Arc;

use rehearsal_checker::history::{Event, History};
use rehearsal_checker::model::{Deliveries, Delivery, Landings, LiveModel, Model, OpenCalls};
use rehearsal_core::ids::{Author, FaultId, Incarnation, MessageName};
use rehearsal_manifest::Manifest;

/// Appends to the history and reads its live model.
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

    /// Records an ambiguous observation unless the history already has it.
    pub(crate) fn doubt_once(&self, reason: &str) {
        if !self.model.read(|model| model.has_doubted(reason)) {
            self.append(Event::Doubt {
                reason: reason.to_owned(),
            });
        }
    }

    /// Reads the model. Appending or reading again inside `f` deadlocks.
    pub(crate) fn read<T>(&self, look: impl FnOnce(&Model) -> T) -> T {
        self.model.read(look)
    }

    pub(crate) fn deliveries<T>(&self, look: impl FnOnce(&Deliveries) -> T) -> T {
        self.model.read(|model| look(model.deliveries()))
    }

    pub(crate) fn open_calls<T>(&self, look: impl FnOnce(&OpenCalls) -> T) -> T {
        self.model.read(|model| look(model.calls()))
    }

    /// Returns whether a submission is waiting for its reply.
    pub(crate) fn is_submitting(&self) -> bool {
        self.model.read(|model| !model.submitting().is_empty())
    }

    pub(crate) fn is_by_left_standing(&self, author: &Author) -> bool {
        author
            .incarnation()
            .is_some_and(|by| self.is_left_standing(by))
    }

    pub(crate) fn is_left_standing(&self, incarnation: &Incarnation) -> bool {
        self.model.read(|model| model.is_left_standing(incarnation))
    }

    /// Returns the deliveries that a process has not settled.
    pub(crate) fn hand(&self, owner: Option<&Incarnation>) -> Vec<Delivery> {
        let of = |owner| self.deliveries(|all| all.unsettled_of(owner).cloned().collect());
        owner.map(of).unwrap_or_default()
    }

    /// Returns the caller's in-flight message, if it has exactly one delivery.
    pub(crate) fn sole_in_hand(&self, author: &Author) -> Option<MessageName> {
        let incarnation = author.incarnation()?;
        self.deliveries(|all| all.sole_of(incarnation)?.message.clone())
    }

    /// Returns the messages whose job ID is still outstanding.
    pub(crate) fn untold(&self) -> Arc<BTreeSet<MessageName>> {
        self.model.read(Model::untold)
    }

    /// Returns at most two of a caller's deliveries, which is enough to distinguish none, one and
    /// several.
    pub(crate) fn glance_at_hand(&self, author: &Author) -> Vec<Delivery> {
        let of = |owner| self.deliveries(|all| all.unsettled_of(owner).take(2).cloned().collect());
        author.incarnation().map(of).unwrap_or_default()
    }

    /// Returns the messages that a caller has in flight, and those that its uncorrelated deliveries
    /// may belong to.
    pub(crate) fn may_have_in_hand(&self, author: &Author) -> BTreeSet<MessageName> {
        let hand = self.hand(author.incarnation());
        let mut messages: BTreeSet<_> = hand.iter().filter_map(|one| one.message.clone()).collect();
        if hand.iter().any(|one| one.message.is_none()) {
            messages.extend(self.untold().iter().cloned());
        }
        messages
    }

    pub(crate) fn landings(&self, fault: FaultId) -> Landings {
        self.model.read(|model| model.landings(fault))
    }
}
