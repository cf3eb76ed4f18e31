//! Drives one running deployment, for a control run or a test.

pub(crate) mod budget;
pub(crate) mod clock;
pub(crate) mod deployment;
pub(crate) mod file_logs;
pub(crate) mod on_demand;
pub(crate) mod refusals;
pub(crate) mod standby;
pub(crate) mod start_limit;
pub(crate) mod timings;
