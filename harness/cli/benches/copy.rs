//! Measures the throughput and memory use of PostgreSQL's `COPY FROM` and `COPY TO`: `cargo bench
//! --bench copy`. The environment variable `COPY_MIB` sets the size of each `COPY` in MiB (default:
//! 256).

#![allow(unreachable_pub)]
#![expect(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a benchmark prints its results and may panic"
)]

#[expect(dead_code, reason = "shared with other benchmarks")]
mod database;
#[expect(dead_code, reason = "shared with other benchmarks")]
mod round_trip;

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use futures::TryStreamExt as _;
use sqlx::PgConnection;

use round_trip::Routes;

fn main() {
    let Some(server) = database::server() else {
        return;
    };
    let configured = std::env::var("COPY_MIB");
    let mib: u32 = configured.map_or(256, |mib| mib.parse().expect("COPY_MIB must be a number"));
    let routes = Routes::to(server.address, rehearsal_postgres::proxy::open);
    println!("COPY of {mib} MiB");
    println!("route      in MiB/s  out MiB/s        memory growth");
    let all = routes.all();
    let mut measurements = vec![Measurements::default(); all.len()];
    // A `COPY` is slower when PostgreSQL has to create new files for it. Start each round with a
    // different route, so that the same route does not always pay that cost.
    for first in 0..all.len() {
        for index in (first..all.len()).chain(0..first) {
            measurements[index].measure_round(all[index].1, mib);
        }
    }
    for ((route, _), mut measurements) in all.into_iter().zip(measurements) {
        let [in_rate, out_rate] =
            [&mut measurements.copy_in, &mut measurements.copy_out].map(|times| {
                times.sort_unstable();
                f64::from(mib) / times[times.len() / 2].as_secs_f64()
            });
        let memory_growth = measurements.memory_growth / 1024;
        println!("{route:<9}{in_rate:>10.0}{out_rate:>11.0}{memory_growth:>17} MiB");
    }
}

#[derive(Clone, Default)]
struct Measurements {
    copy_in: Vec<Duration>,
    copy_out: Vec<Duration>,
    /// The increase in the peak resident memory of this process, in KiB.
    memory_growth: usize,
}

impl Measurements {
    fn measure_round(&mut self, address: SocketAddr, mib: u32) {
        let (runtime, mut connection) = database::connect(&database::url(address));
        runtime.block_on(async {
            run(&mut connection, "CREATE UNLOGGED TABLE loaded (line text)").await;
            let before = peak_rss_kib();
            let start = Instant::now();
            copy_in(&mut connection, mib).await;
            let midpoint = Instant::now();
            copy_out(&mut connection, mib).await;
            self.copy_in.push(midpoint - start);
            self.copy_out.push(midpoint.elapsed());
            self.memory_growth += peak_rss_kib().saturating_sub(before);
            run(&mut connection, "DROP TABLE loaded").await;
        });
    }
}

async fn run(connection: &mut PgConnection, statement: &'static str) {
    sqlx::raw_sql(statement).execute(connection).await.unwrap();
}

async fn copy_in(connection: &mut PgConnection, mib: u32) {
    let line = std::iter::repeat_n(b'x', 1023).chain([b'\n']);
    let chunk: Vec<u8> = (0..64).flat_map(|_| line.clone()).collect();
    let stream = connection.copy_in_raw("COPY loaded FROM STDIN");
    let mut stream = stream.await.unwrap();
    for _ in 0..mib * 16 {
        stream.send(chunk.as_slice()).await.unwrap();
    }
    assert_eq!(stream.finish().await.unwrap(), u64::from(mib) * 1024);
}

async fn copy_out(connection: &mut PgConnection, mib: u32) {
    let stream = connection.copy_out_raw("COPY loaded TO STDOUT");
    let mut rows = stream.await.unwrap();
    let mut bytes = 0;
    while let Some(chunk) = rows.try_next().await.unwrap() {
        bytes += chunk.len() as u64;
    }
    assert_eq!(bytes, u64::from(mib) * 1024 * 1024);
}

/// Returns the peak resident memory of this process, in KiB.
fn peak_rss_kib() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let value = line.and_then(|line| line.split_whitespace().next());
    value.and_then(|count| count.parse().ok()).unwrap_or(0)
}
