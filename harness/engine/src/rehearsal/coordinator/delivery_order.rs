//! Delays deliveries and polls, so that jobs overlap only if a test wants them to.
//!
//! A delay is something that any network can cause, so it never makes a correct system wrong.

use std::collections::{HashMap, HashSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rehearsal_core::ids::{CallId, ConnectionId, Incarnation};
use rehearsal_proxy::intercept::Call;
use tokio::time::{Instant, sleep};

/// A delivery waits at most this long. A request may be waiting for the result of its own job, and
/// a consumer's read timeout is often only a few seconds longer than its poll.
const MAX_WAIT: Duration = Duration::from_secs(2);
/// An actor that has changed nothing for this long counts as finished. The calls of a job usually
/// follow each other within milliseconds, and each delivery of a test pays for a longer time.
const ACTOR_PAUSE: Duration = Duration::from_millis(100);
/// How long a process that has got a message waits before it can ask for another. That is enough
/// for most jobs to reach the call at which they are held.
const POLL_PAUSE: Duration = Duration::from_millis(500);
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
    /// It also waits until earlier deliveries are acknowledged. That suits only runs without faults,
    /// because a fault can leave a message in flight for good.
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
    is_withholding: bool,
    /// When an actor last got a message or changed something.
    last_work: Option<Instant>,
    /// The connections whose open transaction has written something.
    uncommitted: HashSet<ConnectionId>,
    /// The calls whose delivery has gone through the gate.
    passed: HashSet<CallId>,
    delivered: HashMap<Incarnation, Instant>,
    /// The process whose call a test holds.
    held: Option<Incarnation>,
}

impl GateState {
    /// `in_flight` has the calls whose messages are not acknowledged yet.
    fn may_deliver(&self, connection: ConnectionId, in_flight: &[CallId], now: Instant) -> bool {
        // A claim of a row is itself an uncommitted write.
        let is_busy = self.uncommitted.iter().any(|it| *it != connection)
            || self.last_work.is_some_and(|at| now - at < ACTOR_PAUSE);
        let must_wait = match self.order {
            DeliveryOrder::Natural | DeliveryOrder::Spread => false,
            DeliveryOrder::Spaced => is_busy,
            DeliveryOrder::Serial => is_busy || in_flight.iter().any(|it| self.passed.contains(it)),
        };
        !(self.is_withholding || must_wait)
    }

    fn may_poll(&self, process: &Incarnation, now: Instant) -> bool {
        let is_busy = self.held.as_ref() == Some(process)
            || self
                .delivered
                .get(process)
                .is_some_and(|at| now - *at < POLL_PAUSE);
        !(self.order == DeliveryOrder::Spread && is_busy)
    }
}

impl DeliveryGate {
    pub(crate) fn set_order(&self, order: DeliveryOrder) {
        self.state().order = order;
    }

    pub(crate) fn withhold(&self, is_withholding: bool) {
        self.state().is_withholding = is_withholding;
    }

    pub(crate) fn set_held(&self, process: Option<Incarnation>) {
        self.state().held = process;
    }

    /// Returns whether calls have to pass through the gate.
    pub(super) fn is_active(&self) -> bool {
        let state = self.state();
        state.is_withholding || state.order != DeliveryOrder::Natural
    }

    /// Records a reply that delivers no message.
    pub(super) fn record_reply(
        &self,
        connection: ConnectionId,
        is_work: bool,
        is_uncommitted: bool,
    ) {
        let mut state = self.state();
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
        self.state().uncommitted.remove(&connection);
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
                let (mut state, now) = (self.state(), Instant::now());
                if state.may_deliver(call.connection, &in_flight, now) || now >= deadline {
                    state.passed.insert(call.id);
                    state.last_work = Some(now);
                    state.delivered.insert(process.clone(), now);
                    return;
                }
            }
            sleep(TICK).await;
        }
    }

    pub(super) async fn wait_to_poll(&self, process: &Incarnation) {
        while !self.state().may_poll(process, Instant::now()) {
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
        let (now, [own, other]) = (Instant::now(), [1, 2].map(ConnectionId));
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
    fn only_a_busy_process_is_kept_from_polling() {
        let now = Instant::now();
        let mut state = GateState {
            order: DeliveryOrder::Spread,
            delivered: [(worker(1), now)].into(),
            ..GateState::default()
        };
        assert!(!state.may_poll(&worker(1), now));
        assert!(state.may_poll(&worker(2), now));
        assert!(state.may_poll(&worker(1), now + POLL_PAUSE));
        state.held = Some(worker(1));
        assert!(!state.may_poll(&worker(1), now + POLL_PAUSE));
    }
}
