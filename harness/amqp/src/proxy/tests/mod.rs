//! The parser and the tap without a broker. `tests/amqp/` has what needs a real one.

mod fanout;
mod parser;
mod tap;
