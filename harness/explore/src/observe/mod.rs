//! Runs the system without faults, to learn its calls and the state in which it must end.

pub(crate) mod baseline;
pub(crate) mod behavior;
pub(crate) mod control;
pub(crate) mod late;
mod pair;
pub(crate) mod replay;
pub(crate) mod serial;
pub(crate) mod sweepers;
