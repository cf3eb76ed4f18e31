//! What one rehearsal has of a server.

use std::any::Any;
use std::collections::BTreeSet;
use std::fmt::Display;
use std::io;
use std::net::SocketAddr;

use futures::future::BoxFuture;
use rehearsal_core::ids::{CallId, DependencyName};

use super::runtime::ProtocolRuntime;
use super::server::{Server, VisitorLog};
use crate::tap::{Tap, TapContext};

/// The ports from which others than the harness came; none if no record of them can be read.
pub type Visitors = Result<Option<BTreeSet<u16>>, String>;

/// A rehearsal's part of a server. What the harness does there itself goes around the taps.
pub trait Lease: Any + Send + Sync {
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
