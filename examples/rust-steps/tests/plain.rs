//! Rehearsals as plain Rust tests.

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
