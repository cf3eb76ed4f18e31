//! The append-only log of everything that the harness observed and did.
//!
//! Entries have one global order. Each is written to the file before the bytes that it describes
//! are forwarded.

mod blob;
mod contest;
mod event;
mod kinds;
mod naming;
mod reader;
mod shelf;
mod small_map;
mod tally;
mod text;
mod thin;
mod times;
mod values;
mod writer;

pub use blob::Blob;
pub use event::{Entry, Event, SCHEMA};
pub use reader::{UnreadableHistory, read, read_as_far};
pub use small_map::SmallMap;
pub use tally::{Made, Tally};
pub use text::{List, Shared, Text, Words};
#[cfg(test)]
pub(crate) use thin::Thinning;
pub use times::Times;
pub use values::{
    Attribution, Captured, Conclusion, Content, CountSource, DeathCause, Handling, Other,
    Transaction,
};
pub use writer::{History, HistoryError};
