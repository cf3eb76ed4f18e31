//! Tests processes that are suspended permanently, expected to exit, or partitioned.

use rehearsal_checker::check::{Evidence, check_history};

use super::*;
use crate::rehearsal::ExpectedExit;

#[tokio::test]
async fn permanently_suspended_process_is_idle() {
    let fixture = Fixture::new().with_messages(&["M1"]);
    let _ = fixture.receive_messages(&fixture.packer, &["M1"]).await;
    fixture
        .coordinator
        .processes()
        .set_lifecycle(&fixture.packer, Lifecycle::Suspended);
    assert!(!fixture.reasons(&[]).is_empty());
    let orphans = fixture
        .coordinator
        .processes()
        .record_left_suspended(&fixture.packer);
    assert_eq!(orphans.len(), 1);
    assert_eq!(fixture.reasons(&[]), Vec::<String>::new());
    assert!(
        fixture
            .coordinator
            .processes()
            .are_all_left_suspended(&fixture.packer.role)
    );
    // A suspended process may still have a poll open. If the queue answers that poll with a
    // message, the process does not become the owner of the message.
    let _ = fixture.receive_messages(&fixture.packer, &["M1"]).await;
    assert_eq!(fixture.reasons(&[]), Vec::<String>::new());
}

#[tokio::test]
async fn temporarily_suspended_process_is_not_idle() {
    let fixture = Fixture::new().with_messages(&["M1"]);
    let _ = fixture.receive_messages(&fixture.packer, &["M1"]).await;
    fixture
        .coordinator
        .processes()
        .set_lifecycle(&fixture.packer, Lifecycle::Suspended);
    assert!(
        !fixture
            .coordinator
            .processes()
            .are_all_left_suspended(&fixture.packer.role)
    );
    assert!(!fixture.reasons(&[]).is_empty());
}

#[test]
fn expected_exit_matches_role_and_instance() {
    let fixture = Fixture::new();
    let exit = || {
        fixture
            .coordinator
            .processes()
            .record_exited(&fixture.packer, Some(1), None, None)
    };
    let expect = |instance| {
        fixture.coordinator.processes().expect_exit(ExpectedExit {
            role: fixture.packer.role.clone(),
            instance,
        });
    };
    expect(Some(2));
    assert_eq!(exit(), ExitCause::Unexpected);
    expect(Some(1));
    assert_eq!(exit(), ExitCause::Expected);
    let other = Incarnation {
        role: "shop".into(),
        ..fixture.packer.clone()
    };
    expect(None);
    let cause = fixture
        .coordinator
        .processes()
        .record_exited(&other, Some(1), None, None);
    assert_eq!(cause, ExitCause::Unexpected);
    let requested = Some(ExitCause::Requested);
    let cause =
        fixture
            .coordinator
            .processes()
            .record_exited(&fixture.packer, None, None, requested);
    assert_eq!(cause, ExitCause::Requested);
}

fn unconfirmed_partitions(fixture: &Fixture) -> usize {
    let entries = fixture.entries();
    let result = check_history(Evidence {
        manifest: fixture.coordinator.manifest(),
        entries: &entries,
    });
    let findings = result.inconclusive.iter();
    findings
        .filter(|finding| finding.text.contains(&Effect::Partition.to_string()))
        .count()
}

#[test]
fn partition_must_be_confirmed() {
    let fixture = Fixture::new();
    let fault = fixture
        .coordinator
        .faults()
        .begin_partition(&fixture.packer);
    assert_eq!(unconfirmed_partitions(&fixture), 1);
    fixture
        .coordinator
        .faults()
        .confirm_partition(fault, &fixture.packer);
    assert_eq!(unconfirmed_partitions(&fixture), 0);
    let other = fixture
        .coordinator
        .faults()
        .begin_partition(&fixture.packer);
    fixture
        .coordinator
        .log()
        .record_unconfirmed(other, "still connected to a network".to_owned());
    assert_eq!(unconfirmed_partitions(&fixture), 1);
    let entries = fixture.entries();
    let is_partitioned = |event: &Event| matches!(event, Event::Partitioned { .. });
    assert_eq!(
        entries
            .iter()
            .filter(|entry| is_partitioned(&entry.event))
            .count(),
        1
    );
}
