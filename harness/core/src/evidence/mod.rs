//! The facts that the engine observes in a rehearsal, and that a recording keeps for the judge.

mod files;
pub mod interned;
mod moment;
mod pending;
mod survey;

pub use files::{FileAccess, RefusedWrite};
pub use moment::Moment;
pub use pending::{Reason, StoredWork};
pub use survey::{AnsweredCall, Conflict, Hit, RejectionCause, SurveyedCall};

/// Returns whether a recording can leave `value` out.
pub fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
