//! Joins outcomes into findings, explains them, and compares them with the accepted ones.

pub(crate) mod diagram;
pub(crate) mod finding;
pub mod gate;
mod kafka;
pub(crate) mod place;
mod race;
pub(crate) mod reported;
pub(crate) mod safety;
pub(crate) mod shape;
pub(crate) mod summary;
pub(crate) mod warning;
pub(crate) mod wording;
