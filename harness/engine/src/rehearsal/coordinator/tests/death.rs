//! Signals that are sent before or after a call.

use std::time::Duration;

use rehearsal_core::boundary::Side;
use rehearsal_proxy::tap::{Discard, Gate};

use super::*;
use crate::rehearsal::coordinator::triggers::Spot;

#[tokio::test]
async fn a_kill_before_the_call_holds_it_until_the_process_is_gone_and_drops_it() {
    let bench = Bench::new().with(&["M1"]);
    bench.coordinator.faults().arm(fault(
        Signal::SIGKILL,
        "handing-over",
        Some("M1"),
        Times::Every,
    ));
    bench.hold_the_injector();
    let call = bench.post(&json!({ "order": "job-M1" }));
    let mut held = bench.coordinator.before(Arc::clone(&call));
    assert!(waits(&mut held).await, "the call is held until the process exits");
    assert!(
        bench
            .pending_work(&[])
            .iter()
            .any(|reason| matches!(reason, Reason::Held { what } if what.starts_with("POST /parcels")))
    );
    bench.let_the_injector_go();
    assert!(matches!(held.await, Before::Discard(Discard::Close)));
    assert_eq!(
        bench.fault_entries(),
        ["stage", "triggered", "exited", "confirmed", "injected"]
    );
}

#[tokio::test]
async fn a_kill_after_the_effect_counts_the_passage_and_drops_the_reply() {
    let bench = Bench::new().with(&["M1"]);
    bench
        .coordinator
        .faults()
        .arm(fault(Signal::SIGKILL, "tried", Some("M1"), Times::First(1)));
    let call = bench.insert("tries", "job-M1");
    assert!(matches!(bench.whole(&call).await, After::Discard(_)));
    assert_eq!(bench.passages(), [passed("tried", Some("M1"))]);
    let dropped = bench.entries().into_iter().any(|entry| {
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
async fn a_kill_waits_for_its_message_and_its_passage() {
    let bench = Bench::new().with(&["M1", "M2"]);
    bench
        .coordinator
        .faults()
        .arm(fault(Signal::SIGKILL, "tried", Some("M2"), Times::Nth(2)));
    for (id, alive) in [
        ("job-M1", true),
        ("job-M2", true),
        ("job-M1", true),
        ("job-M2", false),
    ] {
        let call = bench.insert("tries", id);
        assert_eq!(
            matches!(bench.whole(&call).await, After::Deliver),
            alive,
            "{id}"
        );
    }
    assert_eq!(bench.asked(), [Signal::SIGKILL]);
}

#[tokio::test]
async fn an_aborted_transaction_passes_nothing() {
    let bench = Bench::new().with(&["M1"]);
    bench
        .coordinator
        .faults()
        .arm(fault(Signal::SIGKILL, "tried", None, Times::Every));
    let call = bench.insert("tries", "job-M1");
    let _ = bench.before(&call).await;
    let rolled_back = Arc::new(Reply::new(PgReply {
        tags: vec!["ROLLBACK".to_owned()],
        error: None,
        status: TransactionStatus::Idle,
        durable: Vec::new(),
        effects: Vec::new(),
    }));
    let after = bench.coordinator.after(call, rolled_back, true).await;
    assert!(matches!(after, After::Deliver));
    assert_eq!(bench.passages(), []);
}

#[tokio::test]
async fn a_process_that_is_gone_already_makes_the_fault_miss() {
    let bench = Bench::new().with(&["M1"]);
    *bench.hands.fails.lock().unwrap() = Some("already exited".to_owned());
    bench
        .coordinator
        .faults()
        .arm(fault(Signal::SIGKILL, "tried", None, Times::Every));
    let call = bench.insert("tries", "job-M1");
    let _ = bench.whole(&call).await;
    assert_eq!(
        bench.fault_entries(),
        ["stage", "triggered", "unconfirmed", "injected"]
    );
}

#[tokio::test]
async fn a_kill_goes_on_when_the_dying_caller_makes_the_tap_drop_the_held_call() {
    let bench = Bench::new().with(&["M1"]);
    bench
        .coordinator
        .faults()
        .arm(fault(Signal::SIGKILL, "tried", None, Times::Every));
    bench.hold_the_injector();
    let call = bench.insert("tries", "job-M1");
    let _ = bench.before(&call).await;
    let mut held = bench
        .coordinator
        .after(Arc::clone(&call), success(&call), true);
    assert!(waits(&mut held).await);
    drop(held);
    bench.coordinator.abandoned(&call, Side::After);
    bench.let_the_injector_go();
    bench
        .coordinator
        .until(|| bench.fault_entries().contains(&"confirmed").then_some(()))
        .await;
    assert_eq!(
        bench.reasons(&[]),
        Vec::<String>::new(),
        "no call is still held"
    );
}

#[tokio::test]
async fn the_gate_is_shut_before_the_trigger_of_a_kill_stands_in_the_history() {
    let bench = Bench::new().with(&["M1"]);
    let gate = Arc::new(Gate::new());
    bench.coordinator.processes().register(&bench.packer, &gate);
    bench
        .coordinator
        .faults()
        .arm(fault(Signal::SIGKILL, "tried", None, Times::Every));
    bench.hold_the_injector();
    let call = bench.insert("tries", "job-M1");
    let _ = bench.before(&call).await;
    assert!(!gate.is_closed());
    let mut held = bench
        .coordinator
        .after(Arc::clone(&call), success(&call), true);
    assert!(waits(&mut held).await);
    assert!(bench.fault_entries().contains(&"triggered"));
    assert!(gate.is_closed(), "the gate closes before the signal is sent");
    let later = bench.insert("tries", "job-M1");
    assert!(matches!(bench.before(&later).await, Before::Discard(_)));
    bench.let_the_injector_go();
    let _ = held.await;
}

#[tokio::test]
async fn other_signals_leave_the_gate_open() {
    let bench = Bench::new().with(&["M1"]);
    let gate = Arc::new(Gate::new());
    bench.coordinator.processes().register(&bench.packer, &gate);
    bench
        .coordinator
        .faults()
        .arm(fault(Signal::SIGTERM, "tried", None, Times::Every));
    let call = bench.insert("tries", "job-M1");
    let _ = bench.whole(&call).await;
    assert_eq!(bench.asked(), [Signal::SIGTERM]);
    assert!(!gate.is_closed());
}

#[tokio::test]
async fn a_kill_that_was_decided_comes_to_pass_whoever_is_dropped_before_it() {
    let bench = Bench::new().with(&["M1"]);
    bench
        .coordinator
        .faults()
        .arm(fault(Signal::SIGKILL, "tried", None, Times::Every));
    let call = bench.insert("tries", "job-M1");
    let stage = "tried".into();
    drop(bench.coordinator.0.triggers.trigger(
        &call,
        Spot::Stage(&stage),
        None,
        Some(&"M1".into()),
    ));
    bench
        .coordinator
        .until(|| bench.fault_entries().contains(&"confirmed").then_some(()))
        .await;
    assert_eq!(bench.fault_entries(), ["triggered", "exited", "confirmed"]);
    assert_eq!(bench.asked(), [Signal::SIGKILL]);
}

#[tokio::test]
async fn a_stopped_process_s_call_is_held_until_it_goes_on() {
    let bench = Bench::new().with(&["M1"]);
    bench
        .coordinator
        .faults()
        .arm(fault(Signal::SIGSTOP, "tried", None, Times::First(1)));
    let call = bench.insert("tries", "job-M1");
    let _ = bench.before(&call).await;
    let mut held = bench
        .coordinator
        .after(Arc::clone(&call), success(&call), true);
    assert!(waits(&mut held).await);
    assert!(
        bench.fault_entries().contains(&"confirmed"),
        "the suspension is confirmed"
    );
    bench
        .coordinator
        .processes()
        .set_lifecycle(&bench.packer, Lifecycle::Running);
    assert!(matches!(held.await, After::Deliver));
}

#[tokio::test]
async fn any_other_signal_is_delivered_before_the_call_goes_on() {
    let bench = Bench::new().with(&["M1"]);
    bench
        .coordinator
        .faults()
        .arm(fault(Signal::SIGTERM, "tried", None, Times::First(1)));
    bench.hold_the_injector();
    let call = bench.insert("tries", "job-M1");
    let _ = bench.before(&call).await;
    let mut held = bench
        .coordinator
        .after(Arc::clone(&call), success(&call), true);
    assert!(waits(&mut held).await);
    bench.let_the_injector_go();
    assert!(matches!(held.await, After::Deliver));
    assert_eq!(bench.asked(), [Signal::SIGTERM]);
}

#[tokio::test]
async fn a_reply_for_a_dead_author_counts_its_passage_and_delivers_nothing() {
    let bench = Bench::new().with(&["M1"]);
    bench
        .coordinator
        .faults()
        .arm(fault(Signal::SIGKILL, "tried", None, Times::Every));
    let call = bench.insert("tries", "job-M1");
    let _ = bench.before(&call).await;
    bench
        .coordinator
        .processes()
        .set_lifecycle(&bench.packer, Lifecycle::Ending);
    let after = bench
        .coordinator
        .after(Arc::clone(&call), success(&call), true)
        .await;
    assert!(matches!(after, After::Discard(_)));
    assert_eq!(bench.passages(), [passed("tried", Some("M1"))]);
    assert_eq!(bench.asked(), [], "an exiting process is not killed again");
}

#[tokio::test]
async fn a_call_of_an_ending_author_goes_nowhere() {
    let bench = Bench::new().with(&["M1"]);
    bench
        .coordinator
        .processes()
        .set_lifecycle(&bench.packer, Lifecycle::Ending);
    let call = bench.post(&json!({ "order": "job-M1" }));
    assert!(matches!(bench.before(&call).await, Before::Discard(_)));
    assert_eq!(bench.passages(), []);
    assert_eq!(bench.fault_entries(), ["injected"]);
}

#[tokio::test]
async fn a_disarmed_fault_does_nothing() {
    let bench = Bench::new().with(&["M1"]);
    bench
        .coordinator
        .faults()
        .arm(fault(Signal::SIGKILL, "tried", None, Times::Every));
    bench.coordinator.faults().disarm_all();
    let call = bench.insert("tries", "job-M1");
    assert!(matches!(bench.whole(&call).await, After::Deliver));
    assert_eq!(bench.asked(), []);
}

#[tokio::test]
async fn an_unordered_death_is_announced_only_by_what_was_in_hand() {
    for (in_hand, expected) in [
        ("M1", DeathCause::Announced),
        ("M2", DeathCause::Unexpected),
    ] {
        let bench = Bench::new().with(&["M1", "M2"]);
        let history = bench.coordinator.history();
        history.append(Event::Declared {
            message: "M1".into(),
            kind: "poison".to_owned(),
            kills: Some("packer".to_owned()),
            content: history.blob(b"").into(),
        });
        let _ = bench.receives(&bench.packer, &[in_hand]).await;
        bench
            .coordinator
            .processes()
            .exited(&bench.packer, None, Some("SIGSEGV".to_owned()), None);
        let seen = bench
            .entries()
            .into_iter()
            .find_map(|entry| match entry.event {
                Event::Exited { cause, .. } => Some(cause),
                _ => None,
            });
        assert_eq!(seen, Some(expected));
    }
}

#[tokio::test]
async fn one_call_with_several_messages_is_one_death_and_every_fault_that_wanted_it_landed() {
    let bench = Bench::new().with(&["M1", "M2"]);
    for message in ["M1", "M2"] {
        bench.coordinator.faults().arm(fault(
            Signal::SIGKILL,
            "opened",
            Some(message),
            Times::First(1),
        ));
    }
    let after = bench.receives(&bench.packer, &["M1", "M2"]).await;
    assert!(matches!(after, After::Discard(_)));
    assert_eq!(bench.asked(), [Signal::SIGKILL]);
    let landed = |kind: &&&str| **kind == "confirmed";
    assert_eq!(bench.fault_entries().iter().filter(landed).count(), 2);
    assert!(!bench.fault_entries().contains(&"unconfirmed"));
}

#[tokio::test]
async fn a_wire_attempt_of_a_known_call_counts_no_further_passage() {
    let bench = Bench::new().with(&["M1"]);
    bench
        .coordinator
        .faults()
        .arm(fault(Signal::SIGTERM, "removed", None, Times::Nth(2)));
    let attempt = |invocation: &str| {
        let body = json!({ "ReceiptHandle": "receipt-M1" });
        let call = bench.action(&bench.packer, "DeleteMessage", body);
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
        let _ = bench.whole(&attempt(invocation)).await;
        assert_eq!(bench.asked().len(), signals, "{invocation}");
    }
}

/// An injector that holds a strong reference to the coordinator, like the real one.
struct Holding(Coordinator);

impl Injector for Holding {
    fn signal(
        &self,
        _: Incarnation,
        _: Signal,
        _: Option<FaultId>,
    ) -> BoxFuture<'static, Result<String, String>> {
        let told = format!("{} entries", self.0.history().last());
        Box::pin(async move { Ok(told) })
    }

    fn process(&self, _: Incarnation) -> BoxFuture<'static, Option<rehearsal_process::Child>> {
        Box::pin(async { None })
    }

    fn reveal(&self, _: Vec<Delivery>) -> BoxFuture<'static, usize> {
        Box::pin(async { 0 })
    }

    fn expire(&self, _: Vec<Delivery>) -> BoxFuture<'static, ()> {
        Box::pin(async {})
    }

    fn make_again(&self, _: Arc<Call>, _: Duration) -> BoxFuture<'static, ()> {
        Box::pin(async {})
    }
}

#[tokio::test]
async fn a_coordinator_ends_with_its_rehearsal_though_its_injector_has_it() {
    let bench = Bench::new();
    let (manifest, history) = (
        Arc::clone(bench.coordinator.manifest()),
        Arc::clone(bench.coordinator.history()),
    );
    let coordinator = Coordinator::new(manifest, history, BTreeMap::new());
    let injector: Arc<dyn Injector> = Arc::new(Holding(coordinator.clone()));
    coordinator.set_injector(&injector);
    let (inner, history) = (
        Arc::downgrade(&coordinator.0),
        Arc::downgrade(coordinator.history()),
    );
    // Stub services also refer to the coordinator, through this slot.
    let late = super::super::Late::default();
    late.set(&coordinator);
    assert!(late.get().is_some());
    drop((bench, coordinator, injector));
    assert!(inner.upgrade().is_none() && late.get().is_none());
    assert!(history.upgrade().is_none(), "the history leaked, so its file stays open");
}
