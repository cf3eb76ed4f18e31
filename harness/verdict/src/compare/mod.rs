//! Compares the durable state after a fault with the state of the fault-free runs.
//!
//! ```text
//! stores ─▶ State ─▶ without bookkeeping ─▶ Expected (fault-free runs) ─▶ differences
//!           item      filter                 expected, pattern            difference
//! ```
//!
//! Nothing here knows which message a record belongs to. Every record is compared unless a control
//! run or the manifest gives a reason to leave it out.

mod blend;
mod difference;
mod digests;
mod expected;
mod files;
mod filter;
mod headers;
mod item;
mod pattern;
mod startup;

pub(crate) use self::blend::{Deviation, DeviationKind, References};
#[cfg(test)]
pub(crate) use self::difference::Content;
pub(crate) use self::difference::MAX_SEPARATE_VALUES;
pub use self::difference::{Change, Difference, DifferenceKind, Direction, Expectation, Extra};
pub use self::difference::{describe_all, ignore_hint, ignore_line};
pub use self::expected::Comparison;
pub(crate) use self::expected::Expected;
pub(crate) use self::files::FileBookkeeping;
pub(crate) use self::filter::{Filter, compile, covers};
pub use self::item::State;
pub use self::pattern::parse_time;
pub(crate) use self::pattern::{skeleton, with_current_masks};

/// The name of the store with the requests that the system has refused in a race.
pub const REPLIES: &str = "(replies)";

#[cfg(test)]
mod tests;
