//! Tests how the proxy injects errors, fakes replies and discards calls.

use futures::FutureExt;
use rehearsal_postgres::proxy::{SqlError, SqlReply, TransactionStatus};
use rehearsal_proxy::intercept::{CloseMode, Reply, ReplyAction, RequestAction};
use sqlx::Connection;

use super::fixture::Fixture;
use super::raw;

fn error() -> Reply {
    Reply::new(SqlReply {
        tags: Vec::new(),
        error: Some(SqlError {
            code: "40001".into(),
            message: "injected".into(),
        }),
        status: TransactionStatus::Failed,
        durable: Vec::new(),
        effects: Vec::new(),
        is_in_doubt: false,
    })
}

fn code(error: &sqlx::Error) -> String {
    error
        .as_database_error()
        .unwrap()
        .code()
        .unwrap()
        .into_owned()
}

#[tokio::test]
async fn injected_error_aborts_server_transaction() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    fixture.recorder.before("VALUES (2)", || {
        async { RequestAction::Respond(error()) }.boxed()
    });
    let mut raw = fixture.raw().await;
    raw.query("BEGIN; INSERT INTO t VALUES (1)").await;
    assert_eq!(
        raw.query("INSERT INTO t VALUES (2)").await,
        (Some("40001".into()), 'E')
    );
    assert_eq!(
        raw.query("INSERT INTO t VALUES (3)").await,
        (Some("25P02".into()), 'E')
    );
    assert_eq!(raw.query("COMMIT").await, (None, 'I'));
    assert_eq!(fixture.recorder.replies().pop().unwrap().tags, ["ROLLBACK"]);
    assert!(fixture.rows().await.is_empty() && fixture.recorder.durable().is_empty());
}

#[tokio::test]
async fn injected_error_outside_transaction_keeps_session_usable() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    fixture.recorder.before("INSERT", || {
        async { RequestAction::Respond(error()) }.boxed()
    });
    let mut proxied = fixture.proxied().await;
    for _ in 0..2 {
        let insert = sqlx::query("INSERT INTO t VALUES ($1)").bind(1);
        assert_eq!(
            code(&insert.execute(&mut proxied).await.unwrap_err()),
            "40001"
        );
    }
    proxied.ping().await.unwrap();
    assert!(fixture.rows().await.is_empty());
}

#[tokio::test]
async fn injected_error_keeps_prepared_statement() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut proxied = fixture.proxied().await;
    let sql = "INSERT INTO t VALUES ($1)";
    sqlx::query(sql)
        .bind(1)
        .execute(&mut proxied)
        .await
        .unwrap();
    fixture.recorder.before("INSERT", || {
        async { RequestAction::Respond(error()) }.boxed()
    });
    let mut transaction = proxied.begin().await.unwrap();
    let insert = sqlx::query(sql).bind(2).execute(&mut *transaction).await;
    assert_eq!(code(&insert.unwrap_err()), "40001");
    transaction.rollback().await.unwrap();
    fixture
        .recorder
        .before("none", || async { RequestAction::Forward }.boxed());
    sqlx::query(sql)
        .bind(3)
        .execute(&mut proxied)
        .await
        .unwrap();
    assert_eq!(fixture.rows().await, [1, 3]);
}

#[tokio::test]
async fn injected_commit_error_ends_transaction() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    fixture.recorder.before("COMMIT", || {
        async { RequestAction::Respond(error()) }.boxed()
    });
    let mut raw = fixture.raw().await;
    raw.query("BEGIN; INSERT INTO t VALUES (1)").await;
    assert_eq!(raw.query("COMMIT").await, (Some("40001".into()), 'I'));
    assert!(fixture.rows().await.is_empty());
    assert_eq!(raw.query("INSERT INTO t VALUES (2)").await, (None, 'I'));
    assert_eq!(fixture.recorder.durable(), ["INSERT INTO t VALUES (2)"]);
}

#[tokio::test]
async fn injected_error_before_sync_rolls_back_flushed_statements() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    fixture
        .recorder
        .before("(2)", || async { RequestAction::Respond(error()) }.boxed());
    let mut raw = fixture.raw().await;
    let run = |sql| {
        [
            raw::parse("", sql),
            raw::bind("", &[]),
            raw::execute(),
            raw::flush(),
        ]
        .concat()
    };
    raw.send(&run("INSERT INTO t VALUES (1)")).await;
    assert_eq!(raw.tags_until(b'C').await, "12C");
    raw.send(&run("INSERT INTO t VALUES (2)")).await;
    assert_eq!(raw.tags_until(b'E').await, "E");
    raw.send(&raw::sync()).await;
    assert_eq!(raw.read_result().await, (None, 'I'));
    assert!(fixture.rows().await.is_empty() && fixture.recorder.durable().is_empty());
}

#[tokio::test]
async fn replaced_reply_hides_committed_write() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    fixture.recorder.after("INSERT 0 1", || {
        async { ReplyAction::Replace(error()) }.boxed()
    });
    let mut proxied = fixture.proxied().await;
    let insert = sqlx::query("INSERT INTO t VALUES ($1)")
        .bind(1)
        .execute(&mut proxied)
        .await;
    assert_eq!(code(&insert.unwrap_err()), "40001");
    assert_eq!(fixture.recorder.durable(), ["INSERT INTO t VALUES ($1)"]);
    assert_eq!(fixture.rows().await, [1]);
    // An error injected inside a transaction also aborts the transaction on the server, so the
    // client and the server agree on its state.
    let mut raw = fixture.raw().await;
    raw.query("BEGIN").await;
    assert_eq!(
        raw.query("INSERT INTO t VALUES (2)").await,
        (Some("40001".into()), 'E')
    );
    assert_eq!(raw.query("COMMIT").await, (None, 'I'));
    assert_eq!(fixture.rows().await, [1]);
}

#[tokio::test]
async fn discard_prevents_write_only_before_forwarding() {
    for (discard, kind) in [
        (CloseMode::Reset, std::io::ErrorKind::ConnectionReset),
        (CloseMode::Close, std::io::ErrorKind::UnexpectedEof),
    ] {
        let Some(fixture) = Fixture::new().await else {
            return;
        };
        fixture.recorder.before("(1)", move || {
            async move { RequestAction::Disconnect(discard) }.boxed()
        });
        let mut raw = fixture.raw().await;
        raw.send(&raw::query("INSERT INTO t VALUES (1)")).await;
        assert_eq!(read_error(&mut raw).await, kind);
        drop(raw);
        fixture.recorder.wait_for_disconnect().await;
        fixture.recorder.after("INSERT 0 1", move || {
            async move { ReplyAction::Disconnect(discard) }.boxed()
        });
        let mut raw = fixture.raw().await;
        raw.send(&raw::query("INSERT INTO t VALUES (2)")).await;
        assert_eq!(read_error(&mut raw).await, kind);
        drop(raw);
        fixture.proxy.drain().await;
        assert_eq!(fixture.rows().await, [2]);
        assert_eq!(
            fixture.recorder.extents(),
            [rehearsal_core::call::Extent::Full]
        );
    }
}

async fn read_error(raw: &mut raw::RawClient) -> std::io::ErrorKind {
    use tokio::io::AsyncReadExt;
    raw.stream.read_u8().await.unwrap_err().kind()
}
