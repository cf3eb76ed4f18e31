//! Decides the result of a test, or what it takes to tell.
//!
//! [`test::Judge`] is the entry point. A live test asks it about each [`standing::Standing`] on the way,
//! and about its whole run at the end. A saved test asks only the last question.

pub mod advice;
mod allowances;
pub mod classify;
pub mod compact;
pub mod confirm;
pub mod damage;
pub(crate) mod doomed;
mod expiring;
pub mod fates;
mod miss;
mod origin;
pub mod outcome;
pub mod retry;
pub(crate) mod retry_traces;
mod second_chance;
mod sending;
mod shutdown;
pub mod standing;
pub mod test;
pub mod warm;
