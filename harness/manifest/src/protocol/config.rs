//! What a manifest may say of a dependency that speaks a protocol, and what it did say.

use std::any::Any;
use std::fmt::Debug;

use crate::{Holder, Noun, Template};

/// What a manifest may say of a dependency and of its calls.
#[derive(Clone, Copy, Debug)]
pub struct Grammar {
    /// The values of `provide`.
    pub provisions: &'static [&'static str],
    /// The schemes of `url`.
    pub schemes: &'static [&'static str],
    /// The default port of each scheme, unless it is HTTP or HTTPS.
    pub default_ports: &'static [(&'static str, u16)],
    pub example_url: &'static str,
    /// The port in a container, unless the manifest gives one.
    pub port: Option<u16>,
    /// Whether the harness builds an image for it where the manifest names none.
    pub has_image: bool,
    /// The keys that describe its calls.
    pub patterns: &'static [&'static str],
    /// What its actions are called.
    pub action: Noun,
    /// Where ids stand in its calls; none: in bind values.
    pub holder: Option<Holder>,
    /// Its placeholders, `${dependency.…}`, beyond `url`, `host` and `port`.
    pub placeholders: &'static [&'static str],
    /// Those of each queue, `${dependency.queue.…}`.
    pub queue_placeholders: &'static [&'static str],
}

impl Grammar {
    /// Of a server that somebody else runs, whose calls are named by `action`.
    pub const fn new(schemes: &'static [&'static str], example_url: &'static str) -> Self {
        Self {
            provisions: &["external"],
            schemes,
            default_ports: &[],
            example_url,
            port: None,
            has_image: false,
            patterns: &["action"],
            action: Noun::Action,
            holder: Some(Holder::QueueMessage),
            placeholders: &[],
            queue_placeholders: &[],
        }
    }
}

/// The ways to provide a server that the harness can start.
pub(super) const STARTED: &[&str] = &["embedded", "container", "external"];

/// What a protocol read from its own keys of one dependency. Queues go by their names in the
/// manifest.
pub trait Config: Any + Debug + Send + Sync {
    fn queues(&self) -> Vec<&String> {
        Vec::new()
    }

    /// Whether another of its queues gives up to this one.
    fn is_dead_letter(&self, _queue: &str) -> bool {
        false
    }

    /// Returns the redrive policy of a queue, if it has one.
    fn redrive_policy(&self, _queue: &str) -> Option<&DeadLetter> {
        None
    }

    /// Whether the manifest says that no process takes messages from this queue.
    fn is_unconsumed(&self, _queue: &str) -> bool {
        false
    }

    /// Whether the harness can take a message of this queue from a living owner. The queue may
    /// also be named as at its server.
    fn has_visibility(&self, _queue: &str) -> bool {
        false
    }

    /// Whether one of its queues promises the order in which messages were sent.
    fn keeps_order(&self) -> bool {
        false
    }

    /// The queue that has this name at the server, where the manifest gives it that name.
    fn queue_called(&self, _at_server: &str) -> Option<&String> {
        None
    }
}

/// A redrive policy.
#[derive(Clone, Debug)]
pub struct DeadLetter {
    /// The dead-letter queue's name in the manifest.
    pub queue: String,
    /// `maxReceiveCount`.
    pub max_receives: Template,
    /// How many failed attempts the system allows before it gives a message up itself.
    pub attempts: Option<Template>,
    /// How many receives beyond those are to be expected.
    pub setbacks: Option<Template>,
}

/// Of a protocol without keys of its own.
impl Config for () {}

impl dyn Config {
    /// What was read, if it is a `T`.
    pub fn get<T: Config>(&self) -> Option<&T> {
        (self as &dyn Any).downcast_ref()
    }

    /// What was read, for the protocol that read it.
    pub fn own<T: Config>(&self) -> &T {
        self.get()
            .expect("a dependency has the config of its protocol")
    }
}
