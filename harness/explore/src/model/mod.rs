//! The values that the stages hand to each other. Text for people is derived from them, and is never
//! read back.

pub(crate) mod coverage;
pub(crate) mod effects;
pub(crate) mod error;
pub(crate) mod fault_kind;
pub(crate) mod flow;
pub(crate) mod jobs;
pub(crate) mod kinds;
pub(crate) mod mark;
pub(crate) mod outcome;
pub(crate) mod point;
pub(crate) mod request;
pub(crate) mod routine;
pub(crate) mod trace;
