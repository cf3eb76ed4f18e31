//! Tests that row changes are reported as the correct queue events.

use super::change::{Actor, ScannedRow, apply, is_changed};
use super::evidence::{Evidence, ReturnedValues, may_write};
use super::state::{Row, RowState, TrackedRows};
use super::*;
use rehearsal_core::ids::{Caller, ConnectionId, Incarnation};
use rehearsal_proxy::call::{IdCandidate, QueueEffect};

fn queue() -> TableQueue {
    TableQueue {
        table: "jobs".to_owned(),
        id: "id".to_owned(),
        waiting: "state = 'new'".to_owned(),
        in_flight: Some("state = 'taken'".to_owned()),
        calls: vec!["finish_".to_owned()],
        ..TableQueue::default()
    }
}

fn row(in_flight: bool, version: &str) -> Row {
    Row {
        in_flight,
        claim: None,
        version: version.to_owned(),
        text: r#"{"id": 17}"#.to_owned(),
        holder: None,
    }
}

fn caller() -> Caller {
    Caller::Process(Incarnation {
        role: "worker".into(),
        instance: 1,
        start: 1,
    })
}

fn evidence_from(sql: &str, returned: &[(&str, &str)]) -> Evidence {
    let mut values = ReturnedValues::default();
    for (column, value) in returned {
        values.push(*column, (*value).to_owned());
    }
    let mut evidence = Evidence::new([&queue()]);
    evidence.add(&[Statement::new(sql, Vec::new())], &values);
    evidence
}

/// Simulates one scan for each entry in `states`, which gives the state of the row with ID 17.
/// Returns a description of each resulting queue effect.
fn effects_of(queue: &TableQueue, states: &[(Option<Row>, Evidence)]) -> Vec<String> {
    let mut rows = TrackedRows::default();
    let caller = caller();
    let mut log = Vec::new();
    for (current, evidence) in states {
        let actor = Actor {
            caller: &caller,
            connection: ConnectionId(1),
            evidence,
        };
        let current = current.as_ref();
        if is_changed(queue, rows.tracked.get("17"), current, &actor) {
            log.extend(apply(
                &mut rows,
                ScannedRow {
                    queue_name: "jobs",
                    queue,
                    id: "17",
                    current,
                },
                &actor,
                true,
            ));
        }
    }
    log.iter()
        .map(|effect| match effect {
            QueueEffect::Sent(item) => format!("sent {}", item.message_id),
            QueueEffect::Delivered(_, receipt) => format!("delivered {receipt}"),
            QueueEffect::Deleted(_, receipt) => format!("deleted {receipt}"),
            QueueEffect::Released(receipt) => format!("released {receipt}"),
            QueueEffect::Unobservable { .. } => "unobservable".to_owned(),
        })
        .collect()
}

#[test]
fn tracks_claim_release_reclaim_and_finish() {
    let nothing = Evidence::default;
    let states = [
        (Some(row(false, "1")), nothing()),
        (Some(row(true, "2")), nothing()),
        (Some(row(false, "3")), nothing()),
        (Some(row(true, "4")), nothing()),
        (None, nothing()),
        (Some(row(false, "5")), nothing()),
    ];
    assert_eq!(
        effects_of(&queue(), &states),
        [
            "sent jobs/17",
            "delivered jobs/17~1",
            "released jobs/17~1",
            "delivered jobs/17~2",
            "deleted jobs/17~2",
            "sent jobs/17#2",
        ]
    );
}

#[test]
fn returned_row_is_reclaimed_but_heartbeat_is_not() {
    let claim = || evidence_from("select take()", &[("id", "17")]);
    let heartbeat = || evidence_from("update jobs set seen = now() where id = 17", &[]);
    let states = [
        (Some(row(false, "1")), Evidence::default()),
        (Some(row(true, "2")), claim()),
        (Some(row(true, "3")), heartbeat()),
        (Some(row(true, "4")), claim()),
        (Some(row(true, "4")), claim()),
    ];
    assert_eq!(
        effects_of(&queue(), &states),
        ["sent jobs/17", "delivered jobs/17~1", "delivered jobs/17~2"]
    );
}

#[test]
fn claim_column_detects_new_claim() {
    let queue = TableQueue {
        claim: Some("worker".to_owned()),
        ..queue()
    };
    let claimed_by = |worker: &str, version: &str| Row {
        claim: Some(worker.to_owned()),
        ..row(true, version)
    };
    let states = [
        (Some(claimed_by("a", "1")), Evidence::default()),
        (
            Some(claimed_by("a", "2")),
            evidence_from("select take()", &[("id", "17")]),
        ),
        (Some(claimed_by("b", "3")), Evidence::default()),
    ];
    assert_eq!(
        effects_of(&queue, &states),
        ["sent jobs/17", "delivered jobs/17~1", "delivered jobs/17~2"]
    );
}

#[test]
fn reading_an_updated_row_is_not_a_claim() {
    let read = evidence_from(
        "select id from jobs where state in ('doing')",
        &[("id", "17")],
    );
    let states = [
        (Some(row(true, "1")), Evidence::default()),
        (Some(row(true, "2")), read),
    ];
    assert_eq!(
        effects_of(&queue(), &states),
        ["sent jobs/17", "delivered jobs/17~1"]
    );
}

#[test]
fn delete_returning_counts_as_delivery() {
    let popped = evidence_from(
        "delete from jobs where id = 17 returning id",
        &[("id", "17")],
    );
    let states = [(Some(row(false, "1")), Evidence::default()), (None, popped)];
    assert_eq!(
        effects_of(&queue(), &states),
        ["sent jobs/17", "delivered jobs/17~1", "deleted jobs/17~1"]
    );
    let cancelled = evidence_from("delete from jobs where id = 17", &[]);
    let states = [
        (Some(row(false, "1")), Evidence::default()),
        (None, cancelled),
    ];
    assert_eq!(effects_of(&queue(), &states), ["sent jobs/17", "deleted "]);
}

#[test]
fn id_column_takes_precedence() {
    let queue = queue();
    let both = evidence_from("select take()", &[("id", "17"), ("tries", "3")]);
    assert!(both.returned_row(&queue, "17") && !both.returned_row(&queue, "3"));
    let whole = evidence_from("select take()", &[("take", "(17,taken,\"{}\")")]);
    assert!(whole.returned_row(&queue, "17") && !whole.returned_row(&queue, "taken "));
}

#[test]
fn later_id_column_overrides_earlier_values() {
    let queue = queue();
    let mut evidence = evidence_from("select count_jobs()", &[("count", "3")]);
    assert!(evidence.returned_row(&queue, "3"));
    for (column, value) in [("id", "17"), ("count", "4")] {
        let mut returned = ReturnedValues::default();
        returned.push(column, value.to_owned());
        evidence.add(&[], &returned);
    }
    assert_eq!(
        evidence.returned_ids(&queue, true).collect::<Vec<_>>(),
        ["17"]
    );
}

#[test]
fn ignores_statements_on_other_tables() {
    let queue = queue();
    assert!(
        evidence_from("update jobs set state = 'done' where id = 17", &[])
            .mentions_row(&queue, "17")
    );
    assert!(evidence_from("select finish_job(17, 'done')", &[]).mentions_row(&queue, "17"));
    assert!(!evidence_from("update parcels set weight = 17", &[]).mentions_row(&queue, "17"));
}

#[test]
fn only_a_statement_on_the_queue_without_rows_is_an_empty_poll() {
    let poll = "update jobs set state = 'taken' where state = 'new'";
    for (sql, tags, expected) in [
        (poll, &["UPDATE 0"][..], true),
        (poll, &["BEGIN", "UPDATE 0", "COMMIT"], true),
        (poll, &["UPDATE 1"], false),
        (poll, &["UPDATE 10"], false),
        (poll, &[], false),
        ("select * from enqueue_reminders()", &["SELECT 0"], false),
        ("select * from finish_job(17)", &["SELECT 0"], false),
        (
            "with new as (insert into jobs table outbox) delete from log",
            &["DELETE 0"],
            false,
        ),
    ] {
        let mut evidence = evidence_from(sql, &[]);
        evidence.add_tags(&tags.iter().map(ToString::to_string).collect::<Vec<_>>());
        assert_eq!(evidence.is_empty_poll(), expected, "{sql}: {tags:?}");
    }
}

#[test]
fn a_commit_after_a_write_is_not_an_empty_poll() {
    let mut evidence = evidence_from("update jobs set state = 'new'", &[]);
    evidence.add_tags(&["UPDATE 1".to_owned()]);
    evidence.add_tags(&["COMMIT".to_owned()]);
    assert!(!evidence.is_empty_poll());
}

#[test]
fn plain_select_cannot_write() {
    let statement = |sql: &str| Statement::new(sql, Vec::new());
    assert!(!may_write(&statement(
        "SELECT id FROM jobs WHERE state = 'new'"
    )));
    assert!(may_write(&statement("SELECT fetch_job()")));
    assert!(may_write(&statement(
        "SELECT id FROM jobs FOR UPDATE SKIP LOCKED"
    )));
    assert!(may_write(&statement(
        "with x as (delete from jobs returning id) select id from x"
    )));
}

#[test]
fn row_ids_exclude_small_numbers() {
    let mut rows = TrackedRows::default();
    let current = Row {
        text: r#"{"id": 17, "tries": 3, "args": {"order": "o-77"}, "raw": "{\"key\": \"k-1\"}", "big": 1234567}"#
            .to_owned(),
        ..row(false, "1")
    };
    let tracked = rows.enqueue("jobs", "17", &current);
    assert!(matches!(tracked.state, RowState::Waiting));
    let ids = IdCandidate::exact_values(ids_in_item(&tracked.item("jobs")));
    for id in ["17", "o-77", "k-1", "1234567"] {
        assert!(ids.iter().any(|one| one == id), "{id}");
    }
    assert!(!ids.iter().any(|one| one == "3"));
}

#[test]
fn attributes_early_claim_to_consumer() {
    let queue = queue();
    let inserted = evidence_from(
        "insert into jobs (name) values ($1) returning id",
        &[("id", "17")],
    );
    let claimed = evidence_from(
        "update jobs set state = 'taken' where id = 17 returning id",
        &[("id", "17")],
    );
    assert!(inserted.only_inserts(&queue) && !claimed.only_inserts(&queue));
    let mut rows = TrackedRows::default();
    let caller = caller();
    let mut log = Vec::new();
    for (evidence, may_claim) in [(&inserted, false), (&claimed, true)] {
        let actor = Actor {
            caller: &caller,
            connection: ConnectionId(1),
            evidence,
        };
        let current = Some(&row(true, "2"));
        if is_changed(&queue, rows.tracked.get("17"), current, &actor) {
            let effects = apply(
                &mut rows,
                ScannedRow {
                    queue_name: "jobs",
                    queue: &queue,
                    id: "17",
                    current,
                },
                &actor,
                may_claim,
            );
            log.push(effects.len());
        }
    }
    assert_eq!(
        log,
        [1, 1],
        "the first call must send the row and the second must receive it"
    );
}

#[test]
fn comments_do_not_change_the_evidence() {
    let queue = queue();
    let insert = "-- name: AddJob :one\ninsert into jobs values (1) -- not for update";
    assert!(evidence_from(insert, &[]).only_inserts(&queue));
    assert!(evidence_from("/* api */ select id from jobs", &[]).only_reads());
    let other = "update parcels set weight = 17 /*controller='jobs'*/";
    assert!(!evidence_from(other, &[]).mentions_row(&queue, "17"));
}

#[test]
fn a_concurrent_poll_is_not_the_sender_of_a_new_row() {
    let insertion = |sql: &&str| evidence_from(sql, &[]).insertion(&queue());
    let sender = |ended: &[&str], running: &[&str]| {
        super::watcher::sole_inserter(ended.iter().map(insertion), running.iter().map(insertion))
    };
    let insert = "insert into jobs (name) values ($1)";
    let poll = "update jobs set state = 'taken' where state = 'new'";
    let nested = "with new as (insert into jobs (name) values ($1)) select 1";
    assert_eq!(sender(&[poll, insert], &[poll]), Some(1));
    assert_eq!(sender(&[insert, insert], &[]), None);
    assert_eq!(sender(&[insert], &[nested]), None);
    assert_eq!(sender(&[poll], &[]), None);
}

#[test]
fn an_empty_poll_does_not_finish_the_job_of_its_process() {
    let owner = caller();
    let calls = ["UPDATE 0", "UPDATE 1"].map(|tag| {
        let mut evidence = evidence_from("update jobs set state = $1 where state = $2", &[]);
        evidence.add_tags(&[tag.to_owned()]);
        evidence
    });
    let calls = calls.iter().map(|evidence| (&owner, evidence));
    assert_eq!(super::watcher::find_by_owner(calls, &owner), Some(1));
}
