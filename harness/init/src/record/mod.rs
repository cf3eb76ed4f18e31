//! Completes a manifest by running the system without faults. The traffic shows which worker library
//! the system uses, and which calls it makes for each message.
//!
//! ```text
//! the manifest as it is now ──▶ two rehearsals with two messages each ─▶ observed calls
//!            ▲                                                               │
//!            └────────── add missing entries, until there are none ◀─────────┘
//! ```
//!
//! Each pass through this loop is a *round*. Dependencies, queues, routes and consumers come first, because
//! the system cannot pass without them. Stages and the terminal state are added next. A guess, such
//! as a stage or a queue table, is kept only if a later round passes with it.

mod addresses;
mod call_table;
mod edits;
mod explorable;
mod jobs;
mod late_work;
mod names;
mod observed;
mod packages;
mod presets;
mod queues;
mod recording;
mod routes;
mod stages;
mod startup;
mod tables;
mod tracebacks;
mod workers;

pub use call_table::table;
pub use observed::ObservedRun;
pub use recording::{RecordError, Recording, Round, SaveError, record_round};
