//! The embedded queue: a server of SQS queues, standard and FIFO, for rehearsals.
//!
//! ```text
//!  SDK ── HTTP ──▶ http ──▶ json (JSON 1.0) or query (form, XML) ──▶ action
//!                                                                    │
//!  harness ──────▶ admin (/_rehearsal/) ─────────────────────────▶ broker ──▶ journal
//!                                                                    │ one lock
//!                                                                  state (pure)
//! ```
//!
//! It follows what AWS states and refuses what it does
//! not do. It checks no credentials and serves loopback only. It is no production
//! queue.
//!
//! Choices where AWS leaves one:
//! - A message that comes back on show goes to the end, so that one that nobody can
//!   handle does not block the others; in a FIFO queue it keeps its place.
//! - An old handle deletes nothing once its message was delivered again; see
//!   [`QueueOptions::stale_handle_deletes`].
//! - The approximate counts are exact, and changes take effect at once.

mod action;
pub mod admin;
mod broker;
mod callers;
mod content;
mod context;
mod error;
mod http;
mod journal;
mod json;
mod moment;
mod query;
mod receipt;
mod refusal;
mod server;
mod settings;
mod state;

pub use callers::OWN_APPLICATION;
pub use error::QueueError;
pub use server::{QueueOptions, QueueServer};

/// The sum by which clients check that a body arrived as sent.
pub fn md5_of(body: &[u8]) -> String {
    content::body_md5(body)
}
