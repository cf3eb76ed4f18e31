//! Delays deliveries and polls, so that jobs overlap only if a test wants them to.
//!
//! A delay is something that any network can cause, so it never makes a correct system wrong.
//!
//! Three kinds of call can wait here: a reply that delivers a message, a poll, and a call of a job
//! that was delivered in a batch. An *actor* is a job or a request that the system is working on.

use std::collections::{HashMap, HashSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rehearsal_core::ids::{CallId, ConnectionId, DependencyName, Incarnation};
use rehearsal_proxy::call::PollKind;
use rehearsal_proxy::intercept::Call;
use tokio::time::{Instant, sleep};

/// A delivery waits at most this long. A request may be waiting for the result of its own job, and
/// a consumer's read timeout is often only a few seconds longer than its poll.
const MAX_WAIT: Duration = Duration::from_secs(2);
/// An actor that has changed nothing for this long counts as finished. The calls of a job usually
/// follow each other within milliseconds, and each delivery of a test pays for a longer time.
const ACTOR_PAUSE: Duration = Duration::from_millis(100);
/// A job of a batch loses its turn after this long without a call. No acknowledgement shows whose
/// job has ended, so this is longer than [`ACTOR_PAUSE`]. Ten turns fit into [`MAX_WAIT`].
const TURN_PAUSE: Duration = Duration::from_millis(200);
/// How long a process that has got a message waits before it can ask for another. That is enough
/// for most jobs to reach the call at which they are held.
const POLL_PAUSE: Duration = Duration::from_millis(500);
/// A library that runs several jobs at once may renew their leases on the connection of its polls, so those
/// wait only during this part of a hold. A lease of `BullMQ` survives a delay of 15 seconds.
const MAX_SHARED_WAIT: Duration = Duration::from_secs(10);
/// How often a waiting call checks whether it may go on.
const TICK: Duration = Duration::from_millis(10);

/// How the harness influences which jobs run at the same time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DeliveryOrder {
    /// It does not.
    #[default]
    Natural,
    /// A delivery waits until the job or request before it has stopped writing.
    Spaced,
    /// It also waits until its process has acknowledged earlier deliveries. That suits only runs without
    /// faults, because a fault can leave a message in flight for good.
    Serial,
    /// A busy process cannot ask for more messages, so that they go to another instance. It would
    /// otherwise prefetch the very message that is meant to overtake its job.
    Spread,
}

/// Decides when a delivery or a poll may go on.
#[derive(Default)]
pub(crate) struct DeliveryGate(Mutex<GateState>);

#[derive(Default)]
struct GateState {
    order: DeliveryOrder,
    /// Whether every delivery waits, whatever the order. `MAX_WAIT` still applies.
    is_withholding: bool,
    /// When an actor last got a message or changed something.
    last_work: Option<Instant>,
    /// The connections whose open transaction has written something.
    uncommitted: HashSet<ConnectionId>,
    /// The connections that have an open transaction.
    in_transaction: HashSet<ConnectionId>,
    /// The calls whose delivery has gone through the gate.
    passed: HashSet<CallId>,
    /// When and how each process last got a message.
    delivered: HashMap<Incarnation, (Instant, PollKind)>,
    /// The process whose call a test holds.
    held: Option<Incarnation>,
    held_since: Option<Instant>,
    batch: Option<Batch>,
}

/// The jobs that a process has got in one call. Its threads may run them at the same time, so their
/// connections to each store take turns.
struct Batch {
    process: Incarnation,
    /// The dependency that delivered the jobs.
    queue: DependencyName,
    /// When the turns end. A pool that rotates its connections looks like many threads, and must not
    /// be slowed down until its leases expire.
    until: Instant,
    /// The connection to each store that the running job uses.
    owners: HashMap<DependencyName, ConnectionId>,
    /// The connections on which the running job waits for a reply.
    open: HashSet<ConnectionId>,
    last_reply: Instant,
}

/// How a call of a job takes part in the turns of a [`Batch`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Target {
    Database,
    /// A service, to which a job often opens a new connection for each request.
    Service,
    /// A server that can be both a queue and a store.
    Other,
}

impl GateState {
    /// Returns whether a call may go on, and gives it the turn if so.
    ///
    /// The proxy cannot see threads, so a second connection to the same store is taken for another
    /// job. That connection waits until the running job has no open call, has no uncommitted write
    /// in that store, and has been silent for `TURN_PAUSE`. A call to a service never waits, but
    /// keeps the turn from passing while it is open.
    fn take_turn(
        &mut self,
        process: &Incarnation,
        (dependency, target): (&DependencyName, Target),
        connection: ConnectionId,
        now: Instant,
    ) -> bool {
        let batch = self.batch.as_mut();
        let Some(batch) = batch.filter(|batch| batch.process == *process && now < batch.until)
        else {
            return true;
        };
        // The worker library uses these connections for all jobs alike.
        if target == Target::Other && *dependency == batch.queue {
            return true;
        }
        if target != Target::Service {
            let owner = batch
                .owners
                .get(dependency)
                .filter(|owner| **owner != connection);
            if let Some(owner) = owner {
                if !batch.open.is_empty()
                    || self.uncommitted.contains(owner)
                    || now - batch.last_reply < TURN_PAUSE
                {
                    return false;
                }
                batch.owners.clear();
            }
            batch.owners.insert(dependency.clone(), connection);
        }
        batch.open.insert(connection);
        true
    }

    fn end_call(&mut self, connection: ConnectionId, now: Instant) {
        if let Some(batch) = &mut self.batch
            && batch.open.remove(&connection)
        {
            batch.last_reply = now;
        }
    }

    /// `in_flight` has the calls whose messages are not acknowledged yet.
    fn may_deliver(&self, connection: ConnectionId, in_flight: &[CallId], now: Instant) -> bool {
        // The delivery's own connection is left out, because claiming a row of a queue table is
        // itself an uncommitted write.
        let is_busy = self.uncommitted.iter().any(|writer| *writer != connection)
            || self.last_work.is_some_and(|at| now - at < ACTOR_PAUSE);
        let must_wait = match self.order {
            DeliveryOrder::Natural | DeliveryOrder::Spread => false,
            DeliveryOrder::Spaced => is_busy,
            DeliveryOrder::Serial => {
                // A delivery is already in flight while it waits here. Only those that have passed
                // count, or it would wait for itself.
                is_busy || in_flight.iter().any(|call| self.passed.contains(call))
            }
        };
        !(self.is_withholding || must_wait)
    }

    fn may_poll(&self, process: &Incarnation, kind: PollKind, now: Instant) -> bool {
        let delivered = self.delivered.get(process);
        let asks_for_more = match kind {
            PollKind::Request => true,
            // If the process gets its jobs without a script, its scripts are upkeep. A delay would
            // also hold the heartbeats behind them, and let a lease expire.
            PollKind::Script => delivered.is_none_or(|(_, usual)| *usual == PollKind::Script),
            // No other instance can get this message any more. A delay would only keep a second
            // thread out of the race, and hold the connection's confirms (`spring-amqp`).
            PollKind::Push => false,
        };
        let is_busy = self.held.as_ref() == Some(process)
            || delivered.is_some_and(|(at, _)| now - *at < POLL_PAUSE);
        !(self.order == DeliveryOrder::Spread && is_busy && asks_for_more)
    }
}

impl DeliveryGate {
    pub(crate) fn set_order(&self, order: DeliveryOrder) {
        self.state().order = order;
    }

    pub(super) fn start_over(&self) {
        *self.state() = GateState::default();
    }

    pub(crate) fn withhold(&self, is_withholding: bool) {
        self.state().is_withholding = is_withholding;
    }

    /// Counts every actor as finished. The gate measures real time, which skipping does not advance.
    pub(crate) fn forget_work(&self) {
        self.state().last_work = None;
    }

    pub(crate) fn set_held(&self, process: Option<Incarnation>) {
        let mut state = self.state();
        state.held_since = process.is_some().then(Instant::now);
        state.held = process;
    }

    /// Returns whether calls have to pass through the gate.
    pub(super) fn is_active(&self) -> bool {
        let state = self.state();
        state.is_withholding || state.order != DeliveryOrder::Natural
    }

    /// Returns whether a statement that claims a row of a queue table counts as a poll. In a transaction, the
    /// row may be locked already, so no other instance could get it.
    pub(super) fn delays_claims(&self, process: &Incarnation, connection: ConnectionId) -> bool {
        let state = self.state();
        state.order == DeliveryOrder::Spread
            && state.held.as_ref() == Some(process)
            && !state.in_transaction.contains(&connection)
    }

    pub(super) fn record_transaction(&self, connection: ConnectionId, is_open: bool) {
        let connections = &mut self.state().in_transaction;
        if is_open {
            connections.insert(connection);
        } else {
            connections.remove(&connection);
        }
    }

    /// Records a reply that delivers no message.
    pub(super) fn record_reply(
        &self,
        connection: ConnectionId,
        is_work: bool,
        is_uncommitted: bool,
    ) {
        let mut state = self.state();
        state.end_call(connection, Instant::now());
        if is_work {
            state.last_work = Some(Instant::now());
        }
        if is_uncommitted {
            state.uncommitted.insert(connection);
        } else {
            state.uncommitted.remove(&connection);
        }
    }

    pub(super) fn record_close(&self, connection: ConnectionId) {
        let mut state = self.state();
        state.end_call(connection, Instant::now());
        state.uncommitted.remove(&connection);
        state.in_transaction.remove(&connection);
    }

    /// Records that `process` has got several messages from `queue` in one call.
    pub(super) fn record_batch(&self, process: &Incarnation, queue: &DependencyName) {
        let mut state = self.state();
        let now = Instant::now();
        if matches!(state.order, DeliveryOrder::Serial | DeliveryOrder::Spaced) {
            state.batch = Some(Batch {
                process: process.clone(),
                queue: queue.clone(),
                until: now + MAX_WAIT,
                owners: HashMap::new(),
                open: HashSet::new(),
                last_reply: now,
            });
        }
    }

    pub(super) async fn wait_for_turn(&self, process: &Incarnation, call: &Call, target: Target) {
        let store = (&call.dependency, target);
        while !self
            .state()
            .take_turn(process, store, call.connection, Instant::now())
        {
            sleep(TICK).await;
        }
    }

    pub(super) async fn wait_to_deliver(
        &self,
        process: &Incarnation,
        call: &Call,
        in_flight: impl Fn() -> Vec<CallId>,
    ) {
        let deadline = Instant::now() + MAX_WAIT;
        loop {
            let in_flight = in_flight();
            {
                let mut state = self.state();
                let now = Instant::now();
                if state.may_deliver(call.connection, &in_flight, now) || now >= deadline {
                    state.end_call(call.connection, now);
                    // The check and this update share one lock, so that two waiting deliveries
                    // cannot both find the system quiet.
                    state.passed.insert(call.id);
                    state.last_work = Some(now);
                    let kind = call.request.inner().poll_kind();
                    state.delivered.insert(process.clone(), (now, kind));
                    return;
                }
            }
            sleep(TICK).await;
        }
    }

    /// Waits until `process` may ask for more messages. `is_concurrent` is whether it runs several
    /// jobs at once, in which case `MAX_SHARED_WAIT` limits the wait.
    pub(super) async fn wait_to_poll(
        &self,
        process: &Incarnation,
        call: &Call,
        is_concurrent: bool,
    ) {
        let kind = call.request.inner().poll_kind();
        while !self.state().may_poll(process, kind, Instant::now()) {
            if is_concurrent
                && self
                    .state()
                    .held_since
                    .is_some_and(|since| since.elapsed() > MAX_SHARED_WAIT)
            {
                return;
            }
            sleep(TICK).await;
        }
    }

    fn state(&self) -> MutexGuard<'_, GateState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn worker(instance: u32) -> Incarnation {
        Incarnation {
            role: "worker".into(),
            instance,
            start: 1,
        }
    }

    #[test]
    fn serial_delivery_waits_for_recent_work_and_other_transactions() {
        let now = Instant::now();
        let [own, other] = [1, 2].map(ConnectionId);
        let mut state = GateState {
            last_work: Some(now),
            uncommitted: [own].into(),
            ..GateState::default()
        };
        assert!(state.may_deliver(other, &[], now));
        state.order = DeliveryOrder::Serial;
        assert!(!state.may_deliver(own, &[], now));
        assert!(state.may_deliver(own, &[], now + ACTOR_PAUSE));
        assert!(!state.may_deliver(other, &[], now + ACTOR_PAUSE));
        state.passed.insert(CallId(1));
        assert!(!state.may_deliver(own, &[CallId(1)], now + ACTOR_PAUSE));
        assert!(state.may_deliver(own, &[CallId(2)], now + ACTOR_PAUSE));
    }

    #[test]
    fn connections_of_a_batch_take_turns() {
        let now = Instant::now();
        let [first, second, request] = [1, 2, 3].map(ConnectionId);
        let gate = DeliveryGate::default();
        gate.set_order(DeliveryOrder::Serial);
        gate.record_batch(&worker(1), &"queue".into());
        let mut state = gate.state();
        let database = "database".into();
        let partner = "partner".into();
        let queue = "queue".into();
        let store = (&database, Target::Database);
        assert!(state.take_turn(&worker(1), store, first, now));
        assert!(!state.take_turn(&worker(1), store, second, now + TURN_PAUSE));
        assert!(state.take_turn(&worker(2), store, second, now));
        assert!(state.take_turn(&worker(1), (&queue, Target::Other), second, now));
        state.end_call(first, now);
        assert!(!state.take_turn(&worker(1), store, second, now));
        // The job keeps its turn while it waits for a service.
        assert!(state.take_turn(&worker(1), (&partner, Target::Service), request, now));
        assert!(!state.take_turn(&worker(1), store, second, now + TURN_PAUSE));
        state.end_call(request, now);
        assert!(state.take_turn(&worker(1), store, second, now + TURN_PAUSE));
        assert!(!state.take_turn(&worker(1), store, first, now + TURN_PAUSE));
        assert!(state.take_turn(&worker(1), store, first, now + 2 * MAX_WAIT));
    }

    #[test]
    fn only_a_busy_process_is_kept_from_polling() {
        let now = Instant::now();
        let mut state = GateState {
            order: DeliveryOrder::Spread,
            delivered: [(worker(1), (now, PollKind::Request))].into(),
            ..GateState::default()
        };
        assert!(!state.may_poll(&worker(1), PollKind::Request, now));
        assert!(state.may_poll(&worker(2), PollKind::Request, now));
        assert!(state.may_poll(&worker(1), PollKind::Request, now + POLL_PAUSE));
        state.held = Some(worker(1));
        assert!(!state.may_poll(&worker(1), PollKind::Request, now + POLL_PAUSE));
    }

    #[test]
    fn only_a_held_process_waits_to_claim_and_never_in_a_transaction() {
        let [single, locking] = [1, 2].map(ConnectionId);
        let gate = DeliveryGate::default();
        gate.set_order(DeliveryOrder::Spread);
        gate.set_held(Some(worker(1)));
        gate.record_transaction(locking, true);
        assert!(gate.delays_claims(&worker(1), single));
        assert!(!gate.delays_claims(&worker(1), locking));
        assert!(!gate.delays_claims(&worker(2), single));
    }

    #[test]
    fn pushed_messages_and_upkeep_reach_a_held_process() {
        let now = Instant::now();
        let may_poll = |usual, kind| {
            let state = GateState {
                order: DeliveryOrder::Spread,
                delivered: [(worker(1), (now, usual))].into(),
                held: Some(worker(1)),
                ..GateState::default()
            };
            state.may_poll(&worker(1), kind, now)
        };
        assert!(may_poll(PollKind::Push, PollKind::Push));
        assert!(may_poll(PollKind::Request, PollKind::Script));
        assert!(!may_poll(PollKind::Script, PollKind::Script));
        assert!(!may_poll(PollKind::Script, PollKind::Request));
    }
}
