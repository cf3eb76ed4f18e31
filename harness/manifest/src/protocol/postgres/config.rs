//! The configuration of a PostgreSQL dependency.

use indexmap::IndexMap;

use crate::protocol::Config;

/// The tables of a database that serve as queues.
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

/// A table, or some rows of one, that serve as a queue. All but names are SQL.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableQueue {
    pub table: String,
    /// What tells its rows apart.
    pub id: String,
    /// Which of its rows belong to the queue.
    pub only: Option<String>,
    /// Which of them wait.
    pub waiting: String,
    /// Which of them somebody works on; without it those that a transaction has locked.
    pub in_hand: Option<String>,
    /// Whether a row that waits can be claimed now.
    pub due: Option<String>,
    /// What is another with each claim.
    pub claim: Option<String>,
    /// Parts of names of functions that work on its rows.
    pub calls: Vec<String>,
    /// How the harness puts something there: `$1` is the body; it returns the id.
    pub put: Option<String>,
    /// How the harness makes a row due whose owner is dead: `$1` is its id as text.
    pub expire: Option<String>,
    /// The queue of the manifest that takes what was given up.
    pub dead_letter: Option<String>,
    /// Whether the manifest says that no process takes messages from it.
    pub unconsumed: bool,
}

impl TableQueue {
    /// The column that holds the id, if it is one.
    pub fn id_column(&self) -> &str {
        let name = self.id.rsplit('.').next().unwrap_or_default();
        name.trim_matches('"')
    }
}
