//! Tests stages that finish a job, both when the database reports how many rows were written and
//! when it does not.

use super::*;

/// Commits one statement. `wrote` is the row count that the database reports for it.
async fn commit(fixture: &Fixture, sql: &str, binds: &[&str], wrote: Option<u64>) {
    let mut statement = statement(sql, binds);
    statement.row_count = wrote;
    let request = Request::new(SqlRequest {
        statements: vec![statement],
        transaction: rehearsal_postgres::proxy::Statements::default(),
        commits: true,
        other_database: None,
    });
    let call = fixture.call(&fixture.packer, "database", request);
    let _ = fixture.complete_call(&call).await;
}

const INSERT_LIST: &str = "insert into shipments select unnest($1::text[]) on conflict do nothing";

#[tokio::test]
async fn each_listed_row_finishes_its_message() {
    let fixture = Fixture::new().with_messages(&["M1", "M2"]);
    commit(&fixture, INSERT_LIST, &["{job-M1,job-M2}"], Some(2)).await;
    assert_eq!(
        fixture.stage_hits(),
        [hit("shipped", Some("M1")), hit("shipped", Some("M2"))]
    );
    assert_eq!(fixture.fault_entries(), ["stage", "stage"]);
}

#[tokio::test]
async fn duplicate_row_counts_as_two_hits() {
    const TUPLES: &str = "insert into shipments values ($1, $2), ($3, $4)";
    const MARKED: &str = "insert into shipments values ($1, true), ($2, false)";
    let cases: [(&str, &[&str], u64, usize); 7] = [
        (TUPLES, &["job-M1", "a", "job-M1", "a"], 2, 2),
        (INSERT_LIST, &["{job-M1,job-M1}"], 2, 2),
        // Two different rows for one message reach the stage only once, even if the rows differ
        // only in a literal value.
        (TUPLES, &["job-M1", "a", "job-M1", "b"], 2, 1),
        (MARKED, &["job-M1", "job-M1"], 2, 1),
        (INSERT_LIST, &["{job-M1,job-M1}", "{a,b}"], 2, 1),
        // Only one row was written, because `on conflict do nothing` skipped the second.
        (INSERT_LIST, &["{job-M1,job-M1}"], 1, 1),
        // The duplicated value is not the ID of a message.
        (INSERT_LIST, &["{job-M1,other,other}"], 3, 1),
    ];
    for (sql, binds, wrote, hits) in cases {
        let fixture = Fixture::new().with_messages(&["M1"]);
        commit(&fixture, sql, binds, Some(wrote)).await;
        let expected = vec![hit("shipped", Some("M1")); hits];
        assert_eq!(fixture.stage_hits(), expected, "{sql} {binds:?}");
    }
}

#[tokio::test]
async fn conflicts_are_attributed_to_finished_messages() {
    let fixture = Fixture::new().with_messages(&["M1", "M2"]);
    commit(&fixture, INSERT_LIST, &["{job-M1}"], Some(1)).await;
    commit(&fixture, INSERT_LIST, &["{job-M1,job-M2}"], Some(1)).await;
    assert_eq!(
        fixture.stage_hits(),
        [hit("shipped", Some("M1")), hit("shipped", Some("M2"))]
    );
    assert_eq!(fixture.fault_entries(), ["stage", "stage"]);
}

#[tokio::test]
async fn too_few_rows_is_ambiguous() {
    let fixture = Fixture::new().with_messages(&["M1", "M2"]);
    commit(&fixture, INSERT_LIST, &["{job-M1,job-M2}"], Some(1)).await;
    insta::assert_snapshot!(ambiguities(&fixture)[0]);
}

#[tokio::test]
async fn terminal_hit_without_id_is_ambiguous() {
    let fixture = Fixture::new().with_messages(&["M1", "M2"]);
    let sql = "insert into shipments select id from staging";
    commit(&fixture, sql, &[], Some(2)).await;
    insta::assert_snapshot!(ambiguities(&fixture)[0]);
}

#[tokio::test]
async fn terminal_hit_without_row_count_is_ambiguous() {
    let cte_insert = "with made as (insert into shipments values ($1) returning 1) select 1";
    let fixture = Fixture::new().with_messages(&["M1"]);
    commit(&fixture, cte_insert, &["job-M1"], None).await;
    insta::assert_snapshot!(ambiguities(&fixture)[0]);
    // The job has already finished, so the harness assumes that the second insert wrote nothing.
    // The stage is not reached again.
    commit(&fixture, cte_insert, &["job-M1"], None).await;
    assert_eq!(fixture.stage_hits(), [hit("shipped", Some("M1"))]);
    // A stage that is not terminal needs no row count.
    let fixture = Fixture::new().with_messages(&["M1"]);
    let tried = cte_insert.replace("shipments", "tries");
    commit(&fixture, &tried, &["job-M1"], None).await;
    assert!(ambiguities(&fixture).is_empty());
}

/// Returns one flag for each stage hit. The flag is true if the write stored the same values as the
/// previous write for that message.
fn repetitions(fixture: &Fixture) -> Vec<bool> {
    let entries = fixture.entries().into_iter();
    let repeats = entries.filter_map(|entry| match entry.event {
        Event::Stage { repeats, .. } => Some(repeats),
        _ => None,
    });
    repeats.collect()
}

#[tokio::test]
async fn idempotent_upsert_is_a_repeat() {
    let upsert = "insert into shipments (job, state) values ($1, $2) on conflict (job) do update set state = excluded.state";
    let fixture = Fixture::new().with_messages(&["M1", "M2"]);
    for (job, state) in [
        ("job-M1", "sent"),
        ("job-M2", "sent"),
        ("job-M1", "sent"),
        ("job-M1", "lost"),
        ("job-M1", "sent"),
    ] {
        commit(&fixture, upsert, &[job, state], Some(1)).await;
    }
    assert_eq!(repetitions(&fixture), [false, false, true, false, false]);
}

#[tokio::test]
async fn increment_is_not_a_repeat() {
    let increment = "insert into shipments (job, n) values ($1, 1) on conflict (job) do update set n = shipments.n + 1";
    let fixture = Fixture::new().with_messages(&["M1"]);
    commit(&fixture, increment, &["job-M1"], Some(1)).await;
    commit(&fixture, increment, &["job-M1"], Some(1)).await;
    assert_eq!(repetitions(&fixture), [false, false]);
}

fn ambiguities(fixture: &Fixture) -> Vec<String> {
    let entries = fixture.entries().into_iter();
    entries
        .filter_map(|entry| match entry.event {
            Event::Ambiguous { reason } => Some(reason),
            _ => None,
        })
        .collect()
}
