//! Tests the parser and the proxy without a broker. The acceptance tests use a real broker.

mod fanout;
mod forwarding;
mod parser;
