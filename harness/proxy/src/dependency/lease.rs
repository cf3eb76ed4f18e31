//! A *lease* is the part of a server that one rehearsal uses, such as a database or a set of
//! queues. It is unrelated to a worker's lease on a job.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::io;
use std::net::SocketAddr;

use futures::future::BoxFuture;
use rehearsal_clock::Obstacle;
use rehearsal_core::catalog::Catalog;
use rehearsal_core::evidence::StoredWork;
use rehearsal_core::ids::Caller;
use rehearsal_core::ids::{CallId, DependencyName};
use rehearsal_core::rows::{LoadError, Shift, Tables};
use rehearsal_core::state::Store;

use super::runtime::ProtocolRuntime;
use super::server::{ConnectionLog, Server};
use crate::call::Attribute;
use crate::intercept::{Proxy, ProxyContext};

/// The source ports of the clients that connected to a server, excluding the harness itself. The
/// value is `Ok(None)` if the server has no readable connection log.
pub type ClientPorts = Result<Option<BTreeSet<u16>>, String>;

/// The resources that one rehearsal uses on a server. The harness accesses them directly, without a
/// proxy.
pub trait Lease: Send + Sync {
    /// Returns the values of manifest placeholders, such as `${database.url}` and
    /// `${database.user}`, for a client that connects to `address`. The placeholders `host` and
    /// `port` are not included.
    fn placeholders(&self, address: SocketAddr) -> Vec<(String, String)>;

    /// Returns the `url` placeholders for a client that connects to the server at `address` without
    /// a proxy.
    fn direct_urls(&self, address: SocketAddr) -> Vec<(String, String)> {
        let mut values = self.placeholders(address);
        values.retain(|(name, _)| name == "url");
        values
    }

    /// Reads the durable state of this lease without changing it. This is called repeatedly while
    /// the system runs, and the future may be dropped at any time.
    fn state<'a>(
        &'a self,
        _dependency: &'a DependencyName,
    ) -> BoxFuture<'a, Result<Vec<Store>, String>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    /// Returns the source ports of the clients that connected to this lease's resources.
    fn client_ports<'a>(&'a self, server: &'a dyn Server) -> BoxFuture<'a, ClientPorts> {
        Box::pin(async {
            Ok(match server.connection_log() {
                ConnectionLog::Ports(ports) => Some(ports),
                _ => None,
            })
        })
    }

    /// Describes the calls that an external server has refused without a proxy seeing it.
    fn refusals<'a>(&'a self, _dependency: &'a DependencyName) -> BoxFuture<'a, Vec<String>> {
        Box::pin(async { Vec::new() })
    }

    /// Sends a request that succeeds only if the server is ready to serve this lease. An open port
    /// is not enough, because a restarted server may still be loading its data.
    fn ping(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { Ok(()) })
    }

    /// Makes the declarations that the server has confirmed survive a crash. In production, they
    /// would be much older than in a rehearsal.
    fn prepare_crash(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    /// Returns `false` while a server that stays in real time may be about to send something.
    ///
    /// # Errors
    /// Fails while a timer of that server is running.
    fn is_ready_to_skip(&self) -> Result<bool, Obstacle> {
        Ok(true)
    }

    /// Tells the lease that a process has exited, before its successor starts. With `skips_timeouts`, the
    /// server must at once give up what it keeps for that process, such as its place in a group.
    fn on_exit<'a>(
        &'a self,
        _process: &'a Caller,
        _skips_timeouts: bool,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async { Ok(()) })
    }

    fn queues(&self) -> Option<&dyn Queues> {
        None
    }

    fn database(&self) -> Option<&dyn SqlDatabase> {
        None
    }

    /// Makes later leases start with what the `prepare` commands have written to this one. Returns
    /// whether that is anything. Databases have templates instead, and other leases keep nothing.
    fn keep_prepared(&self) -> bool {
        false
    }

    /// Remembers the current state, so that [`Self::reset`] can return to it. The queues are empty.
    ///
    /// # Errors
    /// By default, a lease serves only one test.
    fn save_state(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { Err("its protocol cannot be reset".to_owned()) })
    }

    /// Returns to the saved state while idle processes stay connected. The caller has
    /// [restored](SqlDatabase::restore) the rows of a database, and afterward checks the [state](Self::state).
    /// So a lease that cannot undo a change may leave it.
    fn reset(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { Ok(()) })
    }

    /// Removes the resources created for this lease, and nothing else. Returns an error message for
    /// each failure.
    fn release<'a>(&'a self, _dependency: &'a DependencyName) -> BoxFuture<'a, Vec<String>> {
        Box::pin(async { Vec::new() })
    }

    /// Opens a proxy in front of the server. Override this method if all proxies for this lease
    /// must share state.
    fn open_proxy<'a>(
        &'a self,
        protocol: &dyn ProtocolRuntime,
        context: ProxyContext,
    ) -> BoxFuture<'a, io::Result<Proxy>> {
        protocol.open(context)
    }
}

/// The queues of a lease. A `queue` parameter is the queue's name in the manifest, and a
/// `server_name` parameter is its name on the server.
pub trait Queues: Send + Sync {
    /// Returns the queue's name on the server. The history refers to the queue by this name.
    fn server_name(&self, queue: &str) -> String {
        queue.to_owned()
    }

    fn counts<'a>(&'a self, queue: &'a str) -> BoxFuture<'a, Result<QueueCounts, QueueFailure>>;

    /// Enqueues a message and returns its ID.
    fn put<'a>(
        &'a self,
        queue: &'a str,
        body: &'a str,
    ) -> BoxFuture<'a, Result<String, QueueFailure>>;

    /// Like [`Self::put`], but also sets message attributes if the protocol supports them.
    fn put_with_attributes<'a>(
        &'a self,
        queue: &'a str,
        body: &'a str,
        _attributes: &'a [Attribute],
    ) -> BoxFuture<'a, Result<String, QueueFailure>> {
        self.put(queue, body)
    }

    /// Sets a field of a hash beside the queues. A library that enqueues only IDs keeps its jobs there.
    fn set_field<'a>(
        &'a self,
        _key: &'a str,
        _field: &'a str,
        _value: &'a [u8],
    ) -> BoxFuture<'a, Result<(), QueueFailure>> {
        Box::pin(async {
            Err(QueueFailure::during("storing a job")(
                "only Redis has hashes",
            ))
        })
    }

    /// Returns the copies that the server routed to other queues after a `put`. Each entry holds
    /// the queue's name on the server and the copy's message ID.
    fn fanned_out_messages(&self, _queue: &str, _message_id: &str) -> Vec<(String, String)> {
        Vec::new()
    }

    /// Ends a delivery immediately, as if it had timed out.
    fn expire<'a>(
        &'a self,
        server_name: &'a str,
        receipt: &'a str,
    ) -> BoxFuture<'a, Result<Expiry, QueueFailure>>;

    /// Like [`Self::expire`], for a consumer that is still working on the message.
    fn revoke<'a>(
        &'a self,
        server_name: &'a str,
        receipt: &'a str,
    ) -> BoxFuture<'a, Result<Expiry, QueueFailure>> {
        self.expire(server_name, receipt)
    }

    /// Cancels the subscriptions to the queues, and returns their number. Consumers that poll have
    /// none.
    fn cancel_consumers(&self) -> BoxFuture<'_, usize> {
        Box::pin(async { 0 })
    }

    /// Asks `process` to pass its partitions on to a peer. Returns whether it is in any group.
    fn rebalance(&self, _process: &Caller) -> bool {
        false
    }

    /// Returns whether the broker must give another message to `process` too, after one that it has received.
    fn has_ordered_messages(&self, _process: &Caller) -> bool {
        false
    }

    /// Returns the visibility timeout of a queue in seconds, if it has one.
    fn visibility_timeout(&self, _server_name: &str) -> Option<u64> {
        None
    }

    /// Moves all visible messages of a dead-letter queue back to their source queues. Returns the
    /// number of messages moved.
    fn redrive<'a>(
        &'a self,
        _queue: &'a str,
        _report: &'a (dyn Fn(RedriveStep<'_>) + Sync),
    ) -> BoxFuture<'a, Result<usize, QueueFailure>> {
        let failure = QueueFailure::during("a redrive")(
            "only SQS supports redrives; have your system move the messages back",
        );
        Box::pin(async { Err(failure) })
    }

    /// Immediately ends a queue message's delay or its deduplication window. Returns `false` if the
    /// message does not exist or has no such timer.
    fn expire_timer<'a>(
        &'a self,
        _server_name: &'a str,
        _message_id: &'a str,
        _timer: MessageTimer,
    ) -> BoxFuture<'a, Result<bool, QueueFailure>> {
        Box::pin(async { Ok(false) })
    }

    /// Makes all pending long-poll requests for a queue return as if they had timed out. Does
    /// nothing if the server does not support this.
    fn release_polls<'a>(&'a self, _queue: &'a str) -> BoxFuture<'a, Result<(), QueueFailure>> {
        Box::pin(async { Ok(()) })
    }

    /// Returns the number of messages that the proxy has not yet seen delivered to a consumer.
    ///
    /// The count includes messages that have left the queue but are still in transit. Override this
    /// method only if the server's own counts omit in-flight messages.
    fn observed_waiting(&self, _queue: &str) -> i64 {
        0
    }

    /// Finds delivered jobs that are waiting outside the declared queues, such as in a retry set.
    fn stored_work(&self) -> BoxFuture<'_, Result<Vec<StoredWork>, QueueFailure>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    /// Returns the queues that the system used but the manifest does not declare.
    fn undeclared_queues(&self, _dependency: &DependencyName) -> Vec<UndeclaredQueue> {
        Vec::new()
    }
}

/// One step of moving a message out of a dead-letter queue (see [`Queues::redrive`]). `from` is the
/// message's old ID and `to` is its new ID.
pub enum RedriveStep<'a> {
    /// The new queue message was sent to the source queue. `queue` is that queue's name on the
    /// server.
    Sent {
        queue: &'a str,
        from: &'a str,
        to: &'a str,
    },
    /// The old queue message was deleted. `receipt` is the receipt handle that was used.
    Deleted {
        from: &'a str,
        to: &'a str,
        receipt: String,
    },
}

/// A timer that a queue server runs for one queue message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MessageTimer {
    /// The time until the message becomes visible.
    Delay,
    /// The time during which the server drops duplicates of the message.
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

    /// Reads all rows.
    fn dump(&self) -> BoxFuture<'_, Result<Tables, String>>;

    /// Replaces the rows of `tables`, before any job has run. [`Lease::state`] then reports the
    /// changes since this call.
    fn load<'a>(&'a self, tables: &'a Tables, shift: Shift)
    -> BoxFuture<'a, Result<(), LoadError>>;

    /// Makes [`Lease::state`] report the changes since `prepare` again, as before any [load](Self::load).
    fn forget_load(&self);

    /// Replaces the rows of `tables` with those from an earlier [dump](Self::dump), while processes run.
    fn restore<'a>(&'a self, tables: &'a Tables) -> BoxFuture<'a, Result<(), LoadError>>;

    /// Reads the views, triggers and other objects that can hide a table from a statement.
    fn catalog(&self) -> BoxFuture<'_, Result<Catalog, QueryFailure>>;

    /// Returns whether a session of this database waits for a lock that another one holds.
    fn has_lock_waits(&self) -> BoxFuture<'_, Result<bool, QueryFailure>>;

    /// Advances every sequence by about `amount`, or by less if its range is small. Each sequence
    /// is advanced by a different amount, so that two tables do not generate the same IDs.
    fn advance_sequences(&self, amount: i64) -> BoxFuture<'_, Result<(), QueryFailure>>;

    /// Does the same for the tables that were created since, if that is safe while processes use them.
    fn advance_new_sequences(&self) -> BoxFuture<'_, Result<(), QueryFailure>> {
        Box::pin(async { Ok(()) })
    }
}

/// An error from a query that the harness ran.
#[derive(Debug)]
pub struct QueryFailure {
    /// The SQL as it was sent.
    pub query: String,
    pub reason: String,
}

/// The number of messages in a queue, as reported by the server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QueueCounts {
    pub visible: i64,
    pub in_flight: i64,
    pub delayed: i64,
}

impl QueueCounts {
    pub fn total(self) -> i64 {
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

/// An error from a queue operation that the harness performed.
#[derive(Debug)]
pub struct QueueFailure {
    pub action: &'static str,
    pub reason: String,
}

impl QueueFailure {
    pub fn during<E: Display>(action: &'static str) -> impl FnOnce(E) -> Self {
        move |error| Self {
            action,
            reason: error.to_string(),
        }
    }
}

/// A queue that the manifest does not declare.
pub struct UndeclaredQueue {
    /// The name that the system uses.
    pub name: String,
    /// Whether the system received messages from the queue. The checker ignores those messages.
    pub was_consumed: bool,
    /// Whether the system expects the queue to exist, and does not create it.
    pub is_missing: bool,
    /// The text to show to the user, including how to fix the problem.
    pub message: String,
}

/// The state of a queue message after [`Queues::expire`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Expiry {
    /// The message is unchanged. The system under test is responsible for recovering it.
    Unchanged,
    /// The message is unchanged, because an open transaction has locked it. A later attempt may
    /// succeed.
    Locked,
    /// The message is visible again.
    Visible,
    /// The message is lost. The call with this ID removed it from the queue.
    Lost(CallId),
}
