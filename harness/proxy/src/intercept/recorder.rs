//! An interceptor for proxy tests. It records events and returns the decisions that the test
//! supplies.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::future::BoxFuture;
use rehearsal_core::call::{Extent, Side};
use rehearsal_core::ids::{CallId, Caller, ConnectionId, DependencyName};
use tokio::sync::{oneshot, watch};

use super::{Call, Interceptor, ProxyEvent, Reply, ReplyAction, RequestAction};

/// How long to wait for an expected event. Only a failing test waits this long.
const TIMEOUT: Duration = Duration::from_mins(1);

/// An event that a proxy reported to its interceptor.
#[derive(Clone, Debug)]
pub enum Recorded {
    Connected(ConnectionId),
    Disconnected(ConnectionId, String),
    Before(Arc<Call>),
    Forwarded(CallId, Extent),
    /// A reply. The flag is `false` if the client had already disconnected.
    After(CallId, Arc<Reply>, bool),
    Abandoned(CallId, Side),
    /// The recorder returned `true` from [`Interceptor::is_delayed`] for this call.
    Delayed(CallId),
    /// A body was streamed. The fields are the side of the call, the body's length, its SHA-256
    /// digest, and whether it was complete.
    Streamed(Side, u64, Vec<u8>, bool),
    InvalidAnnouncement(String),
    /// The channel and the payload of a pub/sub message.
    Notified(String),
}

impl Recorded {
    /// Returns a short label, for asserting on the order of events.
    pub fn label(&self) -> String {
        match self {
            Self::Connected(_) => "connected".to_owned(),
            Self::Disconnected(..) => "disconnected".to_owned(),
            Self::Before(_) => "before".to_owned(),
            Self::Forwarded(_, extent) => format!("forwarded {extent:?}"),
            Self::After(_, reply, deliverable) => {
                let kind = reply.response().map_or("broken", |_| "after");
                let suffix = if *deliverable { "" } else { " undeliverable" };
                format!("{kind}{suffix}")
            }
            Self::Abandoned(_, side) => format!("abandoned {side:?}"),
            Self::Delayed(_) => "delayed".to_owned(),
            Self::Streamed(side, _, _, true) => format!("streamed {side:?}"),
            Self::Streamed(side, _, _, false) => format!("truncated {side:?}"),
            Self::InvalidAnnouncement(_) => "invalid announcement".to_owned(),
            Self::Notified(_) => "notified".to_owned(),
        }
    }
}

type Rule<Input, Decision> = Box<dyn Fn(&Input) -> Option<BoxFuture<'static, Decision>> + Send>;

/// The decisions for either requests or replies. Queued decisions are used first. Once the queue is
/// empty, `rule` decides.
struct Decisions<Input, Decision> {
    queued: VecDeque<oneshot::Receiver<Decision>>,
    rule: Option<Rule<Input, Decision>>,
}

impl<Input, Decision> Default for Decisions<Input, Decision> {
    fn default() -> Self {
        Self {
            queued: VecDeque::new(),
            rule: None,
        }
    }
}

impl<Input, Decision: Send + 'static> Decisions<Input, Decision> {
    fn hold(&mut self) -> oneshot::Sender<Decision> {
        let (release, held) = oneshot::channel();
        self.queued.push_back(held);
        release
    }

    fn next(&mut self, input: &Input, default: Decision) -> BoxFuture<'static, Decision> {
        if let Some(held) = self.queued.pop_front() {
            return Box::pin(async { held.await.unwrap_or(default) });
        }
        let from_rule = self.rule.as_ref().and_then(|rule| rule(input));
        from_rule.unwrap_or_else(|| Box::pin(async { default }))
    }
}

/// An interceptor that records all events. By default it forwards everything.
#[derive(Default)]
pub struct Recorder {
    calls: AtomicU64,
    connections: AtomicU64,
    log: watch::Sender<Vec<Recorded>>,
    before: Mutex<Decisions<Call, RequestAction>>,
    after: Mutex<Decisions<Reply, ReplyAction>>,
    streams_bodies: AtomicBool,
    is_delayed: AtomicBool,
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Recorder {
    pub fn new() -> Arc<Self> {
        Arc::default()
    }

    /// Allows long request bodies to be streamed.
    pub fn allow_streaming(&self) {
        self.streams_bodies.store(true, Ordering::Relaxed);
    }

    /// Makes [`Interceptor::is_delayed`] return `true` from now on. A call that is waiting for a
    /// decision is then forwarded even if its client disconnects.
    pub fn delay_held_calls(&self) {
        self.is_delayed.store(true, Ordering::Relaxed);
    }

    /// Queues a decision for one future call. Queued decisions are used in order.
    pub fn decide_before(&self, decision: RequestAction) {
        let _ = self.hold_before().send(decision);
    }

    /// Queues a decision for one future reply. Queued decisions are used in order.
    pub fn decide_after(&self, decision: ReplyAction) {
        let _ = self.hold_after().send(decision);
    }

    /// Pauses the next call that has no queued decision. To let the call continue, send a decision
    /// through the returned sender or drop the sender.
    pub fn hold_before(&self) -> oneshot::Sender<RequestAction> {
        locked(&self.before).hold()
    }

    /// Like [`Self::hold_before`], but pauses a reply.
    pub fn hold_after(&self) -> oneshot::Sender<ReplyAction> {
        locked(&self.after).hold()
    }

    /// Sets the rule for calls that have no queued decision.
    pub fn rule_before(
        &self,
        rule: impl Fn(&Call) -> Option<BoxFuture<'static, RequestAction>> + Send + 'static,
    ) {
        locked(&self.before).rule = Some(Box::new(rule));
    }

    /// Sets the rule for replies that have no queued decision.
    pub fn rule_after(
        &self,
        rule: impl Fn(&Reply) -> Option<BoxFuture<'static, ReplyAction>> + Send + 'static,
    ) {
        locked(&self.after).rule = Some(Box::new(rule));
    }

    pub fn events(&self) -> Vec<Recorded> {
        self.log.borrow().clone()
    }

    pub fn filter_events<T>(&self, pick: impl FnMut(Recorded) -> Option<T>) -> Vec<T> {
        self.events().into_iter().filter_map(pick).collect()
    }

    pub fn labels(&self) -> Vec<String> {
        self.filter_events(|event| Some(event.label()))
    }

    pub fn calls(&self) -> Vec<Arc<Call>> {
        self.filter_events(|event| match event {
            Recorded::Before(call) => Some(call),
            _ => None,
        })
    }

    pub fn replies(&self) -> Vec<Arc<Reply>> {
        self.filter_events(|event| match event {
            Recorded::After(_, reply, _) => Some(reply),
            _ => None,
        })
    }

    /// Returns the reason for each disconnect so far.
    pub fn disconnect_reasons(&self) -> Vec<String> {
        self.filter_events(|event| match event {
            Recorded::Disconnected(_, reason) => Some(reason),
            _ => None,
        })
    }

    pub fn clear(&self) {
        self.log.send_modify(Vec::clear);
    }

    /// Waits until `find` returns `Some`. `find` receives all events recorded so far.
    ///
    /// # Panics
    /// Panics if `find` has not succeeded after one minute.
    pub async fn wait_until<T>(&self, mut find: impl FnMut(&[Recorded]) -> Option<T>) -> T {
        let mut events = self.log.subscribe();
        let mut found = None;
        let waiting = events.wait_for(|events| {
            found = find(events);
            found.is_some()
        });
        drop(tokio::time::timeout(TIMEOUT, waiting).await);
        found.unwrap_or_else(|| panic!("timed out waiting for an event; got {:#?}", self.events()))
    }

    /// Waits for an event with this [label](Recorded::label).
    pub async fn wait_for(&self, label: &str) {
        self.wait_for_count(label, 1).await;
    }

    pub async fn wait_for_count(&self, label: &str, times: usize) {
        self.wait_until(|events| {
            events
                .iter()
                .filter(|events| events.label() == label)
                .nth(times - 1)
                .map(drop)
        })
        .await;
    }

    fn record(&self, event: Recorded) {
        self.log.send_modify(|all| all.push(event));
    }
}

impl Interceptor for Recorder {
    fn next_call_id(&self) -> CallId {
        CallId(self.calls.fetch_add(1, Ordering::Relaxed) + 1)
    }

    fn on_connect(&self, _: &Caller, _: &DependencyName) -> ConnectionId {
        let id = ConnectionId(self.connections.fetch_add(1, Ordering::Relaxed) + 1);
        self.record(Recorded::Connected(id));
        id
    }

    fn on_event(&self, event: ProxyEvent<'_>) {
        self.record(match event {
            ProxyEvent::Disconnected(connection, reason) => {
                Recorded::Disconnected(connection, reason.to_owned())
            }
            ProxyEvent::Forwarded(call, extent) => Recorded::Forwarded(call.id, extent),
            ProxyEvent::BodyStreamed {
                side,
                len,
                sha256,
                is_complete,
                ..
            } => Recorded::Streamed(side, len, sha256.to_vec(), is_complete),
            ProxyEvent::InvalidAnnouncement(_, reason) => {
                Recorded::InvalidAnnouncement(reason.to_owned())
            }
            ProxyEvent::Pushed {
                channel, payload, ..
            } => Recorded::Notified(format!("{channel} {payload}")),
            ProxyEvent::Abandoned(call, side) => Recorded::Abandoned(call.id, side),
            _ => return,
        });
    }

    fn before(&self, call: Arc<Call>) -> BoxFuture<'static, RequestAction> {
        let decision = locked(&self.before).next(&call, RequestAction::Forward);
        self.record(Recorded::Before(call));
        decision
    }

    fn after(
        &self,
        call: Arc<Call>,
        reply: Arc<Reply>,
        deliverable: bool,
    ) -> BoxFuture<'static, ReplyAction> {
        let decision = locked(&self.after).next(&reply, ReplyAction::Deliver);
        self.record(Recorded::After(call.id, reply, deliverable));
        decision
    }

    fn needs_request_bodies(&self, _: &DependencyName) -> bool {
        !self.streams_bodies.load(Ordering::Relaxed)
    }

    fn is_delayed(&self, call: &Call) -> bool {
        let is_delayed = self.is_delayed.load(Ordering::Relaxed);
        if is_delayed {
            self.record(Recorded::Delayed(call.id));
        }
        is_delayed
    }
}
