//! The results from which every report is built.

pub(crate) mod event;
pub(crate) mod finding;
pub(crate) mod info;
pub(crate) mod outcome;
