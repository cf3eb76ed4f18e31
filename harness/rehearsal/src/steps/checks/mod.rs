//! Checks of a whole scenario that run before the system starts.

pub(super) mod declared;
pub(super) mod instances;
pub(super) mod submitted;
pub(super) mod tags;
