//! Tests faults that send a signal before or after a call.

use rehearsal_core::call::Side;
use rehearsal_proxy::intercept::{CloseMode, Gate, ProxyEvent};

use super::*;
use crate::rehearsal::coordinator::triggers::HitPoint;

#[tokio::test]
async fn kill_before_call_holds_then_drops_request() {
    let fixture = Fixture::new().with_messages(&["M1"]);
    fixture.coordinator.faults().arm(fault(
        Signal::SIGKILL,
        "handing-over",
        Some("M1"),
        Times::Every,
    ));
    fixture.block_injector();
    let call = fixture.post(&json!({ "order": "job-M1" }));
    let mut held = fixture.coordinator.before(Arc::clone(&call));
    assert!(
        is_pending(&mut held).await,
        "the call is held until the process exits"
    );
    assert!(
        fixture
            .pending_work(&[])
            .iter()
            .any(|reason| matches!(reason, Reason::Held { description } if description.starts_with("POST /parcels")))
    );
    fixture.unblock_injector();
    assert!(matches!(
        held.await,
        RequestAction::Disconnect(CloseMode::Close)
    ));
    assert_eq!(
        fixture.fault_entries(),
        ["stage", "triggered", "exited", "confirmed", "injected"]
    );
}

#[tokio::test]
async fn kill_after_call_counts_hit_and_drops_reply() {
    let fixture = Fixture::new().with_messages(&["M1"]);
    fixture
        .coordinator
        .faults()
        .arm(fault(Signal::SIGKILL, "tried", Some("M1"), Times::First(1)));
    let call = fixture.insert("tries", "job-M1");
    assert!(matches!(
        fixture.complete_call(&call).await,
        ReplyAction::Disconnect(_)
    ));
    assert_eq!(fixture.stage_hits(), [hit("tried", Some("M1"))]);
    let dropped = fixture.entries().into_iter().any(|entry| {
        matches!(
            entry.event,
            Event::Injected {
                side: Side::After,
                fault: Some(_),
                ..
            }
        )
    });
    assert!(dropped);
}

#[tokio::test]
async fn kill_waits_for_nth_hit_of_message() {
    let fixture = Fixture::new().with_messages(&["M1", "M2"]);
    fixture
        .coordinator
        .faults()
        .arm(fault(Signal::SIGKILL, "tried", Some("M2"), Times::Nth(2)));
    for (id, alive) in [
        ("job-M1", true),
        ("job-M2", true),
        ("job-M1", true),
        ("job-M2", false),
    ] {
        let call = fixture.insert("tries", id);
        assert_eq!(
            matches!(fixture.complete_call(&call).await, ReplyAction::Deliver),
            alive,
            "{id}"
        );
    }
    assert_eq!(fixture.signals(), [Signal::SIGKILL]);
}

#[tokio::test]
async fn rollback_reaches_no_stage() {
    let fixture = Fixture::new().with_messages(&["M1"]);
    fixture
        .coordinator
        .faults()
        .arm(fault(Signal::SIGKILL, "tried", None, Times::Every));
    let call = fixture.insert("tries", "job-M1");
    let _ = fixture.before(&call).await;
    let rolled_back = Arc::new(Reply::new(SqlReply {
        tags: vec!["ROLLBACK".to_owned()],
        error: None,
        status: TransactionStatus::Idle,
        durable: Vec::new(),
        effects: Vec::new(),
        is_in_doubt: false,
    }));
    let after = fixture.coordinator.after(call, rolled_back, true).await;
    assert!(matches!(after, ReplyAction::Deliver));
    assert_eq!(fixture.stage_hits(), []);
}

#[tokio::test]
async fn kill_of_exited_process_is_unconfirmed() {
    let fixture = Fixture::new().with_messages(&["M1"]);
    *fixture.injector.error.lock().unwrap() = Some("already exited".to_owned());
    fixture
        .coordinator
        .faults()
        .arm(fault(Signal::SIGKILL, "tried", None, Times::Every));
    let call = fixture.insert("tries", "job-M1");
    let _ = fixture.complete_call(&call).await;
    assert_eq!(
        fixture.fault_entries(),
        ["stage", "triggered", "unconfirmed", "injected"]
    );
}

#[tokio::test]
async fn kill_completes_after_call_is_dropped() {
    let fixture = Fixture::new().with_messages(&["M1"]);
    fixture
        .coordinator
        .faults()
        .arm(fault(Signal::SIGKILL, "tried", None, Times::Every));
    fixture.block_injector();
    let call = fixture.insert("tries", "job-M1");
    let _ = fixture.before(&call).await;
    let mut held = fixture
        .coordinator
        .after(Arc::clone(&call), success_reply(&call), true);
    assert!(is_pending(&mut held).await);
    drop(held);
    fixture
        .coordinator
        .on_event(ProxyEvent::Abandoned(&call, Side::After));
    fixture.unblock_injector();
    fixture
        .coordinator
        .wait_until(|| fixture.fault_entries().contains(&"confirmed").then_some(()))
        .await;
    assert_eq!(
        fixture.reasons(&[]),
        Vec::<String>::new(),
        "no call is still held"
    );
}

#[tokio::test]
async fn gate_closes_before_trigger_is_recorded() {
    let fixture = Fixture::new().with_messages(&["M1"]);
    let gate = Arc::new(Gate::new());
    fixture
        .coordinator
        .processes()
        .register(&fixture.packer, &gate);
    fixture
        .coordinator
        .faults()
        .arm(fault(Signal::SIGKILL, "tried", None, Times::Every));
    fixture.block_injector();
    let call = fixture.insert("tries", "job-M1");
    let _ = fixture.before(&call).await;
    assert!(!gate.is_closed());
    let mut held = fixture
        .coordinator
        .after(Arc::clone(&call), success_reply(&call), true);
    assert!(is_pending(&mut held).await);
    assert!(fixture.fault_entries().contains(&"triggered"));
    assert!(
        gate.is_closed(),
        "the gate closes before the signal is sent"
    );
    let later = fixture.insert("tries", "job-M1");
    assert!(matches!(
        fixture.before(&later).await,
        RequestAction::Disconnect(_)
    ));
    fixture.unblock_injector();
    let _ = held.await;
}

#[tokio::test]
async fn other_signals_leave_gate_open() {
    let fixture = Fixture::new().with_messages(&["M1"]);
    let gate = Arc::new(Gate::new());
    fixture
        .coordinator
        .processes()
        .register(&fixture.packer, &gate);
    fixture
        .coordinator
        .faults()
        .arm(fault(Signal::SIGTERM, "tried", None, Times::Every));
    let call = fixture.insert("tries", "job-M1");
    let _ = fixture.complete_call(&call).await;
    assert_eq!(fixture.signals(), [Signal::SIGTERM]);
    assert!(!gate.is_closed());
}

#[tokio::test]
async fn dropping_pending_kill_sends_signal() {
    let fixture = Fixture::new().with_messages(&["M1"]);
    fixture
        .coordinator
        .faults()
        .arm(fault(Signal::SIGKILL, "tried", None, Times::Every));
    let call = fixture.insert("tries", "job-M1");
    let stage = "tried".into();
    drop(fixture.coordinator.0.triggers.trigger(
        &call,
        HitPoint::Stage(&stage),
        None,
        Some(&"M1".into()),
    ));
    fixture
        .coordinator
        .wait_until(|| fixture.fault_entries().contains(&"confirmed").then_some(()))
        .await;
    assert_eq!(
        fixture.fault_entries(),
        ["triggered", "exited", "confirmed"]
    );
    assert_eq!(fixture.signals(), [Signal::SIGKILL]);
}

#[tokio::test]
async fn suspension_holds_call_until_resumed() {
    let fixture = Fixture::new().with_messages(&["M1"]);
    fixture
        .coordinator
        .faults()
        .arm(fault(Signal::SIGSTOP, "tried", None, Times::First(1)));
    let call = fixture.insert("tries", "job-M1");
    let _ = fixture.before(&call).await;
    let mut held = fixture
        .coordinator
        .after(Arc::clone(&call), success_reply(&call), true);
    assert!(is_pending(&mut held).await);
    assert!(
        fixture.fault_entries().contains(&"confirmed"),
        "the suspension is confirmed"
    );
    fixture
        .coordinator
        .processes()
        .set_lifecycle(&fixture.packer, Lifecycle::Running);
    assert!(matches!(held.await, ReplyAction::Deliver));
}

#[tokio::test]
async fn signal_is_delivered_before_call_continues() {
    let fixture = Fixture::new().with_messages(&["M1"]);
    fixture
        .coordinator
        .faults()
        .arm(fault(Signal::SIGTERM, "tried", None, Times::First(1)));
    fixture.block_injector();
    let call = fixture.insert("tries", "job-M1");
    let _ = fixture.before(&call).await;
    let mut held = fixture
        .coordinator
        .after(Arc::clone(&call), success_reply(&call), true);
    assert!(is_pending(&mut held).await);
    fixture.unblock_injector();
    assert!(matches!(held.await, ReplyAction::Deliver));
    assert_eq!(fixture.signals(), [Signal::SIGTERM]);
}

#[tokio::test]
async fn reply_to_exiting_caller_counts_hit_and_is_dropped() {
    let fixture = Fixture::new().with_messages(&["M1"]);
    fixture
        .coordinator
        .faults()
        .arm(fault(Signal::SIGKILL, "tried", None, Times::Every));
    let call = fixture.insert("tries", "job-M1");
    let _ = fixture.before(&call).await;
    fixture
        .coordinator
        .processes()
        .set_lifecycle(&fixture.packer, Lifecycle::Exiting);
    let after = fixture
        .coordinator
        .after(Arc::clone(&call), success_reply(&call), true)
        .await;
    assert!(matches!(after, ReplyAction::Disconnect(_)));
    assert_eq!(fixture.stage_hits(), [hit("tried", Some("M1"))]);
    assert_eq!(
        fixture.signals(),
        [],
        "an exiting process is not killed again"
    );
}

#[tokio::test]
async fn drops_call_from_exiting_caller() {
    let fixture = Fixture::new().with_messages(&["M1"]);
    fixture
        .coordinator
        .processes()
        .set_lifecycle(&fixture.packer, Lifecycle::Exiting);
    let call = fixture.post(&json!({ "order": "job-M1" }));
    assert!(matches!(
        fixture.before(&call).await,
        RequestAction::Disconnect(_)
    ));
    assert_eq!(fixture.stage_hits(), []);
    assert_eq!(fixture.fault_entries(), ["injected"]);
}

#[tokio::test]
async fn disarmed_fault_does_nothing() {
    let fixture = Fixture::new().with_messages(&["M1"]);
    fixture
        .coordinator
        .faults()
        .arm(fault(Signal::SIGKILL, "tried", None, Times::Every));
    fixture.coordinator.faults().end_call_faults();
    let call = fixture.insert("tries", "job-M1");
    assert!(matches!(
        fixture.complete_call(&call).await,
        ReplyAction::Deliver
    ));
    assert_eq!(fixture.signals(), []);
}

#[tokio::test]
async fn crash_is_expected_only_with_poison_message_in_flight() {
    for (in_flight, expected) in [("M1", ExitCause::Expected), ("M2", ExitCause::Unexpected)] {
        let fixture = Fixture::new().with_messages(&["M1", "M2"]);
        let history = fixture.coordinator.history();
        history.append(Event::Declared {
            message: "M1".into(),
            kind: "poison".to_owned(),
            kills: Some("packer".to_owned()),
            content: history.blob(b"").into(),
        });
        let _ = fixture
            .receive_messages(&fixture.packer, &[in_flight])
            .await;
        fixture.coordinator.processes().record_exited(
            &fixture.packer,
            None,
            Some("SIGSEGV".to_owned()),
            None,
        );
        let recorded = fixture
            .entries()
            .into_iter()
            .find_map(|entry| match entry.event {
                Event::Exited { cause, .. } => Some(cause),
                _ => None,
            });
        assert_eq!(recorded, Some(expected));
    }
}

#[tokio::test]
async fn one_kill_confirms_all_matching_faults() {
    let fixture = Fixture::new().with_messages(&["M1", "M2"]);
    for message in ["M1", "M2"] {
        fixture.coordinator.faults().arm(fault(
            Signal::SIGKILL,
            "opened",
            Some(message),
            Times::First(1),
        ));
    }
    let after = fixture
        .receive_messages(&fixture.packer, &["M1", "M2"])
        .await;
    assert!(matches!(after, ReplyAction::Disconnect(_)));
    assert_eq!(fixture.signals(), [Signal::SIGKILL]);
    let is_confirmed = |kind: &&&str| **kind == "confirmed";
    assert_eq!(
        fixture.fault_entries().iter().filter(is_confirmed).count(),
        2
    );
    assert!(!fixture.fault_entries().contains(&"unconfirmed"));
}

#[tokio::test]
async fn sdk_retry_is_not_a_new_hit() {
    let fixture = Fixture::new().with_messages(&["M1"]);
    fixture
        .coordinator
        .faults()
        .arm(fault(Signal::SIGTERM, "removed", None, Times::Nth(2)));
    let attempt = |invocation: &str| {
        let body = json!({ "ReceiptHandle": "receipt-M1" });
        let call = fixture.action(&fixture.packer, "DeleteMessage", body);
        let Some(request) = call.request.get::<SqsRequest>().cloned() else {
            unreachable!()
        };
        let invocation = Some(invocation.to_owned());
        let request = Request::new(SqsRequest {
            invocation,
            ..request
        });
        Arc::new(Call {
            request,
            ..(*call).clone()
        })
    };
    for (invocation, signals) in [("a", 0), ("a", 0), ("b", 1), ("b", 2), ("c", 2)] {
        let _ = fixture.complete_call(&attempt(invocation)).await;
        assert_eq!(fixture.signals().len(), signals, "{invocation}");
    }
}

/// An injector that holds a strong reference to the coordinator, like the real one.
struct OwningInjector(Coordinator);

impl Injector for OwningInjector {
    fn signal(
        &self,
        _: Incarnation,
        _: Signal,
        _: Option<FaultId>,
    ) -> BoxFuture<'static, Result<String, String>> {
        let evidence = format!("{} entries", self.0.history().last());
        Box::pin(async move { Ok(evidence) })
    }

    fn process(&self, _: Incarnation) -> BoxFuture<'static, Option<rehearsal_process::Child>> {
        Box::pin(async { None })
    }

    fn force_visible(&self, _: Vec<Delivery>) -> BoxFuture<'static, usize> {
        Box::pin(async { 0 })
    }

    fn expire(&self, _: Vec<Delivery>) -> BoxFuture<'static, ()> {
        Box::pin(async {})
    }
}

#[tokio::test]
async fn injector_does_not_keep_coordinator_alive() {
    let fixture = Fixture::new();
    let manifest = Arc::clone(fixture.coordinator.manifest());
    let history = Arc::clone(fixture.coordinator.history());
    let coordinator = Coordinator::new(
        manifest,
        history,
        BTreeMap::new(),
        rehearsal_clock::Time::Real,
    );
    let injector: Arc<dyn Injector> = Arc::new(OwningInjector(coordinator.clone()));
    coordinator.set_injector(&injector);
    let inner = Arc::downgrade(&coordinator.0);
    let history = Arc::downgrade(coordinator.history());
    // Stub services also refer to the coordinator, through this slot.
    let slot = super::super::CoordinatorSlot::default();
    slot.set(&coordinator);
    assert!(slot.get().is_some());
    drop((fixture, coordinator, injector));
    assert!(inner.upgrade().is_none() && slot.get().is_none());
    assert!(
        history.upgrade().is_none(),
        "the history leaked, so its file stays open"
    );
}
