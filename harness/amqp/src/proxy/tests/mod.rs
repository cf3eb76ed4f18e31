//! Tests for the parser and the proxy that need no broker. The acceptance tests use a real one.

mod fanout;
mod forwarding;
mod parser;
