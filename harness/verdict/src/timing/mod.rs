//! Decides how long to wait for a system, and which changes come from time alone. Each function receives
//! the time as a value.

pub mod activity;
pub mod finish;
pub mod horizon;
pub mod late;
pub mod progress;
