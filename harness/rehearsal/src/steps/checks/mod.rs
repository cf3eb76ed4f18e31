//! What is checked of a scenario as a whole, before anything is started.

pub(super) mod declared;
pub(super) mod instances;
pub(super) mod submitted;
pub(super) mod tags;
