//! An interceptor for proxy tests. It records events and makes the decisions that the test scripts.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::future::BoxFuture;
use rehearsal_core::boundary::{Extent, Side};
use rehearsal_core::ids::{Author, CallId, ConnectionId, DependencyName};
use tokio::sync::{oneshot, watch};

use super::{After, Before, Call, Director, Reply};

/// Expires only if an expected event never happens.
const PATIENCE: Duration = Duration::from_mins(1);

/// An event that a proxy reported to its interceptor.
#[derive(Clone, Debug)]
pub enum Told {
    Connected(ConnectionId),
    Disconnected(ConnectionId, String),
    Before(Arc<Call>),
    Forwarded(CallId, Extent),
    /// The flag is whether the reply is deliverable.
    After(CallId, Arc<Reply>, bool),
    Abandoned(CallId, Side),
    /// The proxy asked whether a call is delayed, and it was.
    Late(CallId),
    /// The length of the body, its SHA-256 digest, and whether it was complete.
    Streamed(Side, u64, Vec<u8>, bool),
    Misannounced(String),
    /// The channel and the payload.
    Notified(String),
    Misbehaved(Result<String, String>),
}

impl Told {
    /// Returns a short label, for asserting on the order of events.
    pub fn word(&self) -> String {
        match self {
            Self::Connected(_) => "connected".to_owned(),
            Self::Disconnected(..) => "disconnected".to_owned(),
            Self::Before(_) => "before".to_owned(),
            Self::Forwarded(_, extent) => format!("forwarded {extent:?}"),
            Self::After(_, reply, deliverable) => {
                let what = reply.answers().map_or("broken", |_| "after");
                let whose = if *deliverable { "" } else { " undeliverable" };
                format!("{what}{whose}")
            }
            Self::Abandoned(_, side) => format!("abandoned {side:?}"),
            Self::Late(_) => "late".to_owned(),
            Self::Streamed(side, _, _, true) => format!("streamed {side:?}"),
            Self::Streamed(side, _, _, false) => format!("truncated {side:?}"),
            Self::Misannounced(_) => "invalid announcement".to_owned(),
            Self::Notified(_) => "notified".to_owned(),
            Self::Misbehaved(_) => "mutation result".to_owned(),
        }
    }
}

type Rule<On, Decision> = Box<dyn Fn(&On) -> Option<BoxFuture<'static, Decision>> + Send>;

/// The decisions for one side of a call. Queued decisions are used first, then the rule.
struct Decisions<On, Decision> {
    planned: VecDeque<oneshot::Receiver<Decision>>,
    rule: Option<Rule<On, Decision>>,
}

impl<On, Decision> Default for Decisions<On, Decision> {
    fn default() -> Self {
        Self {
            planned: VecDeque::new(),
            rule: None,
        }
    }
}

impl<On, Decision: Send + 'static> Decisions<On, Decision> {
    fn hold(&mut self) -> oneshot::Sender<Decision> {
        let (release, held) = oneshot::channel();
        self.planned.push_back(held);
        release
    }

    fn next(&mut self, on: &On, usual: Decision) -> BoxFuture<'static, Decision> {
        if let Some(held) = self.planned.pop_front() {
            return Box::pin(async { held.await.unwrap_or(usual) });
        }
        let ruled = self.rule.as_ref().and_then(|rule| rule(on));
        ruled.unwrap_or_else(|| Box::pin(async { usual }))
    }
}

/// An interceptor that records all events. By default it forwards everything.
#[derive(Default)]
pub struct Recorder {
    calls: AtomicU64,
    connections: AtomicU64,
    log: watch::Sender<Vec<Told>>,
    before: Mutex<Decisions<Call, Before>>,
    after: Mutex<Decisions<Reply, After>>,
    reads_no_bodies: AtomicBool,
    late: AtomicBool,
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Recorder {
    pub fn new() -> Arc<Self> {
        Arc::default()
    }

    /// Allows long request bodies to be streamed.
    pub fn read_no_bodies(&self) {
        self.reads_no_bodies.store(true, Ordering::Relaxed);
    }

    /// Treats held calls as delayed from now on.
    pub fn be_late(&self) {
        self.late.store(true, Ordering::Relaxed);
    }

    /// Queues a decision for the next undecided call.
    pub fn decide_before(&self, decision: Before) {
        let _ = self.hold_before().send(decision);
    }

    /// Queues a decision for the next undecided reply.
    pub fn decide_after(&self, decision: After) {
        let _ = self.hold_after().send(decision);
    }

    /// Holds the next undecided call until a decision is sent or the sender is dropped.
    pub fn hold_before(&self) -> oneshot::Sender<Before> {
        locked(&self.before).hold()
    }

    /// Like [`Self::hold_before`], for the next undecided reply.
    pub fn hold_after(&self) -> oneshot::Sender<After> {
        locked(&self.after).hold()
    }

    /// Sets the rule for calls that have no queued decision.
    pub fn rule_before(
        &self,
        rule: impl Fn(&Call) -> Option<BoxFuture<'static, Before>> + Send + 'static,
    ) {
        locked(&self.before).rule = Some(Box::new(rule));
    }

    /// Sets the rule for replies that have no queued decision.
    pub fn rule_after(
        &self,
        rule: impl Fn(&Reply) -> Option<BoxFuture<'static, After>> + Send + 'static,
    ) {
        locked(&self.after).rule = Some(Box::new(rule));
    }

    pub fn events(&self) -> Vec<Told> {
        self.log.borrow().clone()
    }

    pub fn picked<T>(&self, pick: impl FnMut(Told) -> Option<T>) -> Vec<T> {
        self.events().into_iter().filter_map(pick).collect()
    }

    pub fn words(&self) -> Vec<String> {
        self.picked(|told| Some(told.word()))
    }

    pub fn calls(&self) -> Vec<Arc<Call>> {
        self.picked(|told| match told {
            Told::Before(call) => Some(call),
            _ => None,
        })
    }

    pub fn replies(&self) -> Vec<Arc<Reply>> {
        self.picked(|told| match told {
            Told::After(_, reply, _) => Some(reply),
            _ => None,
        })
    }

    /// Returns the reasons that connections ended.
    pub fn reasons(&self) -> Vec<String> {
        self.picked(|told| match told {
            Told::Disconnected(_, reason) => Some(reason),
            _ => None,
        })
    }

    pub fn forget(&self) {
        self.log.send_modify(Vec::clear);
    }

    /// Waits until `find` returns a value for the events so far.
    ///
    /// # Panics
    /// Panics after one minute.
    pub async fn until<T>(&self, mut find: impl FnMut(&[Told]) -> Option<T>) -> T {
        let mut told = self.log.subscribe();
        let mut found = None;
        let waiting = told.wait_for(|told| {
            found = find(told);
            found.is_some()
        });
        drop(tokio::time::timeout(PATIENCE, waiting).await);
        found.unwrap_or_else(|| panic!("timed out waiting for an event; got {:#?}", self.events()))
    }

    /// Waits for an event with this [label](ProxyEvent::label).
    pub async fn told(&self, word: &str) {
        self.told_times(word, 1).await;
    }

    pub async fn told_times(&self, word: &str, times: usize) {
        self.until(|told| {
            told.iter()
                .filter(|told| told.word() == word)
                .nth(times - 1)
                .map(drop)
        })
        .await;
    }

    fn keep(&self, told: Told) {
        self.log.send_modify(|all| all.push(told));
    }
}

impl Director for Recorder {
    fn next_call(&self) -> CallId {
        CallId(self.calls.fetch_add(1, Ordering::Relaxed) + 1)
    }

    fn connected(&self, _: &Author, _: &DependencyName) -> ConnectionId {
        let id = ConnectionId(self.connections.fetch_add(1, Ordering::Relaxed) + 1);
        self.keep(Told::Connected(id));
        id
    }

    fn disconnected(&self, connection: ConnectionId, reason: &str) {
        self.keep(Told::Disconnected(connection, reason.to_owned()));
    }

    fn before(&self, call: Arc<Call>) -> BoxFuture<'static, Before> {
        let decision = locked(&self.before).next(&call, Before::Forward);
        self.keep(Told::Before(call));
        decision
    }

    fn forwarded(&self, call: &Call, extent: Extent) {
        self.keep(Told::Forwarded(call.id, extent));
    }

    fn after(
        &self,
        call: Arc<Call>,
        reply: Arc<Reply>,
        deliverable: bool,
    ) -> BoxFuture<'static, After> {
        let decision = locked(&self.after).next(&reply, After::Deliver);
        self.keep(Told::After(call.id, reply, deliverable));
        decision
    }

    fn reads_bodies(&self, _: &DependencyName) -> bool {
        !self.reads_no_bodies.load(Ordering::Relaxed)
    }

    fn streamed(&self, _: &Call, side: Side, len: u64, sha256: &[u8], whole: bool) {
        self.keep(Told::Streamed(side, len, sha256.to_vec(), whole));
    }

    fn misannounced(&self, _: &Author, reason: &str) {
        self.keep(Told::Misannounced(reason.to_owned()));
    }

    fn is_late(&self, call: &Call) -> bool {
        let late = self.late.load(Ordering::Relaxed);
        if late {
            self.keep(Told::Late(call.id));
        }
        late
    }

    fn notified(&self, _: &Author, _: &DependencyName, channel: &str, payload: &str) {
        self.keep(Told::Notified(format!("{channel} {payload}")));
    }

    fn misbehaved(&self, _: &Call, outcome: Result<&str, &str>) {
        self.keep(Told::Misbehaved(
            outcome.map(str::to_owned).map_err(str::to_owned),
        ));
    }

    fn abandoned(&self, call: &Call, side: Side) {
        self.keep(Told::Abandoned(call.id, side));
    }
}
