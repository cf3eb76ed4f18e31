//! The proxy between one process incarnation and one dependency.
//!
//! ```text
//! process ── client connection ──▶ proxy ── upstream connection ──▶ dependency
//!                                    │
//!                                    ├─ before: none of the call has reached the dependency
//!                                    └─ after:  the call took effect, but none of the reply
//!                                               has reached the process
//! ```
//!
//! A proxy parses its protocol and consults an [`Director`] at both points. It knows nothing about
//! messages, stages or faults. The interceptor records each call, decides what happens to it, and
//! may hold it indefinitely.
//!
//! Each client connection has one upstream connection. The proxy does not pool connections, retry,
//! or follow redirects.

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
