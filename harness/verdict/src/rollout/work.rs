//! What the message of a run has done. A run in which it does nothing says nothing about the release.

use std::collections::BTreeMap;

use rehearsal_core::state::StoreKind;

use super::recording::Observation;
use crate::compare::{Deviation, DeviationKind, Filter};

/// The addresses that some messages have changed.
pub(super) struct Work(BTreeMap<String, StoreKind>);

impl Work {
    /// Returns the work of the message that `run` tests, or `None` if its recording lacks the states.
    pub(super) fn of_message(run: &Observation, filter: &Filter) -> Option<Self> {
        let after = run.unmigrated.as_ref().or(run.state.as_ref())?;
        Some(Self(filter.changed_between(run.before.as_ref()?, after)))
    }

    /// Returns the work of the earlier messages of a `run` that has not migrated before its own.
    pub(super) fn of_warm_up(run: &Observation, filter: &Filter) -> Option<Self> {
        let changed = filter.changed_between(run.cold.as_ref()?, run.before.as_ref()?);
        Some(Self(changed))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn includes(&self, other: &Self) -> bool {
        other.0.keys().all(|address| self.0.contains_key(address))
    }

    /// Returns a deviation for each address that both `references` change, and this work does not.
    pub(super) fn find_missing(&self, references: &[Self; 2]) -> Vec<Deviation> {
        let [old, new] = references;
        let missing = old
            .0
            .iter()
            .filter(|(address, _)| new.0.contains_key(*address) && !self.0.contains_key(*address));
        let deviations = missing.map(|(address, store)| Deviation {
            kind: DeviationKind::Missing,
            store: *store,
            address: address.clone(),
            amount: 1,
            text: format!("`{address}` is unchanged, although each version changes it"),
        });
        deviations.collect()
    }
}
