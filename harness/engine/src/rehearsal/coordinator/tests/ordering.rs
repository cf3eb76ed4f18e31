//! Tests that faults are applied in a fixed order when several are triggered at the same stage.

use std::time::Duration;

use super::*;
use crate::fault::HoldCondition;

fn fixture(faults: &[(Effect, &str)]) -> Fixture {
    let fixture = Fixture::new().with_messages(&["M1", "M2"]);
    for (effect, stage) in faults {
        fixture.coordinator.faults().arm(Fault::new(
            effect.clone(),
            Point::stage(*stage),
            MessageFilter::Only(vec!["M1".into()]),
            Times::First(1),
        ));
    }
    fixture
}

/// Returns each fault's ID and whether it was confirmed, in history order.
fn outcomes(fixture: &Fixture) -> Vec<(u64, bool)> {
    fixture
        .entries()
        .into_iter()
        .filter_map(|entry| match entry.event {
            Event::Confirmed { fault, .. } => Some((fault.0, true)),
            Event::Unconfirmed { fault, .. } => Some((fault.0, false)),
            _ => None,
        })
        .collect()
}

#[tokio::test]
async fn redelivery_precedes_hold() {
    let fixture = fixture(&[
        (Effect::Hold(None), "weighing"),
        (Effect::Redeliver, "weighing"),
    ]);
    let _ = fixture.receive_messages(&fixture.packer, &["M1"]).await;
    let mut before = fixture
        .coordinator
        .before(fixture.checkpoint_call("weighing"));
    assert!(is_pending(&mut before).await);
    assert_eq!(fixture.expired(), BTreeSet::from(["receipt-M1".to_owned()]));
    assert_eq!(outcomes(&fixture), [(2, true), (1, true)]);
}

#[tokio::test]
async fn redelivers_only_callers_delivery() {
    let fixture = fixture(&[(Effect::Redeliver, "weighing")]);
    let other = packer(7);
    fixture
        .coordinator
        .processes()
        .register(&other, &Arc::default());
    let _ = fixture.receive_messages(&other, &["M1"]).await;
    let again = Arc::new(sqs(json!({ "Messages": [{
        "MessageId": "copy-2", "ReceiptHandle": "receipt-2",
        "Body": json!({ "order": "job-M1" }).to_string(),
    }] })));
    let call = fixture.receive(&fixture.packer);
    let _ = fixture.before(&call).await;
    let _ = fixture.coordinator.after(call, again, true).await;
    let _ = fixture.before(&fixture.checkpoint_call("weighing")).await;
    assert_eq!(fixture.expired(), BTreeSet::from(["receipt-2".to_owned()]));
}

#[tokio::test]
async fn kill_cancels_hold() {
    let kill = Effect::Signal(Signal::SIGKILL);
    let fixture = fixture(&[(Effect::Hold(None), "weighing"), (kill, "weighing")]);
    let _ = fixture.receive_messages(&fixture.packer, &["M1"]).await;
    let before = fixture.before(&fixture.checkpoint_call("weighing")).await;
    assert!(matches!(before, RequestAction::Disconnect(_)));
    assert_eq!(outcomes(&fixture), [(2, true), (1, false)]);
    assert!(!fixture.coordinator.log().has_faults_in_progress());
}

#[tokio::test]
async fn kill_is_last_signal() {
    let signal = |signal| (Effect::Signal(signal), "weighing");
    let fixture = fixture(&[
        signal(Signal::SIGKILL),
        signal(Signal::SIGSTOP),
        signal(Signal::SIGUSR1),
    ]);
    let _ = fixture.receive_messages(&fixture.packer, &["M1"]).await;
    let _ = fixture.before(&fixture.checkpoint_call("weighing")).await;
    assert_eq!(
        fixture.signals(),
        [Signal::SIGUSR1, Signal::SIGSTOP, Signal::SIGKILL]
    );
}

#[tokio::test]
async fn hold_precedes_lost_request() {
    let fixture = fixture(&[
        (Effect::LoseRequest, "handing-over"),
        (Effect::Hold(None), "handing-over"),
    ]);
    let call = fixture.post(&json!({ "order": "job-M1" }));
    let mut before = fixture.coordinator.before(call);
    assert!(is_pending(&mut before).await);
    assert_eq!(outcomes(&fixture), [(2, true)]);
    fixture.coordinator.effects().release(&"packer".into());
    assert!(matches!(before.await, RequestAction::Disconnect(_)));
    assert_eq!(outcomes(&fixture), [(2, true), (1, true)]);
}

#[tokio::test]
async fn disconnect_during_hold_leaves_fault_unconfirmed() {
    let fixture = fixture(&[
        (Effect::LoseRequest, "handing-over"),
        (Effect::Hold(None), "handing-over"),
    ]);
    let mut before = fixture
        .coordinator
        .before(fixture.post(&json!({ "order": "job-M1" })));
    assert!(is_pending(&mut before).await);
    drop(before);
    assert_eq!(outcomes(&fixture), [(2, true), (1, false)]);
    assert!(!fixture.coordinator.log().has_faults_in_progress());
}

#[tokio::test]
async fn first_fault_decides_disposition() {
    let answer = |code: &str| (Effect::ErrorReply(code.to_owned()), "handing-over");
    let fixture = fixture(&[
        answer("503"),
        (Effect::LoseRequest, "handing-over"),
        answer("503"),
    ]);
    let before = fixture
        .before(&fixture.post(&json!({ "order": "job-M1" })))
        .await;
    assert!(
        matches!(before, RequestAction::Respond(reply) if reply.get::<HttpReply>().unwrap().status == 503)
    );
    assert_eq!(outcomes(&fixture), [(1, true), (2, false), (3, true)]);
}

#[tokio::test]
async fn holds_wait_concurrently() {
    let until = |message: &str| {
        let message = message.into();
        let stage = "tried".into();
        (
            Effect::Hold(Some(HoldCondition {
                message,
                stage,
                include_past: false,
            })),
            "weighing",
        )
    };
    let fixture = fixture(&[until("M1"), until("M2")]);
    let _ = fixture.receive_messages(&fixture.packer, &["M1"]).await;
    let mut before = fixture
        .coordinator
        .before(fixture.checkpoint_call("weighing"));
    // The first hold waits for M1 and the second for M2. Meet the second condition first.
    for job in ["job-M2", "job-M1"] {
        assert!(is_pending(&mut before).await);
        let _ = fixture.complete_call(&fixture.insert("tries", job)).await;
    }
    assert!(matches!(before.await, RequestAction::Forward));
}

#[tokio::test]
async fn delay_on_receive_applies_to_reply() {
    let fixture = fixture(&[(Effect::Delay(Duration::from_millis(20)), "opened")]);
    let call = fixture.receive(&fixture.packer);
    let start = std::time::Instant::now();
    assert!(matches!(
        fixture.before(&call).await,
        RequestAction::Forward
    ));
    assert!(outcomes(&fixture).is_empty());
    assert!(matches!(
        fixture
            .coordinator
            .after(call, receive_reply(&["M1"]), true)
            .await,
        ReplyAction::Deliver
    ));
    assert!(start.elapsed() >= Duration::from_millis(20));
    assert_eq!(outcomes(&fixture), [(1, true)]);
}
