//! Measures PostgreSQL proxy overhead on a prepared `SELECT`: `cargo bench --bench proxy_postgres`.

#![allow(unreachable_pub)]
#![expect(clippy::unwrap_used, reason = "a benchmark may panic")]

mod database;
mod round_trip;

use round_trip::Routes;

fn main() {
    let Some(server) = database::server() else {
        return;
    };
    let routes = Routes::to(server.address, rehearsal_postgres::proxy::open);
    routes.compare("PostgreSQL SELECT", |address| {
        database::select_client(&database::url(address))
    });
}
