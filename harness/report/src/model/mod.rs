//! The results from which every report is built.

#[cfg(not(feature = "explore"))]
pub(crate) mod absent;
pub(crate) mod event;
pub(crate) mod finding;
pub(crate) mod info;
pub(crate) mod outcome;
