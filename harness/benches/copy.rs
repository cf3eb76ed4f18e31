//! `COPY` both ways by each route, and what it leaves in memory: `cargo bench --bench copy`.
//! `COPY_MIB` says how much one `COPY` carries; 256 otherwise.

#![allow(unreachable_pub)]
#![expect(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a benchmark prints or fails"
)]

#[expect(dead_code, reason = "other benches need more")]
mod database;
#[path = "../tests/it/needs.rs"]
#[expect(dead_code, reason = "tests need more")]
mod needs;
#[expect(dead_code, reason = "other benches need more")]
mod round_trip;

use std::time::Instant;

use futures::TryStreamExt as _;
use round_trip::Routes;
use sqlx::PgConnection;

fn main() {
    let Some(server) = database::server() else {
        return;
    };
    let wanted = std::env::var("COPY_MIB");
    let mib: u32 = wanted.map_or(256, |mib| mib.parse().expect("COPY_MIB is a number"));
    let routes = Routes::to(server.address, rehearsal::protocol::postgres::open);
    println!("COPY of {mib} MiB");
    println!("route      in MiB/s  out MiB/s  the process grew by");
    for (route, address) in routes.all() {
        let (runtime, mut connection) = database::connect(&database::url(address));
        runtime.block_on(async {
            run(&mut connection, "CREATE UNLOGGED TABLE loaded (line text)").await;
            let before = resident();
            let begun = Instant::now();
            copy_in(&mut connection, mib).await;
            let half = Instant::now();
            copy_out(&mut connection, mib).await;
            let rates = [half - begun, half.elapsed()];
            let [into, out] = rates.map(|took| f64::from(mib) / took.as_secs_f64());
            let grew = resident().saturating_sub(before) / 1024;
            println!("{route:<9}{into:>10.0}{out:>11.0}{grew:>17} MiB");
            run(&mut connection, "DROP TABLE loaded").await;
        });
    }
}

async fn run(connection: &mut PgConnection, statement: &'static str) {
    sqlx::raw_sql(statement).execute(connection).await.unwrap();
}

async fn copy_in(connection: &mut PgConnection, mib: u32) {
    let line = std::iter::repeat_n(b'x', 1023).chain([b'\n']);
    let piece: Vec<u8> = (0..64).flat_map(|_| line.clone()).collect();
    let copying = connection.copy_in_raw("COPY loaded FROM STDIN");
    let mut copying = copying.await.unwrap();
    for _ in 0..mib * 16 {
        copying.send(piece.as_slice()).await.unwrap();
    }
    assert_eq!(copying.finish().await.unwrap(), u64::from(mib) * 1024);
}

async fn copy_out(connection: &mut PgConnection, mib: u32) {
    let copying = connection.copy_out_raw("COPY loaded TO STDOUT");
    let (mut rows, mut bytes) = (copying.await.unwrap(), 0);
    while let Some(piece) = rows.try_next().await.unwrap() {
        bytes += piece.len() as u64;
    }
    assert_eq!(bytes, u64::from(mib) * 1024 * 1024);
}

/// The largest resident set of this process so far, in KiB.
fn resident() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let words = line.and_then(|line| line.split_whitespace().next());
    words.and_then(|count| count.parse().ok()).unwrap_or(0)
}
