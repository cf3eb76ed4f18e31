//! Tests when the system counts as idle, and which reasons are reported when it is not idle.

use rehearsal_core::ids::RoleName;

use super::*;

fn mentions(reasons: &[String], part: &str) -> bool {
    reasons.iter().any(|reason| reason.contains(part))
}

fn must_poll(fixture: &Fixture, process: &Incarnation) -> bool {
    let pending = fixture.pending_work(&[]);
    pending
        .iter()
        .any(|reason| matches!(reason, Reason::NotPolled { consumer, .. } if consumer == process))
}

fn must_tick(fixture: &Fixture, process: &Incarnation) -> bool {
    let pending = fixture.pending_work(&[]);
    pending.iter().any(
        |reason| matches!(reason, Reason::NotTicked { incarnation, .. } if incarnation == process),
    )
}

/// Returns a fixture in which the `packer` process is waiting for messages and has none in flight.
async fn idle() -> Fixture {
    let fixture = Fixture::new().with_messages(&["M1"]);
    let call = fixture.receive(&fixture.packer);
    let _ = fixture.before(&call).await;
    fixture
}

#[tokio::test]
async fn polling_consumer_is_idle() {
    assert_eq!(idle().await.reasons(&[]), Vec::<String>::new());
}

#[tokio::test]
async fn consumer_must_poll_after_last_effect() {
    let fixture = idle().await;
    let call = fixture.insert("tries", "job-M1");
    let _ = fixture.complete_call(&call).await;
    assert!(must_poll(&fixture, &packer(1)));
    let call = fixture.receive(&fixture.packer);
    let _ = fixture.before(&call).await;
    assert_eq!(fixture.reasons(&[]), Vec::<String>::new());
}

#[tokio::test]
async fn consumer_must_poll_each_queue() {
    let fixture = Fixture::with_manifest(|manifest| {
        let packer = manifest
            .processes
            .get_mut(&RoleName::new("packer"))
            .unwrap();
        packer.consumes = ["orders", "dead"]
            .map(|queue| ("queue".into(), queue.to_owned()))
            .to_vec();
    });
    let fixture = fixture.with_messages(&["M1"]);
    let call = fixture.receive(&fixture.packer);
    let _ = fixture.before(&call).await;
    assert_eq!(
        fixture.reasons(&[]),
        ["packer-1#1 has not polled `dead` since it started"]
    );
    let call = fixture.action_on(&fixture.packer, "dead", "ReceiveMessage", json!({}));
    let _ = fixture.before(&call).await;
    assert_eq!(fixture.reasons(&[]), Vec::<String>::new());
}

/// Returns a fixture in which the manifest has no `consumes` key for the `packer` process.
fn undeclared_consumer() -> Fixture {
    let fixture = Fixture::with_manifest(|manifest| {
        let packer = manifest.processes.get_mut(&RoleName::new("packer"));
        packer.unwrap().consumes.clear();
    });
    fixture.with_messages(&["M1"])
}

#[tokio::test]
async fn infers_undeclared_consumer() {
    let fixture = undeclared_consumer();
    assert_eq!(
        fixture
            .coordinator
            .pending_work()
            .queues_without_consumer()
            .len(),
        1
    );
    let call = fixture.receive(&fixture.packer);
    let _ = fixture.before(&call).await;
    assert_eq!(
        fixture.coordinator.pending_work().queues_without_consumer(),
        []
    );
    let call = fixture.insert("tries", "job-M1");
    let _ = fixture.complete_call(&call).await;
    assert!(must_poll(&fixture, &packer(1)));
    let inferred = fixture.coordinator.pending_work().check_consumers();
    assert!(mentions(&inferred, "`consumes`"), "{inferred:?}");
}

#[tokio::test]
async fn polling_only_undeclared_queue_is_ambiguous() {
    let fixture = Fixture::with_manifest(|manifest| {
        let packer = manifest.processes.get_mut(&RoleName::new("packer"));
        packer.unwrap().consumes = vec![("queue".into(), "dead".to_owned())];
    });
    let call = fixture.receive(&fixture.packer);
    let _ = fixture.before(&call).await;
    let _ = fixture.coordinator.pending_work().check_consumers();
    assert!(fixture.fault_entries().contains(&"ambiguous"));
    // Polling an extra queue as well as the declared one is not ambiguous.
    let fixture = idle().await;
    let call = fixture.action_on(&fixture.packer, "dead", "ReceiveMessage", json!({}));
    let _ = fixture.before(&call).await;
    let _ = fixture.coordinator.pending_work().check_consumers();
    assert!(!fixture.fault_entries().contains(&"ambiguous"));
}

#[tokio::test]
async fn reports_in_flight_message_with_owner() {
    let fixture = idle().await;
    let _ = fixture.receive_messages(&fixture.packer, &["M1"]).await;
    let pending = fixture.pending_work(&[]);
    assert!(pending.iter().any(|reason| matches!(reason, Reason::InFlight { owner, message, .. } if *owner == fixture.packer && message == "M1")));
}

#[tokio::test]
async fn not_idle_during_restart() {
    let fixture = idle().await;
    let _ = fixture.receive_messages(&fixture.packer, &["M1"]).await;
    fixture.coordinator.processes().record_exited(
        &fixture.packer,
        None,
        None,
        Some(ExitCause::Requested),
    );
    // No process is live, so only the `starting` argument tells the coordinator about the restart.
    assert_eq!(fixture.reasons(&[]), Vec::<String>::new());
    let starting = Reason::Starting {
        process: "packer-1".to_owned(),
    };
    assert!(fixture.pending_work(&["packer-1"]).contains(&starting));
    fixture
        .coordinator
        .processes()
        .register(&packer(2), &Arc::default());
    assert!(must_poll(&fixture, &packer(2)));
}

#[tokio::test]
async fn not_idle_during_submission() {
    let fixture = idle().await;
    fixture
        .coordinator
        .messages()
        .record_submitting(&"M2".into());
    let submitting = Reason::Submitting {
        message: "M2".into(),
    };
    assert!(fixture.pending_work(&[]).contains(&submitting));
    fixture
        .coordinator
        .messages()
        .record_rejected(&"M2".into(), "no");
    assert_eq!(fixture.reasons(&[]), Vec::<String>::new());
}

#[tokio::test]
async fn reports_held_call_with_caller_and_side() {
    let fixture = idle().await;
    fixture.coordinator.faults().arm(fault(
        Signal::SIGSTOP,
        "handing-over",
        None,
        Times::First(1),
    ));
    let call = fixture.post(&json!({ "order": "job-M1" }));
    let mut held = fixture.coordinator.before(call);
    assert!(is_pending(&mut held).await);
    let description = "POST /parcels by packer-1#1 (Before)".to_owned();
    assert!(
        fixture
            .pending_work(&[])
            .contains(&Reason::Held { description })
    );
}

#[tokio::test]
async fn timer_must_tick_twice_after_last_effect() {
    let fixture = idle().await;
    let shop = Incarnation {
        role: "shop".into(),
        instance: 1,
        start: 1,
    };
    fixture
        .coordinator
        .processes()
        .register(&shop, &Arc::default());
    let tick = || {
        let request = Request::new(SqlRequest {
            statements: vec![statement("select id from unsent", &[])],
            transaction: rehearsal_postgres::proxy::Statements::default(),
            commits: true,
            other_database: None,
        });
        fixture.call(&shop, "database", request)
    };
    assert!(must_tick(&fixture, &shop));
    let _ = fixture.complete_call(&tick()).await;
    assert!(
        must_tick(&fixture, &shop),
        "the first tick may still be running"
    );
    let _ = fixture.complete_call(&tick()).await;
    assert_eq!(fixture.reasons(&[]), Vec::<String>::new());
}
