//! The test fixture: a fresh database behind a proxy.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use rehearsal_core::ids::Caller;
use rehearsal_postgres::proxy as postgres;
use rehearsal_proxy::intercept::{Gate, Proxy, ProxyContext};
use rehearsal_proxy::tls::Tls;
use sqlx::postgres::{PgConnectOptions, PgSslMode};
use sqlx::{AssertSqlSafe, ConnectOptions, Connection, PgConnection};
use test_support::postgres::{PASSWORD, Server, USER, server};

use super::raw::RawClient;
use super::recorder::{PgRecorder, TIMEOUT};

pub struct Fixture {
    pub server: Arc<Server>,
    pub recorder: Arc<PgRecorder>,
    pub gate: Arc<Gate>,
    pub proxy: Proxy,
    pub database: String,
}

/// Opens a proxy to the server at `upstream`. The proxy does not check which database a client
/// connects to.
pub async fn open_proxy(
    upstream: SocketAddr,
    recorder: &Arc<PgRecorder>,
    gate: &Arc<Gate>,
) -> Proxy {
    let interceptor = recorder.interceptor();
    postgres::open(ProxyContext {
        caller: Caller::Client,
        dependency: "database".into(),
        upstream,
        listen_ip: std::net::Ipv4Addr::LOCALHOST.into(),
        interceptor,
        gate: Arc::clone(gate),
        tls: Tls::default(),
    })
    .await
    .unwrap()
}

impl Fixture {
    /// Returns `None` if PostgreSQL is not installed.
    pub async fn new() -> Option<Self> {
        static NEXT_DATABASE: AtomicU32 = AtomicU32::new(1);
        let server = tokio::task::spawn_blocking(server).await.unwrap()?;
        let database = format!("test_{}", NEXT_DATABASE.fetch_add(1, Ordering::Relaxed));
        let mut owner = options(server.address, USER, "postgres")
            .connect()
            .await
            .unwrap();
        sqlx::raw_sql(AssertSqlSafe(format!("CREATE DATABASE {database}")))
            .execute(&mut owner)
            .await
            .unwrap();
        owner.close().await.unwrap();
        let recorder = PgRecorder::new();
        let gate = Arc::new(Gate::new());
        let proxy = open_proxy(server.address, &recorder, &gate).await;
        let fixture = Self {
            server,
            recorder,
            gate,
            proxy,
            database,
        };
        let mut direct = fixture.direct().await;
        sqlx::raw_sql("CREATE TABLE t (id int PRIMARY KEY, text text)")
            .execute(&mut direct)
            .await
            .unwrap();
        Some(fixture)
    }

    /// Opens a session through the proxy.
    pub async fn proxied(&self) -> PgConnection {
        self.proxied_as(USER).await
    }

    pub async fn proxied_as(&self, user: &str) -> PgConnection {
        options(self.proxy.address(), user, &self.database)
            .connect()
            .await
            .unwrap()
    }

    /// Opens a session that bypasses the proxy.
    pub async fn direct(&self) -> PgConnection {
        options(self.server.address, USER, &self.database)
            .connect()
            .await
            .unwrap()
    }

    /// Opens a raw protocol session through the proxy.
    pub async fn raw(&self) -> RawClient {
        RawClient::session(self.proxy.address(), &self.database).await
    }

    /// Waits until `pg_stat_activity` shows that the server is executing `sql`.
    pub async fn wait_until_executing(&self, sql: &str) {
        let mut direct = self.direct().await;
        let active = "SELECT EXISTS (SELECT FROM pg_stat_activity WHERE state = 'active' \
                      AND datname = current_database() AND query = $1)";
        let waiting = async {
            while !sqlx::query_scalar::<_, bool>(active)
                .bind(sql)
                .fetch_one(&mut direct)
                .await
                .unwrap()
            {}
        };
        tokio::time::timeout(TIMEOUT, waiting)
            .await
            .expect("timed out waiting for the statement to start");
    }

    /// Reads the IDs in table `t`, bypassing the proxy.
    pub async fn rows(&self) -> Vec<i32> {
        let mut direct = self.direct().await;
        sqlx::query_scalar("SELECT id FROM t ORDER BY id")
            .fetch_all(&mut direct)
            .await
            .unwrap()
    }
}

pub fn options(address: SocketAddr, user: &str, database: &str) -> PgConnectOptions {
    PgConnectOptions::new_without_pgpass()
        .host("127.0.0.1")
        .port(address.port())
        .username(user)
        .password(PASSWORD)
        .database(database)
        .ssl_mode(PgSslMode::Disable)
        .disable_statement_logging()
}
