//! What one rehearsal has of a server.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::io;
use std::net::SocketAddr;

use futures::future::BoxFuture;
use rehearsal_core::ids::{CallId, DependencyName};
use serde_json::{Map, Value};

use super::runtime::ProtocolRuntime;
use super::server::{Server, VisitorLog};
use crate::tap::{Tap, TapContext};

/// The ports from which others than the harness came; none if no record of them can be read.
pub type Visitors = Result<Option<BTreeSet<u16>>, String>;

/// A rehearsal's part of a server. What the harness does there itself goes around the taps.
pub trait Lease: Send + Sync {
    /// Values of the dependency's placeholders (`url`, `user`, …) for one who reaches it at
    /// `at`, but for `host` and `port`.
    fn values(&self, at: SocketAddr) -> Vec<(String, String)>;

    /// Who came to this part of the server.
    fn visitors<'a>(&'a self, server: &'a dyn Server) -> BoxFuture<'a, Visitors> {
        Box::pin(async {
            Ok(match server.visitor_log() {
                VisitorLog::Ports(ports) => Some(ports),
                _ => None,
            })
        })
    }

    fn queues(&self) -> Option<&dyn Queues> {
        None
    }

    fn database(&self) -> Option<&dyn SqlDatabase> {
        None
    }

    /// Removes what was made for it, and nothing else; tells what could not be removed.
    fn release<'a>(&'a self, _dependency: &'a DependencyName) -> BoxFuture<'a, Vec<String>> {
        Box::pin(async { Vec::new() })
    }

    /// Opens a tap before it. A lease overrides this where all its taps share something.
    fn open_tap<'a>(
        &'a self,
        protocol: &dyn ProtocolRuntime,
        context: TapContext,
    ) -> BoxFuture<'a, io::Result<Tap>> {
        protocol.open(context)
    }
}

/// The queues of a lease, by their names in the manifest.
pub trait Queues: Send + Sync {
    /// What a queue is called at the server, and so in the history.
    fn name_at_server(&self, queue: &str) -> String {
        queue.to_owned()
    }

    fn counts<'a>(&'a self, queue: &'a str) -> BoxFuture<'a, Result<QueueCounts, QueueFailure>>;

    /// Puts a message on a queue; gives the id of the copy.
    fn put<'a>(
        &'a self,
        queue: &'a str,
        body: &'a str,
    ) -> BoxFuture<'a, Result<String, QueueFailure>>;

    /// Like [`Self::put`], with the attributes of a delivered message if the protocol has them.
    fn put_with_attributes<'a>(
        &'a self,
        queue: &'a str,
        body: &'a str,
        _attributes: &'a Map<String, Value>,
    ) -> BoxFuture<'a, Result<String, QueueFailure>> {
        self.put(queue, body)
    }

    /// The copies that other queues got with one that was put: the name of each at the server,
    /// and the id of its copy.
    fn copies_beside(&self, _queue: &str, _copy: &str) -> Vec<(String, String)> {
        Vec::new()
    }

    /// Ends a delivery at once, as its time-out would.
    fn expire<'a>(
        &'a self,
        name_at_server: &'a str,
        receipt: &'a str,
    ) -> BoxFuture<'a, Result<Expiry, QueueFailure>>;

    /// Returns the visibility timeout of a queue in seconds, if it has one.
    fn visibility_timeout(&self, _name_at_server: &str) -> Option<u64> {
        None
    }

    /// Moves all visible messages of a dead-letter queue back to their source queues. Returns
    /// their number.
    fn redrive<'a>(
        &'a self,
        _queue: &'a str,
        _report: &'a (dyn Fn(RedriveStep<'_>) + Sync),
    ) -> BoxFuture<'a, Result<usize, QueueFailure>> {
        let failure =
            QueueFailure::of("a redrive")("only SQS has one; let the system move its elements");
        Box::pin(async { Err(failure) })
    }

    /// Ends a timer of a copy now. Returns whether these queues have that copy and timer.
    fn end_timer<'a>(
        &'a self,
        _name_at_server: &'a str,
        _copy: &'a str,
        _timer: CopyTimer,
    ) -> BoxFuture<'a, Result<bool, QueueFailure>> {
        Box::pin(async { Ok(false) })
    }

    /// Ends the long polls on a queue as if they had timed out, if the server supports that.
    fn release_polls<'a>(&'a self, _queue: &'a str) -> BoxFuture<'a, Result<(), QueueFailure>> {
        Box::pin(async { Ok(()) })
    }

    /// How many messages were sent and not seen to be taken: an answer that takes one may be
    /// on its way. Queues that count what is in flight need none of this.
    fn seen_waiting(&self, _queue: &str) -> i64 {
        0
    }

    /// Queues that the system used and the manifest lacks.
    fn unlisted(&self, _dependency: &DependencyName) -> Vec<Unlisted> {
        Vec::new()
    }
}

/// The progress of one message in a redrive. `from` and `to` are the IDs of its old and new copy.
pub enum RedriveStep<'a> {
    /// The new copy is on its source queue, which is given by its name at the server.
    Sent {
        queue: &'a str,
        from: &'a str,
        to: &'a str,
    },
    /// The old copy was deleted with this receipt.
    Deleted {
        from: &'a str,
        to: &'a str,
        receipt: String,
    },
}

/// A period that a queue server measures for one copy of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyTimer {
    /// The time until the copy becomes visible.
    Delay,
    /// The time in which the server drops duplicates of the copy.
    Deduplication,
}

/// The database of a lease.
pub trait SqlDatabase: Send + Sync {
    /// Runs a query with `job` as its only parameter. Returns each row as the text of a JSON object.
    fn json_rows<'a>(
        &'a self,
        query: &'a str,
        job: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Vec<String>, QueryFailure>>;

    /// Reads all tables of the system under test.
    fn tables(&self) -> BoxFuture<'_, Result<Vec<TableContents>, QueryFailure>>;

    /// Advances every sequence by at least `by`, each by a different amount.
    fn advance_sequences(&self, by: i64) -> BoxFuture<'_, Result<(), QueryFailure>>;
}

/// All rows of a table.
pub struct TableContents {
    /// Includes the schema unless that is the default one.
    pub name: String,
    pub rows: Vec<Map<String, Value>>,
}

/// A database rejected a query of the harness.
#[derive(Debug)]
pub struct QueryFailure {
    /// The SQL as it was sent.
    pub query: String,
    pub reason: String,
}

/// What a queue holds, by the server's own count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QueueCounts {
    pub visible: i64,
    pub in_flight: i64,
    pub delayed: i64,
}

impl QueueCounts {
    pub fn all(self) -> i64 {
        self.visible + self.in_flight + self.delayed
    }
}

impl From<(i64, i64, i64)> for QueueCounts {
    fn from((visible, in_flight, delayed): (i64, i64, i64)) -> Self {
        Self {
            visible,
            in_flight,
            delayed,
        }
    }
}

/// A queue did not do what the harness asked.
#[derive(Debug)]
pub struct QueueFailure {
    pub action: &'static str,
    pub reason: String,
}

impl QueueFailure {
    pub fn of<E: Display>(action: &'static str) -> impl FnOnce(E) -> Self {
        move |error| Self {
            action,
            reason: error.to_string(),
        }
    }
}

/// A queue that the manifest lacks.
pub struct Unlisted {
    /// Whether messages were taken from it, whose fate was then not judged.
    pub taken: bool,
    /// What to tell, and how to mend it.
    pub told: String,
}

/// What became of a delivery whose owner is gone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Expiry {
    /// It is where the system itself finds it.
    Stays,
    /// It is visible again.
    Visible,
    /// It is nowhere: this call took it.
    Lost(CallId),
}
