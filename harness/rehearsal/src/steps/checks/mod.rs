//! Checks that validate a whole scenario before the system starts.

pub(super) mod declared;
pub(super) mod exploration;
pub(super) mod instances;
pub(super) mod order;
pub(super) mod release;
pub(super) mod submitted;
pub(super) mod tags;
