//! What is known of one protocol, each in a folder of its own. The rest of the crate finds a
//! [`Protocol`] in the registry and asks it what it can do.

pub mod amqp;
mod config;
mod definition;
pub mod http;
pub mod postgres;
pub mod redis;
mod registry;
mod spelling;
mod spoilt;
pub mod sqs;
pub(crate) mod table;
mod wanted;
mod wording;

pub use self::config::{Config, Grammar};
pub use self::definition::{Ability, Misdeed, Movement, Objection, Protocol, Receiving};
pub(crate) use self::registry::movement;
pub use self::registry::{KeyTaken, all, named, register};
pub(crate) use self::spoilt::spoilt;
pub use self::wanted::{NotAShape, Wanted, instead};
pub use self::wording::Wording;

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
