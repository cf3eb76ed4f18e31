//! Taps stand on the wire between one process incarnation and one dependency.
//!
//! ```text
//! process ── connection ──▶ tap ── connection of its own ──▶ dependency
//!                           │
//!                           ├─ before: no byte of the call reached the dependency
//!                           └─ after:  the effect took place, no byte of the reply
//!                                      reached the process
//! ```
//!
//! A tap parses its protocol and asks a [`Director`] at both boundaries. It knows
//! nothing of messages, stages or faults: the director records the call, decides,
//! and may hold the call for as long as it likes. One upstream connection per
//! client connection; no pooling, no retries, no redirects.

mod director;
mod drain;
mod gate;
mod line;
mod listener;
mod recorder;
mod unwatched;
pub mod wire;

pub use crate::call::{Call, Reply, Request};
pub use director::{After, Before, Director, Discard};
pub use gate::Gate;
pub use line::Line;
pub use listener::{ConnectionContext, Tap, TapContext};
pub use recorder::{Recorder, Told};
pub use rehearsal_core::boundary::{Extent, Side};
pub use unwatched::Unwatched;
