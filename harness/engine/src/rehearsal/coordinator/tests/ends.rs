//! Terminal stages, with and without a row count that confirms the write.

use super::*;

/// Commits one statement that reports `wrote` rows.
async fn durable(bench: &Bench, sql: &str, binds: &[&str], wrote: Option<u64>) {
    let mut statement = statement(sql, binds);
    statement.wrote = wrote;
    let request = Request::new(PgRequest {
        statements: vec![statement],
        transaction: rehearsal_postgres::proxy::Statements::default(),
        commits: true,
        elsewhere: None,
    });
    let call = bench.call(&bench.packer, "database", request);
    let _ = bench.whole(&call).await;
}

const THREE: &str = "insert into shipments select unnest($1::text[]) on conflict do nothing";

#[tokio::test]
async fn each_row_of_a_list_ends_its_message() {
    let bench = Bench::new().with(&["M1", "M2"]);
    durable(&bench, THREE, &["{job-M1,job-M2}"], Some(2)).await;
    assert_eq!(
        bench.passages(),
        [passed("shipped", Some("M1")), passed("shipped", Some("M2"))]
    );
    assert_eq!(bench.fault_entries(), ["stage", "stage"]);
}

#[tokio::test]
async fn a_row_that_one_statement_writes_twice_is_two_passages() {
    const TUPLES: &str = "insert into shipments values ($1, $2), ($3, $4)";
    const MARKED: &str = "insert into shipments values ($1, true), ($2, false)";
    let cases: [(&str, &[&str], u64, usize); 7] = [
        (TUPLES, &["job-M1", "a", "job-M1", "a"], 2, 2),
        (THREE, &["{job-M1,job-M1}"], 2, 2),
        // Two different rows for one message are one hit, even if the difference is not a bind.
        (TUPLES, &["job-M1", "a", "job-M1", "b"], 2, 1),
        (MARKED, &["job-M1", "job-M1"], 2, 1),
        (THREE, &["{job-M1,job-M1}", "{a,b}"], 2, 1),
        // The second row hit a conflict.
        (THREE, &["{job-M1,job-M1}"], 1, 1),
        // The duplicated value is not the ID of a message.
        (THREE, &["{job-M1,other,other}"], 3, 1),
    ];
    for (sql, binds, wrote, passages) in cases {
        let bench = Bench::new().with(&["M1"]);
        durable(&bench, sql, binds, Some(wrote)).await;
        let expected = vec![passed("shipped", Some("M1")); passages];
        assert_eq!(bench.passages(), expected, "{sql} {binds:?}");
    }
}

#[tokio::test]
async fn rows_that_met_a_conflict_are_those_that_had_ended() {
    let bench = Bench::new().with(&["M1", "M2"]);
    durable(&bench, THREE, &["{job-M1}"], Some(1)).await;
    durable(&bench, THREE, &["{job-M1,job-M2}"], Some(1)).await;
    assert_eq!(
        bench.passages(),
        [passed("shipped", Some("M1")), passed("shipped", Some("M2"))]
    );
    assert_eq!(bench.fault_entries(), ["stage", "stage"]);
}

#[tokio::test]
async fn fewer_rows_than_messages_without_an_end_are_a_doubt_that_names_the_stage() {
    let bench = Bench::new().with(&["M1", "M2"]);
    durable(&bench, THREE, &["{job-M1,job-M2}"], Some(1)).await;
    insta::assert_snapshot!(doubts(&bench)[0]);
}

#[tokio::test]
async fn an_end_that_names_nothing_is_a_doubt_that_names_the_stage() {
    let bench = Bench::new().with(&["M1", "M2"]);
    let sql = "insert into shipments select id from staging";
    durable(&bench, sql, &[], Some(2)).await;
    insta::assert_snapshot!(doubts(&bench)[0]);
}

#[tokio::test]
async fn an_end_of_which_nothing_tells_that_it_wrote_is_a_doubt_unless_a_claim_counts_it() {
    let aside = "with made as (insert into shipments values ($1) returning 1) select 1";
    let bench = Bench::new().with(&["M1"]);
    durable(&bench, aside, &["job-M1"], None).await;
    insta::assert_snapshot!(doubts(&bench)[0]);
    // The repeated insert is assumed to hit a conflict, so it is not a second hit.
    durable(&bench, aside, &["job-M1"], None).await;
    assert_eq!(bench.passages(), [passed("shipped", Some("M1"))]);
    // A stage that is not terminal needs no row count.
    let bench = Bench::new().with(&["M1"]);
    let tried = aside.replace("shipments", "tries");
    durable(&bench, &tried, &["job-M1"], None).await;
    assert!(doubts(&bench).is_empty());
}

/// Returns, for each stage hit, whether it repeats the previous one.
fn repetitions(bench: &Bench) -> Vec<bool> {
    let entries = bench.entries().into_iter();
    let repeats = entries.filter_map(|entry| match entry.event {
        Event::Stage { repeats, .. } => Some(repeats),
        _ => None,
    });
    repeats.collect()
}

#[tokio::test]
async fn an_end_that_only_makes_again_what_it_made_is_no_further_one() {
    let upsert = "insert into shipments (job, state) values ($1, $2) on conflict (job) do update set state = excluded.state";
    let bench = Bench::new().with(&["M1", "M2"]);
    for (job, state) in [
        ("job-M1", "sent"),
        ("job-M2", "sent"),
        ("job-M1", "sent"),
        ("job-M1", "lost"),
        ("job-M1", "sent"),
    ] {
        durable(&bench, upsert, &[job, state], Some(1)).await;
    }
    assert_eq!(repetitions(&bench), [false, false, true, false, false]);
}

#[tokio::test]
async fn an_end_that_adds_up_is_a_further_one_each_time() {
    let adds = "insert into shipments (job, n) values ($1, 1) on conflict (job) do update set n = shipments.n + 1";
    let bench = Bench::new().with(&["M1"]);
    durable(&bench, adds, &["job-M1"], Some(1)).await;
    durable(&bench, adds, &["job-M1"], Some(1)).await;
    assert_eq!(repetitions(&bench), [false, false]);
}

fn doubts(bench: &Bench) -> Vec<String> {
    let entries = bench.entries().into_iter();
    entries
        .filter_map(|entry| match entry.event {
            Event::Doubt { reason } => Some(reason),
            _ => None,
        })
        .collect()
}
