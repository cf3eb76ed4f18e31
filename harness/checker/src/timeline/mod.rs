//! Turns a history into a readable timeline for the terminal and the HTML report. Nothing in this
//! module affects the verdict.

mod excerpt;
mod final_locations;
mod format;
mod line;
mod record;
mod spans;

pub use excerpt::failure_excerpt;
pub use final_locations::{LocationKind, MessageLocation, final_locations};
pub use format::{Highlight, format_lines};
pub use line::{Importance, Line, LineKind, lines};
pub use record::{CountedTotal, Log, Record};
