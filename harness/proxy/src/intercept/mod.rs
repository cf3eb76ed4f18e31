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
//! A proxy parses the traffic and consults an [`Interceptor`] at `before` and at `after`. The proxy
//! knows nothing about messages, stages or faults. The interceptor records each call, decides what
//! happens to the call, and may pause it indefinitely.
//!
//! Each client connection has one upstream connection. The proxy does not pool connections, retry,
//! or follow redirects.

mod control;
mod drain;
mod gate;
mod interceptor;
mod listener;
mod passthrough;
mod recorder;
pub mod socket;

pub use crate::call::{Call, Reply, Request};
pub use control::ListenerControl;
pub use gate::Gate;
pub use interceptor::{CloseMode, Interceptor, ProxyEvent, ReplyAction, RequestAction};
pub use listener::{ConnectionContext, Entrance, Proxy, ProxyContext};
pub use passthrough::Passthrough;
pub use recorder::{Recorded, Recorder};
pub use rehearsal_core::call::{Extent, Side};
