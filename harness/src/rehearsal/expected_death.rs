//! Deaths that a scenario says to expect, whatever causes them.

use super::Rehearsal;
use crate::ids::RoleName;

/// A role, or one instance of it, that is expected to die by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpectedDeath {
    pub role: RoleName,
    /// Which instance; none: any.
    pub instance: Option<u32>,
}

impl Rehearsal {
    /// From now on a process is expected to die by itself.
    pub fn expect_death(&mut self, death: ExpectedDeath) {
        self.coordinator.processes().expect_death(death);
    }
}
