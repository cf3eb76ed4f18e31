//! Tests that an invalid checkpoint request gets an error reply and is reported once.

use super::*;
use rehearsal_proxy::intercept::ProxyEvent;

fn ambiguities(fixture: &Fixture) -> Vec<String> {
    fixture
        .entries()
        .into_iter()
        .filter_map(|entry| match entry.event {
            Event::Ambiguous { reason } => Some(reason),
            _ => None,
        })
        .collect()
}

async fn expect_not_found(fixture: &Fixture, call: &Arc<Call>) -> String {
    match fixture.before(call).await {
        RequestAction::Respond(ref reply) if let Some(reply) = reply.get::<HttpReply>() => {
            assert_eq!(reply.status, 404);
            String::from_utf8(reply.body.to_vec()).unwrap()
        }
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn misspelled_stage_gets_suggestion() {
    let fixture = Fixture::new().with_messages(&["M1"]);
    let body = expect_not_found(&fixture, &fixture.checkpoint_call("weighting")).await;
    insta::assert_snapshot!(body);
    assert_eq!(ambiguities(&fixture), [body.trim_end()]);
    assert!(fixture.stage_hits().is_empty());
    // The same error is reported only once, because a system may send the same checkpoint for every
    // message.
    expect_not_found(&fixture, &fixture.checkpoint_call("weighting")).await;
    assert_eq!(ambiguities(&fixture).len(), 1);
    expect_not_found(&fixture, &fixture.checkpoint_call("wrapping")).await;
    insta::assert_snapshot!(ambiguities(&fixture)[1]);
}

#[tokio::test]
async fn rejects_stage_bound_to_call() {
    let fixture = Fixture::new().with_messages(&["M1"]);
    expect_not_found(&fixture, &fixture.checkpoint_call("shipped")).await;
    insta::assert_snapshot!(ambiguities(&fixture)[0]);
}

#[tokio::test]
async fn rejects_stage_of_other_role() {
    let fixture = Fixture::new().with_messages(&["M1"]);
    let shop = Incarnation {
        role: "shop".into(),
        ..packer(1)
    };
    fixture
        .coordinator
        .processes()
        .register(&shop, &Arc::default());
    let request = fixture.checkpoint_call("weighing").request.clone();
    let call = fixture.call(&shop, checkpoint::DEPENDENCY, request);
    expect_not_found(&fixture, &call).await;
    insta::assert_snapshot!(ambiguities(&fixture).join("\n"));
}

#[tokio::test]
async fn reports_malformed_request() {
    let fixture = Fixture::new();
    let caller = Caller::Process(packer(1));
    fixture
        .coordinator
        .on_event(ProxyEvent::InvalidAnnouncement(&caller, "invalid token"));
    let reasons = ambiguities(&fixture);
    assert_eq!(reasons.len(), 1, "{reasons:?}");
    for data in ["packer", "invalid token"] {
        assert!(reasons[0].contains(data), "{reasons:?}");
    }
}
