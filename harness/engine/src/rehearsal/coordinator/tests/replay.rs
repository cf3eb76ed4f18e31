//! Replaying a history file gives the same model as the live run.

use rehearsal_checker::history::SCHEMA;
use rehearsal_checker::model::Model;

use super::*;
use crate::fault::Calls;
use crate::rehearsal::ExpectedDeath;

/// Replays the history file and asserts that the result equals the live model.
fn replayed(bench: &Bench) -> Model {
    let entries = rehearsal_checker::history::read(bench.coordinator.history().path()).unwrap();
    let replayed = Model::replay(bench.coordinator.manifest(), &entries);
    assert_eq!(
        replayed,
        bench
            .coordinator
            .0
            .shared
            .state()
            .journal
            .read(Model::clone)
    );
    replayed
}

#[tokio::test]
async fn a_recorded_history_replays_to_the_state_of_the_live_run() {
    let bench = Bench::new();
    bench.coordinator.history().append(Event::Began {
        schema: SCHEMA,
        system: String::new(),
        run: String::new().into(),
        scenario: String::new().into(),
        place: String::new().into(),
        seed: 1,
        versions: BTreeMap::new(),
    });
    let bench = bench.with(&["M1", "M2"]);
    let (coordinator, first) = (&bench.coordinator, &bench.packer);
    coordinator.connected(&Author::Process(first.clone()), &"carrier".into());
    coordinator.messages().submitting(&"M3".into());
    coordinator.messages().refused(&"M3".into(), "no answer");
    coordinator.doubt_once("something is unclear");
    assert_eq!(replayed(&bench).unanswered().len(), 1);

    let point = Point::Dependency(Calls::to("carrier"));
    let ill = Effect::Answer("503".to_owned());
    let outage = Fault::new(ill, point, Whose::Any, Times::Every);
    let outage = coordinator.faults().inject(outage).await;
    assert_eq!(replayed(&bench).landings(outage).at_work, 1);
    let _ = bench
        .before(&bench.post(&json!({ "order": "job-M2" })))
        .await;
    assert_eq!(replayed(&bench).landings(outage).landed, 1);

    let kill = coordinator
        .faults()
        .arm(fault(Signal::SIGKILL, "tried", Some("M1"), Times::Every));
    let _ = bench.receives(first, &["M1"]).await;
    let is_in_flight = |model: Model| {
        let owner = first.to_string();
        model.unfinished().iter().any(|line| line.contains("M1") && line.contains(&owner))
    };
    assert!(is_in_flight(replayed(&bench)));
    let _ = bench.whole(&bench.insert("tries", "job-M1")).await;
    assert_eq!(replayed(&bench).landings(kill).landed, 1);

    coordinator.processes().drained(first);
    assert!(!is_in_flight(replayed(&bench)));

    let second = packer(2);
    coordinator.processes().register(&second, &Arc::default());
    coordinator.processes().expect_death(ExpectedDeath {
        role: second.role.clone(),
        instance: None,
    });
    coordinator.processes().leave_standing(&second);
    let model = replayed(&bench);
    assert!(model.is_left_standing(&second) && model.is_expected_to_die(&second));
    coordinator.processes().exited(&second, Some(1), None, None);
    assert!(!replayed(&bench).is_left_standing(&second));
}
