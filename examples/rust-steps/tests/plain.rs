//! Rehearsals as plain Rust tests.

use rehearsal::explore::{ExploreOptions, FaultKind, Mark};
use rehearsal::{Fault, Harness, Rule, Verdict};

fn harness() -> Harness {
    Harness::new("rehearsal.yaml")
        .program(env!("CARGO_BIN_EXE_packer"))
        .reports(env!("CARGO_TARGET_TMPDIR"))
}

#[test]
fn a_crash_loses_no_order() {
    harness().test(async |rehearsal| {
        rehearsal.declare("M1 to M3").await;
        let crash = Fault::kill("worker", "packing").for_messages("M2");
        rehearsal.inject(crash).await;
        rehearsal.submit("M1 to M3").await;
        assert_eq!(rehearsal.total("parcels").await, 3);
    });
}

#[test]
fn deleting_first_loses_an_order() {
    let outcome = harness().test_expecting(Verdict::Failed, async |rehearsal| {
        rehearsal.run_steps("Given the early delete is yes").await;
        rehearsal.declare("M1").await;
        rehearsal.inject(Fault::kill("worker", "packing")).await;
        rehearsal.submit("M1").await;
    });
    assert!(outcome.violated_rules().contains(&Rule::MessageLost));
}

#[test]
fn the_worker_survives_crashes_and_errors() {
    let options = ExploreOptions::new().faults([FaultKind::Kill, FaultKind::Rejected]);
    let exploration = harness().explore(&options);
    assert!(exploration.coverage().is_complete());
}

#[test]
fn a_crash_after_an_early_delete_loses_the_parcel() {
    let exploration = Harness::new("early-delete.yaml")
        .program(env!("CARGO_BIN_EXE_packer"))
        .reports(env!("CARGO_TARGET_TMPDIR"))
        .explore_expecting(
            Verdict::Failed,
            &ExploreOptions::new().faults([FaultKind::Kill]),
        );
    let [failure] = exploration.failures()[..] else {
        panic!("{}", exploration.summary());
    };
    assert_eq!(failure.mark, Mark::Lost);
    assert_eq!(failure.differences[0].store, "parcels");
}
