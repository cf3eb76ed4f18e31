//! Tests how the proxy tracks which SQL statements a call executes, and when they are committed.

use futures::FutureExt;
use rehearsal_postgres::proxy::{Bind, TransactionStatus};
use rehearsal_proxy::intercept::{CloseMode, ReplyAction};
use sqlx::{Connection, Executor};

use super::fixture::Fixture;
use super::raw;

#[tokio::test]
async fn decodes_named_statement_on_every_execution() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut proxied = fixture.proxied().await;
    let uuid = uuid::Uuid::from_u128(0xa0ee_bc99);
    for id in 1..=2_i64 {
        fixture.recorder.clear();
        sqlx::query("SELECT $1 ,\n  $2, $3, $4, $5")
            .bind(id)
            .bind("grün")
            .bind(uuid)
            .bind(serde_json::json!({ "a": 1 }))
            .bind(None::<i32>)
            .execute(&mut proxied)
            .await
            .unwrap();
        let requests = fixture.recorder.requests();
        let [request] = requests.as_slice() else {
            panic!("{requests:?}")
        };
        assert_eq!(&*request.statements[0].sql, "SELECT $1 , $2, $3, $4, $5");
        assert_eq!(
            request.statements[0].binds,
            [
                Bind::Text(id.to_string()),
                Bind::Text("grün".into()),
                Bind::Text(uuid.to_string()),
                Bind::Text("{\"a\":1}".into()),
                Bind::Null,
            ]
        );
        assert!(request.commits && request.transaction.is_empty());
    }
}

#[tokio::test]
async fn decoded_values_match_server_text_format() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut proxied = fixture.proxied().await;
    proxied.execute("SET TIME ZONE 'UTC'").await.unwrap();
    let timestamp =
        time::OffsetDateTime::from_unix_timestamp_nanos(1_764_480_001_250_000_000).unwrap();
    let sql = "SELECT $1::float8::text, $2::timestamptz::text, $3::date::text, $4::bytea::text, \
               $5::text[]::text, $6::float4::text, $7::timestamp::text, $8::int8[]::text";
    let row = sqlx::query(sql)
        .bind(1.5e-7_f64)
        .bind(timestamp)
        .bind(timestamp.date())
        .bind(&[1_u8, 255][..])
        .bind(vec![Some("a b"), None, Some("NULL"), Some("")])
        .bind(12_345.678_f32)
        .bind(time::PrimitiveDateTime::new(
            timestamp.date(),
            timestamp.time(),
        ))
        .bind(vec![1_i64, -2])
        .fetch_one(&mut proxied)
        .await
        .unwrap();
    let printed: Vec<Bind> = (0..8)
        .map(|column| Bind::Text(sqlx::Row::get(&row, column)))
        .collect();
    let request = fixture.recorder.requests().pop().unwrap();
    assert_eq!(request.statements[0].binds, printed);
}

#[tokio::test]
async fn decodes_binds_with_described_types() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut raw = fixture.raw().await;
    raw.send(
        &[
            raw::parse("s", "select $1::int4"),
            raw::frame(b'D', b"Ss\0"),
            raw::sync(),
        ]
        .concat(),
    )
    .await;
    assert_eq!(raw.tags_until(b'Z').await, "1tTZ");
    assert!(
        fixture.recorder.requests().is_empty(),
        "Describe should not count as a call"
    );
    let bind = raw::frame(b'B', b"\0s\0\0\x01\0\x01\0\x01\0\0\0\x04\0\0\0\x07\0\0");
    raw.send(&[bind, raw::execute(), raw::sync()].concat())
        .await;
    assert_eq!(raw.tags_until(b'Z').await, "2DCZ");
    let request = fixture.recorder.requests().pop().unwrap();
    assert_eq!(request.statements[0].binds, [Bind::Text("7".into())]);
}

#[tokio::test]
async fn transaction_is_durable_only_at_commit() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut proxied = fixture.proxied().await;
    let mut transaction = proxied.begin().await.unwrap();
    for id in 1..=2 {
        sqlx::query("INSERT INTO t VALUES ($1)")
            .bind(id)
            .execute(&mut *transaction)
            .await
            .unwrap();
    }
    assert!(fixture.recorder.durable().is_empty());
    let requests = fixture.recorder.requests();
    assert!(requests.iter().all(|request| !request.commits));
    assert_eq!(requests.last().unwrap().transaction.len(), 1);
    transaction.commit().await.unwrap();
    let commit = fixture.recorder.requests().pop().unwrap();
    assert_eq!(&*commit.statements[0].sql, "COMMIT");
    assert!(commit.commits);
    let reply = fixture.recorder.replies().pop().unwrap();
    assert_eq!(
        (reply.status, reply.tags),
        (TransactionStatus::Idle, vec!["COMMIT".to_owned()])
    );
    assert_eq!(
        Vec::from_iter(&reply.durable),
        commit.transaction.in_order()
    );
    assert_eq!(reply.durable[1].binds, [Bind::Text("2".into())]);
}

#[tokio::test]
async fn deferred_constraint_failure_leaves_nothing_durable() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut proxied = fixture.proxied().await;
    let table = "CREATE TABLE d (id int UNIQUE DEFERRABLE INITIALLY DEFERRED)";
    proxied.execute(table).await.unwrap();
    fixture.recorder.clear();
    let mut transaction = proxied.begin().await.unwrap();
    transaction
        .execute("INSERT INTO d VALUES (1), (1)")
        .await
        .unwrap();
    transaction.commit().await.unwrap_err();
    let reply = fixture.recorder.replies().pop().unwrap();
    assert_eq!(reply.error.unwrap().code, "23505");
    assert!(fixture.recorder.durable().is_empty());
    // Without `BEGIN`, the server first reports that the `INSERT` succeeded. It checks the deferred
    // constraint only when it handles the `Sync` message.
    sqlx::query("INSERT INTO d VALUES (2), (2)")
        .execute(&mut proxied)
        .await
        .unwrap_err();
    assert!(fixture.recorder.durable().is_empty());
}

#[tokio::test]
async fn commit_of_failed_transaction_rolls_back() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut raw = fixture.raw().await;
    assert_eq!(
        raw.query("BEGIN; INSERT INTO t VALUES (1)").await,
        (None, 'T')
    );
    assert_eq!(raw.query("SELECT 1 / 0").await, (Some("22012".into()), 'E'));
    assert_eq!(raw.query("COMMIT").await, (None, 'I'));
    assert!(!fixture.recorder.requests().pop().unwrap().commits);
    assert_eq!(fixture.recorder.replies().pop().unwrap().tags, ["ROLLBACK"]);
    assert!(fixture.recorder.durable().is_empty());
    assert!(fixture.rows().await.is_empty());
}

#[tokio::test]
async fn savepoint_rollback_is_not_durable() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut proxied = fixture.proxied().await;
    let mut outer = proxied.begin().await.unwrap();
    outer.execute("INSERT INTO t VALUES (1)").await.unwrap();
    let mut inner = outer.begin().await.unwrap();
    inner.execute("INSERT INTO t VALUES (2)").await.unwrap();
    inner.rollback().await.unwrap();
    let mut inner = outer.begin().await.unwrap();
    inner.execute("INSERT INTO t VALUES (3)").await.unwrap();
    inner.commit().await.unwrap();
    outer.commit().await.unwrap();
    assert_eq!(
        fixture.recorder.durable(),
        ["INSERT INTO t VALUES (1)", "INSERT INTO t VALUES (3)"]
    );
    assert_eq!(fixture.rows().await, [1, 3]);
}

#[tokio::test]
async fn pipelined_rollback_is_separate_call() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut proxied = fixture.proxied().await;
    let mut transaction = proxied.begin().await.unwrap();
    transaction
        .execute("INSERT INTO t VALUES (1)")
        .await
        .unwrap();
    drop(transaction);
    proxied.execute("INSERT INTO t VALUES (2)").await.unwrap();
    assert_eq!(
        fixture.recorder.statements(),
        [
            "BEGIN",
            "INSERT INTO t VALUES (1)",
            "ROLLBACK",
            "INSERT INTO t VALUES (2)"
        ]
    );
    assert_eq!(fixture.recorder.durable(), ["INSERT INTO t VALUES (2)"]);
    assert_eq!(fixture.rows().await, [2]);
}

#[tokio::test]
async fn tracks_each_statement_of_simple_query() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut raw = fixture.raw().await;
    raw.query("INSERT INTO t VALUES (1, ';'); INSERT INTO t VALUES (2)")
        .await;
    assert_eq!(
        fixture.recorder.durable(),
        ["INSERT INTO t VALUES (1, ';')", "INSERT INTO t VALUES (2)"]
    );
    fixture.recorder.clear();
    // An error rolls back the whole implicit transaction.
    raw.query("INSERT INTO t VALUES (3); SELECT 1 / 0").await;
    assert!(fixture.recorder.durable().is_empty());
    // An error does not roll back an earlier explicit commit.
    let sql = "BEGIN; INSERT INTO t VALUES (4); COMMIT; INSERT INTO t VALUES (5); SELECT 1 / 0";
    raw.query(sql).await;
    assert_eq!(fixture.recorder.durable(), ["INSERT INTO t VALUES (4)"]);
    assert_eq!(fixture.rows().await, [1, 2, 4]);
}

#[tokio::test]
async fn chained_commit_is_durable_but_prepare_is_not() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut raw = fixture.raw().await;
    raw.query("BEGIN; INSERT INTO t VALUES (1)").await;
    assert_eq!(raw.query("COMMIT AND CHAIN").await.1, 'T');
    assert_eq!(fixture.recorder.durable(), ["INSERT INTO t VALUES (1)"]);
    raw.query("INSERT INTO t VALUES (2)").await;
    assert_eq!(raw.query("PREPARE TRANSACTION 'p'").await, (None, 'I'));
    assert_eq!(fixture.recorder.durable().len(), 1);
    assert_eq!(raw.query("COMMIT PREPARED 'p'").await, (None, 'I'));
    assert_eq!(
        fixture.recorder.durable()[1..],
        ["INSERT INTO t VALUES (2)", "COMMIT PREPARED 'p'"]
    );
    assert_eq!(fixture.rows().await, [1, 2]);
}

#[tokio::test]
async fn flushed_statement_is_durable_only_at_sync() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut raw = fixture.raw().await;
    let insert = [
        raw::parse("", "INSERT INTO t VALUES ($1)"),
        raw::bind("", &["1"]),
        raw::execute(),
        raw::flush(),
    ];
    raw.send(&insert.concat()).await;
    assert_eq!(raw.tags_until(b'C').await, "12C");
    assert!(fixture.recorder.durable().is_empty());
    assert!(!fixture.recorder.requests()[0].commits);
    raw.send(&raw::sync()).await;
    assert_eq!(raw.tags_until(b'Z').await, "Z");
    let requests = fixture.recorder.requests();
    assert!(requests[1].statements.is_empty() && requests[1].commits);
    assert_eq!(fixture.recorder.durable(), ["INSERT INTO t VALUES ($1)"]);
}

#[tokio::test]
async fn call_includes_sync_that_follows_flush() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    fixture.recorder.after("INSERT 0 1", || {
        async { ReplyAction::Disconnect(CloseMode::Close) }.boxed()
    });
    let mut raw = fixture.raw().await;
    for message in [
        raw::parse("", "INSERT INTO t VALUES ($1)"),
        raw::bind("", &["1"]),
        raw::execute(),
        raw::flush(),
        raw::sync(),
    ] {
        raw.send(&message).await;
        tokio::task::yield_now().await;
    }
    assert!(raw.next().await.is_none());
    assert_eq!(fixture.recorder.requests().len(), 1);
    assert_eq!(fixture.rows().await, [1]);
}

#[tokio::test]
async fn skips_messages_between_error_and_sync() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut raw = fixture.raw().await;
    raw.send(&[raw::parse("", "no sql"), raw::flush()].concat())
        .await;
    assert_eq!(raw.tags_until(b'E').await, "E");
    // After an error, the server ignores every message until the next Sync.
    raw.send(
        &[
            raw::bind("", &[]),
            raw::execute(),
            raw::flush(),
            raw::query("SELECT 1"),
        ]
        .concat(),
    )
    .await;
    raw.send(&raw::sync()).await;
    assert_eq!(raw.tags_until(b'Z').await, "Z");
    assert!(fixture.recorder.requests().is_empty());
    assert_eq!(raw.query("SELECT 1").await, (None, 'I'));
}

#[tokio::test]
async fn statement_name_resolves_to_accepted_sql() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut raw = fixture.raw().await;
    let run = [raw::bind("s", &[]), raw::execute(), raw::sync()].concat();
    raw.send(&[raw::parse("s", "select 1"), raw::sync()].concat())
        .await;
    raw.until(b'Z').await;
    // The server rejects this `Parse` message, because a prepared statement named `s` already
    // exists.
    raw.send(&[raw::parse("s", "select 2"), raw::sync()].concat())
        .await;
    raw.until(b'Z').await;
    raw.send(&run).await;
    raw.until(b'Z').await;
    assert_eq!(fixture.recorder.statements(), ["select 1"]);
    for (deallocate, sql) in [("DEALLOCATE s", "select 3"), ("DISCARD ALL", "select 4")] {
        raw.query(deallocate).await;
        raw.send(&[raw::parse("s", sql), run.clone()].concat())
            .await;
        raw.until(b'Z').await;
        assert_eq!(fixture.recorder.statements().last().unwrap(), sql);
    }
    raw.query("DEALLOCATE ALL; PREPARE s AS SELECT 5").await;
    raw.send(&run).await;
    raw.until(b'Z').await;
    assert_eq!(fixture.recorder.statements().last().unwrap(), "SELECT 5");
}
