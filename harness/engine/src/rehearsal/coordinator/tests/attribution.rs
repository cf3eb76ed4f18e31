//! Tests how a call is matched to a message, either by an ID or by the message that is in flight.

use super::*;

#[tokio::test]
async fn call_without_id_uses_sole_delivery() {
    let fixture = Fixture::new().with_messages(&["M1", "M2"]);
    let _ = fixture.receive_messages(&fixture.packer, &["M2"]).await;
    let call = fixture.checkpoint_call("weighing");
    let _ = fixture.before(&call).await;
    assert_eq!(
        fixture.stage_hits(),
        [hit("opened", Some("M2")), hit("weighing", Some("M2"))]
    );
}

#[tokio::test]
async fn uncorrelated_trigger_is_ambiguous() {
    let fixture = Fixture::new().with_messages(&["M1", "M2"]);
    fixture
        .coordinator
        .faults()
        .arm(fault(Signal::SIGKILL, "weighing", Some("M1"), Times::Every));
    let _ = fixture
        .receive_messages(&fixture.packer, &["M1", "M2"])
        .await;
    let call = fixture.checkpoint_call("weighing");
    assert!(matches!(
        fixture.before(&call).await,
        RequestAction::Forward
    ));
    assert_eq!(fixture.signals(), []);
    let result = fixture.coordinator.history().read(|entries| {
        rehearsal_checker::check::check_history(rehearsal_checker::check::Evidence {
            manifest: fixture.coordinator.manifest(),
            entries,
        })
    });
    assert_eq!(result.verdict, rehearsal_checker::check::Verdict::Error);
    assert!(
        result.errors[0].text.contains("messages.correlate"),
        "{:?}",
        result.errors
    );
}

#[tokio::test]
async fn target_not_in_flight_is_ruled_out() {
    let fixture = Fixture::new().with_messages(&["M1", "M2", "M3"]);
    fixture
        .coordinator
        .faults()
        .arm(fault(Signal::SIGKILL, "weighing", Some("M1"), Times::Every));
    let _ = fixture
        .receive_messages(&fixture.packer, &["M2", "M3"])
        .await;
    let call = fixture.checkpoint_call("weighing");
    let _ = fixture.before(&call).await;
    assert!(!fixture.fault_entries().contains(&"ambiguous"));
}

#[tokio::test]
async fn drops_call_from_unregistered_process() {
    let fixture = Fixture::new().with_messages(&["M1"]);
    fixture
        .coordinator
        .faults()
        .arm(fault(Signal::SIGKILL, "tried", None, Times::Every));
    let unregistered = packer(9);
    let call = fixture.call(
        &unregistered,
        "database",
        fixture.insert("tries", "job-M1").request.clone(),
    );
    assert!(matches!(
        fixture.before(&call).await,
        RequestAction::Disconnect(_)
    ));
    assert_eq!(fixture.signals(), []);
}

#[tokio::test]
async fn statement_inherits_message_from_transaction() {
    let fixture = Fixture::new().with_messages(&["M1"]);
    let durable = vec![
        statement(
            "update orders set state = 'tried' where id = $1",
            &["job-M1"],
        ),
        statement("insert into tries values ($1)", &["unrelated-id"]),
    ];
    let call = fixture.insert("tries", "unrelated-id");
    let _ = fixture.before(&call).await;
    let reply = Arc::new(Reply::new(SqlReply {
        tags: vec!["COMMIT".to_owned()],
        error: None,
        status: TransactionStatus::Idle,
        durable,
        effects: Vec::new(),
        is_in_doubt: false,
    }));
    let _ = fixture.coordinator.after(call, reply, true).await;
    assert_eq!(fixture.stage_hits(), [hit("tried", Some("M1"))]);
}

#[tokio::test]
async fn client_calls_reach_no_stage() {
    let fixture = Fixture::new().with_messages(&["M1"]);
    let own = Arc::new(Call {
        caller: Caller::Client,
        ..(*fixture.insert("tries", "job-M1")).clone()
    });
    assert!(matches!(
        fixture.complete_call(&own).await,
        ReplyAction::Deliver
    ));
    assert_eq!(fixture.stage_hits(), []);
}
