//! What a PostgreSQL tap adds to a prepared `SELECT`, to `COPY` and to inserts of many rows:
//! `cargo bench --bench tap_postgres`.

#![allow(unreachable_pub)]
#![expect(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a benchmark prints or fails"
)]

#[path = "tap_postgres/bulk.rs"]
mod bulk;
#[path = "../tests/it/needs.rs"]
#[expect(dead_code, reason = "tests need more")]
mod needs;
mod round_trip;
#[path = "../tests/it/tap_postgres/server.rs"]
mod server;

use std::net::SocketAddr;

use round_trip::Routes;
use sqlx::postgres::{PgConnectOptions, PgSslMode};
use sqlx::{ConnectOptions, PgConnection};
use tokio::runtime::{Builder, Runtime};

fn main() {
    let Some(server) = server::server() else {
        return;
    };
    let routes = Routes::to(server.address, rehearsal::protocol::postgres::open);
    routes.compare("PostgreSQL SELECT", |address| {
        let (runtime, mut connection) = connect(address);
        move || {
            let query = sqlx::query_scalar("SELECT $1::int8").bind(7_i64);
            let answer: i64 = runtime.block_on(query.fetch_one(&mut connection)).unwrap();
            assert_eq!(answer, 7);
        }
    });
    println!("route      COPY in MiB/s  COPY out MiB/s  inserted rows/s  the process grew by");
    for (route, address) in routes.all() {
        let (runtime, mut connection) = connect(address);
        runtime.block_on(bulk::measure(route, &mut connection));
    }
}

/// A connection, and the runtime that drives it.
fn connect(address: SocketAddr) -> (Runtime, PgConnection) {
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    let options = PgConnectOptions::new_without_pgpass()
        .host("127.0.0.1")
        .port(address.port())
        .username(server::USER)
        .password(server::PASSWORD)
        .database("postgres")
        .ssl_mode(PgSslMode::Disable)
        .disable_statement_logging();
    let connection = runtime.block_on(options.connect()).unwrap();
    (runtime, connection)
}
