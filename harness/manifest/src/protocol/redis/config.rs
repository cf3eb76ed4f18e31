//! The configuration of a Redis dependency.

use indexmap::IndexMap;

use super::{KeyKind, RedisQueue};
use crate::protocol::Config;

/// The Redis-specific settings of a dependency.
#[derive(Clone, Debug)]
pub struct RedisConfig {
    /// The Redis keys that are used as queues.
    pub queues: IndexMap<String, RedisQueue>,
}

impl Config for RedisConfig {
    fn queues(&self) -> Vec<&String> {
        self.queues.keys().collect()
    }

    fn is_dead_letter(&self, queue: &str) -> bool {
        let mut others = self.queues.values();
        others.any(|other| other.dead_letter.as_deref() == Some(queue))
    }

    fn counts_deliveries(&self, queue: &str) -> bool {
        let config = self.queues.get(queue);
        config.is_some_and(|config| matches!(config.kind, KeyKind::Stream { .. }))
    }

    fn is_unconsumed(&self, queue: &str) -> bool {
        self.queues
            .get(queue)
            .is_some_and(|config| config.unconsumed)
    }

    fn has_visibility(&self, queue: &str) -> bool {
        let mut queues = self.queues.iter();
        queues.any(|(name, config)| {
            (name == queue || config.name() == queue) && config.has_visibility()
        })
    }

    fn renews_leases(&self, queue: &str) -> bool {
        self.queues
            .get(queue)
            .is_some_and(|config| config.expire.is_some())
    }

    fn find_queue(&self, server_name: &str) -> Option<&String> {
        let mut queues = self.queues.iter();
        queues.find_map(|(name, config)| (config.name() == server_name).then_some(name))
    }
}
