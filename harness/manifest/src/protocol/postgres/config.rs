//! What a manifest says of a database.

use indexmap::IndexMap;

use super::table::{TableQueue, read_queues};
use crate::Section;
use crate::protocol::Config;

/// See the module.
#[derive(Clone, Debug)]
pub struct PgConfig {
    /// Tables that serve as queues.
    pub queues: IndexMap<String, TableQueue>,
}

impl Config for PgConfig {
    fn queues(&self) -> Vec<&String> {
        self.queues.keys().collect()
    }

    fn is_dead_letter(&self, queue: &str) -> bool {
        let mut others = self.queues.values();
        others.any(|other| other.dead_letter.as_deref() == Some(queue))
    }

    fn is_unconsumed(&self, queue: &str) -> bool {
        self.queues.get(queue).is_some_and(|own| own.unconsumed)
    }

    fn has_visibility(&self, queue: &str) -> bool {
        self.queues
            .get(queue)
            .is_some_and(|own| own.expire.is_some())
    }
}

pub(super) fn read(section: &mut Section<'_, '_>) -> Option<PgConfig> {
    let Section { cx, table, .. } = section;
    let queues = match table.get("queues") {
        None => IndexMap::new(),
        Some(node) => read_queues(cx, node, &table.what("queues"))?,
    };
    Some(PgConfig { queues })
}
