//! Turns a history into a readable timeline for the terminal and the HTML report. It has no effect
//! on the verdict.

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
