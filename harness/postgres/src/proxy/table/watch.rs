//! Scans queue tables after each call and attributes row changes to calls.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use indexmap::IndexMap;
use rehearsal_core::ids::{Author, CallId, ConnectionId, RoleName};
use rehearsal_manifest::protocol::postgres::TableQueue;
use rehearsal_proxy::call::{Item, QueueEffect};
use rehearsal_proxy::dependency::Expiry;
use rehearsal_proxy::tap::{Call, Director};
use sqlx::postgres::PgRow;
use sqlx::{PgExecutor, PgPool, Row as _};

use super::change::{self, Suspects};
use super::copy_id;
use super::evidence::{Evidence, Returned, may_write};
use super::fleeting::{Fleeting, Mention};
use super::mirror::{Found, Mirror};
use super::state::{Row, RowAt, RowCopy, Rows};
use crate::proxy::PgRequest;

/// The time allowed for a scan.
const PATIENCE: Duration = Duration::from_secs(5);

/// Queue effects, grouped by the call that caused them.
pub(crate) type Told = Vec<(Arc<Call>, Vec<QueueEffect>)>;

/// Tracks the rows of one database's queue tables. All proxies of a rehearsal share it.
#[derive(Debug, Default)]
pub(crate) struct Watch {
    queues: IndexMap<String, TableQueue>,
    /// The roles that consume each queue, according to the manifest.
    consumers: HashMap<String, BTreeSet<RoleName>>,
    pool: Option<PgPool>,
    /// The calls that were forwarded but not yet followed by a scan.
    flying: Mutex<HashSet<CallId>>,
    /// The PID of the server process for each connection.
    served: Mutex<HashMap<ConnectionId, i32>>,
    /// The rows that match no queue's `where` and have not been reported yet.
    nobodys: Mutex<Vec<String>>,
    state: tokio::sync::Mutex<WatchState>,
}

#[derive(Debug, Default)]
struct WatchState {
    /// The tracked rows and the latest scan of each queue.
    queues: HashMap<String, (Rows, Mirror)>,
    open: HashMap<ConnectionId, Evidence>,
    /// The calls after which a scan failed.
    late: Vec<(Arc<Call>, Evidence)>,
    /// The changes that have not been attributed to a call yet.
    unclear: BTreeMap<(String, String), Unclear>,
    fleeting: Fleeting,
}

impl WatchState {
    fn of(&mut self, queue: &str) -> &mut (Rows, Mirror) {
        self.queues.entry(queue.to_owned()).or_default()
    }
}

/// A change that one of several calls made.
#[derive(Debug, Default)]
struct Unclear {
    /// The calls that were in flight when the change was first seen, and still are.
    suspects: HashSet<CallId>,
    /// The callers of finished calls that may also have made the change.
    others: Vec<Author>,
}

/// A summary of a call's reply.
#[derive(Debug, Default)]
pub(crate) struct Seen {
    /// Whether the call ended a transaction, successfully or not.
    pub(crate) ended: bool,
    /// Whether a transaction is open after the call.
    pub(crate) open: bool,
    pub(crate) returned: Returned,
}

/// A call that may have changed rows, with the evidence from its transaction.
type Candidate<'a> = (&'a Arc<Call>, &'a Evidence);

impl Watch {
    pub(crate) fn new(
        queues: IndexMap<String, TableQueue>,
        consumers: HashMap<String, BTreeSet<RoleName>>,
        pool: PgPool,
    ) -> Self {
        Self {
            queues,
            consumers,
            pool: Some(pool),
            ..Self::default()
        }
    }

    /// Returns whether the database has any queue tables.
    pub(crate) fn is_needed(&self) -> bool {
        !self.queues.is_empty()
    }

    fn flying(&self) -> MutexGuard<'_, HashSet<CallId>> {
        self.flying.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn served(&self) -> MutexGuard<'_, HashMap<ConnectionId, i32>> {
        self.served.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn nobodys(&self) -> MutexGuard<'_, Vec<String>> {
        self.nobodys.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reports the rows that belong to no queue. Holding the lock makes other replies wait until
    /// they are reported.
    pub(crate) fn tell_nobodys(&self, director: &dyn Director) {
        for row in self.nobodys().drain(..) {
            director.nobodys(row);
        }
    }

    /// Records the server process of a connection.
    pub(crate) fn serves(&self, connection: ConnectionId, pid: i32) {
        if self.is_needed() {
            self.served().insert(connection, pid);
        }
    }

    /// Records that a call is about to be forwarded.
    pub(crate) fn sending(&self, call: &Call) {
        if self.is_needed() && requested(call).is_some_and(concerns_tables) {
            self.flying().insert(call.id);
        }
    }

    /// Stops treating a call as in flight.
    pub(crate) fn forget(&self, call: CallId) {
        self.flying().remove(&call);
    }

    /// Scans the tables after a reply. Returns the effects of this call and of any others that can
    /// now be attributed.
    pub(crate) async fn answered(&self, call: &Arc<Call>, seen: Seen) -> Told {
        let Some(request) = requested(call).filter(|_| self.is_needed()) else {
            return Vec::new();
        };
        if !concerns_tables(request) {
            return Vec::new();
        }
        let mut state = self.state.lock().await;
        let looked = self.look(&mut state).await;
        self.forget(call.id);
        let mut evidence = self.evidence(&mut state, call.connection);
        evidence.add(&request.statements, &seen.returned);
        if looked.is_err() {
            state.late.push((Arc::clone(call), evidence));
            return Vec::new();
        }
        let mut told = self.compare(&mut state, call, &evidence, seen.ended);
        self.read_left(&mut told).await;
        if seen.open {
            let taken = self.taken(&mut state, call, &evidence);
            told.push((Arc::clone(call), taken));
            state.open.insert(call.connection, evidence);
        }
        told.retain(|(_, effects)| !effects.is_empty());
        told
    }

    /// Handles a closed connection. Rows that its last transaction held are released, unless its
    /// final call took effect.
    pub(crate) async fn closed(&self, connection: ConnectionId, last: Option<&Arc<Call>>) -> Told {
        if !self.is_needed() {
            return Vec::new();
        }
        self.served().remove(&connection);
        let mut told = Vec::new();
        let mut state = self.state.lock().await;
        if let Some(call) = last.filter(|call| self.flying().remove(&call.id)) {
            let mut evidence = self.evidence(&mut state, connection);
            if let Some(request) = requested(call) {
                evidence.add(&request.statements, &Returned::default());
            }
            match self.look(&mut state).await {
                Ok(()) => {
                    told = self.compare(&mut state, call, &evidence, true);
                    self.read_left(&mut told).await;
                }
                Err(_) => state.late.push((Arc::clone(call), evidence)),
            }
        }
        state.open.remove(&connection);
        for (rows, mirror) in state.queues.values_mut() {
            for id in mirror.unsettled() {
                if let Some(copy) = rows.copies.get_mut(id)
                    && copy.is_taken_on(connection)
                    && let RowAt::Taken(_, call) = copy.at.clone()
                {
                    told.push((call, vec![copy.release()]));
                }
            }
        }
        told.retain(|(_, effects)| !effects.is_empty());
        told
    }

    /// Removes and returns the evidence of a connection's open transaction.
    fn evidence(&self, state: &mut WatchState, connection: ConnectionId) -> Evidence {
        let open = state.open.remove(&connection);
        open.unwrap_or_else(|| Evidence::new(self.queues.values()))
    }

    /// Marks the rows that a call's open transaction has locked and received as delivered.
    fn taken(
        &self,
        state: &mut WatchState,
        call: &Arc<Call>,
        evidence: &Evidence,
    ) -> Vec<QueueEffect> {
        let mut effects = Vec::new();
        let holder = self.served().get(&call.connection).copied();
        let Some(holder) = holder else {
            return effects;
        };
        for (name, queue) in &self.queues {
            let (rows, mirror) = state.of(name);
            let mut taken = Vec::new();
            for id in mirror.held_by(holder) {
                if let Some(copy) = rows.copies.get_mut(id)
                    && matches!(copy.at, RowAt::Waiting)
                    && evidence.brought(queue, id)
                {
                    let at = RowAt::Taken(call.connection, Arc::clone(call));
                    effects.push(copy.deliver(name, &call.author, at));
                    taken.push(id.clone());
                }
            }
            for id in taken {
                mirror.unsettle(id);
            }
        }
        effects
    }

    /// Compares the scan with the tracked rows and attributes each change to a call.
    fn compare(
        &self,
        state: &mut WatchState,
        call: &Arc<Call>,
        evidence: &Evidence,
        ended: bool,
    ) -> Told {
        let late = std::mem::take(&mut state.late);
        let late = late.iter().map(|(call, evidence)| (call, evidence));
        let candidates: Vec<Candidate<'_>> =
            late.chain(ended.then_some((call, evidence))).collect();
        let flying = Arc::new(self.flying().clone());
        let mut told: Told = Vec::new();
        for (name, queue) in &self.queues {
            let (rows, mirror) = state.queues.entry(name.clone()).or_default();
            for id in mirror.unsettled() {
                let row = mirror.get(id);
                let author = |(call, evidence): &Candidate<'_>| {
                    let by = by(call, evidence);
                    change::is_changed(queue, rows.copies.get(id), row, &by)
                };
                let mut able: Vec<Candidate<'_>> =
                    candidates.iter().copied().filter(author).collect();
                // No call that could have made this change has finished yet.
                if able.is_empty() {
                    continue;
                }
                let place = (name.clone(), id.clone());
                let told_by_wire = told_by_wire(&able, queue, id, rows.copies.get(id), row);
                let mut others: Vec<Author> = Vec::new();
                let doer = if let Some(at) = told_by_wire {
                    able.swap_remove(at)
                } else {
                    let unclear = state.unclear.entry(place.clone());
                    let unclear = unclear.or_insert_with(|| Unclear {
                        suspects: flying.iter().copied().collect(),
                        others: Vec::new(),
                    });
                    unclear.suspects.retain(|suspect| flying.contains(suspect));
                    let authors = able.iter().map(|(call, _)| call.author.clone());
                    unclear.others.extend(authors);
                    if !unclear.suspects.is_empty() {
                        continue;
                    }
                    others = std::mem::take(&mut unclear.others);
                    able.swap_remove(0)
                };
                state.unclear.remove(&place);
                let alone = flying.is_empty() && able.is_empty();
                let may_claim = alone || self.may_claim((name, queue), doer);
                let mut effects = change::apply(
                    (name, queue),
                    rows,
                    (id, row),
                    &by(doer.0, doer.1),
                    may_claim,
                );
                // The change cannot be attributed, and the candidates have different callers.
                if others.iter().any(|other| *other != doer.0.author) {
                    effects.push(QueueEffect::Unseen {
                        queue: name.clone(),
                        command: format!("one of several concurrent calls ({})", doer.0.id),
                    });
                }
                told.push((Arc::clone(doer.0), effects));
            }
        }
        for candidate in candidates {
            told.extend(self.fleeting(state, candidate, &flying));
        }
        state.fleeting.keep_for(&flying);
        in_order(told)
    }

    /// Returns the effects on rows that appear in a call's replies but in no scan.
    fn fleeting(
        &self,
        state: &mut WatchState,
        by: Candidate<'_>,
        flying: &Arc<HashSet<CallId>>,
    ) -> Told {
        let mut told = Vec::new();
        // With a `where` filter, it is unknown whether such a row belonged to the queue.
        for (name, queue) in self.queues.iter().filter(|(_, it)| it.only.is_none()) {
            let by_consumer = self.may_claim((name, queue), by);
            for row in by.1.mentioned(queue, by_consumer) {
                let mut queues = state.queues.values();
                if queues.any(|(rows, mirror)| mirror.get(row).is_some() || rows.ever_had(row)) {
                    continue;
                }
                let mention = Mention {
                    queue: name.clone(),
                    row: row.to_owned(),
                    call: Arc::clone(by.0),
                    by_consumer,
                    beside: Arc::clone(flying),
                };
                let (rows, _) = state.queues.entry(name.clone()).or_default();
                told.extend(state.fleeting.note(mention, rows));
            }
        }
        told
    }

    /// Returns whether a call may be claiming rows rather than inserting them.
    fn may_claim(
        &self,
        (name, queue): (&str, &TableQueue),
        (call, evidence): Candidate<'_>,
    ) -> bool {
        let said = self.consumers.get(name);
        let consumes = match (&call.author, said) {
            (Author::Process(incarnation), Some(said)) => said.contains(&incarnation.role),
            (Author::Process(_), None) => true,
            _ => false,
        };
        consumes && !evidence.only_inserts(queue)
    }

    /// Scans all queues and updates their mirrors.
    async fn look(&self, state: &mut WatchState) -> Result<(), String> {
        for (name, queue) in &self.queues {
            let pool = self.pool.as_ref().ok_or("no connection")?;
            let (rows, mirror) = state.of(name);
            self.look_on(pool, (name, queue), rows, mirror).await?;
        }
        Ok(())
    }

    async fn look_on(
        &self,
        connection: impl PgExecutor<'_>,
        (name, queue): (&str, &TableQueue),
        rows: &Rows,
        mirror: &mut Mirror,
    ) -> Result<(), String> {
        mirror.settle(queue, rows);
        let (parts, digests) = mirror.digests();
        let sql = crate::proxy::table::rows_sql(queue, self.queues.values());
        let asked = sqlx::query(sqlx::AssertSqlSafe(sql))
            .bind(parts)
            .bind(digests)
            .fetch_all(connection);
        let lines = tokio::time::timeout(PATIENCE, asked)
            .await
            .map_err(|_| "the query timed out".to_owned())?;
        let (parts, others) = lines
            .and_then(|lines| read(&lines))
            .map_err(|error| error.to_string())?;
        self.nobodys()
            .extend(others.iter().map(|id| copy_id(name, id)));
        for (at, found) in parts {
            mirror.replace(at, found);
        }
        Ok(())
    }

    /// Updates the content of finished rows that are still in the table.
    async fn read_left(&self, told: &mut Told) {
        let Some(pool) = &self.pool else { return };
        for (name, queue) in &self.queues {
            let mut left: HashMap<String, &mut Item> = HashMap::new();
            for effect in told.iter_mut().flat_map(|(_, effects)| effects) {
                if let QueueEffect::Deleted(item, _) = effect
                    && item.queue == *name
                    && let Some(entry) = &item.entry
                {
                    let id = String::from_utf8_lossy(entry).into_owned();
                    left.entry(id).or_insert(item);
                }
            }
            if left.is_empty() {
                continue;
            }
            let ids: Vec<String> = left.keys().cloned().collect();
            let asked = sqlx::query_as::<_, (String, String)>(sqlx::AssertSqlSafe(
                crate::proxy::table::left_sql(queue),
            ))
            .bind(ids)
            .fetch_all(pool);
            // If the query fails, keep the last known content.
            let Ok(Ok(rows)) = tokio::time::timeout(PATIENCE, asked).await else {
                continue;
            };
            for (id, text) in rows {
                if let Some(item) = left.get_mut(&id) {
                    item.text = text.into();
                }
            }
        }
    }

    /// Returns the numbers of visible, in-flight and delayed rows in a queue.
    ///
    /// # Errors
    /// Fails if the table cannot be read, or if a scan failed earlier and left a change
    /// unattributed.
    pub(crate) async fn counts(&self, queue: &str) -> Result<(i64, i64, i64), sqlx::Error> {
        self.make_up().await?;
        let (Some(pool), Some(queue)) = (&self.pool, self.queues.get(queue)) else {
            return Ok((0, 0, 0));
        };
        sqlx::query_as(sqlx::AssertSqlSafe(crate::proxy::table::counts_sql(queue)))
            .fetch_one(pool)
            .await
    }

    /// Repeats the scan if one has failed. Fails if a row changed in the meantime.
    async fn make_up(&self) -> Result<(), sqlx::Error> {
        let mut state = self.state.lock().await;
        if state.late.is_empty() {
            return Ok(());
        }
        self.look(&mut state).await.map_err(sqlx::Error::Protocol)?;
        let late = &state.late;
        let unknown = self.queues.iter().find(|(name, queue)| {
            state.queues.get(*name).is_some_and(|(rows, mirror)| {
                mirror.unsettled().any(|id| {
                    let (copy, row) = (rows.copies.get(id), mirror.get(id));
                    late.iter().any(|(call, evidence)| {
                        change::is_changed(queue, copy, row, &by(call, evidence))
                    })
                })
            })
        });
        if let Some((name, _)) = unknown {
            return Err(sqlx::Error::Protocol(format!(
                "cannot determine which call changed queue `{name}`, because its table could \
                 not be read after {} calls",
                late.len()
            )));
        }
        state.late.clear();
        Ok(())
    }

    /// Inserts a row on behalf of the harness and returns its queue message ID.
    pub(crate) async fn put(&self, name: &str, body: &str) -> Result<String, sqlx::Error> {
        let (Some(pool), Some(queue)) = (&self.pool, self.queues.get(name)) else {
            return Err(sqlx::Error::RowNotFound);
        };
        let mut state = self.state.lock().await;
        let put = queue.put.clone().unwrap_or_default();
        let sql = format!("with put as ({put}) select (put.*)::text from put");
        // Scan inside the transaction, before a consumer can take the row.
        let mut transaction = pool.begin().await?;
        let row: (String,) = sqlx::query_as(sqlx::AssertSqlSafe(sql))
            .bind(body)
            .fetch_one(&mut *transaction)
            .await?;
        let id = row.0.trim_matches(['(', ')']).to_owned();
        let (rows, mirror) = state.of(name);
        mirror.read_anew(&id);
        self.look_on(&mut *transaction, (name, queue), rows, mirror)
            .await
            .map_err(sqlx::Error::Protocol)?;
        transaction.commit().await?;
        mirror.unsettle(id.clone());
        if let Some(row) = mirror.get(&id) {
            return Ok(rows.come(name, &id, row).id.clone());
        }
        Ok(copy_id(name, &id))
    }

    /// Expires the delivery of a row whose consumer has died.
    pub(crate) async fn expire(&self, name: &str, receipt: &str) -> Result<Expiry, sqlx::Error> {
        let (Some(pool), Some(queue)) = (&self.pool, self.queues.get(name)) else {
            return Ok(Expiry::Stays);
        };
        let mut state = self.state.lock().await;
        let (rows, mirror) = state.of(name);
        let mut copies = rows.copies.values_mut();
        let Some(copy) = copies.find(|copy| copy.receipt() == receipt) else {
            return Ok(Expiry::Stays);
        };
        copy.owner = None;
        match copy.at {
            RowAt::Waiting => return Ok(Expiry::Visible),
            RowAt::Taken(..) => {
                copy.at = RowAt::Waiting;
                return Ok(Expiry::Visible);
            }
            RowAt::Hand => {}
        }
        let Some(expire) = &queue.expire else {
            return Ok(Expiry::Stays);
        };
        let id = copy.row.clone();
        sqlx::query(sqlx::AssertSqlSafe(expire.clone()))
            .bind(id.clone())
            .execute(pool)
            .await?;
        self.look_on(pool, (name, queue), rows, mirror)
            .await
            .map_err(sqlx::Error::Protocol)?;
        let row = mirror.get(&id).filter(|row| !row.in_hand);
        let (Some(copy), Some(row)) = (rows.copies.get_mut(&id), row) else {
            return Ok(Expiry::Stays);
        };
        copy.at = RowAt::Waiting;
        copy.seen = row.clone();
        Ok(Expiry::Visible)
    }
}

/// Returns the candidate that the traffic links to a change. Either the call mentions the row, or
/// its caller had the row in flight and no longer does.
fn told_by_wire(
    able: &[Candidate<'_>],
    queue: &TableQueue,
    id: &str,
    copy: Option<&RowCopy>,
    row: Option<&Row>,
) -> Option<usize> {
    let owner = copy.and_then(|copy| copy.owner.as_ref());
    let leaves = row.is_none_or(|row| !row.in_hand);
    let named = able
        .iter()
        .position(|(_, evidence)| evidence.brought(queue, id) || evidence.names(queue, id));
    named.or_else(|| {
        let by_owner = able
            .iter()
            .position(|(call, _)| Some(&call.author) == owner);
        by_owner.filter(|_| leaves)
    })
}

fn by<'a>(call: &'a Call, evidence: &'a Evidence) -> Suspects<'a> {
    Suspects {
        author: &call.author,
        connection: call.connection,
        evidence,
    }
}

fn requested(call: &Call) -> Option<&PgRequest> {
    let request = call.request.get::<PgRequest>();
    request.filter(|request| request.elsewhere.is_none())
}

/// Returns whether a call may change rows or commit earlier changes.
fn concerns_tables(request: &PgRequest) -> bool {
    request.commits || request.statements.iter().any(may_write)
}

/// Sorts sends first, so that a row that moves between queues arrives before it leaves.
fn in_order(mut told: Told) -> Told {
    told.sort_by_key(|(_, effects)| !matches!(effects.first(), Some(QueueEffect::Sent(_))));
    told
}

/// Parses a scan. Returns its buckets and the IDs of the rows that belong to no queue.
fn read(lines: &[PgRow]) -> Result<(HashMap<i32, Found>, Vec<String>), sqlx::Error> {
    let mut parts: HashMap<i32, Found> = HashMap::new();
    let mut others = Vec::new();
    for line in lines {
        let found = parts.entry(line.try_get("part")?).or_default();
        let Some(mark) = line.try_get::<Option<Vec<u8>>, _>("mark")? else {
            continue;
        };
        found.marks.push(mark);
        let id: String = line.try_get("id")?;
        if line.try_get::<bool, _>("own")? {
            let row = Row {
                in_hand: line.try_get("in_flight")?,
                turn: line.try_get("turn")?,
                version: line.try_get("version")?,
                text: line.try_get("text")?,
                holder: line.try_get("holder")?,
            };
            found.rows.insert(id, row);
        } else {
            others.push(id);
        }
    }
    Ok((parts, others))
}
