//! A history as a course of lines that a person can read: when, who, what, which message.
//! Terminal and report are made from these lines; no verdict is.

mod ended;
mod excerpt;
mod line;
mod printed;
mod record;
mod spans;

pub use ended::{Part, Whereabouts};
pub use excerpt::leading_to;
pub use line::{Line, LineKind, Weight, lines};
pub use printed::{Mark, printed};
pub use record::{CountedTotal, Log, Record};
