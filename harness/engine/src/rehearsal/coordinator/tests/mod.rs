//! Tests the coordinator with synthetic calls and a fake injector.

mod attribution;
mod calls;
mod checkpoints;
mod deferred;
mod flood;
mod idle;
mod injection;
mod lifecycle;
mod ordering;
mod orphans;
mod outages;
mod replay;
mod signals;
mod terminal_stages;
mod unattributed;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, Weak};

use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt as _};
use nix::sys::signal::Signal;
use rehearsal_checker::history::{Entry, Event, ExitCause, History};
use rehearsal_checker::model::Delivery;
use rehearsal_core::ids::{Caller, ConnectionId, FaultId, Incarnation};
use rehearsal_core::message_filter::MessageFilter;
use rehearsal_manifest::Manifest;
use rehearsal_postgres::proxy::{Bind, SqlReply, SqlRequest, Statement, TransactionStatus};
use rehearsal_proxy::checkpoint;
use rehearsal_proxy::http::{HttpReply, HttpRequest};
use rehearsal_proxy::intercept::{
    Call, Interceptor as _, Reply, ReplyAction, Request, RequestAction,
};
use rehearsal_sqs::proxy::{SqsReply, SqsRequest};
use serde_json::{Value, json};
use tokio::sync::watch;

use super::{Coordinator, CoordinatorInner, Injector};
use crate::fault::{Effect, Fault, Point, Times};
use crate::rehearsal::tracking::lifecycles::Lifecycle;
use rehearsal_core::evidence::Reason;

/// A coordinator with one running process, which has the role `packer`.
struct Fixture {
    coordinator: Coordinator,
    injector: Arc<FakeInjector>,
    packer: Incarnation,
    _directory: tempfile::TempDir,
}

/// An injector that records what it is asked to do. A `signal` future stays pending while
/// `unblocked` is false.
struct FakeInjector {
    coordinator: Weak<CoordinatorInner>,
    signals: Mutex<Vec<(Incarnation, Signal)>>,
    expired: Mutex<Vec<String>>,
    unblocked: watch::Sender<bool>,
    error: Mutex<Option<String>>,
}

impl Injector for FakeInjector {
    fn signal(
        &self,
        incarnation: Incarnation,
        signal: Signal,
        _: Option<FaultId>,
    ) -> BoxFuture<'static, Result<String, String>> {
        self.signals
            .lock()
            .unwrap()
            .push((incarnation.clone(), signal));
        let coordinator = Coordinator(self.coordinator.upgrade().unwrap());
        let mut unblocked = self.unblocked.subscribe();
        let error = self.error.lock().unwrap().clone();
        async move {
            match signal {
                Signal::SIGKILL => coordinator
                    .processes()
                    .set_lifecycle(&incarnation, Lifecycle::Exiting),
                Signal::SIGSTOP => coordinator
                    .processes()
                    .set_lifecycle(&incarnation, Lifecycle::Suspended),
                _ => {}
            }
            let _ = unblocked.wait_for(|unblocked| *unblocked).await;
            if let Some(reason) = error {
                return Err(reason);
            }
            if signal == Signal::SIGKILL {
                let cause = Some(ExitCause::Requested);
                coordinator.processes().record_exited(
                    &incarnation,
                    None,
                    Some("SIGKILL".to_owned()),
                    cause,
                );
            }
            Ok(format!("{incarnation} got {signal}"))
        }
        .boxed()
    }

    fn process(&self, _: Incarnation) -> BoxFuture<'static, Option<rehearsal_process::Child>> {
        Box::pin(async { None })
    }

    fn force_visible(&self, deliveries: Vec<Delivery>) -> BoxFuture<'static, usize> {
        let count = deliveries.len();
        self.expire(deliveries).map(move |()| count).boxed()
    }

    fn expire(&self, orphans: Vec<Delivery>) -> BoxFuture<'static, ()> {
        let receipts = orphans.into_iter().map(|orphan| orphan.receipt);
        self.expired.lock().unwrap().extend(receipts);
        async {}.boxed()
    }
}

fn packer(start: u32) -> Incarnation {
    Incarnation {
        role: "packer".into(),
        instance: 1,
        start,
    }
}

/// Returns a fault that sends a signal at a stage. If `message` is `None`, the fault applies to any
/// message.
fn fault(signal: Signal, stage: &str, message: Option<&str>, times: Times) -> Fault {
    Fault::new(
        Effect::Signal(signal),
        Point::stage(stage),
        message.map_or(MessageFilter::Any, |message| {
            MessageFilter::Only(vec![message.into()])
        }),
        times,
    )
}

impl Fixture {
    fn new() -> Self {
        Self::with_manifest(|_| {})
    }

    fn with_manifest(change: impl FnOnce(&mut Manifest)) -> Self {
        let path =
            PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../fixtures/judge/rehearsal.yaml");
        let mut manifest = Manifest::load(&path).unwrap();
        change(&mut manifest);
        let manifest = Arc::new(manifest);
        let directory = tempfile::tempdir().unwrap();
        let history = Arc::new(History::create(directory.path()).unwrap());
        let queues =
            BTreeMap::from([(("queue".into(), "orders".to_owned()), "orders-7".to_owned())]);
        let coordinator = Coordinator::new(manifest, history, queues, rehearsal_clock::Time::Real);
        let injector = Arc::new(FakeInjector {
            coordinator: Arc::downgrade(&coordinator.0),
            signals: Mutex::default(),
            expired: Mutex::default(),
            unblocked: watch::Sender::new(true),
            error: Mutex::default(),
        });
        coordinator.set_injector(&(Arc::clone(&injector) as Arc<dyn Injector>));
        let packer = packer(1);
        coordinator.processes().register(&packer, &Arc::default());
        Self {
            coordinator,
            injector,
            packer,
            _directory: directory,
        }
    }

    /// Declares the messages and records that the system accepted them. M1 gets the job ID
    /// `job-M1`, and so on.
    fn with_messages(self, messages: &[&str]) -> Self {
        for message in messages {
            self.coordinator
                .messages()
                .declare(&(*message).into(), &[message]);
            self.coordinator
                .messages()
                .record_submitting(&(*message).into());
            self.coordinator
                .messages()
                .record_accepted(&(*message).into(), &format!("job-{message}"));
        }
        self
    }

    fn block_injector(&self) {
        self.injector.unblocked.send_replace(false);
    }

    fn unblock_injector(&self) {
        self.injector.unblocked.send_replace(true);
    }

    fn call(&self, process: &Incarnation, dependency: &str, request: Request) -> Arc<Call> {
        let caller = Caller::Process(process.clone());
        Arc::new(Call {
            id: self.coordinator.next_call_id(),
            caller,
            dependency: dependency.into(),
            connection: ConnectionId(1),
            request,
        })
    }

    /// Builds a statement that runs in its own transaction.
    fn statement(&self, sql: &str, binds: &[&str]) -> Arc<Call> {
        let statement = statement(sql, binds);
        let request = Request::new(SqlRequest {
            statements: vec![statement],
            transaction: rehearsal_postgres::proxy::Statements::default(),
            commits: true,
            other_database: None,
        });
        self.call(&self.packer, "database", request)
    }

    fn insert(&self, table: &str, id: &str) -> Arc<Call> {
        self.statement(&format!("insert into {table} values ($1)"), &[id])
    }

    fn post(&self, body: &Value) -> Arc<Call> {
        let request = HttpRequest {
            method: "POST".to_owned(),
            path: "/parcels".to_owned(),
            query: None,
            headers: Vec::new().into(),
            body: Bytes::from(body.to_string()),
            is_truncated: false,
        };
        self.call(&self.packer, "carrier", Request::new(request))
    }

    fn checkpoint_call(&self, stage: &str) -> Arc<Call> {
        let request = HttpRequest {
            method: "POST".to_owned(),
            path: format!("/{stage}"),
            query: None,
            headers: Vec::new().into(),
            body: Bytes::new(),
            is_truncated: false,
        };
        self.call(&self.packer, checkpoint::DEPENDENCY, Request::new(request))
    }

    fn action(&self, caller: &Incarnation, action: &str, body: Value) -> Arc<Call> {
        self.action_on(caller, "orders-7", action, body)
    }

    fn action_on(&self, caller: &Incarnation, queue: &str, action: &str, body: Value) -> Arc<Call> {
        let request = SqsRequest {
            action: action.to_owned(),
            queue: Some(queue.to_owned()),
            body,
            invocation: None,
            attempt: 1,
        };
        self.call(caller, "queue", Request::new(request))
    }

    fn receive(&self, caller: &Incarnation) -> Arc<Call> {
        self.action(caller, "ReceiveMessage", json!({}))
    }

    /// Simulates a call that receives these messages. M1 gets the queue message ID `copy-M1` and
    /// the receipt handle `receipt-M1`, and so on.
    async fn receive_messages(&self, caller: &Incarnation, messages: &[&str]) -> ReplyAction {
        let call = self.receive(caller);
        let _ = self.coordinator.before(Arc::clone(&call)).await;
        self.coordinator
            .after(call, receive_reply(messages), true)
            .await
    }

    async fn before(&self, call: &Arc<Call>) -> RequestAction {
        self.coordinator.before(Arc::clone(call)).await
    }

    /// Passes a call through the coordinator, followed by a successful reply.
    async fn complete_call(&self, call: &Arc<Call>) -> ReplyAction {
        assert!(matches!(self.before(call).await, RequestAction::Forward));
        self.coordinator
            .after(Arc::clone(call), success_reply(call), true)
            .await
    }

    fn entries(&self) -> Vec<Entry> {
        self.coordinator.history().entries()
    }

    /// Returns the kinds of the fault-related history entries, in order.
    fn fault_entries(&self) -> Vec<&'static str> {
        self.entries()
            .iter()
            .filter_map(|entry| match entry.event {
                Event::Stage { .. } => Some("stage"),
                Event::Triggered { .. } => Some("triggered"),
                Event::Exited { .. } => Some("exited"),
                Event::Confirmed { .. } => Some("confirmed"),
                Event::Unconfirmed { .. } => Some("unconfirmed"),
                Event::Injected { .. } => Some("injected"),
                Event::Ambiguous { .. } => Some("ambiguous"),
                _ => None,
            })
            .collect()
    }

    /// Returns the stage and message of each stage hit.
    fn stage_hits(&self) -> Vec<(String, Option<String>)> {
        self.entries()
            .into_iter()
            .filter_map(|entry| match entry.event {
                Event::Stage { stage, message, .. } => Some((
                    stage.to_string(),
                    message.map(|message| message.to_string()),
                )),
                _ => None,
            })
            .collect()
    }

    fn signals(&self) -> Vec<Signal> {
        let signals = self.injector.signals.lock().unwrap();
        signals.iter().map(|(_, signal)| *signal).collect()
    }

    fn expired(&self) -> BTreeSet<String> {
        self.injector
            .expired
            .lock()
            .unwrap()
            .iter()
            .cloned()
            .collect()
    }

    fn pending_work(&self, starting: &[&str]) -> Vec<Reason> {
        let starting: Vec<String> = starting.iter().map(ToString::to_string).collect();
        self.coordinator.pending_work().reasons(&starting)
    }
    fn reasons(&self, starting: &[&str]) -> Vec<String> {
        let starting: Vec<String> = starting.iter().map(ToString::to_string).collect();
        let reasons = self.coordinator.pending_work().reasons(&starting);
        reasons.iter().map(ToString::to_string).collect()
    }
}

fn hit(stage: &str, message: Option<&str>) -> (String, Option<String>) {
    (stage.to_owned(), message.map(str::to_owned))
}

fn statement(sql: &str, binds: &[&str]) -> Statement {
    Statement {
        sql: sql.into(),
        binds: binds
            .iter()
            .map(|bind| Bind::Text((*bind).to_owned()))
            .collect(),
        row_count: Some(1),
        is_empty: false,
        copied_rows: None,
        returned: None,
    }
}

/// Builds a successful reply to a call.
fn success_reply(call: &Call) -> Arc<Reply> {
    Arc::new(if let Some(request) = call.request.get::<SqlRequest>() {
        Reply::new(SqlReply {
            tags: vec!["INSERT 0 1".to_owned()],
            error: None,
            status: TransactionStatus::Idle,
            durable: request.statements.clone(),
            effects: Vec::new(),
            is_in_doubt: false,
        })
    } else if call.request.get::<SqsRequest>().is_some() {
        sqs(json!({}))
    } else {
        Reply::new(HttpReply {
            status: 202,
            headers: Vec::new().into(),
            body: Bytes::new(),
        })
    })
}

fn sqs(body: Value) -> Reply {
    Reply::new(SqsReply {
        status: 200,
        error: None,
        body,
        deletions: Vec::new(),
    })
}

fn receive_reply(messages: &[&str]) -> Arc<Reply> {
    let messages: Vec<Value> = messages
        .iter()
        .map(|message| {
            json!({
                "MessageId": format!("copy-{message}"),
                "ReceiptHandle": format!("receipt-{message}"),
                "Body": json!({ "order": format!("job-{message}") }).to_string(),
            })
        })
        .collect();
    Arc::new(sqs(json!({ "Messages": messages })))
}

/// Returns whether a future is still pending after the other tasks have had a chance to run.
async fn is_pending<F: Future + Unpin>(future: &mut F) -> bool {
    for _ in 0..20 {
        if future.now_or_never().is_some() {
            return false;
        }
        tokio::task::yield_now().await;
    }
    true
}
