//! The description of a protocol.

use std::fmt;
use std::sync::Arc;

use rehearsal_core::shape::{Asked, Form};

use super::{Config, Grammar, NotAShape, Wording};

/// A protocol that a manifest can name. Its `ProtocolRuntime` opens its proxies and starts its servers.
///
/// The defaults are those of a protocol without queues and without keys of its own.
pub trait Protocol: Sync {
    /// How a manifest writes it. No two protocols have the same.
    fn key(&self) -> &'static str;

    fn wording(&self) -> Wording;

    fn grammar(&self) -> Grammar;

    /// How the names of its servers' images begin: `rehearse init` knows a service of a compose
    /// file by them.
    fn images(&self) -> &'static [&'static str] {
        &[]
    }

    /// Returns the configuration of its dependencies. This is not called for the built-in
    /// protocols, whose configuration is read from the manifest.
    fn fixed_config(&self) -> Arc<dyn Config> {
        Arc::new(())
    }

    /// The names that a pattern's `action` may have.
    fn actions(&self) -> Vec<&'static str> {
        Vec::new()
    }

    /// The calls that a person names with this text, if it names calls of this protocol.
    fn form(&self, written: &str) -> Option<Result<Form, NotAShape>> {
        Form::of_action(written, |word| self.actions().contains(&word)).map(Ok)
    }

    /// Whether a dependency can answer with this error.
    ///
    /// # Errors
    /// What the code is instead, and what to write: `no SQLSTATE; write …`.
    fn check_error(&self, code: &str) -> Result<(), &'static str>;

    /// Whether its tap can pass a call on twice; `action` is the call's, where that is known.
    ///
    /// # Errors
    /// Why not.
    fn check_repetition(&self, _action: Option<&str>) -> Result<(), Objection> {
        Ok(())
    }

    /// What can be done to its calls besides holding, delaying, losing and refusing them.
    fn abilities(&self) -> &'static [Ability] {
        &[Ability::AnswerCode, Ability::StopServer]
    }

    /// How consumers get messages, if it has queues.
    fn receiving(&self) -> Option<Receiving> {
        None
    }

    /// What an action does to a message of a queue.
    fn movement(&self, _action: &str) -> Option<Movement> {
        None
    }

    /// Whether it leads to outside services, whose writes cannot be taken back.
    fn is_service(&self) -> bool {
        false
    }

    /// Whether it leads to databases, which are prepared and asked by queries.
    fn is_database(&self) -> bool {
        false
    }

    /// The ways in which such a call can misbehave that break a right system: `rehearse prove`
    /// tries each.
    fn misdeeds(&self, _asked: &Asked) -> &'static [Misdeed] {
        &[]
    }
}

impl dyn Protocol {
    pub fn can(&self, ability: Ability) -> bool {
        self.abilities().contains(&ability)
    }

    pub fn has_queues(&self) -> bool {
        self.receiving().is_some()
    }
}

impl PartialEq for dyn Protocol {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl Eq for dyn Protocol {}

impl fmt::Debug for dyn Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.key())
    }
}

impl fmt::Display for dyn Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.wording().title)
    }
}

/// Something that a scenario can ask for with some protocols only.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ability {
    /// An error is given as an HTTP status.
    AnswerStatus,
    /// An error is given by a code of the protocol.
    AnswerCode,
    /// Its codes are a closed list, by which whatever a scenario writes is checked.
    AnswerListedCode,
    /// The server can be frozen or killed.
    StopServer,
    /// The server can refuse all that writes.
    ReadOnly,
    /// One entry of a batch can be refused.
    RefuseEntry,
    /// A call can be made again later, on a connection of its own.
    RepeatLater,
    /// A call can arrive with one letter changed.
    Spoil,
}

/// How a consumer gets messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Receiving {
    /// By a call that does nothing else, so who consumes is seen without being said.
    Polled,
    /// It subscribes once, and the broker pushes.
    Pushed,
    /// By a command on the key that serves as the queue.
    Popped,
    /// By any statement that claims a row of a table.
    Claimed,
}

/// What a call does to a message of a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Movement {
    Send,
    Receive,
    Delete,
}

/// A way in which a call of a broken system would misbehave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Misdeed {
    /// It is repeated at once.
    Twice,
    /// It is repeated later.
    Later,
    /// Its caller goes on as if it was made, and it never is.
    Pretence,
    /// A byte of it is altered.
    Altered,
    /// It hides a message for too long.
    Hidden,
    /// Its caller goes on before it is durable.
    Early,
    /// It is made in a pause, and after SIGTERM.
    AsksOn,
}

/// Why a protocol cannot do what a scenario asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Objection {
    pub reason: &'static str,
    pub help: Option<&'static str>,
}
