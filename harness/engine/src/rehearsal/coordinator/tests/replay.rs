//! Tests that replaying the history file reproduces the live `Model`.

use rehearsal_checker::history::SCHEMA;
use rehearsal_checker::model::Model;

use super::*;
use crate::fault::CallFilter;
use crate::rehearsal::ExpectedExit;

/// Rebuilds the `Model` from the history file, and asserts that it equals the coordinator's own
/// `Model`.
fn replayed(fixture: &Fixture) -> Model {
    let entries = rehearsal_checker::history::read(&fixture.coordinator.history().path()).unwrap();
    let replayed = Model::replay(fixture.coordinator.manifest(), &entries);
    assert_eq!(
        replayed,
        fixture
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
async fn replayed_history_matches_live_model() {
    let fixture = Fixture::new();
    fixture.coordinator.history().append(Event::Began {
        schema: SCHEMA,
        system: String::new(),
        run: String::new().into(),
        scenario: String::new().into(),
        location: String::new().into(),
        seed: 1,
        versions: BTreeMap::new(),
    });
    let fixture = fixture.with_messages(&["M1", "M2"]);
    let coordinator = &fixture.coordinator;
    let first = &fixture.packer;
    coordinator.on_connect(&Caller::Process(first.clone()), &"carrier".into());
    coordinator.messages().record_submitting(&"M3".into());
    coordinator
        .messages()
        .record_rejected(&"M3".into(), "no answer");
    coordinator.record_ambiguous_once("something is unclear");
    assert_eq!(replayed(&fixture).unanswered().len(), 1);

    let point = Point::Dependency(CallFilter::to("carrier"));
    let unavailable = Effect::ErrorReply("503".to_owned());
    let outage = Fault::new(unavailable, point, MessageFilter::Any, Times::Every);
    let outage = coordinator.faults().inject(outage).await;
    assert_eq!(replayed(&fixture).fault_counts(outage).pending, 1);
    let _ = fixture
        .before(&fixture.post(&json!({ "order": "job-M2" })))
        .await;
    assert_eq!(replayed(&fixture).fault_counts(outage).confirmed, 1);

    let kill = coordinator
        .faults()
        .arm(fault(Signal::SIGKILL, "tried", Some("M1"), Times::Every));
    let _ = fixture.receive_messages(first, &["M1"]).await;
    let is_in_flight = |model: Model| {
        let owner = first.to_string();
        model
            .describe_unfinished()
            .iter()
            .any(|line| line.contains("M1") && line.contains(&owner))
    };
    assert!(is_in_flight(replayed(&fixture)));
    let _ = fixture
        .complete_call(&fixture.insert("tries", "job-M1"))
        .await;
    assert_eq!(replayed(&fixture).fault_counts(kill).confirmed, 1);

    coordinator.processes().record_drained(first);
    assert!(!is_in_flight(replayed(&fixture)));

    let second = packer(2);
    coordinator.processes().register(&second, &Arc::default());
    coordinator.processes().expect_exit(ExpectedExit {
        role: second.role.clone(),
        instance: None,
    });
    coordinator.processes().record_left_suspended(&second);
    let model = replayed(&fixture);
    assert!(model.is_left_suspended(&second) && model.is_expected_to_exit(&second));
    coordinator
        .processes()
        .record_exited(&second, Some(1), None, None);
    assert!(!replayed(&fixture).is_left_suspended(&second));
}
