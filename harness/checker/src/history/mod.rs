//! The append-only log of everything that the harness observed and did.
//!
//! All entries are in a single order. Each call or reply is written to the file before the proxy
//! forwards it.

mod blob;
mod blob_store;
mod compaction;
mod event;
mod kinds;
mod late_attribution;
mod reader;
mod retention;
mod small_map;
mod tally;
mod text;
mod timestamps;
mod values;
mod writer;

pub use blob::Blob;
#[cfg(test)]
pub(crate) use compaction::Compactor;
pub use event::{Entry, Event, SCHEMA};
pub use reader::{ReadHistoryError, read, read_partial};
pub use small_map::SmallMap;
pub use tally::{CallGroup, Tally};
pub use text::{List, Shared, StringList, Text};
pub use timestamps::Timestamps;
pub use values::{
    Attribution, Captured, Conclusion, Content, CountSource, ExitCause, Handling, OtherJob,
    Transaction,
};
pub use writer::{History, HistoryError};
