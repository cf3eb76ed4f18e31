//! Scans queue tables after each call and determines which call changed each row. A *scan* reads a
//! table's waiting and in-flight rows.
//!
//! Each change is reported as a `QueueEffect`, which says that a row was sent, delivered, released
//! or deleted. To decide which call made a change, this module uses [`Evidence`], a summary of the
//! statements and results of a call's transaction.
//!
//! A *mirror* is the local copy of a table's latest scan. A row is *dirty* while it may differ from
//! its last reported state.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::future::BoxFuture;
use indexmap::IndexMap;
use rehearsal_core::ids::{CallId, Caller, ConnectionId, RoleName};
use rehearsal_manifest::protocol::sql::{SqlConfig, TableQueue};
use rehearsal_proxy::call::{Item, QueueEffect};
use rehearsal_proxy::dependency::{Expiry, QueueCounts, QueueFailure, Queues, ServerContext};
use rehearsal_proxy::intercept::{Call, ConnectionContext, Interceptor, ProxyEvent};
use tokio::time::Instant;

use super::change::{self, Actor, ScannedRow};
use super::evidence::{Evidence, Insertion, ReturnedValues, may_write};
use super::message_id;
use super::mirror::Mirror;
use super::short_lived::{Mention, ShortLivedRows};
use super::state::{Row, RowState, TrackedRow, TrackedRows};
use super::tables::{QueueTables, Scan, TableError};
use crate::SqlRequest;

/// The time allowed for a scan.
const SCAN_TIMEOUT: Duration = Duration::from_secs(5);

/// The next worker may lock the table right after a commit. The scan is repeated then, because a
/// commit whose effects are found only later does not match its crash point (`table-lock`).
const MAX_COMMIT_SCANS: u32 = 5;

/// How long the system may keep a queue table locked before the harness gives up.
const MAX_LOCK_WAIT: Duration = Duration::from_secs(30);

/// How long another worker's poll may keep a row locked. InnoDB locks each row that a locking read
/// examines until the transaction ends, even if the row does not match (`mysql-faults`).
const POLL_LOCK_WAIT: Duration = Duration::from_millis(500);

const LOCK_RETRY_DELAY: Duration = Duration::from_millis(5);

/// Queue effects, grouped by the call that caused them.
pub(super) type CallEffects = Vec<(Arc<Call>, Vec<QueueEffect>)>;

/// Tracks the rows of one database's queue tables. All proxies of a rehearsal share it.
#[derive(Debug, Default)]
pub struct TableWatcher {
    queues: IndexMap<String, TableQueue>,
    /// The roles that consume each queue, according to the manifest.
    consumers: HashMap<String, BTreeSet<RoleName>>,
    tables: Option<Box<dyn QueueTables>>,
    /// What to do if the database rejects the queries of a preset.
    advice: Option<String>,
    /// The calls that may be changing the tables. A call is added when it is forwarded, and removed
    /// after the scan that follows its reply. Each comes with what its transaction inserts.
    in_flight: Mutex<HashMap<CallId, Insertion>>,
    /// The open transaction of each connection.
    open: Mutex<HashMap<ConnectionId, Evidence>>,
    /// The PID of the server process for each connection.
    backend_pids: Mutex<HashMap<ConnectionId, i32>>,
    /// The IDs of rows that match no queue's `where` condition. `report_unrelated_rows` empties
    /// this list.
    unrelated_rows: Mutex<Vec<String>>,
    /// Whether a scan has ever failed on a lock. Until then, no query asks who holds table locks.
    has_been_locked_out: AtomicBool,
    state: tokio::sync::Mutex<WatcherState>,
}

#[derive(Debug, Default)]
struct WatcherState {
    /// The tracked rows and the latest scan of each queue.
    queues: HashMap<String, (TrackedRows, Mirror)>,
    /// The transactions that have ended since the last successful scan.
    unscanned: Vec<EndedTransaction>,
    /// The changes that have not been attributed to a call yet, keyed by queue name and row ID.
    unattributed: BTreeMap<(String, String), UnattributedChange>,
    short_lived: ShortLivedRows,
    /// Whether the latest scan has read every queue.
    is_scanned: bool,
}

impl WatcherState {
    fn queue_mut(&mut self, queue: &str) -> &mut (TrackedRows, Mirror) {
        self.queues.entry(queue.to_owned()).or_default()
    }

    /// Returns whether the latest scan has found no row, and no change is waiting to be reported.
    fn is_known_empty(&self) -> bool {
        self.is_scanned
            && self.unscanned.is_empty()
            && self.unattributed.is_empty()
            && self.queues.values().all(|(_, mirror)| mirror.is_empty())
    }
}

/// A transaction whose changes the next successful scan will show. A scan fails while the server is
/// down or a table is locked.
struct EndedTransaction {
    last_call: Arc<Call>,
    evidence: Evidence,
    /// Receives the changes if they are found by a scan that follows no call.
    interceptor: Arc<dyn Interceptor>,
}

impl fmt::Debug for EndedTransaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EndedTransaction")
            .field("last_call", &self.last_call)
            .finish_non_exhaustive()
    }
}

/// A change that could have been made by any of several calls.
#[derive(Debug, Default)]
struct UnattributedChange {
    /// The calls that may have made the change and have not finished yet.
    candidate_calls: HashSet<CallId>,
    /// The callers of the candidate calls that have already finished.
    others: Vec<Caller>,
}

/// A summary of a call's reply.
#[derive(Debug, Default)]
pub struct ReplySummary {
    /// Whether the call ended a transaction, successfully or not.
    pub ended: bool,
    /// Whether a transaction is open after the call.
    pub open: bool,
    pub returned: ReturnedValues,
    /// The command tag of each statement that succeeded, as PostgreSQL writes it.
    pub tags: Vec<String>,
}

/// A call that may have changed rows, and the summary of its transaction.
type Candidate<'a> = (&'a Arc<Call>, &'a Evidence);

impl TableWatcher {
    /// Creates the watcher for the dependency of `context`.
    pub fn new(context: &ServerContext<'_>, tables: Box<dyn QueueTables>) -> Self {
        let manifest = &context.resources.manifest;
        let mut consumers: HashMap<String, BTreeSet<RoleName>> = HashMap::new();
        for (role, process) in &manifest.processes {
            for (_, queue) in process
                .consumes
                .iter()
                .filter(|(dependency, _)| dependency == context.name)
            {
                consumers
                    .entry(queue.clone())
                    .or_default()
                    .insert(role.clone());
            }
        }
        let dependency = &manifest.dependencies[context.name];
        Self {
            queues: dependency.config.downcast::<SqlConfig>().queues.clone(),
            advice: dependency
                .library()
                .map(|library| library.preset.version_advice()),
            consumers,
            tables: Some(tables),
            ..Self::default()
        }
    }

    /// Returns whether the database has any queue tables.
    pub fn has_queues(&self) -> bool {
        !self.queues.is_empty()
    }

    /// Forgets all rows, because the harness has removed them.
    pub async fn forget_rows(&self) {
        *self.state.lock().await = WatcherState::default();
    }

    fn in_flight(&self) -> MutexGuard<'_, HashMap<CallId, Insertion>> {
        self.in_flight
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn open(&self) -> MutexGuard<'_, HashMap<ConnectionId, Evidence>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn backend_pids(&self) -> MutexGuard<'_, HashMap<ConnectionId, i32>> {
        self.backend_pids
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn unrelated_rows(&self) -> MutexGuard<'_, Vec<String>> {
        self.unrelated_rows
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Tells the interceptor which rows belong to no queue. Holds the lock throughout, so other
    /// connections cannot deliver a reply before the rows are reported.
    fn report_unrelated_rows(&self, interceptor: &dyn Interceptor) {
        for row in self.unrelated_rows().drain(..) {
            interceptor.on_event(ProxyEvent::UnrelatedId(row));
        }
    }

    /// Records which server process serves `connection`.
    pub fn set_backend_pid(&self, connection: ConnectionId, pid: i32) {
        if self.has_queues() {
            self.backend_pids().insert(connection, pid);
        }
    }

    /// Records that a call is about to be forwarded.
    pub fn on_forward(&self, call: &Call) {
        let Some(request) =
            sql_request(call).filter(|request| self.has_queues() && may_affect_tables(request))
        else {
            return;
        };
        let mut insertion = Insertion::None;
        for queue in self.queues.values() {
            // An earlier insert of the transaction becomes visible with the call that commits it.
            let earlier = self
                .open()
                .get(&call.connection)
                .map(|evidence| evidence.insertion(queue));
            let own = request
                .statements
                .iter()
                .map(|statement| Insertion::of(statement, queue));
            insertion = own.chain(earlier).fold(insertion, Insertion::max);
        }
        self.in_flight().insert(call.id, insertion);
    }

    /// Removes a call from the set of calls that may be changing the tables.
    pub fn forget(&self, call: CallId) {
        self.in_flight().remove(&call);
    }

    /// Returns the changes that `call` made to queue tables. Changes by other calls go directly to
    /// the interceptor.
    pub async fn effects_of(
        &self,
        call: &Arc<Call>,
        summary: ReplySummary,
        context: &ConnectionContext,
    ) -> Vec<QueueEffect> {
        let mut own = Vec::new();
        let interceptor = &context.proxy.interceptor;
        for (other, effects) in self.on_reply(call, summary, interceptor).await {
            if other.id == call.id {
                own.extend(effects);
            } else {
                interceptor.on_event(ProxyEvent::QueueEffects(&other, &effects));
            }
        }
        self.report_unrelated_rows(interceptor.as_ref());
        own
    }

    /// Reports what the end of a connection does to the queues. `last` is its last call.
    pub async fn on_close(&self, last: Option<&Arc<Call>>, context: &ConnectionContext) {
        let interceptor = &context.proxy.interceptor;
        for (call, effects) in self.close_changes(context.id, last, interceptor).await {
            interceptor.on_event(ProxyEvent::QueueEffects(&call, &effects));
        }
    }

    fn tables(&self) -> Result<&dyn QueueTables, TableError> {
        let missing = || TableError::Other("the database has no queue tables".to_owned());
        self.tables.as_deref().ok_or_else(missing)
    }

    /// Scans the tables after the server has replied to `call`, and returns the queue effects of
    /// `call`. The result may also include newly attributed effects of earlier calls.
    async fn on_reply(
        &self,
        call: &Arc<Call>,
        summary: ReplySummary,
        interceptor: &Arc<dyn Interceptor>,
    ) -> CallEffects {
        let Some(request) = sql_request(call).filter(|_| self.has_queues()) else {
            return Vec::new();
        };
        if !may_affect_tables(request) {
            return Vec::new();
        }
        let mut evidence = self.take_evidence(call.connection);
        evidence.add(&request.statements, &summary.returned);
        evidence.add_tags(&summary.tags);
        // An idle worker polls thousands of times in a skipped hour, and a scan costs more than a poll.
        if evidence.is_empty_poll() {
            let state = self.state.lock().await;
            if state.is_known_empty() {
                self.forget(call.id);
                if summary.open {
                    self.open().insert(call.connection, evidence);
                }
                return Vec::new();
            }
        }
        // No scan can succeed until the transaction ends. Delaying its replies would keep the table
        // locked for longer.
        if !summary.ended && self.blocks_scans(call.connection).await {
            self.forget(call.id);
            self.open().insert(call.connection, evidence);
            return Vec::new();
        }
        let mut attempts = if summary.ended { MAX_COMMIT_SCANS } else { 1 };
        let (mut state, scanned) = loop {
            // Lock anew for each attempt, so that the holder of the table lock can get its replies.
            let mut state = self.state.lock().await;
            let scanned = self.scan(&mut state).await;
            let is_locked_out = scanned.as_ref().is_err_and(is_lock_timeout);
            (self.has_been_locked_out).fetch_or(is_locked_out, Ordering::Relaxed);
            attempts -= 1;
            if !is_locked_out || attempts == 0 {
                break (state, scanned);
            }
        };
        // Do this only with the state locked. Otherwise another call's scan could see this call's
        // changes without counting it as a candidate.
        self.forget(call.id);
        if scanned.is_err() {
            if summary.ended {
                state.unscanned.push(EndedTransaction {
                    last_call: Arc::clone(call),
                    evidence,
                    interceptor: Arc::clone(interceptor),
                });
            } else {
                self.open().insert(call.connection, evidence);
            }
            return Vec::new();
        }
        // The changes of an open transaction are invisible to the scan, so it is not a candidate.
        let ended = summary.ended.then_some((call, &evidence));
        let mut changes = self.attribute_changes(&mut state, ended);
        self.refresh_finished(&mut changes).await;
        if summary.open {
            let locked = self.deliver_locked_rows(&mut state, call, &evidence);
            changes.push((Arc::clone(call), locked));
            self.open().insert(call.connection, evidence);
        }
        changes.retain(|(_, effects)| !effects.is_empty());
        changes
    }

    /// Returns whether `connection` is known to have locked a queue table against reads.
    async fn blocks_scans(&self, connection: ConnectionId) -> bool {
        if !self.has_been_locked_out.load(Ordering::Relaxed) {
            return false;
        }
        let pid = self.backend_pids().get(&connection).copied();
        let (Some(tables), Some(pid)) = (&self.tables, pid) else {
            return false;
        };
        tokio::time::timeout(SCAN_TIMEOUT, tables.blocks_reads(pid)).await == Ok(true)
    }

    /// Handles a closed connection and returns the resulting queue effects. `last` is the
    /// connection's last call. If that call was still running, the tables are scanned for its
    /// changes first. Then the rows that the connection had locked are reported as released.
    async fn close_changes(
        &self,
        connection: ConnectionId,
        last: Option<&Arc<Call>>,
        interceptor: &Arc<dyn Interceptor>,
    ) -> CallEffects {
        if !self.has_queues() {
            return Vec::new();
        }
        self.backend_pids().remove(&connection);
        let mut changes = Vec::new();
        let mut state = self.state.lock().await;
        if let Some(call) = last.filter(|call| self.in_flight().remove(&call.id).is_some()) {
            let mut evidence = self.take_evidence(connection);
            if let Some(request) = sql_request(call) {
                evidence.add(&request.statements, &ReturnedValues::default());
            }
            state.unscanned.push(EndedTransaction {
                last_call: Arc::clone(call),
                evidence,
                interceptor: Arc::clone(interceptor),
            });
            if self.scan(&mut state).await.is_ok() {
                changes = self.attribute_changes(&mut state, None);
                self.refresh_finished(&mut changes).await;
            }
        }
        self.open().remove(&connection);
        // Only a scan can tell whether an ended transaction released its rows or finished them.
        let mut unscanned = state.unscanned.iter();
        if unscanned.any(|transaction| transaction.last_call.connection == connection) {
            return changes;
        }
        for (rows, mirror) in state.queues.values_mut() {
            for id in mirror.dirty() {
                if let Some(tracked) = rows.tracked.get_mut(id)
                    && tracked.is_locked_by(connection)
                    && let RowState::Locked(_, call) = tracked.state.clone()
                {
                    changes.push((call, vec![tracked.release()]));
                }
            }
        }
        changes.retain(|(_, effects)| !effects.is_empty());
        changes
    }

    /// Removes and returns the evidence of a connection's open transaction.
    fn take_evidence(&self, connection: ConnectionId) -> Evidence {
        let open = self.open().remove(&connection);
        open.unwrap_or_else(|| Evidence::new(self.queues.values()))
    }

    /// Marks a waiting row as delivered if the open transaction of `call` has locked the row and
    /// returned it to the client. Returns an effect for each such row.
    fn deliver_locked_rows(
        &self,
        state: &mut WatcherState,
        call: &Arc<Call>,
        evidence: &Evidence,
    ) -> Vec<QueueEffect> {
        let mut effects = Vec::new();
        let holder = self.backend_pids().get(&call.connection).copied();
        let reports_holders = self.tables().is_ok_and(QueueTables::reports_holders);
        for (name, queue) in &self.queues {
            let (rows, mirror) = state.queue_mut(name);
            let held: Vec<&String> = match holder {
                _ if !reports_holders => evidence.locked_ids(queue).collect(),
                Some(holder) => mirror.held_by(holder).collect(),
                None => Vec::new(),
            };
            let mut locked = Vec::new();
            for id in held {
                if let Some(tracked) = rows.tracked.get_mut(id)
                    && matches!(tracked.state, RowState::Waiting)
                    && evidence.returned_row(queue, id)
                {
                    let locked_state = RowState::Locked(call.connection, Arc::clone(call));
                    effects.push(tracked.deliver(name, &call.caller, locked_state));
                    locked.push(id.clone());
                }
            }
            for id in locked {
                // `close_changes` and `attribute_changes` look only at dirty rows, and must see the
                // lock end.
                mirror.mark_dirty(id);
            }
        }
        effects
    }

    /// Compares the latest scan with the last reported state of each row, and attributes each
    /// change to a call. The candidates are the unscanned transactions and `ended`, a call that has
    /// just ended its transaction.
    fn attribute_changes(
        &self,
        state: &mut WatcherState,
        ended: Option<Candidate<'_>>,
    ) -> CallEffects {
        let unscanned = std::mem::take(&mut state.unscanned);
        let unscanned = unscanned
            .iter()
            .map(|transaction| (&transaction.last_call, &transaction.evidence));
        let candidates: Vec<Candidate<'_>> = unscanned.chain(ended).collect();
        let running = self.in_flight().clone();
        let in_flight: Arc<HashSet<CallId>> = Arc::new(running.keys().copied().collect());
        let mut changes: CallEffects = Vec::new();
        for (name, queue) in &self.queues {
            let (rows, mirror) = state.queues.entry(name.clone()).or_default();
            for id in mirror.dirty() {
                let row = mirror.get(id);
                let could_change = |(call, evidence): &Candidate<'_>| {
                    let actor = actor(call, evidence);
                    change::is_changed(queue, rows.tracked.get(id), row, &actor)
                };
                let mut possible: Vec<Candidate<'_>> =
                    candidates.iter().copied().filter(could_change).collect();
                // None of the calls that have finished could have made this change. Leave the row
                // dirty, so that it is checked again after the next call.
                if possible.is_empty() {
                    continue;
                }
                // Pick the call that the evidence points to. For a new row, fall back to the only
                // transaction that inserts. If neither exists, wait until the calls that were
                // running have finished, and then take the first possible call.
                let key = (name.clone(), id.clone());
                let tracked = rows.tracked.get(id);
                let identified =
                    find_by_evidence(&possible, queue, id, tracked, row).or_else(|| {
                        let ended = possible
                            .iter()
                            .map(|(_, evidence)| evidence.insertion(queue));
                        sole_inserter(ended, running.values().copied())
                            .filter(|_| tracked.is_none())
                    });
                let mut others: Vec<Caller> = Vec::new();
                let attributed = if let Some(at) = identified {
                    possible.swap_remove(at)
                } else {
                    let unattributed = state.unattributed.entry(key.clone());
                    let unattributed = unattributed.or_insert_with(|| UnattributedChange {
                        candidate_calls: in_flight.iter().copied().collect(),
                        others: Vec::new(),
                    });
                    // Candidates can only drop out, because a call that began after the scan did
                    // not cause its change.
                    unattributed
                        .candidate_calls
                        .retain(|call_id| in_flight.contains(call_id));
                    let callers = possible.iter().map(|(call, _)| call.caller.clone());
                    unattributed.others.extend(callers);
                    // The reply to a running call may still name the row, so wait for it.
                    if !unattributed.candidate_calls.is_empty() {
                        continue;
                    }
                    others = std::mem::take(&mut unattributed.others);
                    possible.swap_remove(0)
                };
                state.unattributed.remove(&key);
                // `possible` now holds only the calls that were not picked. If no other call can
                // have made the change, this one may claim the row even if it is not a known
                // consumer's.
                let is_only_candidate = in_flight.is_empty() && possible.is_empty();
                let may_claim = is_only_candidate || self.may_claim(name, queue, attributed);
                let mut effects = change::apply(
                    rows,
                    ScannedRow {
                        queue_name: name,
                        queue,
                        id,
                        current: row,
                    },
                    &actor(attributed.0, attributed.1),
                    may_claim,
                );
                // A call from another process or client could also have made this change, so report
                // that the attribution is uncertain.
                if others.iter().any(|other| *other != attributed.0.caller) {
                    effects.push(QueueEffect::Unobservable {
                        queue: name.clone(),
                        command: format!("one of several concurrent calls ({})", attributed.0.id),
                    });
                }
                changes.push((Arc::clone(attributed.0), effects));
            }
        }
        for candidate in candidates {
            changes.extend(self.short_lived_effects(state, candidate, &in_flight));
        }
        state.short_lived.prune(&in_flight);
        sends_first(changes)
    }

    /// Returns the queue effects for rows that were inserted and deleted between two scans. The IDs
    /// of such rows appear only in replies.
    fn short_lived_effects(
        &self,
        state: &mut WatcherState,
        actor: Candidate<'_>,
        in_flight: &Arc<HashSet<CallId>>,
    ) -> CallEffects {
        let mut changes = Vec::new();
        // Skip queues with a `where` filter. The row no longer exists, so the filter cannot be
        // evaluated for it.
        for (name, queue) in self
            .queues
            .iter()
            .filter(|(_, queue)| queue.filter.is_none())
        {
            let is_from_consumer = self.may_claim(name, queue, actor);
            for row in actor.1.returned_ids(queue, is_from_consumer) {
                let mut queues = state.queues.values();
                if queues
                    .any(|(rows, mirror)| mirror.get(row).is_some() || rows.has_ever_tracked(row))
                {
                    continue;
                }
                let mention = Mention {
                    queue: name.clone(),
                    row: row.to_owned(),
                    call: Arc::clone(actor.0),
                    is_from_consumer,
                    concurrent: Arc::clone(in_flight),
                };
                let (rows, _) = state.queues.entry(name.clone()).or_default();
                changes.extend(state.short_lived.record(mention, rows));
            }
        }
        changes
    }

    /// Returns whether a call may be claiming rows for processing. This requires that the caller
    /// consumes the queue, and that its transaction does more than insert rows.
    fn may_claim(&self, name: &str, queue: &TableQueue, (call, evidence): Candidate<'_>) -> bool {
        let roles = self.consumers.get(name);
        let consumes = match (&call.caller, roles) {
            (Caller::Process(incarnation), Some(roles)) => roles.contains(&incarnation.role),
            (Caller::Process(_), None) => true,
            _ => false,
        };
        consumes && !evidence.only_inserts(queue)
    }

    /// Scans all queues and updates the local copies of their rows.
    async fn scan(&self, state: &mut WatcherState) -> Result<(), TableError> {
        state.is_scanned = false;
        for (name, queue) in &self.queues {
            let (rows, mirror) = state.queue_mut(name);
            self.scan_queue(name, queue, rows, mirror).await?;
        }
        state.is_scanned = true;
        Ok(())
    }

    async fn scan_queue(
        &self,
        name: &str,
        queue: &TableQueue,
        rows: &TrackedRows,
        mirror: &mut Mirror,
    ) -> Result<(), TableError> {
        mirror.prepare_scan(queue, rows);
        let scan = tokio::time::timeout(SCAN_TIMEOUT, self.tables()?.scan(queue, mirror)).await;
        let scan = scan.map_err(|_| TableError::Other("the query timed out".to_owned()))?;
        let scan = scan.map_err(|error| self.with_advice(error))?;
        self.apply_scan(name, scan, mirror);
        Ok(())
    }

    fn apply_scan(&self, name: &str, scan: Scan, mirror: &mut Mirror) {
        self.unrelated_rows()
            .extend(scan.unrelated.iter().map(|id| message_id(name, id)));
        for (at, bucket) in scan.buckets {
            mirror.replace(at, bucket);
        }
    }

    /// Reads the final content of each row that `changes` reports as deleted from its queue. Such a
    /// row may still be in the table, for example with the state `done`.
    async fn refresh_finished(&self, changes: &mut CallEffects) {
        let Some(tables) = &self.tables else { return };
        for (name, queue) in &self.queues {
            let mut finished: HashMap<String, &mut Item> = HashMap::new();
            for effect in changes.iter_mut().flat_map(|(_, effects)| effects) {
                if let QueueEffect::Deleted(item, _) = effect
                    && item.queue == *name
                    && let Some(entry) = &item.entry_id
                {
                    let id = String::from_utf8_lossy(entry).into_owned();
                    finished.entry(id).or_insert(item);
                }
            }
            if finished.is_empty() {
                continue;
            }
            let ids: Vec<String> = finished.keys().cloned().collect();
            let query = tables.rows_by_id(queue, ids);
            // If the query fails, keep the last known content.
            let Ok(Ok(rows)) = tokio::time::timeout(SCAN_TIMEOUT, query).await else {
                continue;
            };
            for (id, text) in rows {
                if let Some(item) = finished.get_mut(&id) {
                    item.body = text.into();
                }
            }
        }
    }

    async fn try_counts(&self, queue: &str) -> Result<(i64, i64, i64), TableError> {
        self.rescan().await?;
        let Some(queue) = self.queues.get(queue) else {
            return Ok((0, 0, 0));
        };
        let counts = self.tables()?.counts(queue).await;
        counts.map_err(|error| self.with_advice(error))
    }

    fn with_advice(&self, error: TableError) -> TableError {
        match (error, &self.advice) {
            (TableError::Other(text), Some(advice)) => {
                TableError::Other(format!("{text}; {advice}"))
            }
            (error, _) => error,
        }
    }

    /// Scans the tables again if an earlier scan failed, and reports the changes that it missed.
    async fn rescan(&self) -> Result<(), TableError> {
        let mut state = self.state.lock().await;
        let Some(transaction) = state.unscanned.first() else {
            return Ok(());
        };
        let interceptor = Arc::clone(&transaction.interceptor);
        self.scan(&mut state).await?;
        let mut changes = self.attribute_changes(&mut state, None);
        self.refresh_finished(&mut changes).await;
        for (call, effects) in changes {
            interceptor.on_event(ProxyEvent::QueueEffects(&call, &effects));
        }
        self.report_unrelated_rows(interceptor.as_ref());
        Ok(())
    }

    /// Inserts a row on behalf of the harness and returns its queue message ID.
    async fn try_put(&self, name: &str, body: &str) -> Result<String, TableError> {
        let unknown = || TableError::Other(format!("there is no queue `{name}`"));
        let queue = self.queues.get(name).ok_or_else(unknown)?;
        // Lock before the insert, so that no scan attributes the new row to a process.
        let mut state = self.state.lock().await;
        let (rows, mirror) = state.queue_mut(name);
        mirror.prepare_scan(queue, rows);
        let (id, scan) = self.tables()?.put(queue, body, mirror).await?;
        self.apply_scan(name, scan, mirror);
        mirror.mark_dirty(id.clone());
        if let Some(row) = mirror.get(&id) {
            return Ok(rows.enqueue(name, &id, row).message_id.clone());
        }
        Ok(message_id(name, &id))
    }

    /// Makes a delivered row available to other consumers. Waits briefly if it is locked.
    async fn end_delivery(
        &self,
        queue: &str,
        receipt: &str,
        has_owner_exited: bool,
    ) -> Result<Expiry, QueueFailure> {
        let deadline = Instant::now() + POLL_LOCK_WAIT;
        loop {
            let expired = self.try_expire(queue, receipt, has_owner_exited).await;
            if !matches!(expired, Ok(Expiry::Locked)) || Instant::now() >= deadline {
                return expired.map_err(QueueFailure::during("a request to expire a delivery"));
            }
            tokio::time::sleep(LOCK_RETRY_DELAY).await;
        }
    }

    /// Tries once to end a delivery with the manifest's `expire` statement, and scans to see
    /// whether the row is waiting again. If the row's consumer has exited, the statement runs only
    /// for a queue with `expires_on_exit`. Returns `Expiry::Locked` if a lock was in the way.
    async fn try_expire(
        &self,
        name: &str,
        receipt: &str,
        has_owner_exited: bool,
    ) -> Result<Expiry, TableError> {
        let Some(queue) = self.queues.get(name) else {
            return Ok(Expiry::Unchanged);
        };
        let mut state = self.state.lock().await;
        let (rows, mirror) = state.queue_mut(name);
        let mut all_tracked = rows.tracked.values_mut();
        let Some(tracked) = all_tracked.find(|tracked| tracked.receipt() == receipt) else {
            return Ok(Expiry::Unchanged);
        };
        let statement = queue
            .expire
            .as_ref()
            .filter(|_| queue.expires_on_exit || !has_owner_exited);
        let expire = match (&tracked.state, statement) {
            // The row is released when the consumer's transaction ends. `on_close` reports that.
            (RowState::Locked(..), _) => return Ok(Expiry::Unchanged),
            (RowState::Waiting, _) => {
                tracked.owner = None;
                return Ok(Expiry::Visible);
            }
            (RowState::InFlight, None) => {
                tracked.owner = None;
                return Ok(Expiry::Unchanged);
            }
            (RowState::InFlight, Some(expire)) => expire,
        };
        let id = tracked.row_id.clone();
        match self.tables()?.execute(expire, &id).await {
            Err(error) if is_lock_timeout(&error) => return Ok(Expiry::Locked),
            executed => executed?,
        }
        tracked.owner = None;
        match self.scan_queue(name, queue, rows, mirror).await {
            Err(error) if is_lock_timeout(&error) => return Ok(Expiry::Locked),
            scanned => scanned?,
        }
        let row = mirror.get(&id).filter(|row| !row.in_flight);
        let (Some(tracked), Some(row)) = (rows.tracked.get_mut(&id), row) else {
            return Ok(Expiry::Unchanged);
        };
        tracked.state = RowState::Waiting;
        tracked.last_scan = row.clone();
        Ok(Expiry::Visible)
    }
}

impl Queues for TableWatcher {
    fn counts<'a>(&'a self, queue: &'a str) -> BoxFuture<'a, Result<QueueCounts, QueueFailure>> {
        Box::pin(async {
            let counted = retry_while_locked(|| self.try_counts(queue)).await;
            counted
                .map(Into::into)
                .map_err(QueueFailure::during("a count query"))
        })
    }

    fn put<'a>(
        &'a self,
        queue: &'a str,
        body: &'a str,
    ) -> BoxFuture<'a, Result<String, QueueFailure>> {
        Box::pin(async {
            let put = retry_while_locked(|| self.try_put(queue, body)).await;
            put.map_err(QueueFailure::during("the manifest's `insert` statement"))
        })
    }

    fn expire<'a>(
        &'a self,
        queue: &'a str,
        receipt: &'a str,
    ) -> BoxFuture<'a, Result<Expiry, QueueFailure>> {
        Box::pin(self.end_delivery(queue, receipt, true))
    }

    fn revoke<'a>(
        &'a self,
        queue: &'a str,
        receipt: &'a str,
    ) -> BoxFuture<'a, Result<Expiry, QueueFailure>> {
        Box::pin(self.end_delivery(queue, receipt, false))
    }
}

fn is_lock_timeout(error: &TableError) -> bool {
    matches!(error, TableError::Locked(_))
}

/// Repeats `attempt` while it fails on a lock, for at most [`MAX_LOCK_WAIT`]. Replies can be
/// delivered between attempts, so the process that holds the lock can finish its transaction.
async fn retry_while_locked<T, F>(attempt: impl Fn() -> F) -> Result<T, TableError>
where
    F: Future<Output = Result<T, TableError>>,
{
    let deadline = Instant::now() + MAX_LOCK_WAIT;
    while Instant::now() < deadline {
        match attempt().await {
            // MariaDB fails at once instead of waiting.
            Err(error) if is_lock_timeout(&error) => tokio::time::sleep(LOCK_RETRY_DELAY).await,
            result => return result,
        }
    }
    Err(TableError::Other(format!(
        "a table stayed locked for {MAX_LOCK_WAIT:?}; look for a transaction that runs \
         `LOCK TABLE` or changes the schema, and does not end"
    )))
}

/// Returns the index of the call that most likely changed a row.
///
/// Prefers a call with the row's ID in its statements or replies. If the row is no longer in
/// flight, falls back to a call from its last consumer.
fn find_by_evidence(
    possible: &[Candidate<'_>],
    queue: &TableQueue,
    id: &str,
    tracked: Option<&TrackedRow>,
    row: Option<&Row>,
) -> Option<usize> {
    let owner = tracked.and_then(|tracked| tracked.owner.as_ref());
    let is_no_longer_in_flight = row.is_none_or(|row| !row.in_flight);
    let named = possible.iter().position(|(_, evidence)| {
        evidence.returned_row(queue, id) || evidence.mentions_row(queue, id)
    });
    named.or_else(|| {
        let calls = possible.iter();
        let calls = calls.map(|(call, evidence)| (&call.caller, *evidence));
        find_by_owner(calls, owner?).filter(|_| is_no_longer_in_flight)
    })
}

/// Returns the index of the first call of `owner` that may have changed a row.
///
/// Solid Queue's dispatcher commits an empty poll while its worker finishes a job.
pub(super) fn find_by_owner<'a>(
    mut calls: impl Iterator<Item = (&'a Caller, &'a Evidence)>,
    owner: &Caller,
) -> Option<usize> {
    calls.position(|(caller, evidence)| caller == owner && !evidence.is_empty_poll())
}

/// Returns the index of the only transaction that can have inserted a row, if it has `ended`.
///
/// An insert without `RETURNING` never names its row, and its `NOTIFY` makes a worker poll at once.
/// That poll must not be taken for the sender.
pub(super) fn sole_inserter(
    ended: impl Iterator<Item = Insertion>,
    mut running: impl Iterator<Item = Insertion>,
) -> Option<usize> {
    let inserters: Vec<_> = ended
        .enumerate()
        .filter(|(_, insertion)| *insertion != Insertion::None)
        .collect();
    let [(index, Insertion::Plain)] = inserters[..] else {
        return None;
    };
    running
        .all(|insertion| insertion == Insertion::None)
        .then_some(index)
}

fn actor<'a>(call: &'a Call, evidence: &'a Evidence) -> Actor<'a> {
    Actor {
        caller: &call.caller,
        connection: call.connection,
        evidence,
    }
}

fn sql_request(call: &Call) -> Option<&SqlRequest> {
    let request = call.request.get::<SqlRequest>();
    request.filter(|request| request.other_database.is_none())
}

/// Returns whether a call may change rows or commit earlier changes.
fn may_affect_tables(request: &SqlRequest) -> bool {
    request.commits || request.statements.iter().any(may_write)
}

/// Moves the entries that start with a `Sent` effect to the front. A row that changes queues then
/// enters the new queue before it leaves the old one.
fn sends_first(mut changes: CallEffects) -> CallEffects {
    changes.sort_by_key(|(_, effects)| !matches!(effects.first(), Some(QueueEffect::Sent(_))));
    changes
}
