//! The SQS proxy, and the queues that each rehearsal gets on an SQS server.

mod lease;
pub mod provider;
pub mod proxy;
pub mod runtime;
mod sdk_error;
