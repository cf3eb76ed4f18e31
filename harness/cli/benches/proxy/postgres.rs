//! Runs a prepared `SELECT` on a real PostgreSQL server.

#![expect(clippy::unwrap_used, reason = "a benchmark may panic")]

use std::net::SocketAddr;

use sqlx::ConnectOptions;
use sqlx::postgres::{PgConnectOptions, PgSslMode};
use test_support::postgres::{PASSWORD, USER, server};
use tokio::runtime::Builder;

use crate::routes::Routes;

pub(crate) fn measure() {
    let Some(server) = server() else { return };
    let routes = Routes::to(server.address, rehearsal_postgres::proxy::open);
    routes.compare("PostgreSQL SELECT", connect);
}

/// Opens a connection and returns a closure that runs one prepared `SELECT` on it.
fn connect(address: SocketAddr) -> impl FnMut() + Send {
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    let url = format!("postgres://{USER}:{PASSWORD}@{address}/postgres");
    let options: PgConnectOptions = url.parse().unwrap();
    let options = options
        .ssl_mode(PgSslMode::Disable)
        .disable_statement_logging();
    let mut connection = runtime.block_on(options.connect()).unwrap();
    move || {
        let query = sqlx::query_scalar("SELECT $1::int8").bind(7_i64);
        let value: i64 = runtime.block_on(query.fetch_one(&mut connection)).unwrap();
        assert_eq!(value, 7);
    }
}
