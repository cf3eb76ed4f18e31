//! A clock that skips forward while nothing can run.
//!
//! The library of the `preload` crate is loaded into the system's processes and servers. It adds an
//! offset to their clocks, and publishes their timed waits in a shared table. [`Clock::skip`] repeats these
//! steps:
//!
//! ```text
//! every thread sleeps ─▶ raise the offset to the next deadline ─▶ wake the overdue threads in order
//! ```
//!
//! Between two steps, time passes as usual. Work therefore takes as long as it would without the
//! clock, and a busy machine cannot make a process miss a deadline by more than it otherwise would.

mod clock;
mod go;
mod members;
mod obstacle;
mod pace;
mod table;
mod thread;
mod time;
mod timeouts;
mod timers;

pub use clock::{Clock, Hold, System};
pub use members::is_awake;
pub use obstacle::Obstacle;
pub use pace::{Course, Occurrence, Pace, Step, Stride};
pub use rehearsal_preload::{Library, Variables};
pub use time::Time;
