//! Processes of this machine.

pub(super) mod mark;
pub(super) mod spawn;
