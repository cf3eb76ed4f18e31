//! Tests that the proxy knows which writes were committed, even when the server's command tag (such
//! as `INSERT 0 1`) does not show it.

use std::sync::Arc;

use rehearsal_core::ids::Caller;
use rehearsal_postgres::proxy as postgres;
use rehearsal_postgres::proxy::{Bind, DatabaseState, Statement};
use rehearsal_proxy::intercept::{Gate, ProxyContext};
use rehearsal_proxy::tls::Tls;

use super::fixture::Fixture;
use super::raw::{self, RawClient};
use super::recorder::PgRecorder;

/// Returns all statements that the proxy reported as committed.
fn durable(recorder: &PgRecorder) -> Vec<Statement> {
    let replies = recorder.replies().into_iter();
    replies.flat_map(|reply| reply.durable).collect()
}

#[tokio::test]
async fn prepared_transaction_is_durable_at_commit_prepared() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut first = fixture.raw().await;
    let mut second = fixture.raw().await;
    for (name, id) in [("it''s", 1), ("gone", 2)] {
        first.query("BEGIN").await;
        first.query(&format!("INSERT INTO t VALUES ({id})")).await;
        let prepare = format!("PREPARE TRANSACTION '{name}'");
        assert_eq!(first.query(&prepare).await, (None, 'I'));
    }
    assert!(fixture.recorder.durable().is_empty());
    second.query("ROLLBACK PREPARED 'gone'").await;
    fixture.recorder.clear();
    second.query("COMMIT PREPARED 'it''s'").await;
    let commit = &fixture.recorder.requests()[0];
    assert!(commit.commits);
    assert_eq!(
        &*commit.transaction.in_order()[0].sql,
        "INSERT INTO t VALUES (1)"
    );
    assert_eq!(
        fixture.recorder.durable(),
        ["INSERT INTO t VALUES (1)", "COMMIT PREPARED 'it''s'"]
    );
    assert_eq!(fixture.rows().await, [1]);
}

#[tokio::test]
async fn execute_resolves_to_prepared_statement() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut raw = fixture.raw().await;
    let both = "PREPARE q (int, text) AS INSERT INTO t VALUES ($1, $2); EXECUTE q (7, 'a')";
    assert_eq!(raw.query(both).await, (None, 'I'));
    raw.query("EXECUTE q (8, upper('b'))").await;
    let executed: Vec<_> = durable(&fixture.recorder)
        .into_iter()
        .filter(|statement| statement.row_count == Some(1))
        .collect();
    assert_eq!(&*executed[0].sql, "INSERT INTO t VALUES ($1, $2)");
    let text = |text: &str| Bind::Text(text.to_owned());
    assert_eq!(executed[0].binds, [text("7"), text("a")]);
    assert_eq!(executed[1].binds, [text("8"), text("b")]);
    assert_eq!(executed.len(), 2);
}

#[tokio::test]
async fn suspended_portal_counts_as_one_statement() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut raw = fixture.raw().await;
    raw.query("BEGIN").await;
    let insert = "INSERT INTO t VALUES (1), (2), (3) RETURNING id";
    let one_row = raw::frame(b'E', &[0, 0, 0, 0, 1]);
    let first = [raw::parse("", insert), raw::bind("", &[]), one_row.clone()];
    raw.send(&[first.concat(), raw::sync()].concat()).await;
    assert_eq!(raw.tags_until(b'Z').await, "12DsZ");
    raw.send(&[one_row, raw::execute(), raw::sync()].concat())
        .await;
    assert_eq!(raw.tags_until(b'Z').await, "DsDCZ");
    raw.query("COMMIT").await;
    let durable = durable(&fixture.recorder);
    assert_eq!(durable.len(), 1, "{durable:?}");
    assert_eq!(durable[0].row_count, Some(3));
}

#[tokio::test]
async fn ignores_temporary_tables_and_deleted_rows() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut raw = fixture.raw().await;
    let insert = "INSERT INTO t VALUES (1)";
    raw.query(&format!("{insert}; DELETE FROM t WHERE id = 1"))
        .await;
    assert_eq!(durable(&fixture.recorder)[0].row_count, Some(0));
    fixture.recorder.clear();
    raw.query("CREATE TEMP TABLE t (id int)").await;
    raw.query(insert).await;
    raw.query("INSERT INTO public.t VALUES (2)").await;
    let found: Vec<_> = durable(&fixture.recorder)
        .iter()
        .map(|statement| statement.sql.find(&"insert into t".into()).is_some())
        .collect();
    assert_eq!(found, [false, false, true]);
    assert_eq!(fixture.rows().await, [2]);
}

#[tokio::test]
async fn records_durable_copy_rows() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut raw = fixture.raw().await;
    for (options, rows) in [
        ("", &b"1\ta\n2\t\\N\n"[..]),
        (" WITH (FORMAT csv, HEADER)", b"id,text\n1,a\n2,\n"),
    ] {
        fixture.recorder.clear();
        let copy = format!("COPY t FROM STDIN{options}");
        // The client sends the rows early, so the proxy must buffer them until the server is ready.
        let pipeline = [raw::query(&copy), raw::frame(b'd', &rows[..5])].concat();
        raw.send(&pipeline).await;
        raw.send(&raw::frame(b'd', &rows[5..])).await;
        raw.send(&raw::frame(b'c', b"")).await;
        assert_eq!(raw.tags_until(b'Z').await, "GCZ");
        let durable = durable(&fixture.recorder);
        assert_eq!(durable[0].row_count, Some(2));
        let copied = durable[0].copied_rows.clone().unwrap();
        let text = |text: &str| Bind::Text(text.to_owned());
        assert_eq!(
            copied.rows,
            [[text("1"), text("a")], [text("2"), Bind::Null]]
        );
        assert!(!copied.is_truncated);
        raw.query("TRUNCATE t").await;
    }
}

#[tokio::test]
async fn reports_session_in_other_database() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let recorder = PgRecorder::new();
    let interceptor = recorder.interceptor();
    let context = ProxyContext {
        caller: Caller::Client,
        dependency: "database".into(),
        upstream: fixture.server.address,
        listen_ip: std::net::Ipv4Addr::LOCALHOST.into(),
        interceptor,
        gate: Arc::new(Gate::new()),
        tls: Tls::default(),
    };
    let shared = DatabaseState::new(&fixture.database);
    let proxy = postgres::open_for_database(context, shared).await.unwrap();
    for (database, other_database) in [(&*fixture.database, None), ("postgres", Some("postgres"))] {
        recorder.clear();
        let mut raw = RawClient::session(proxy.address(), database).await;
        raw.query("SELECT 1").await;
        let request = &recorder.requests()[0];
        assert_eq!(request.other_database.as_deref(), other_database);
    }
    proxy.close().await;
}
