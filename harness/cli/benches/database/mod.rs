//! A real PostgreSQL server and blocking clients for it.

use std::net::SocketAddr;

use sqlx::postgres::{PgConnectOptions, PgSslMode};
use sqlx::{ConnectOptions, PgConnection};
use test_support::postgres;
use tokio::runtime::{Builder, Runtime};

pub(crate) use test_support::postgres::server;

/// Returns the connection URL for the server or proxy at `address`.
pub(crate) fn url(address: SocketAddr) -> String {
    let user = postgres::USER;
    let password = postgres::PASSWORD;
    format!("postgres://{user}:{password}@{address}/postgres")
}

/// Opens a connection and returns it with the runtime that drives it.
pub(crate) fn connect(url: &str) -> (Runtime, PgConnection) {
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    let options: PgConnectOptions = url.parse().unwrap();
    let options = options
        .ssl_mode(PgSslMode::Disable)
        .disable_statement_logging();
    let connection = runtime.block_on(options.connect()).unwrap();
    (runtime, connection)
}

/// Opens a connection and returns a closure that runs one prepared `SELECT` on it.
pub(crate) fn select_client(url: &str) -> impl FnMut() + Send + use<> {
    let (runtime, mut connection) = connect(url);
    move || {
        let query = sqlx::query_scalar("SELECT $1::int8").bind(7_i64);
        let value: i64 = runtime.block_on(query.fetch_one(&mut connection)).unwrap();
        assert_eq!(value, 7);
    }
}
