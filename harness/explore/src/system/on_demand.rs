//! The servers that a deployment starts only if it needs them.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rehearsal_core::ids::RoleName;

/// The [silent](rehearsal_verdict::behavior::servers) servers that no other process has called. Clones share
/// them.
#[derive(Clone, Default)]
pub(crate) struct OnDemand(Arc<Mutex<BTreeSet<RoleName>>>);

impl OnDemand {
    pub(crate) fn roles(&self) -> MutexGuard<'_, BTreeSet<RoleName>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
