//! What a PostgreSQL tap adds to a prepared `SELECT`: `cargo bench --bench tap_postgres`.

#![allow(unreachable_pub)]
#![expect(clippy::unwrap_used, reason = "a benchmark fails loudly")]

mod database;
#[path = "../tests/it/needs.rs"]
#[expect(dead_code, reason = "tests need more")]
mod needs;
mod round_trip;

use round_trip::Routes;

fn main() {
    let Some(server) = database::server() else {
        return;
    };
    let routes = Routes::to(server.address, rehearsal_postgres::proxy::open);
    routes.compare("PostgreSQL SELECT", |address| {
        database::selecting(&database::url(address))
    });
}
