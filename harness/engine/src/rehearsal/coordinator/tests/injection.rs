//! Tests what each fault does to a single call, and when the fault is confirmed.

use std::time::Duration;

use rehearsal_core::call::Extent;
use rehearsal_postgres::proxy::SqlError;
use rehearsal_proxy::intercept::{CloseMode, ProxyEvent};

use super::*;
use crate::fault::HoldCondition;

fn once(effect: Effect, stage: &str, message: &str) -> Fault {
    Fault::new(
        effect,
        Point::stage(stage),
        MessageFilter::Only(vec![message.into()]),
        Times::First(1),
    )
}

fn armed(effect: Effect, stage: &str) -> Fixture {
    let fixture = Fixture::new().with_messages(&["M1", "M2"]);
    fixture.coordinator.faults().arm(once(effect, stage, "M1"));
    fixture
}

fn parcel(fixture: &Fixture, message: &str) -> Arc<Call> {
    fixture.post(&json!({ "order": format!("job-{message}") }))
}

fn unconfirmed(fixture: &Fixture) -> Vec<String> {
    fixture
        .entries()
        .into_iter()
        .filter_map(|entry| match entry.event {
            Event::Unconfirmed { reason, .. } => Some(reason),
            _ => None,
        })
        .collect()
}

fn confirmed(fixture: &Fixture) -> Vec<String> {
    fixture
        .entries()
        .into_iter()
        .filter_map(|entry| match entry.event {
            Event::Confirmed { evidence, .. } => Some(evidence),
            _ => None,
        })
        .collect()
}

async fn after(fixture: &Fixture, call: &Arc<Call>) -> ReplyAction {
    fixture
        .coordinator
        .after(Arc::clone(call), success_reply(call), true)
        .await
}

fn deletion(fixture: &Fixture, messages: &[&str]) -> Arc<Call> {
    let entries: Vec<Value> = messages
        .iter()
        .map(|message| json!({ "Id": message, "ReceiptHandle": format!("receipt-{message}") }))
        .collect();
    fixture.action(
        &fixture.packer,
        "DeleteMessageBatch",
        json!({ "Entries": entries }),
    )
}

fn failed_entries(body: &Value) -> Vec<(&str, &str, bool)> {
    body["Failed"]
        .as_array()
        .unwrap()
        .iter()
        .map(|entry| {
            (
                entry["Id"].as_str().unwrap(),
                entry["Code"].as_str().unwrap(),
                entry["SenderFault"].as_bool().unwrap(),
            )
        })
        .collect()
}

#[tokio::test]
async fn lost_request_does_not_reach_stage() {
    let fixture = armed(Effect::LoseRequest, "shipped");
    let call = fixture.insert("shipments", "job-M1");
    assert!(matches!(
        fixture.before(&call).await,
        RequestAction::Disconnect(CloseMode::Close)
    ));
    assert_eq!(
        fixture.fault_entries(),
        ["triggered", "confirmed", "injected"]
    );
    // The fault is injected only once, so the retry for M1 and the call for M2 both succeed.
    for job in ["job-M1", "job-M2"] {
        assert!(matches!(
            fixture
                .complete_call(&fixture.insert("shipments", job))
                .await,
            ReplyAction::Deliver
        ));
    }
    assert_eq!(
        fixture.stage_hits(),
        [hit("shipped", Some("M1")), hit("shipped", Some("M2"))]
    );
}

#[tokio::test]
async fn lost_reply_reaches_stage() {
    let fixture = armed(Effect::LoseReply, "shipped");
    let call = fixture.insert("shipments", "job-M1");
    assert!(matches!(
        fixture.before(&call).await,
        RequestAction::Forward
    ));
    assert!(
        confirmed(&fixture).is_empty(),
        "the fault is not confirmed before the reply"
    );
    assert!(matches!(
        after(&fixture, &call).await,
        ReplyAction::Disconnect(CloseMode::Close)
    ));
    assert_eq!(fixture.stage_hits(), [hit("shipped", Some("M1"))]);
    assert_eq!(confirmed(&fixture).len(), 1);
}

#[tokio::test]
async fn lost_receive_reply_requeues_deliveries() {
    let fixture = armed(Effect::LoseReply, "opened");
    let lost = fixture.receive_messages(&fixture.packer, &["M1"]).await;
    assert!(matches!(lost, ReplyAction::Disconnect(_)));
    tokio::task::yield_now().await;
    assert_eq!(fixture.expired(), BTreeSet::from(["receipt-M1".to_owned()]));
    assert!(
        fixture
            .coordinator
            .redelivery()
            .in_flight(&"M1".into())
            .is_empty()
    );
}

#[tokio::test]
async fn error_reply_uses_protocol_of_call() {
    let fixture = armed(Effect::ErrorReply("503".to_owned()), "handing-over");
    match fixture.before(&parcel(&fixture, "M1")).await {
        RequestAction::Respond(ref reply) if let Some(reply) = reply.get::<HttpReply>() => {
            assert_eq!(reply.status, 503);
        }
        other => panic!("{other:?}"),
    }

    let fixture = armed(Effect::ErrorReply("40001".to_owned()), "shipped");
    match fixture.before(&fixture.insert("shipments", "job-M1")).await {
        RequestAction::Respond(ref reply)
            if let Some(SqlReply {
                error: Some(SqlError { code, .. }),
                status: TransactionStatus::Failed,
                durable,
                ..
            }) = reply.get() =>
        {
            assert_eq!(code, "40001");
            assert!(durable.is_empty());
        }
        other => panic!("{other:?}"),
    }

    for (code, status) in [("InternalError", 500), ("AccessDenied", 400)] {
        let fixture = armed(Effect::ErrorReply(code.to_owned()), "removed");
        let _ = fixture.receive_messages(&fixture.packer, &["M1"]).await;
        let body = json!({ "ReceiptHandle": "receipt-M1" });
        let call = fixture.action(&fixture.packer, "DeleteMessage", body);
        match fixture.before(&call).await {
            RequestAction::Respond(ref reply) if let Some(reply) = reply.get::<SqsReply>() => {
                assert_eq!((reply.status, reply.error.as_deref()), (status, Some(code)));
            }
            other => panic!("{other:?}"),
        }
        assert_eq!(confirmed(&fixture).len(), 1);
    }
}

#[tokio::test]
async fn invalid_error_code_forwards_call() {
    let fixture = armed(
        Effect::ErrorReply("InternalError".to_owned()),
        "handing-over",
    );
    assert!(matches!(
        fixture.before(&parcel(&fixture, "M1")).await,
        RequestAction::Forward
    ));
    assert_eq!(unconfirmed(&fixture).len(), 1);
    assert!(unconfirmed(&fixture)[0].contains("`InternalError`"));
    assert!(confirmed(&fixture).is_empty());
}

#[tokio::test]
async fn delayed_call_is_forwarded_after_delay() {
    let fixture = armed(Effect::Delay(Duration::from_millis(20)), "shipped");
    let call = fixture.insert("shipments", "job-M1");
    let start = std::time::Instant::now();
    assert!(matches!(
        fixture.before(&call).await,
        RequestAction::Forward
    ));
    assert!(start.elapsed() >= Duration::from_millis(20));
    assert_eq!(confirmed(&fixture).len(), 1);
}

#[tokio::test]
async fn delay_stays_confirmed_after_disconnect() {
    let fixture = armed(Effect::Delay(Duration::from_mins(10)), "shipped");
    let call = fixture.insert("shipments", "job-M1");
    let mut before = fixture.coordinator.before(call);
    assert!(is_pending(&mut before).await);
    drop(before);
    assert_eq!(confirmed(&fixture).len(), 1);
    assert!(!fixture.coordinator.log().has_faults_in_progress());
}

#[tokio::test]
async fn duplicate_is_confirmed_after_both_replies() {
    let fixture = armed(Effect::Duplicate, "handing-over");
    let call = parcel(&fixture, "M1");
    assert!(matches!(
        fixture.before(&call).await,
        RequestAction::ForwardTwice
    ));
    let _ = after(&fixture, &call).await;
    assert!(confirmed(&fixture).is_empty() && fixture.coordinator.log().has_faults_in_progress());
    let _ = after(&fixture, &call).await;
    assert_eq!(confirmed(&fixture).len(), 1);
    assert!(!fixture.coordinator.log().has_faults_in_progress());
}

#[tokio::test]
async fn duplicate_with_broken_reply_is_unconfirmed() {
    let fixture = armed(Effect::Duplicate, "handing-over");
    let call = parcel(&fixture, "M1");
    assert!(matches!(
        fixture.before(&call).await,
        RequestAction::ForwardTwice
    ));
    let broken = Arc::new(Reply::Broken {
        reason: "closed".to_owned(),
    });
    let _ = fixture
        .coordinator
        .after(Arc::clone(&call), broken, true)
        .await;
    assert!(confirmed(&fixture).is_empty());
    insta::assert_snapshot!(unconfirmed(&fixture)[0]);
}

#[tokio::test]
async fn database_calls_cannot_be_duplicated() {
    let fixture = armed(Effect::Duplicate, "shipped");
    let call = fixture.insert("shipments", "job-M1");
    assert!(matches!(
        fixture.before(&call).await,
        RequestAction::Forward
    ));
    let reason = call.request.inner().check_repeatable().unwrap_err();
    assert_eq!(unconfirmed(&fixture), [reason]);
}

#[tokio::test]
async fn rejects_one_batch_entry() {
    let fixture = armed(Effect::RejectEntry("InternalError".to_owned()), "removed");
    let _ = fixture
        .receive_messages(&fixture.packer, &["M1", "M2"])
        .await;
    let call = deletion(&fixture, &["M1", "M2"]);
    let RequestAction::ForwardWithBody(body) = fixture.before(&call).await else {
        panic!("expected the remaining entries to be forwarded");
    };
    let body: Value = serde_json::from_slice(&body).unwrap();
    assert_eq!(body["Entries"].as_array().unwrap().len(), 1);
    assert_eq!(body["Entries"][0]["Id"], "M2");
    let reply = Arc::new(sqs(json!({ "Successful": [{ "Id": "M2" }] })));
    let ReplyAction::Replace(reply) = fixture.coordinator.after(call, reply, true).await else {
        panic!("expected a reply that lists both entries");
    };
    let reply = reply.get::<SqsReply>().unwrap();
    assert_eq!(reply.body["Successful"][0]["Id"], "M2");
    assert_eq!(
        failed_entries(&reply.body),
        [("M1", "InternalError", false)]
    );
    let removed: Vec<_> = fixture
        .stage_hits()
        .into_iter()
        .filter(|(stage, _)| stage == "removed")
        .collect();
    assert_eq!(removed, [hit("removed", Some("M2"))]);
    assert_eq!(confirmed(&fixture).len(), 1);
}

#[tokio::test]
async fn fully_rejected_batch_is_not_forwarded() {
    let fixture = armed(
        Effect::RejectEntry("InvalidMessageContents".to_owned()),
        "removed",
    );
    let _ = fixture.receive_messages(&fixture.packer, &["M1"]).await;
    match fixture.before(&deletion(&fixture, &["M1"])).await {
        RequestAction::Respond(ref reply) if let Some(reply) = reply.get::<SqsReply>() => {
            assert_eq!((reply.status, &reply.error), (200, &None));
            let sender = ("M1", "InvalidMessageContents", true);
            assert_eq!(failed_entries(&reply.body), [sender]);
        }
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn rejecting_entry_requires_queue_call() {
    let fixture = armed(Effect::RejectEntry("InternalError".to_owned()), "shipped");
    let call = fixture.insert("shipments", "job-M1");
    assert!(matches!(
        fixture.before(&call).await,
        RequestAction::Forward
    ));
    insta::assert_snapshot!(unconfirmed(&fixture).join("\n"), @"only queue calls have batch entries");
}

#[tokio::test]
async fn held_process_waits_for_release() {
    let fixture = armed(Effect::Hold(None), "weighing");
    let _ = fixture.receive_messages(&fixture.packer, &["M1"]).await;
    let mut before = fixture
        .coordinator
        .before(fixture.checkpoint_call("weighing"));
    assert!(is_pending(&mut before).await);
    fixture.coordinator.effects().release(&"shop".into());
    assert!(
        is_pending(&mut before).await,
        "releasing another role has no effect"
    );
    fixture.coordinator.effects().release(&"packer".into());
    assert!(matches!(before.await, RequestAction::Forward));
}

#[tokio::test]
async fn hold_waits_for_hit_of_other_message() {
    for (include_past, already_reached) in [(false, false), (true, true)] {
        let until = HoldCondition {
            message: "M2".into(),
            stage: "tried".into(),
            include_past,
        };
        let fixture = armed(Effect::Hold(Some(until)), "weighing");
        let _ = fixture.receive_messages(&fixture.packer, &["M1"]).await;
        let tried = fixture.insert("tries", "job-M2");
        if already_reached {
            let _ = fixture.complete_call(&tried).await;
        }
        let mut before = fixture
            .coordinator
            .before(fixture.checkpoint_call("weighing"));
        assert_eq!(is_pending(&mut before).await, !already_reached);
        if !already_reached {
            let _ = fixture.complete_call(&tried).await;
            assert!(matches!(before.await, RequestAction::Forward));
        }
    }
}

#[tokio::test]
async fn disarming_releases_hold() {
    let fixture = armed(Effect::Hold(None), "weighing");
    let _ = fixture.receive_messages(&fixture.packer, &["M1"]).await;
    let mut before = fixture
        .coordinator
        .before(fixture.checkpoint_call("weighing"));
    assert!(is_pending(&mut before).await);
    fixture.coordinator.faults().end_call_faults();
    fixture.coordinator.history().wake_watchers();
    assert!(matches!(before.await, RequestAction::Forward));
}

#[tokio::test]
async fn redelivery_requires_in_flight_message() {
    let fixture = armed(Effect::Redeliver, "weighing");
    let _ = fixture.receive_messages(&fixture.packer, &["M1"]).await;
    let _ = fixture.before(&fixture.checkpoint_call("weighing")).await;
    assert_eq!(fixture.expired(), BTreeSet::from(["receipt-M1".to_owned()]));
    assert_eq!(
        confirmed(&fixture),
        ["made M1 visible again (deliveries: 1)"]
    );

    let fixture = armed(Effect::Redeliver, "shipped");
    let _ = fixture.before(&fixture.insert("shipments", "job-M1")).await;
    let reason = crate::rehearsal::ExpireError::NotInFlight.describe(&"M1");
    assert_eq!(unconfirmed(&fixture), [reason]);
}

#[tokio::test]
async fn correlates_submission_by_key_or_elimination() {
    let submission = |fixture: &Fixture, key: &str| {
        Arc::new(Call {
            id: fixture.coordinator.next_call_id(),
            caller: Caller::Client,
            dependency: "shop".into(),
            connection: ConnectionId(1),
            request: Request::new(HttpRequest {
                method: "POST".to_owned(),
                path: "/orders".to_owned(),
                query: None,
                headers: vec![("idempotency-key".to_owned(), key.to_owned())].into(),
                body: Bytes::new(),
                is_truncated: false,
            }),
        })
    };
    let first = MessageFilter::Only(vec!["M1".into()]);
    let lost = Fault::new(
        Effect::LoseRequest,
        Point::Submission,
        first,
        Times::First(1),
    );
    for (key, submitting) in [("M1", &["M1", "M2"][..]), ("unknown", &["M1"][..])] {
        let fixture = Fixture::new().with_messages(&["M1", "M2"]);
        fixture.coordinator.faults().arm(lost.clone());
        for message in submitting {
            fixture
                .coordinator
                .messages()
                .record_submitting(&(*message).into());
        }
        let other = submission(&fixture, "M2");
        if submitting.len() > 1 {
            assert!(matches!(
                fixture.before(&other).await,
                RequestAction::Forward
            ));
        }
        let own = submission(&fixture, key);
        assert!(matches!(
            fixture.before(&own).await,
            RequestAction::Disconnect(_)
        ));
        assert_eq!(confirmed(&fixture).len(), 1);
    }
}

#[tokio::test]
async fn records_call_that_was_not_forwarded() {
    let fixture = armed(Effect::LoseRequest, "shipped");
    let call = fixture.insert("shipments", "job-M2");
    assert!(matches!(
        fixture.before(&call).await,
        RequestAction::Forward
    ));
    fixture
        .coordinator
        .on_event(ProxyEvent::Forwarded(&call, Extent::Nothing));
    let is_not_forwarded = |entry: &Entry| matches!(entry.event, Event::NotForwarded { .. });
    assert!(fixture.entries().iter().any(is_not_forwarded));
}
