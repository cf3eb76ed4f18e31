//! Completes a manifest by running the system without faults. The traffic shows which calls the
//! system makes for each message and where the IDs appear in them.
//!
//! ```text
//! manifest with placeholders ─▶ two rehearsals with two messages each ─▶ observations
//!            ▲                                                               │
//!            └────────── add missing entries, until there are none ◀─────────┘
//! ```
//!
//! ID selectors are added first, because they are needed to correlate calls with messages. Stages
//! and the terminal state are added next. One more round then checks that the system still passes
//! with these entries.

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
