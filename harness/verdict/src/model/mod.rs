//! The values that the stages hand to each other. Text for people is derived from them, and is never
//! read back.

pub(crate) mod conflict;
pub mod coverage;
pub(crate) mod direction;
pub mod effects;
pub mod error;
pub mod fate;
pub(crate) mod fault_kind;
pub mod flow;
pub mod guarantee;
pub mod health;
pub mod jobs;
pub mod kinds;
pub mod mark;
pub mod outcome;
pub(crate) mod pairs;
pub mod point;
pub mod request;
pub mod reuse;
pub mod routine;
pub mod trace;
