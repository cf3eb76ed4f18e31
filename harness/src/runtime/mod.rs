pub mod amqp;
pub mod http;
pub mod postgres;
pub mod redis;
pub mod sqs;
