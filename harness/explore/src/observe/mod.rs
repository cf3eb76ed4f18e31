//! Runs the system without faults, to learn its calls and the state in which it must end.

pub(crate) mod control;
mod overrun;
mod pair;
pub(crate) mod recorder;
pub(crate) mod replay;
pub(crate) mod serial;
pub(crate) mod shared;
mod stacks;
pub(crate) mod sweepers;
