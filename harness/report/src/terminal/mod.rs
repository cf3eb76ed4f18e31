//! The terminal report. It shows live progress, the result of each scenario and a final summary.

#![cfg_attr(
    not(feature = "terminal"),
    allow(dead_code, reason = "only the printer formats the summary of a run")
)]

pub mod color;
#[cfg(feature = "terminal")]
mod live;
#[cfg(feature = "terminal")]
mod printer;
pub mod results;
#[cfg(feature = "terminal")]
mod screen;
#[cfg(feature = "terminal")]
mod status_bar;
pub(crate) mod table;
#[cfg(feature = "terminal")]
mod timings;

#[cfg(feature = "terminal")]
pub use printer::{Terminal, TerminalOptions};
#[cfg(feature = "terminal")]
pub use status_bar::StatusBar;
