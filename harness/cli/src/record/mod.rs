//! Completes a manifest by running the system without faults. The traffic shows which calls the
//! system makes for each message, and where each call contains the message's ID.
//!
//! ```text
//! manifest with placeholders ─▶ two rehearsals with two messages each ─▶ observed calls
//!            ▲                                                               │
//!            └────────── add missing entries, until there are none ◀─────────┘
//! ```
//!
//! Each pass through this loop is a *round*. ID selectors are added first, because they are needed
//! to determine which message a call belongs to. Stages and the terminal state are added next. One
//! more round then checks that the system still passes with these entries.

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
