//! Ownership of deliveries, and when a delivery becomes an orphan.

use super::*;

fn receipts(orphans: &[Delivery]) -> Vec<&str> {
    orphans
        .iter()
        .map(|orphan| orphan.receipt.as_str())
        .collect()
}

#[tokio::test]
async fn what_a_dead_owner_had_is_orphaned_once_its_connections_have_ended() {
    let bench = Bench::new().with(&["M1", "M2"]);
    let _ = bench.receives(&bench.packer, &["M1", "M2"]).await;
    bench
        .coordinator
        .processes()
        .exited(&bench.packer, None, Some("SIGKILL".to_owned()), None);
    assert!(
        bench.expired().is_empty(),
        "deliveries do not expire until the connections have closed"
    );
    let orphans = bench.coordinator.processes().drained(&bench.packer);
    assert_eq!(receipts(&orphans), ["receipt-M1", "receipt-M2"]);
    assert!(
        bench
            .coordinator
            .processes()
            .drained(&bench.packer)
            .is_empty(),
        "orphans are returned only once"
    );
}

#[tokio::test]
async fn what_was_deleted_or_released_is_not_orphaned() {
    let bench = Bench::new().with(&["M1", "M2", "M3"]);
    let _ = bench.receives(&bench.packer, &["M1", "M2", "M3"]).await;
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
        let call = bench.action(&bench.packer, action, body);
        let _ = bench.whole(&call).await;
    }
    bench
        .coordinator
        .processes()
        .exited(&bench.packer, None, None, None);
    let orphans = bench.coordinator.processes().drained(&bench.packer);
    assert_eq!(
        receipts(&orphans),
        ["receipt-M3"],
        "an extended delivery is orphaned when its owner exits"
    );
}

#[tokio::test]
async fn a_delivery_that_a_living_caller_did_not_get_is_expired_at_once() {
    let bench = Bench::new().with(&["M1"]);
    let call = bench.receive(&bench.packer);
    let _ = bench.before(&call).await;
    let _ = bench
        .coordinator
        .after(call, delivering(&["M1"]), false)
        .await;
    assert_eq!(bench.expired(), BTreeSet::from(["receipt-M1".to_owned()]));
}

#[tokio::test]
async fn a_delivery_that_a_dead_caller_did_not_get_is_left_to_its_death() {
    let bench = Bench::new().with(&["M1"]);
    let call = bench.receive(&bench.packer);
    let _ = bench.before(&call).await;
    bench
        .coordinator
        .processes()
        .exited(&bench.packer, None, None, Some(DeathCause::Ordered));
    let _ = bench
        .coordinator
        .after(call, delivering(&["M1"]), false)
        .await;
    assert!(bench.expired().is_empty());
    assert_eq!(
        receipts(&bench.coordinator.processes().drained(&bench.packer)),
        ["receipt-M1"]
    );
}

#[tokio::test]
async fn a_later_delivery_of_a_copy_takes_it_out_of_the_first_owner_s_hand() {
    let bench = Bench::new().with(&["M1"]);
    let second = packer(2);
    bench
        .coordinator
        .processes()
        .register(&second, &Arc::default());
    let _ = bench.receives(&bench.packer, &["M1"]).await;
    let call = bench.receive(&second);
    let _ = bench.before(&call).await;
    let again = Arc::new(sqs(json!({ "Messages": [{
        "MessageId": "copy-M1", "ReceiptHandle": "receipt-again", "Body": "{\"order\":\"job-M1\"}",
    }] })));
    let _ = bench.coordinator.after(call, again, true).await;
    bench
        .coordinator
        .processes()
        .exited(&bench.packer, None, None, Some(DeathCause::Ordered));
    assert!(
        bench
            .coordinator
            .processes()
            .drained(&bench.packer)
            .is_empty()
    );
    bench
        .coordinator
        .processes()
        .exited(&second, None, None, Some(DeathCause::Ordered));
    assert_eq!(
        receipts(&bench.coordinator.processes().drained(&second)),
        ["receipt-again"]
    );
}
