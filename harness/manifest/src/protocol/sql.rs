//! The configuration of an SQL database.

use indexmap::IndexMap;

use crate::protocol::Config;

/// The settings of a PostgreSQL or MySQL dependency.
#[derive(Clone, Debug)]
pub struct SqlConfig {
    /// Tables that are used as queues.
    pub queues: IndexMap<String, TableQueue>,
}

impl Config for SqlConfig {
    fn queues(&self) -> Vec<&String> {
        self.queues.keys().collect()
    }

    fn is_dead_letter(&self, queue: &str) -> bool {
        let mut others = self.queues.values();
        others.any(|other| other.dead_letter.as_deref() == Some(queue))
    }

    fn counts_deliveries(&self, _: &str) -> bool {
        false
    }

    fn is_unconsumed(&self, queue: &str) -> bool {
        self.queues
            .get(queue)
            .is_some_and(|config| config.unconsumed)
    }

    fn has_visibility(&self, queue: &str) -> bool {
        self.queues
            .get(queue)
            .is_some_and(|config| config.expire.is_some())
    }

    fn renews_leases(&self, queue: &str) -> bool {
        self.queues
            .get(queue)
            .is_some_and(|config| config.expire.is_some() && !config.expires_on_exit)
    }
}

/// A queue that is stored in a table. The conditions and expressions in these fields are written in
/// SQL.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableQueue {
    pub table: String,
    /// The expression that identifies a row.
    pub id: String,
    /// The condition for rows that belong to this queue.
    pub filter: Option<String>,
    /// The condition for rows that are waiting to be processed.
    pub waiting: String,
    /// The condition for rows that a worker is processing. If unset, a row counts as in flight
    /// while a transaction holds a lock on it.
    pub in_flight: Option<String>,
    /// The condition for waiting rows that a worker may take now, such as `run_at <= now()`.
    pub due: Option<String>,
    /// An expression whose value changes each time a worker takes the row, such as `locked_at`.
    pub claim: Option<String>,
    /// The names of the SQL functions that operate on the queue's rows. A partial name is enough:
    /// `finish_job` also matches `finish_job_v1`.
    pub calls: Vec<String>,
    /// The statement that enqueues a message. It takes the message body as `$1` and returns the new
    /// row's ID.
    pub insert: Option<String>,
    /// The statement that makes a row available again. `$1` is the row ID as text.
    pub expire: Option<String>,
    /// Whether it also stands in for the recovery from a dead worker.
    pub expires_on_exit: bool,
    /// The name of this queue's dead-letter queue, as written in the manifest.
    pub dead_letter: Option<String>,
    /// Whether the queue is marked `consumed: false`.
    pub unconsumed: bool,
}

impl TableQueue {
    /// Returns the ID column without its table prefix or quotes.
    pub fn id_column(&self) -> &str {
        let name = self.id.rsplit('.').next().unwrap_or_default();
        name.trim_matches(['"', '`'])
    }
}
