//! Which calls an outage affects, and when it starts and ends.

use std::time::Duration;

use rehearsal_proxy::tap::{Discard, Line};

use super::*;
use crate::fault::{Calls, Trigger};

const MESSAGES: [&str; 6] = ["M1", "M2", "M3", "M4", "M5", "M6"];
const SOON: Trigger = Trigger::Time(Duration::from_millis(30));

fn before_the_start() -> Bench {
    Bench::new().with(&MESSAGES)
}

fn running() -> Bench {
    let bench = before_the_start();
    bench.coordinator.faults().start_clocks();
    bench
}

fn of_calls(effect: Effect, calls: Calls) -> Fault {
    Fault::new(effect, Point::Dependency(calls), Whose::Any, Times::Every)
}

fn outage(effect: Effect, trigger: Option<Trigger>, until: Option<Trigger>) -> Fault {
    Fault {
        trigger,
        until: until.into_iter().collect(),
        ..of_calls(effect, Calls::to("carrier"))
    }
}

fn ill() -> Effect {
    Effect::Answer("503".to_owned())
}

fn parcel(bench: &Bench, message: &str) -> Arc<Call> {
    bench.post(&json!({ "order": format!("job-{message}") }))
}

async fn is_answered(bench: &Bench, call: &Arc<Call>) -> bool {
    matches!(bench.before(call).await, Before::Answer(reply)
        if reply.get::<HttpReply>().is_some_and(|reply| reply.status == 503))
}

async fn answered<'m>(bench: &Bench, messages: &[&'m str]) -> Vec<&'m str> {
    let mut answered = Vec::new();
    for message in messages {
        if is_answered(bench, &parcel(bench, message)).await {
            answered.push(*message);
        }
    }
    answered
}

/// Waits until exactly these outages are active.
async fn in_force(bench: &Bench, wanted: &[&str]) {
    let coordinator = &bench.coordinator;
    let look = || (coordinator.outages().outages_in_force() == wanted).then_some(());
    coordinator.until(look).await;
}

#[tokio::test]
async fn one_message_in_three_is_every_third_that_was_declared() {
    let bench = running();
    let calls = Calls {
        one_in: Some(3),
        ..Calls::to("carrier")
    };
    bench
        .coordinator
        .faults()
        .inject(of_calls(ill(), calls))
        .await;
    assert_eq!(answered(&bench, &MESSAGES).await, ["M3", "M6"]);
}

#[tokio::test]
async fn it_ends_after_so_many_calls_and_when_it_is_healed() {
    let bench = running();
    let twice = outage(ill(), None, Some(Trigger::Calls(2)));
    bench.coordinator.faults().inject(twice).await;
    assert_eq!(answered(&bench, &["M1"; 3]).await.len(), 2);
    bench
        .coordinator
        .faults()
        .inject(outage(ill(), None, None))
        .await;
    bench.coordinator.faults().disarm_all();
    assert_eq!(answered(&bench, &["M1"; 3]).await.len(), 3);
    assert_eq!(bench.coordinator.faults().heal(None).await, 1);
    assert_eq!(answered(&bench, &["M1"; 3]).await.len(), 0);
}

#[tokio::test]
async fn it_lands_once_however_many_calls_it_hits() {
    let bench = running();
    bench
        .coordinator
        .faults()
        .inject(outage(ill(), None, None))
        .await;
    assert!(!bench.coordinator.log().has_faults_at_work());
    answered(&bench, &["M1"; 3]).await;
    let mut entries = bench.fault_entries();
    entries.retain(|entry| *entry != "stage");
    let expected = ["triggered", "injected", "confirmed", "injected", "injected"];
    assert_eq!(entries, expected);
}

#[tokio::test]
async fn it_begins_with_a_passage_and_concerns_who_passed() {
    let bench = running();
    let second = Incarnation {
        instance: 2,
        ..packer(1)
    };
    bench
        .coordinator
        .processes()
        .register(&second, &Arc::default());
    let by_second =
        |call: Arc<Call>| bench.call(&second, call.dependency.as_str(), call.request.clone());
    let calls = Calls {
        of_passer: true,
        ..Calls::to("carrier")
    };
    let trigger = Some(Trigger::Passed {
        stage: "tried".into(),
        message: Some("M2".into()),
        times: 1,
    });
    let fault = Fault {
        trigger,
        ..of_calls(ill(), calls)
    };
    bench.coordinator.faults().inject(fault).await;
    bench.whole(&bench.insert("tries", "job-M1")).await;
    assert!(!is_answered(&bench, &by_second(parcel(&bench, "M2"))).await);
    bench
        .whole(&by_second(bench.insert("tries", "job-M2")))
        .await;
    assert!(is_answered(&bench, &by_second(parcel(&bench, "M2"))).await);
    assert!(!is_answered(&bench, &parcel(&bench, "M2")).await);
}

#[tokio::test]
async fn what_hangs_goes_on_when_it_is_over() {
    let bench = running();
    let hanging = outage(Effect::Hang, None, None);
    bench.coordinator.faults().inject(hanging).await;
    let mut before = bench.coordinator.before(parcel(&bench, "M1"));
    assert!(waits(&mut before).await);
    bench
        .coordinator
        .faults()
        .heal(Some(&"carrier".into()))
        .await;
    assert!(matches!(before.await, Before::Forward));
}

#[tokio::test]
async fn a_reply_that_comes_after_the_write_is_dropped() {
    let bench = running();
    let closing = outage(Effect::LoseReply, None, None);
    bench.coordinator.faults().inject(closing).await;
    let call = parcel(&bench, "M1");
    let after = bench.whole(&call).await;
    assert!(matches!(after, After::Discard(Discard::Close)));
    let again = bench
        .coordinator
        .0
        .outage_filter
        .reply_through_outages(&call)
        .await;
    assert!(matches!(again, After::Deliver));
}

#[tokio::test]
async fn time_counts_once_the_system_is_ready() {
    let bench = before_the_start();
    let coordinator = &bench.coordinator;
    coordinator
        .faults()
        .inject(outage(Effect::Hang, None, Some(SOON)))
        .await;
    coordinator
        .faults()
        .inject(outage(ill(), Some(SOON), None))
        .await;
    tokio::time::sleep(Duration::from_millis(90)).await;
    assert_eq!(
        coordinator.outages().outages_in_force(),
        ["carrier hangs, until 30ms"],
        "timers do not run during startup"
    );
    coordinator.faults().start_clocks();
    // The first outage ends and the second starts.
    in_force(&bench, &["carrier responds with 503, from 30ms"]).await;
}

#[tokio::test]
async fn an_outage_that_strikes_before_the_system_is_ready_counts_from_there() {
    let bench = before_the_start();
    let brief = outage(ill(), None, Some(SOON));
    bench.coordinator.faults().inject(brief).await;
    assert!(is_answered(&bench, &parcel(&bench, "M1")).await);
    // The outage ends on its own, so it cannot block startup forever.
    in_force(&bench, &[]).await;
}

#[tokio::test]
async fn an_outage_that_may_need_not_land() {
    let bench = before_the_start();
    let may = outage(ill(), None, None).optional(true);
    bench.coordinator.faults().inject(may).await;
    let expected = bench
        .entries()
        .into_iter()
        .find_map(|entry| match entry.event {
            Event::Armed { expected, .. } => Some(expected),
            _ => None,
        });
    assert_eq!(expected, Some(0));
}

#[tokio::test]
async fn a_fault_at_a_stage_has_a_trigger_and_an_end_like_an_outage() {
    let bench = running();
    let tried = |message: &str| Trigger::Passed {
        stage: "tried".into(),
        message: Some(message.into()),
        times: 1,
    };
    let fault = Fault {
        trigger: Some(tried("M1")),
        until: vec![tried("M2")],
        ..Fault::new(
            ill(),
            Point::stage("handing-over"),
            Whose::Any,
            Times::Every,
        )
    };
    bench.coordinator.faults().inject(fault).await;
    let mut seen = vec![answered(&bench, &["M3"]).await.len()];
    for job in ["job-M1", "job-M2"] {
        bench.whole(&bench.insert("tries", job)).await;
        seen.push(answered(&bench, &["M3"]).await.len());
    }
    assert_eq!(seen, [0, 1, 0]);
}

#[tokio::test]
async fn refusing_some_calls_does_not_miss_because_the_line_takes_connections() {
    let bench = running();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, carrier) = (listener.local_addr().unwrap(), "carrier".into());
    let coordinator = &bench.coordinator;
    coordinator
        .outages()
        .attach(&bench.packer, &carrier, address, Line::default())
        .await;
    let calls = Calls {
        only: Some("POST /parcels".to_owned()),
        ..Calls::to("carrier")
    };
    coordinator
        .faults()
        .inject(of_calls(Effect::Refuse, calls))
        .await;
    let before = bench.before(&parcel(&bench, "M1")).await;
    assert!(matches!(before, Before::Discard(Discard::Reset)));
    let entries = bench.fault_entries();
    assert!(entries.contains(&"confirmed") && !entries.contains(&"unconfirmed"));
}
