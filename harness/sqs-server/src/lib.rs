//! An embedded SQS server with standard and FIFO queues, for use in rehearsals.
//!
//! ```text
//!  SDK ── HTTP ──▶ http ──▶ json (the AWS JSON 1.0 protocol) ──────▶ action
//!                                                                    │
//!  harness ──────▶ admin (/_rehearsal/) ─────────────────────────▶ broker ──▶ journal
//!                                                                    │ one lock
//!                                                                  state (pure)
//! ```
//!
//! The server follows the AWS specification and rejects requests for any feature that it does not
//! implement. It does not check credentials, so by default it listens only on loopback addresses.
//! Do not use it in production.
//!
//! Where AWS leaves the behavior unspecified, this server works as follows:
//! - A message that becomes visible again moves to the back of the queue, so that a poison message
//!   does not block the others. In a FIFO queue, it keeps its position.
//! - An old receipt handle does not delete a message that has been redelivered. See
//!   [`QueueOptions::stale_handle_deletes`].
//! - Message counts are exact, although SQS calls them approximate, and changes take effect
//!   immediately.

mod action;
pub mod admin;
mod api_error;
mod broker;
mod callers;
mod content;
mod context;
mod error;
mod http;
mod journal;
mod json;
mod other_service;
mod receipt;
mod server;
mod settings;
mod state;
mod time;

pub use callers::OWN_APPLICATION;
pub use error::QueueError;
pub use other_service::{OtherService, RequestParts};
pub use server::{QueueOptions, QueueServer};
