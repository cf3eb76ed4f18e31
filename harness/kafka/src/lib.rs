//! The Kafka proxy and the embedded Apache Kafka broker.
//!
//! All rehearsals share one broker, which stays in real time. The proxy gives each rehearsal its own
//! topics and groups by adding a prefix to their names, and runs the broker's timers on the
//! rehearsal's clock.
//!
//! ```text
//! client ─▶ connection ─▶ names ─▶ broker ◀─ admin ◀─ lease (the harness's own requests)
//!               │                              ▲
//!               └─▶ cluster ───────────────────┘ ends sessions and transactions
//!                     ├─ ledger    records, deliveries and committed offsets
//!                     └─ groups    members and their sessions
//! ```
//!
//! The rest of the harness knows no offsets. To it, a *queue* is a topic as one group sees it. A
//! fetch delivers messages of that queue, and a commit deletes each message that it covers.

mod admin;
mod api;
mod call;
mod cluster;
mod connection;
#[cfg(test)]
mod for_tests;
mod groups;
mod install;
mod lease;
mod ledger;
mod link;
mod names;
mod partitioner;
mod provider;
mod readers;
mod records;
mod server;
mod wire;

pub use self::provider::Runtime;
