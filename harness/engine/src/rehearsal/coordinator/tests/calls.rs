//! Tests faults that target the calls matching a pattern.

use rehearsal_core::call::Side;
use rehearsal_manifest::protocol::CallPattern;
use rehearsal_proxy::intercept::CloseMode;

use super::*;

fn kill_at(side: Side, pattern: &str, message: &str) -> Fault {
    Fault::new(
        Effect::Signal(Signal::SIGKILL),
        Point::Call {
            role: "packer".into(),
            instance: None,
            side,
            pattern: CallPattern::parse(pattern).unwrap(),
        },
        MessageFilter::Only(vec![message.into()]),
        Times::First(1),
    )
}

#[tokio::test]
async fn kills_before_call() {
    let fixture = Fixture::new().with_messages(&["M1"]);
    fixture
        .coordinator
        .faults()
        .arm(kill_at(Side::Before, "insert into boxes", "M1"));
    let other = fixture.insert("crates", "job-M1");
    assert!(matches!(
        fixture.before(&other).await,
        RequestAction::Forward
    ));
    let call = fixture.insert("boxes", "job-M1");
    let decision = fixture.before(&call).await;
    assert!(matches!(
        decision,
        RequestAction::Disconnect(CloseMode::Close)
    ));
    assert_eq!(fixture.signals(), [Signal::SIGKILL]);
}

#[tokio::test]
async fn kills_after_call() {
    let fixture = Fixture::new().with_messages(&["M1"]);
    fixture
        .coordinator
        .faults()
        .arm(kill_at(Side::After, "POST /parcels", "M1"));
    let call = fixture.post(&json!({ "order": "job-M1" }));
    let decision = fixture.complete_call(&call).await;
    assert!(matches!(
        decision,
        ReplyAction::Disconnect(CloseMode::Close)
    ));
    assert_eq!(fixture.signals(), [Signal::SIGKILL]);
}

#[tokio::test]
async fn kills_at_receive_of_targeted_message() {
    let fixture = Fixture::new().with_messages(&["M1", "M2"]);
    fixture
        .coordinator
        .faults()
        .arm(kill_at(Side::After, "ReceiveMessage orders", "M2"));
    let consumer = packer(1);
    assert!(matches!(
        fixture.receive_messages(&consumer, &["M1"]).await,
        ReplyAction::Deliver
    ));
    let decision = fixture.receive_messages(&consumer, &["M2"]).await;
    assert!(matches!(decision, ReplyAction::Disconnect(_)));
}

#[tokio::test]
async fn missing_call_lists_similar_calls() {
    let fixture = Fixture::new().with_messages(&["M1"]);
    fixture
        .coordinator
        .faults()
        .arm(kill_at(Side::Before, "insert into boxs", "M1"));
    fixture
        .complete_call(&fixture.insert("boxes", "job-M1"))
        .await;
    fixture
        .coordinator
        .call_survey()
        .report_untriggered_faults();
    let unconfirmed = fixture
        .entries()
        .into_iter()
        .find_map(|entry| match entry.event {
            Event::Unconfirmed { reason, .. } => Some(reason),
            _ => None,
        });
    let reason = unconfirmed.unwrap();
    for data in ["packer", "insert into boxes values (?)"] {
        assert!(reason.contains(data), "{reason}");
    }
}

#[tokio::test]
async fn optional_fault_is_not_reported() {
    let fixture = Fixture::new().with_messages(&["M1"]);
    let mut fault = kill_at(Side::Before, "insert into boxes", "M1");
    fault.optional = true;
    fixture.coordinator.faults().arm(fault);
    fixture
        .coordinator
        .call_survey()
        .report_untriggered_faults();
    assert!(fixture.fault_entries().is_empty());
}

#[tokio::test]
async fn survey_records_answered_calls() {
    let fixture = Fixture::new();
    let survey = fixture.coordinator.call_survey();
    survey.start();
    fixture.complete_call(&fixture.insert("boxes", "7")).await;
    let answered = survey.answered(0);
    let [insert] = answered.as_slice() else {
        panic!("{answered:?}")
    };
    let normalized = insert.call.normalized.to_string();
    assert_eq!(normalized, "insert into boxes values (?)");
    assert!(insert.is_durable);
    assert!(survey.answered(1).is_empty() && survey.open().is_empty());
}
