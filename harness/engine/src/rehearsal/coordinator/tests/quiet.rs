//! When the system counts as idle, and the reasons why it does not.

use rehearsal_core::ids::RoleName;

use super::*;

fn says(reasons: &[String], part: &str) -> bool {
    reasons.iter().any(|reason| reason.contains(part))
}

fn must_poll(bench: &Bench, process: &Incarnation) -> bool {
    let pending = bench.pending_work(&[]);
    pending.iter().any(|reason| matches!(reason, Reason::NotAsked { consumer, .. } if consumer == process))
}

fn must_tick(bench: &Bench, process: &Incarnation) -> bool {
    let pending = bench.pending_work(&[]);
    pending.iter().any(|reason| matches!(reason, Reason::NotTicked { incarnation, .. } if incarnation == process))
}

/// Returns a fixture whose packer has an open poll and no deliveries.
async fn idle() -> Bench {
    let bench = Bench::new().with(&["M1"]);
    let call = bench.receive(&bench.packer);
    let _ = bench.before(&call).await;
    bench
}

#[tokio::test]
async fn a_consumer_that_waits_for_more_is_quiet() {
    assert_eq!(idle().await.reasons(&[]), Vec::<String>::new());
}

#[tokio::test]
async fn a_consumer_that_has_not_asked_since_its_last_effect_is_not() {
    let bench = idle().await;
    let call = bench.insert("tries", "job-M1");
    let _ = bench.whole(&call).await;
    assert!(must_poll(&bench, &packer(1)));
    let call = bench.receive(&bench.packer);
    let _ = bench.before(&call).await;
    assert_eq!(bench.reasons(&[]), Vec::<String>::new());
}

#[tokio::test]
async fn a_consumer_of_several_queues_asks_each_of_them() {
    let bench = Bench::with_manifest(|manifest| {
        let packer = manifest
            .processes
            .get_mut(&RoleName::new("packer"))
            .unwrap();
        packer.consumes = ["orders", "dead"]
            .map(|queue| ("queue".into(), queue.to_owned()))
            .to_vec();
    });
    let bench = bench.with(&["M1"]);
    let call = bench.receive(&bench.packer);
    let _ = bench.before(&call).await;
    assert_eq!(
        bench.reasons(&[]),
        ["packer-1#1 has not polled `dead` since it started"]
    );
    let call = bench.action_on(&bench.packer, "dead", "ReceiveMessage", json!({}));
    let _ = bench.before(&call).await;
    assert_eq!(bench.reasons(&[]), Vec::<String>::new());
}

/// Returns a fixture whose packer has no `consumes` in the manifest.
fn unsaid() -> Bench {
    let bench = Bench::with_manifest(|manifest| {
        let packer = manifest.processes.get_mut(&RoleName::new("packer"));
        packer.unwrap().consumes.clear();
    });
    bench.with(&["M1"])
}

#[tokio::test]
async fn whoever_asks_for_messages_is_a_consumer_though_nobody_says_so() {
    let bench = unsaid();
    assert_eq!(bench.coordinator.quiescence().without_consumer().len(), 1);
    let call = bench.receive(&bench.packer);
    let _ = bench.before(&call).await;
    assert_eq!(bench.coordinator.quiescence().without_consumer(), []);
    let call = bench.insert("tries", "job-M1");
    let _ = bench.whole(&call).await;
    assert!(must_poll(&bench, &packer(1)));
    let inferred = bench.coordinator.quiescence().note_consumers();
    assert!(says(&inferred, "as a consumer"), "{inferred:?}");
}

#[tokio::test]
async fn a_consumer_that_asks_another_queue_than_is_said_is_a_doubt() {
    let bench = Bench::with_manifest(|manifest| {
        let packer = manifest.processes.get_mut(&RoleName::new("packer"));
        packer.unwrap().consumes = vec![("queue".into(), "dead".to_owned())];
    });
    let call = bench.receive(&bench.packer);
    let _ = bench.before(&call).await;
    let _ = bench.coordinator.quiescence().note_consumers();
    assert!(bench.fault_entries().contains(&"ambiguous"));
    // Polling an extra queue as well as the declared one is not ambiguous.
    let bench = idle().await;
    let call = bench.action_on(&bench.packer, "dead", "ReceiveMessage", json!({}));
    let _ = bench.before(&call).await;
    let _ = bench.coordinator.quiescence().note_consumers();
    assert!(!bench.fault_entries().contains(&"ambiguous"));
}

#[tokio::test]
async fn what_a_living_owner_has_in_hand_is_named_with_its_owner() {
    let bench = idle().await;
    let _ = bench.receives(&bench.packer, &["M1"]).await;
    let pending = bench.pending_work(&[]);
    assert!(pending.iter().any(|reason| matches!(reason, Reason::InHand { owner, message, .. } if *owner == bench.packer && message == "M1")));
}

#[tokio::test]
async fn between_a_death_and_the_next_start_it_is_not_quiet() {
    let bench = idle().await;
    let _ = bench.receives(&bench.packer, &["M1"]).await;
    bench
        .coordinator
        .processes()
        .exited(&bench.packer, None, None, Some(DeathCause::Ordered));
    // The coordinator sees no live process and no delivery. Only the supervisors know that a
    // restart is in progress.
    assert_eq!(bench.reasons(&[]), Vec::<String>::new());
    let starting = Reason::Starting { process: "packer-1".to_owned() };
    assert!(bench.pending_work(&["packer-1"]).contains(&starting));
    bench
        .coordinator
        .processes()
        .register(&packer(2), &Arc::default());
    assert!(must_poll(&bench, &packer(2)));
}

#[tokio::test]
async fn a_submission_under_way_is_not_quiet() {
    let bench = idle().await;
    bench.coordinator.messages().submitting(&"M2".into());
    let submitting = Reason::Submitting { message: "M2".into() };
    assert!(bench.pending_work(&[]).contains(&submitting));
    bench.coordinator.messages().refused(&"M2".into(), "no");
    assert_eq!(bench.reasons(&[]), Vec::<String>::new());
}

#[tokio::test]
async fn a_held_call_is_named_with_its_author_and_its_side() {
    let bench = idle().await;
    bench.coordinator.faults().arm(fault(
        Signal::SIGSTOP,
        "handing-over",
        None,
        Times::First(1),
    ));
    let call = bench.post(&json!({ "order": "job-M1" }));
    let mut held = bench.coordinator.before(call);
    assert!(waits(&mut held).await);
    let what = "POST /parcels by packer-1#1 (Before)".to_owned();
    assert!(bench.pending_work(&[]).contains(&Reason::Held { what }));
}

#[tokio::test]
async fn a_timer_must_begin_twice_after_the_last_effect() {
    let bench = idle().await;
    let shop = Incarnation {
        role: "shop".into(),
        instance: 1,
        start: 1,
    };
    bench
        .coordinator
        .processes()
        .register(&shop, &Arc::default());
    let tick = || {
        let request = Request::new(PgRequest {
            statements: vec![statement("select id from unsent", &[])],
            transaction: rehearsal_postgres::proxy::Statements::default(),
            commits: true,
            elsewhere: None,
        });
        bench.call(&shop, "database", request)
    };
    assert!(must_tick(&bench, &shop));
    let _ = bench.whole(&tick()).await;
    assert!(
        must_tick(&bench, &shop),
        "the first tick may still be running"
    );
    let _ = bench.whole(&tick()).await;
    assert_eq!(bench.reasons(&[]), Vec::<String>::new());
}
