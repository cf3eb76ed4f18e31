//! Decides the verdict of a run from its findings, and compares them with the accepted ones.

pub mod gate;
pub(crate) mod reported;
pub(crate) mod safety;
pub(crate) mod summary;
