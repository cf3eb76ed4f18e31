//! Connections that are closed by the client, the server or the proxy.

use std::net::Ipv4Addr;
use std::sync::Arc;

use futures::FutureExt;
use rehearsal_proxy::intercept::{Gate, Recorded, Reply, ReplyAction};
use sqlx::Connection;
use test_support::wording::assert_wording;
use tokio::net::TcpSocket;

use super::fixture::{Fixture, open_proxy};
use super::raw::{self, RawClient};
use super::recorder::PgRecorder;

#[tokio::test]
async fn lock_is_free_when_disconnect_is_reported() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut direct = fixture.direct().await;
    for _ in 0..100 {
        fixture.recorder.clear();
        let mut raw = fixture.raw().await;
        raw.query("SELECT pg_advisory_lock(7)").await;
        drop(raw);
        fixture.recorder.wait_for_disconnect().await;
        let free: bool = sqlx::query_scalar("SELECT pg_try_advisory_lock(7)")
            .fetch_one(&mut direct)
            .await
            .unwrap();
        assert!(free);
        sqlx::query("SELECT pg_advisory_unlock(7)")
            .execute(&mut direct)
            .await
            .unwrap();
    }
}

#[tokio::test]
async fn lock_is_free_when_mid_call_disconnect_is_reported() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    fixture
        .recorder
        .after("SELECT 1", || std::future::pending::<ReplyAction>().boxed());
    let mut direct = fixture.direct().await;
    for _ in 0..20 {
        fixture.recorder.clear();
        let mut raw = fixture.raw().await;
        raw.send(&raw::query("SELECT pg_advisory_lock(7)")).await;
        fixture
            .recorder
            .wait_until(|events| {
                events
                    .iter()
                    .find(|event| matches!(event, Recorded::After(..)))
                    .map(|_| ())
            })
            .await;
        drop(raw);
        fixture.recorder.wait_for_disconnect().await;
        let free: bool = sqlx::query_scalar("SELECT pg_try_advisory_lock(7)")
            .fetch_one(&mut direct)
            .await
            .unwrap();
        assert!(free);
        sqlx::query("SELECT pg_advisory_unlock(7)")
            .execute(&mut direct)
            .await
            .unwrap();
    }
}

#[tokio::test]
async fn terminate_closes_both_sides() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    fixture.proxied().await.close().await.unwrap();
    assert_wording(
        "postgres_client_terminated",
        &fixture.recorder.wait_for_disconnect().await,
    );
}

#[tokio::test]
async fn closing_proxy_closes_idle_and_busy_connections() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut idle = fixture.raw().await;
    let mut busy = fixture.raw().await;
    busy.send(&raw::query("SELECT pg_sleep(600)")).await;
    fixture.recorder.wait_for_call("pg_sleep").await;
    fixture.proxy.close().await;
    assert_eq!(idle.next().await, None);
    assert_eq!(busy.next().await, None);
}

#[tokio::test]
async fn forwards_fatal_error_before_closing() {
    let Some(fixture) = Fixture::new().await else {
        return;
    };
    let mut direct = fixture.direct().await;
    let terminate = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity \
                     WHERE usename = 'raw' AND datname = current_database()";
    let mut raw = fixture.raw().await;
    sqlx::query(terminate).execute(&mut direct).await.unwrap();
    assert_eq!(raw::sqlstate(&raw.next().await.unwrap()), "57P01");
    assert_eq!(raw.next().await, None);
    drop(raw);
    // Compare only the first two words of the reason, which say who closed the connection. The
    // remaining words depend on how the socket was closed.
    let reason = fixture.recorder.wait_for_disconnect().await;
    let side: Vec<&str> = reason.split(' ').take(2).collect();
    assert_wording("side_that_closed_after_fatal_error", &side.join(" "));

    // If the connection closes during a call, the proxy reports `Reply::Broken`.
    fixture.recorder.clear();
    let mut raw = fixture.raw().await;
    raw.send(&raw::query("SELECT pg_sleep(600)")).await;
    fixture.wait_until_executing("SELECT pg_sleep(600)").await;
    sqlx::query(terminate).execute(&mut direct).await.unwrap();
    assert_eq!(
        raw::sqlstate(raw.until(b'E').await.last().unwrap()),
        "57P01"
    );
    assert_eq!(raw.next().await, None);
    let reason = fixture
        .recorder
        .wait_until(|events| {
            events.iter().find_map(|event| match event {
                Recorded::After(_, reply, true) => match &**reply {
                    Reply::Broken { reason } => Some(reason.clone()),
                    Reply::Received(_) => None,
                },
                _ => None,
            })
        })
        .await;
    assert!(reason.contains("57P01"), "{reason}");
}

#[tokio::test]
async fn unreachable_server_closes_client() {
    // A socket that never listens refuses connections, and keeps other tests off its port.
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let closed_address = socket.local_addr().unwrap();
    let recorder = PgRecorder::new();
    let gate = Arc::new(Gate::new());
    let proxy = open_proxy(closed_address, &recorder, &gate).await;
    let mut raw = RawClient::open(proxy.address()).await;
    raw.send(&raw::startup(&["user", "raw"])).await;
    assert_eq!(raw.next().await, None);
    assert_wording(
        "postgres_connection_refused",
        &recorder.wait_for_disconnect().await,
    );
}
