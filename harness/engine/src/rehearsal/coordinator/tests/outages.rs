//! Tests which calls an outage affects, and when the outage starts and ends.

use std::time::Duration;

use rehearsal_proxy::intercept::{CloseMode, ListenerControl};

use super::*;
use crate::fault::{CallFilter, Trigger};

const MESSAGES: [&str; 6] = ["M1", "M2", "M3", "M4", "M5", "M6"];
const SOON: Trigger = Trigger::Time(Duration::from_millis(30));

fn not_started() -> Fixture {
    Fixture::new().with_messages(&MESSAGES)
}

fn running() -> Fixture {
    let fixture = not_started();
    fixture.coordinator.faults().start_timers();
    fixture
}

fn outage_for(effect: Effect, calls: CallFilter) -> Fault {
    Fault::new(
        effect,
        Point::Dependency(calls),
        MessageFilter::Any,
        Times::Every,
    )
}

fn outage(effect: Effect, trigger: Option<Trigger>, until: Option<Trigger>) -> Fault {
    Fault {
        trigger,
        until: until.into_iter().collect(),
        ..outage_for(effect, CallFilter::to("carrier"))
    }
}

fn unavailable() -> Effect {
    Effect::ErrorReply("503".to_owned())
}

fn parcel(fixture: &Fixture, message: &str) -> Arc<Call> {
    fixture.post(&json!({ "order": format!("job-{message}") }))
}

async fn is_answered(fixture: &Fixture, call: &Arc<Call>) -> bool {
    matches!(fixture.before(call).await, RequestAction::Respond(reply)
        if reply.get::<HttpReply>().is_some_and(|reply| reply.status == 503))
}

async fn answered<'m>(fixture: &Fixture, messages: &[&'m str]) -> Vec<&'m str> {
    let mut answered = Vec::new();
    for message in messages {
        if is_answered(fixture, &parcel(fixture, message)).await {
            answered.push(*message);
        }
    }
    answered
}

/// Waits until exactly these outages are active.
async fn wait_for_active(fixture: &Fixture, expected: &[&str]) {
    let coordinator = &fixture.coordinator;
    let f = || (coordinator.outages().active_outages() == expected).then_some(());
    coordinator.wait_until(f).await;
}

#[tokio::test]
async fn one_in_three_selects_every_third_message() {
    let fixture = running();
    let calls = CallFilter {
        one_in: Some(3),
        ..CallFilter::to("carrier")
    };
    fixture
        .coordinator
        .faults()
        .inject(outage_for(unavailable(), calls))
        .await;
    assert_eq!(answered(&fixture, &MESSAGES).await, ["M3", "M6"]);
}

#[tokio::test]
async fn ends_after_call_limit_or_on_request() {
    let fixture = running();
    let twice = outage(unavailable(), None, Some(Trigger::Calls(2)));
    fixture.coordinator.faults().inject(twice).await;
    assert_eq!(answered(&fixture, &["M1"; 3]).await.len(), 2);
    fixture
        .coordinator
        .faults()
        .inject(outage(unavailable(), None, None))
        .await;
    fixture.coordinator.faults().end_call_faults();
    assert_eq!(answered(&fixture, &["M1"; 3]).await.len(), 3);
    assert_eq!(fixture.coordinator.faults().end_outages(None).await, 1);
    assert_eq!(answered(&fixture, &["M1"; 3]).await.len(), 0);
}

#[tokio::test]
async fn refusal_does_not_hide_a_reset_from_the_first_call() {
    let first_call = async |effects: &[Effect]| {
        let fixture = running();
        for effect in effects {
            let fault = outage(effect.clone(), None, None);
            fixture.coordinator.faults().inject(fault).await;
        }
        fixture.before(&parcel(&fixture, "M1")).await
    };
    assert!(matches!(
        first_call(&[Effect::Refuse]).await,
        RequestAction::Forward
    ));
    assert!(matches!(
        first_call(&[Effect::Refuse, Effect::Reset]).await,
        RequestAction::Disconnect(CloseMode::Reset)
    ));
}

#[tokio::test]
async fn is_confirmed_only_once() {
    let fixture = running();
    fixture
        .coordinator
        .faults()
        .inject(outage(unavailable(), None, None))
        .await;
    assert!(!fixture.coordinator.log().has_faults_in_progress());
    answered(&fixture, &["M1"; 3]).await;
    let mut entries = fixture.fault_entries();
    entries.retain(|entry| *entry != "stage");
    let expected = ["triggered", "injected", "confirmed", "injected", "injected"];
    assert_eq!(entries, expected);
}

#[tokio::test]
async fn affects_only_triggering_instance() {
    let fixture = running();
    let second = Incarnation {
        instance: 2,
        ..packer(1)
    };
    fixture
        .coordinator
        .processes()
        .register(&second, &Arc::default());
    let by_second =
        |call: Arc<Call>| fixture.call(&second, call.dependency.as_str(), call.request.clone());
    let calls = CallFilter {
        triggering_instance_only: true,
        ..CallFilter::to("carrier")
    };
    let trigger = Some(Trigger::StageReached {
        stage: "tried".into(),
        message: Some("M2".into()),
        times: 1,
    });
    let fault = Fault {
        trigger,
        ..outage_for(unavailable(), calls)
    };
    fixture.coordinator.faults().inject(fault).await;
    fixture
        .complete_call(&fixture.insert("tries", "job-M1"))
        .await;
    assert!(!is_answered(&fixture, &by_second(parcel(&fixture, "M2"))).await);
    fixture
        .complete_call(&by_second(fixture.insert("tries", "job-M2")))
        .await;
    assert!(is_answered(&fixture, &by_second(parcel(&fixture, "M2"))).await);
    assert!(!is_answered(&fixture, &parcel(&fixture, "M2")).await);
}

#[tokio::test]
async fn hung_call_continues_after_outage() {
    let fixture = running();
    let hanging = outage(Effect::Hang, None, None);
    fixture.coordinator.faults().inject(hanging).await;
    let mut before = fixture.coordinator.before(parcel(&fixture, "M1"));
    assert!(is_pending(&mut before).await);
    fixture
        .coordinator
        .faults()
        .end_outages(Some(&"carrier".into()))
        .await;
    assert!(matches!(before.await, RequestAction::Forward));
}

#[tokio::test]
async fn drops_reply_after_write() {
    let fixture = running();
    let closing = outage(Effect::LoseReply, None, None);
    fixture.coordinator.faults().inject(closing).await;
    let call = parcel(&fixture, "M1");
    let after = fixture.complete_call(&call).await;
    assert!(matches!(after, ReplyAction::Disconnect(CloseMode::Close)));
    let again = fixture
        .coordinator
        .0
        .outage_filter
        .filter_reply(&call, &success_reply(&call))
        .await;
    assert!(matches!(again, ReplyAction::Deliver));
}

#[tokio::test]
async fn scripted_reply_counts_a_call_before_it_is_answered() {
    let fixture = running();
    let scripted = crate::fault::ScriptedReply {
        status: Some(202),
        is_forwarded: true,
        ..Default::default()
    };
    let once = Some(Trigger::Calls(1));
    let replacing = outage(Effect::Reply(scripted.into()), None, once);
    fixture.coordinator.faults().inject(replacing).await;
    let calls = [parcel(&fixture, "M1"), parcel(&fixture, "M2")];
    for call in &calls {
        assert!(matches!(fixture.before(call).await, RequestAction::Forward));
    }
    let filter = &fixture.coordinator.0.outage_filter;
    let reply = success_reply(&calls[0]);
    let second = filter.filter_reply(&calls[1], &reply).await;
    assert!(matches!(second, ReplyAction::Deliver));
    let first = filter.filter_reply(&calls[0], &reply).await;
    assert!(matches!(first, ReplyAction::Replace(_)));
}

#[tokio::test]
async fn timers_start_when_system_is_ready() {
    let fixture = not_started();
    let coordinator = &fixture.coordinator;
    let ending = outage(Effect::Hang, None, Some(SOON));
    let starting = outage(unavailable(), Some(SOON), None);
    let first = ending.to_string();
    let second = starting.to_string();
    coordinator.faults().inject(ending).await;
    coordinator.faults().inject(starting).await;
    tokio::time::sleep(Duration::from_millis(90)).await;
    assert_eq!(
        coordinator.outages().active_outages(),
        [first],
        "timers do not run during startup"
    );
    coordinator.faults().start_timers();
    // The first outage ends and the second starts.
    wait_for_active(&fixture, &[&second]).await;
}

#[tokio::test]
async fn timer_starts_on_first_affected_call() {
    let fixture = not_started();
    let brief = outage(unavailable(), None, Some(SOON));
    fixture.coordinator.faults().inject(brief).await;
    assert!(is_answered(&fixture, &parcel(&fixture, "M1")).await);
    // The outage ends on its own, so it cannot block startup forever.
    wait_for_active(&fixture, &[]).await;
}

#[tokio::test]
async fn optional_outage_needs_no_confirmation() {
    let fixture = not_started();
    let optional = outage(unavailable(), None, None).with_optional(true);
    fixture.coordinator.faults().inject(optional).await;
    let expected = fixture
        .entries()
        .into_iter()
        .find_map(|entry| match entry.event {
            Event::Armed { expected, .. } => Some(expected),
            _ => None,
        });
    assert_eq!(expected, Some(0));
}

#[tokio::test]
async fn stage_fault_supports_start_and_end_triggers() {
    let fixture = running();
    let tried = |message: &str| Trigger::StageReached {
        stage: "tried".into(),
        message: Some(message.into()),
        times: 1,
    };
    let fault = Fault {
        trigger: Some(tried("M1")),
        until: vec![tried("M2")],
        ..Fault::new(
            unavailable(),
            Point::stage("handing-over"),
            MessageFilter::Any,
            Times::Every,
        )
    };
    fixture.coordinator.faults().inject(fault).await;
    let mut counts = vec![answered(&fixture, &["M3"]).await.len()];
    for job in ["job-M1", "job-M2"] {
        fixture.complete_call(&fixture.insert("tries", job)).await;
        counts.push(answered(&fixture, &["M3"]).await.len());
    }
    assert_eq!(counts, [0, 1, 0]);
}

#[tokio::test]
async fn partial_refusal_is_confirmed_with_open_listener() {
    let fixture = running();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let carrier = "carrier".into();
    let coordinator = &fixture.coordinator;
    coordinator
        .outages()
        .attach(
            &fixture.packer,
            &carrier,
            address,
            ListenerControl::default(),
        )
        .await;
    let calls = CallFilter {
        call_pattern: Some("POST /parcels".to_owned()),
        ..CallFilter::to("carrier")
    };
    coordinator
        .faults()
        .inject(outage_for(Effect::Refuse, calls))
        .await;
    let before = fixture.before(&parcel(&fixture, "M1")).await;
    assert!(matches!(
        before,
        RequestAction::Disconnect(CloseMode::Reset)
    ));
    let entries = fixture.fault_entries();
    assert!(entries.contains(&"confirmed") && !entries.contains(&"unconfirmed"));
}
