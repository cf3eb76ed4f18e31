//! Defines which manifest syntax a protocol allows ([`ManifestSyntax`]), and how to access a
//! dependency's protocol-specific settings ([`Config`]).

use std::any::Any;
use std::fmt::Debug;

use crate::{Noun, SelectorTarget, Template};

/// The keys and values that a manifest may use with a protocol.
#[derive(Clone, Copy, Debug)]
pub struct ManifestSyntax {
    /// The allowed values of `provide`.
    pub provide_values: &'static [&'static str],
    /// The allowed schemes of `url`.
    pub schemes: &'static [&'static str],
    /// The default port for each URL scheme other than HTTP and HTTPS.
    pub default_ports: &'static [(&'static str, u16)],
    pub example_url: &'static str,
    /// The port that the server listens on by default when it runs in a container.
    pub port: Option<u16>,
    /// Whether the harness can build a container image for the server if the manifest has no
    /// `image` key.
    pub has_image: bool,
    /// The manifest keys that select calls of this protocol, such as `statement` or `action`.
    pub patterns: &'static [&'static str],
    /// The term for this protocol's actions in error messages, such as "AMQP method".
    pub action: Noun,
    /// The kind of data that selectors search for IDs, such as an HTTP request. `None` means that
    /// the IDs are in the bind parameters of SQL statements.
    pub selector_target: Option<SelectorTarget>,
    /// The supported `${dependency.…}` placeholders, in addition to `url`, `host` and `port`.
    pub placeholders: &'static [&'static str],
    /// The supported `${dependency.queue.…}` placeholders.
    pub queue_placeholders: &'static [&'static str],
}

impl ManifestSyntax {
    /// Returns the default syntax, which allows only `provide: external` and selects calls with the
    /// `action` key.
    pub const fn new(schemes: &'static [&'static str], example_url: &'static str) -> Self {
        Self {
            provide_values: &["external"],
            schemes,
            default_ports: &[],
            example_url,
            port: None,
            has_image: false,
            patterns: &["action"],
            action: Noun::Action,
            selector_target: Some(SelectorTarget::QueueMessage),
            placeholders: &[],
            queue_placeholders: &[],
        }
    }
}

/// The values of `provide` for a server that the harness can start.
pub(super) const SERVER_PROVIDE_VALUES: &[&str] = &["embedded", "container", "external"];

/// The protocol-specific configuration of one dependency.
///
/// Unless stated otherwise, a `queue` argument is the queue's name in the manifest, which may
/// differ from its name on the server.
pub trait Config: Any + Debug + Send + Sync {
    fn queues(&self) -> Vec<&String> {
        Vec::new()
    }

    /// Returns whether this queue is the dead-letter queue of another queue.
    fn is_dead_letter(&self, _queue: &str) -> bool {
        false
    }

    /// Returns the redrive policy of a queue, if it has one.
    fn redrive_policy(&self, _queue: &str) -> Option<&DeadLetter> {
        None
    }

    /// Returns whether this queue is marked `consumed: false`.
    fn is_unconsumed(&self, _queue: &str) -> bool {
        false
    }

    /// Returns whether the harness can force a redelivery while the first consumer is still
    /// running. `queue` may be the manifest name or the server name.
    fn has_visibility(&self, _queue: &str) -> bool {
        false
    }

    /// Returns whether a running consumer of `queue` can keep a delivery for ever.
    fn renews_leases(&self, _queue: &str) -> bool {
        false
    }

    /// Returns whether the server may count the deliveries of a message in a place that its state does
    /// not show.
    fn counts_deliveries(&self, _queue: &str) -> bool {
        true
    }

    /// Returns whether `queue` guarantees FIFO delivery.
    fn is_ordered(&self, _queue: &str) -> bool {
        false
    }

    /// Maps a queue's server name to its manifest name. Only some protocols implement this.
    fn find_queue(&self, _server_name: &str) -> Option<&String> {
        None
    }
}

/// A redrive policy, which defines when messages move to a dead-letter queue.
#[derive(Clone, Debug)]
pub struct DeadLetter {
    /// The dead-letter queue's name in the manifest.
    pub queue: String,
    /// The number of times that a message can be received before it moves to the dead-letter queue
    /// (`maxReceiveCount` in SQS).
    pub max_receives: Template,
    /// The number of failed attempts after which the system itself gives up on a message.
    pub attempts: Option<Template>,
    /// The expected number of extra receives, on top of one per attempt.
    pub extra_receives: Option<Template>,
}

impl DeadLetter {
    /// The entry among a rehearsal's settings that replaces every `max_receives`. No placeholder has this name.
    pub const OVERRIDE: &str = "max_receives";
}

/// The configuration of a protocol that has no keys of its own.
impl Config for () {}

impl dyn Config {
    /// Downcasts to `T`.
    pub fn get<T: Config>(&self) -> Option<&T> {
        (self as &dyn Any).downcast_ref()
    }

    /// Downcasts to `T`. Panics if the configuration belongs to another protocol.
    pub fn downcast<T: Config>(&self) -> &T {
        self.get()
            .expect("the config type should match the dependency's protocol")
    }
}
