//! Tests who owns a delivery. A delivery without an owner is an *orphan*.

use super::*;

fn receipts(orphans: &[Delivery]) -> Vec<&str> {
    orphans
        .iter()
        .map(|orphan| orphan.receipt.as_str())
        .collect()
}

#[tokio::test]
async fn deliveries_are_orphaned_after_drain() {
    let fixture = Fixture::new().with_messages(&["M1", "M2"]);
    let _ = fixture
        .receive_messages(&fixture.packer, &["M1", "M2"])
        .await;
    fixture.coordinator.processes().record_exited(
        &fixture.packer,
        None,
        Some("SIGKILL".to_owned()),
        None,
    );
    assert!(
        fixture.expired().is_empty(),
        "deliveries do not expire until the connections have closed"
    );
    let orphans = fixture
        .coordinator
        .processes()
        .record_drained(&fixture.packer);
    assert_eq!(receipts(&orphans), ["receipt-M1", "receipt-M2"]);
    assert!(
        fixture
            .coordinator
            .processes()
            .record_drained(&fixture.packer)
            .is_empty(),
        "orphans are returned only once"
    );
}

#[tokio::test]
async fn settled_deliveries_are_not_orphaned() {
    let fixture = Fixture::new().with_messages(&["M1", "M2", "M3"]);
    let _ = fixture
        .receive_messages(&fixture.packer, &["M1", "M2", "M3"])
        .await;
    for (action, body) in [
        ("DeleteMessage", json!({ "ReceiptHandle": "receipt-M1" })),
        (
            "ChangeMessageVisibility",
            json!({ "ReceiptHandle": "receipt-M2", "VisibilityTimeout": 0 }),
        ),
        (
            "ChangeMessageVisibility",
            json!({ "ReceiptHandle": "receipt-M3", "VisibilityTimeout": 30 }),
        ),
    ] {
        let call = fixture.action(&fixture.packer, action, body);
        let _ = fixture.complete_call(&call).await;
    }
    fixture
        .coordinator
        .processes()
        .record_exited(&fixture.packer, None, None, None);
    let orphans = fixture
        .coordinator
        .processes()
        .record_drained(&fixture.packer);
    assert_eq!(
        receipts(&orphans),
        ["receipt-M3"],
        "an extended delivery is orphaned when its owner exits"
    );
}

#[tokio::test]
async fn lost_delivery_to_live_caller_expires_immediately() {
    let fixture = Fixture::new().with_messages(&["M1"]);
    let call = fixture.receive(&fixture.packer);
    let _ = fixture.before(&call).await;
    let _ = fixture
        .coordinator
        .after(call, receive_reply(&["M1"]), false)
        .await;
    assert_eq!(fixture.expired(), BTreeSet::from(["receipt-M1".to_owned()]));
}

#[tokio::test]
async fn lost_delivery_to_exited_caller_waits_for_drain() {
    let fixture = Fixture::new().with_messages(&["M1"]);
    let call = fixture.receive(&fixture.packer);
    let _ = fixture.before(&call).await;
    fixture.coordinator.processes().record_exited(
        &fixture.packer,
        None,
        None,
        Some(ExitCause::Requested),
    );
    let _ = fixture
        .coordinator
        .after(call, receive_reply(&["M1"]), false)
        .await;
    assert!(fixture.expired().is_empty());
    assert_eq!(
        receipts(
            &fixture
                .coordinator
                .processes()
                .record_drained(&fixture.packer)
        ),
        ["receipt-M1"]
    );
}

#[tokio::test]
async fn redelivery_transfers_ownership() {
    let fixture = Fixture::new().with_messages(&["M1"]);
    let second = packer(2);
    fixture
        .coordinator
        .processes()
        .register(&second, &Arc::default());
    let _ = fixture.receive_messages(&fixture.packer, &["M1"]).await;
    let call = fixture.receive(&second);
    let _ = fixture.before(&call).await;
    let again = Arc::new(sqs(json!({ "Messages": [{
        "MessageId": "copy-M1", "ReceiptHandle": "receipt-again", "Body": "{\"order\":\"job-M1\"}",
    }] })));
    let _ = fixture.coordinator.after(call, again, true).await;
    fixture.coordinator.processes().record_exited(
        &fixture.packer,
        None,
        None,
        Some(ExitCause::Requested),
    );
    assert!(
        fixture
            .coordinator
            .processes()
            .record_drained(&fixture.packer)
            .is_empty()
    );
    fixture
        .coordinator
        .processes()
        .record_exited(&second, None, None, Some(ExitCause::Requested));
    assert_eq!(
        receipts(&fixture.coordinator.processes().record_drained(&second)),
        ["receipt-again"]
    );
}
