//! Records the history of a rehearsal and checks it. Each rule is a pure function from a history to
//! a list of violations. This crate does not depend on any proxy, protocol or process code.

pub mod check;
pub mod history;
pub mod model;
pub mod timeline;
