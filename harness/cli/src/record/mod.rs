//! Completes a manifest by running the system without faults. The traffic shows which calls the
//! system makes for each message and where the IDs appear in them.
//!
//! ```text
//! manifest with placeholders ─▶ two rehearsals with two messages each ─▶ observations
//!            ▲                                                               │
//!            └────────── add missing entries, until there are none ◀─────────┘
//! ```
//!
//! ID selectors are added first, because calls cannot be correlated with messages without them.
//! Stages and the terminal state follow, and are checked in one more round before they are kept.

mod call_table;
mod edits;
mod jobs;
mod names;
mod observed;
mod recording;
mod routes;
mod selectors;
mod stages;
mod timers;

pub use call_table::table;
pub use observed::ObservedRun;
pub use recording::{Recording, Step, record_round};
