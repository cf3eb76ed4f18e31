//! What the processes of a system talk to, and how the harness provides it.

pub mod amqp;
pub mod postgres;
pub mod queue;
pub mod redis;
pub mod stub;
