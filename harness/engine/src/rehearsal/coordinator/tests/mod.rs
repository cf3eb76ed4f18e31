//! Tests the coordinator with synthetic calls and a fake injector.

mod announcing;
mod attribution;
mod calls;
mod death;
mod decision;
mod deferred;
mod ends;
mod flood;
mod hands;
mod injection;
mod outages;
mod quiet;
mod replay;
mod standing;
mod unattributed;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, Weak};

use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt as _};
use nix::sys::signal::Signal;
use rehearsal_checker::history::{DeathCause, Entry, Event, History};
use rehearsal_checker::model::Delivery;
use rehearsal_core::ids::{Author, ConnectionId, FaultId, Incarnation};
use rehearsal_core::whose::Whose;
use rehearsal_manifest::Manifest;
use rehearsal_postgres::proxy::{Bind, PgReply, PgRequest, Statement, TransactionStatus};
use rehearsal_proxy::checkpoint;
use rehearsal_proxy::http::{HttpReply, HttpRequest};
use rehearsal_proxy::tap::{After, Before, Call, Director as _, Reply, Request};
use rehearsal_sqs::proxy::{SqsReply, SqsRequest};
use serde_json::{Value, json};
use tokio::sync::watch;

use super::{Coordinator, Injector, Inner};
use crate::fault::{Effect, Fault, Point, Times};
use crate::rehearsal::Reason;
use crate::rehearsal::tracking::lifecycles::Lifecycle;

/// A coordinator with one running process, the packer.
struct Bench {
    coordinator: Coordinator,
    hands: Arc<Hands>,
    packer: Incarnation,
    _directory: tempfile::TempDir,
}

/// An injector that records its requests. Signals complete only while it is unblocked.
struct Hands {
    coordinator: Weak<Inner>,
    asked: Mutex<Vec<(Incarnation, Signal)>>,
    expired: Mutex<Vec<String>>,
    let_go: watch::Sender<bool>,
    fails: Mutex<Option<String>>,
}

impl Injector for Hands {
    fn signal(
        &self,
        incarnation: Incarnation,
        signal: Signal,
        _: Option<FaultId>,
    ) -> BoxFuture<'static, Result<String, String>> {
        self.asked
            .lock()
            .unwrap()
            .push((incarnation.clone(), signal));
        let coordinator = Coordinator(self.coordinator.upgrade().unwrap());
        let mut let_go = self.let_go.subscribe();
        let fails = self.fails.lock().unwrap().clone();
        async move {
            match signal {
                Signal::SIGKILL => coordinator
                    .processes()
                    .set_lifecycle(&incarnation, Lifecycle::Ending),
                Signal::SIGSTOP => coordinator
                    .processes()
                    .set_lifecycle(&incarnation, Lifecycle::Stopped),
                _ => {}
            }
            let _ = let_go.wait_for(|let_go| *let_go).await;
            if let Some(reason) = fails {
                return Err(reason);
            }
            if signal == Signal::SIGKILL {
                let cause = Some(DeathCause::Ordered);
                coordinator.processes().exited(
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

    fn make_again(&self, call: Arc<Call>, _: std::time::Duration) -> BoxFuture<'static, ()> {
        let asked = format!("again {}", call.id);
        self.expired.lock().unwrap().push(asked);
        Box::pin(async {})
    }

    fn process(&self, _: Incarnation) -> BoxFuture<'static, Option<rehearsal_process::Child>> {
        Box::pin(async { None })
    }

    fn reveal(&self, deliveries: Vec<Delivery>) -> BoxFuture<'static, usize> {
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

/// Returns a fault that sends a signal at a stage, for one message or for any.
fn fault(signal: Signal, stage: &str, message: Option<&str>, times: Times) -> Fault {
    Fault::new(
        Effect::Signal(signal),
        Point::stage(stage),
        message.map_or(Whose::Any, |message| Whose::These(vec![message.into()])),
        times,
    )
}

impl Bench {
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
        let history = Arc::new(History::begin(directory.path()).unwrap());
        let queues =
            BTreeMap::from([(("queue".into(), "orders".to_owned()), "orders-7".to_owned())]);
        let coordinator = Coordinator::new(manifest, history, queues);
        let hands = Arc::new(Hands {
            coordinator: Arc::downgrade(&coordinator.0),
            asked: Mutex::default(),
            expired: Mutex::default(),
            let_go: watch::Sender::new(true),
            fails: Mutex::default(),
        });
        coordinator.set_injector(&(Arc::clone(&hands) as Arc<dyn Injector>));
        let packer = packer(1);
        coordinator.processes().register(&packer, &Arc::default());
        Self {
            coordinator,
            hands,
            packer,
            _directory: directory,
        }
    }

    /// Declares and accepts messages. The job ID of M1 is `job-M1`.
    fn with(self, messages: &[&str]) -> Self {
        for message in messages {
            self.coordinator
                .messages()
                .declare(&(*message).into(), &[message]);
            self.coordinator.messages().submitting(&(*message).into());
            self.coordinator
                .messages()
                .accepted(&(*message).into(), &format!("job-{message}"));
        }
        self
    }

    fn hold_the_injector(&self) {
        self.hands.let_go.send_replace(false);
    }

    fn let_the_injector_go(&self) {
        self.hands.let_go.send_replace(true);
    }

    fn call(&self, by: &Incarnation, dependency: &str, request: Request) -> Arc<Call> {
        let author = Author::Process(by.clone());
        Arc::new(Call {
            id: self.coordinator.next_call(),
            author,
            dependency: dependency.into(),
            connection: ConnectionId(1),
            request,
        })
    }

    /// Builds a statement that runs in its own transaction.
    fn statement(&self, sql: &str, binds: &[&str]) -> Arc<Call> {
        let statement = statement(sql, binds);
        let request = Request::new(PgRequest {
            statements: vec![statement],
            transaction: rehearsal_postgres::proxy::Statements::default(),
            commits: true,
            elsewhere: None,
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
            is_cut: false,
        };
        self.call(&self.packer, "carrier", Request::new(request))
    }

    fn announcement(&self, stage: &str) -> Arc<Call> {
        let request = HttpRequest {
            method: "POST".to_owned(),
            path: format!("/{stage}"),
            query: None,
            headers: Vec::new().into(),
            body: Bytes::new(),
            is_cut: false,
        };
        self.call(&self.packer, checkpoint::DEPENDENCY, Request::new(request))
    }

    fn action(&self, by: &Incarnation, action: &str, body: Value) -> Arc<Call> {
        self.action_on(by, "orders-7", action, body)
    }

    fn action_on(&self, by: &Incarnation, queue: &str, action: &str, body: Value) -> Arc<Call> {
        let request = SqsRequest {
            action: action.to_owned(),
            queue: Some(queue.to_owned()),
            body,
            invocation: None,
            attempt: 1,
        };
        self.call(by, "queue", Request::new(request))
    }

    fn receive(&self, by: &Incarnation) -> Arc<Call> {
        self.action(by, "ReceiveMessage", json!({}))
    }

    /// Receives messages with the queue message ID `copy-<message>` and receipt
    /// `receipt-<message>`.
    async fn receives(&self, by: &Incarnation, messages: &[&str]) -> After {
        let call = self.receive(by);
        let _ = self.coordinator.before(Arc::clone(&call)).await;
        self.coordinator
            .after(call, delivering(messages), true)
            .await
    }

    async fn before(&self, call: &Arc<Call>) -> Before {
        self.coordinator.before(Arc::clone(call)).await
    }

    /// Runs a call from its request to a successful reply.
    async fn whole(&self, call: &Arc<Call>) -> After {
        assert!(matches!(self.before(call).await, Before::Forward));
        self.coordinator
            .after(Arc::clone(call), success(call), true)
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
                Event::Landed { .. } => Some("confirmed"),
                Event::Missed { .. } => Some("unconfirmed"),
                Event::Injected { .. } => Some("injected"),
                Event::Doubt { .. } => Some("ambiguous"),
                _ => None,
            })
            .collect()
    }

    /// Returns the stage and message of each stage hit.
    fn passages(&self) -> Vec<(String, Option<String>)> {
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

    fn asked(&self) -> Vec<Signal> {
        let asked = self.hands.asked.lock().unwrap();
        asked.iter().map(|(_, signal)| *signal).collect()
    }

    fn expired(&self) -> BTreeSet<String> {
        self.hands.expired.lock().unwrap().iter().cloned().collect()
    }

    fn pending_work(&self, starting: &[&str]) -> Vec<Reason> {
        let starting: Vec<String> = starting.iter().map(ToString::to_string).collect();
        self.coordinator.quiescence().busy(&starting)
    }
    fn reasons(&self, starting: &[&str]) -> Vec<String> {
        let starting: Vec<String> = starting.iter().map(ToString::to_string).collect();
        let reasons = self.coordinator.quiescence().busy(&starting);
        reasons.iter().map(ToString::to_string).collect()
    }
}

fn passed(stage: &str, message: Option<&str>) -> (String, Option<String>) {
    (stage.to_owned(), message.map(str::to_owned))
}

fn statement(sql: &str, binds: &[&str]) -> Statement {
    Statement {
        sql: sql.into(),
        binds: binds
            .iter()
            .map(|bind| Bind::Text((*bind).to_owned()))
            .collect(),
        wrote: Some(1),
        copied: None,
        returned: None,
    }
}

/// Builds a successful reply to a call.
fn success(call: &Call) -> Arc<Reply> {
    Arc::new(if let Some(request) = call.request.get::<PgRequest>() {
        Reply::new(PgReply {
            tags: vec!["INSERT 0 1".to_owned()],
            error: None,
            status: TransactionStatus::Idle,
            durable: request.statements.clone(),
            effects: Vec::new(),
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

fn delivering(messages: &[&str]) -> Arc<Reply> {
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
async fn waits<F: Future + Unpin>(future: &mut F) -> bool {
    for _ in 0..20 {
        if future.now_or_never().is_some() {
            return false;
        }
        tokio::task::yield_now().await;
    }
    true
}
