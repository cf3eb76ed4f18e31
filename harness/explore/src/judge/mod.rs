//! Decides when a test is finished, and what its result is.

pub(crate) mod classify;
pub(crate) mod confirm;
pub(crate) mod damage;
pub(crate) mod doomed;
pub(crate) mod finish;
pub(crate) mod health;
pub(crate) mod horizon;
pub(crate) mod retry_traces;
