//! What is known of one protocol, each in a folder of its own. The rest of the crate finds a
//! [`Protocol`] in the registry and asks it what it can do.

pub mod amqp;
pub mod http;
pub mod postgres;
pub mod redis;
mod spoilt;
pub mod sqs;
pub(crate) mod table;

pub(crate) use self::spoilt::spoilt;
pub use crate::manifest::protocol::*;

/// What the reply says that a rehearsal gives in the place of a dependency.
pub(crate) const ORDERED: &str = "rehearsal answers";

/// A text that is no longer than a line.
fn shortened(text: &str) -> String {
    const LONGEST: usize = 120;
    match text.char_indices().nth(LONGEST) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
