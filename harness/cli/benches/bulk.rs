//! Measures proxy overhead on 1,000-row inserts and selects: `cargo bench --bench bulk`.

#![allow(unreachable_pub)]
#![expect(clippy::unwrap_used, reason = "a benchmark may panic")]

#[expect(dead_code, reason = "shared with other benchmarks")]
mod database;
mod round_trip;

use round_trip::Routes;

const ROWS: usize = 1_000;

fn main() {
    let Some(server) = database::server() else {
        return;
    };
    let routes = Routes::to(server.address, rehearsal_postgres::proxy::open).with_round_trips(10);
    let lines: Vec<String> = (0..ROWS).map(|row| format!("line {row}")).collect();
    routes.compare("PostgreSQL INSERT of 1,000 rows", |address| {
        let (runtime, mut connection) = database::connect(&database::url(address));
        let table = "CREATE TEMPORARY TABLE loaded (line text) ON COMMIT DELETE ROWS";
        let created = sqlx::raw_sql(table).execute(&mut connection);
        runtime.block_on(created).unwrap();
        let lines = &lines;
        move || {
            let insert = sqlx::query("INSERT INTO loaded SELECT * FROM unnest($1::text[])");
            let result = runtime.block_on(insert.bind(lines).execute(&mut connection));
            assert_eq!(result.unwrap().rows_affected(), ROWS as u64);
        }
    });
    routes.compare("PostgreSQL SELECT of 1,000 rows", |address| {
        let (runtime, mut connection) = database::connect(&database::url(address));
        move || {
            let select = sqlx::query("SELECT n, 'line ' || n FROM generate_series(1, 1000) n");
            let rows = runtime.block_on(select.fetch_all(&mut connection));
            assert_eq!(rows.unwrap().len(), ROWS);
        }
    });
}
