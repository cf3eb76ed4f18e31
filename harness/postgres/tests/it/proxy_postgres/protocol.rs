//! Session startup, cancellation, `LISTEN`/`NOTIFY` and unsupported input.

use std::net::Ipv4Addr;
use std::sync::Arc;

use rehearsal_proxy::intercept::Gate;
use sqlx::Connection;
use sqlx::postgres::PgListener;
use test_support::postgres::USER;
use test_support::wording::assert_wording;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::fixture::{Fixture, open_proxy, options};
use super::raw::{self, RawClient};
use super::recorder::PgRecorder;

#[tokio::test]
async fn supports_all_password_methods() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    for user in [USER, "md5", "clear"] {
        fixture.proxied_as(user).await.ping().await.unwrap();
    }
    let wrong = options(fixture.proxy.address(), USER, &fixture.database).password("wrong");
    let error = sqlx::PgConnection::connect_with(&wrong).await.unwrap_err();
    assert_eq!(error.as_database_error().unwrap().code().unwrap(), "28P01");
}

#[tokio::test]
async fn declines_encryption_and_continues() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut raw = RawClient::open(fixture.proxy.address()).await;
    for code in [80_877_104_u32, 80_877_103] {
        raw.send(&raw::packet(&code.to_be_bytes())).await;
        assert_eq!(raw.stream.read_u8().await.unwrap(), b'N');
    }
    raw.send(&raw::startup(&[
        "user",
        "raw",
        "database",
        &fixture.database,
    ]))
    .await;
    raw.until(b'Z').await;
    assert_eq!(raw.query("SELECT 1").await, (None, 'I'));
}

#[tokio::test]
async fn forwards_cancel_request() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut raw = fixture.raw().await;
    raw.send(&raw::query("SELECT pg_sleep(600)")).await;
    fixture.wait_until_executing("SELECT pg_sleep(600)").await;
    let cancel = |key: &[u8]| raw::packet(&[&80_877_102_u32.to_be_bytes()[..], key].concat());
    // The proxy forwards cancel requests only for its own sessions, identified by secret key.
    let mut unknown = RawClient::open(fixture.proxy.address()).await;
    unknown.send(&cancel(&[0; 8])).await;
    assert_eq!(unknown.next().await, None);
    assert_wording(
        "postgres_unknown_cancel_key",
        &fixture.recorder.wait_for_disconnect().await,
    );
    let mut canceller = RawClient::open(fixture.proxy.address()).await;
    canceller.send(&cancel(&raw.key)).await;
    assert_eq!(canceller.next().await, None);
    assert_eq!(raw.read_result().await, (Some("57014".into()), 'I'));
}

#[tokio::test]
async fn idle_listener_receives_notifications() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let pool = sqlx::postgres::PgPoolOptions::new()
        .max_connections(1)
        .connect_with(options(fixture.proxy.address(), USER, &fixture.database))
        .await
        .unwrap();
    let mut listener = PgListener::connect_with(&pool).await.unwrap();
    listener.listen("news").await.unwrap();
    let mut direct = fixture.direct().await;
    for payload in ["one", "two"] {
        sqlx::query("SELECT pg_notify('news', $1)")
            .bind(payload)
            .execute(&mut direct)
            .await
            .unwrap();
        assert_eq!(listener.recv().await.unwrap().payload(), payload);
        assert_eq!(
            fixture.recorder.last_notification(),
            Some(format!("news {payload}"))
        );
    }
}

#[tokio::test]
async fn rejects_replication() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut raw = RawClient::open(fixture.proxy.address()).await;
    raw.send(&raw::startup(&["user", "raw", "replication", "database"]))
        .await;
    assert_eq!(raw::sqlstate(&raw.next().await.unwrap()), "0A000");
    assert_eq!(raw.next().await, None);
}

#[tokio::test]
async fn rejects_malformed_messages() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut raw = RawClient::open(fixture.proxy.address()).await;
    raw.send(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n").await;
    assert_eq!(raw::sqlstate(&raw.next().await.unwrap()), "08P01");
    assert_eq!(raw.next().await, None);
    for garbage in [&b"?????"[..], b"Q\0\0\0\x01", b"B\0\0\0\x05\0S\0\0\0\x04"] {
        let mut raw = fixture.raw().await;
        raw.send(garbage).await;
        assert_eq!(raw::sqlstate(&raw.next().await.unwrap()), "08P01");
        assert_eq!(raw.next().await, None);
    }
    assert!(fixture.recorder.requests().is_empty());
}

#[tokio::test]
async fn non_postgres_server_closes_connection() {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let recorder = PgRecorder::new();
    let gate = Arc::new(Gate::new());
    let proxy = open_proxy(listener.local_addr().unwrap(), &recorder, &gate).await;
    let mut raw = RawClient::open(proxy.address()).await;
    raw.send(&raw::startup(&["user", "raw"])).await;
    let (mut server, _) = listener.accept().await.unwrap();
    server.write_all(b"SSH-2.0-OpenSSH_9.2\r\n").await.unwrap();
    assert_eq!(raw.next().await, None);
    drop(server);
    assert_wording(
        "postgres_other_protocol",
        &recorder.wait_for_disconnect().await,
    );
}

#[tokio::test]
async fn reassembles_fragmented_message() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut raw = fixture.raw().await;
    for byte in raw::query("INSERT INTO t VALUES (1)") {
        raw.send(&[byte]).await;
        tokio::task::yield_now().await;
    }
    assert_eq!(raw.read_result().await, (None, 'I'));
    assert_eq!(fixture.recorder.statements(), ["INSERT INTO t VALUES (1)"]);
}
