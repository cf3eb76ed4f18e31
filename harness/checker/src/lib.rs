//! Records the history of a rehearsal and checks it. The rules are pure functions from a history
//! to violations. This crate depends on no proxy, protocol or process code.

pub mod history;
pub mod judge;
pub mod model;
pub mod timeline;
