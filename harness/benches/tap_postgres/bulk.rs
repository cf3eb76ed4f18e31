//! Rows by the million: `COPY` both ways and inserts of many rows, with what they leave in
//! memory.

use std::time::{Duration, Instant};

use futures::TryStreamExt as _;
use sqlx::PgConnection;

/// How much one `COPY` carries, in MiB; another number stands in `COPY_MIB`.
const COPY_MIB: usize = 256;
const ROWS: usize = 1_000;
const INSERTS: usize = 100;

/// Prints one row.
pub(crate) async fn measure(route: &str, connection: &mut PgConnection) {
    let wanted = std::env::var("COPY_MIB").ok();
    let mib = wanted.and_then(|mib| mib.parse().ok()).unwrap_or(COPY_MIB);
    run(connection, "CREATE UNLOGGED TABLE loaded (line text)").await;
    let before = resident();
    let copied_in = rate(mib, copy(connection, true, mib).await);
    let copied_out = rate(mib, copy(connection, false, mib).await);
    let inserted = rate(ROWS * INSERTS, insert(connection).await);
    let grew = resident().saturating_sub(before) / 1024;
    println!("{route:<9}{copied_in:>15.0}{copied_out:>16.0}{inserted:>17.0}{grew:>17} MiB");
    run(connection, "DROP TABLE loaded").await;
}

async fn run(connection: &mut PgConnection, statement: &'static str) {
    sqlx::raw_sql(statement).execute(connection).await.unwrap();
}

async fn copy(connection: &mut PgConnection, into: bool, mib: usize) -> Duration {
    if into {
        run(connection, "TRUNCATE loaded").await;
    }
    let begun = Instant::now();
    if into {
        let line = std::iter::repeat_n(b'x', 1023).chain([b'\n']);
        let piece: Vec<u8> = (0..64).flat_map(|_| line.clone()).collect();
        let mut copying = connection
            .copy_in_raw("COPY loaded FROM STDIN")
            .await
            .unwrap();
        for _ in 0..mib * 16 {
            copying.send(piece.as_slice()).await.unwrap();
        }
        let rows = copying.finish().await.unwrap();
        assert_eq!(rows, (mib * 1024) as u64);
    } else {
        let mut rows = connection
            .copy_out_raw("COPY loaded TO STDOUT")
            .await
            .unwrap();
        let mut bytes = 0;
        while let Some(piece) = rows.try_next().await.unwrap() {
            bytes += piece.len();
        }
        assert_eq!(bytes, mib * 1024 * 1024);
    }
    begun.elapsed()
}

async fn insert(connection: &mut PgConnection) -> Duration {
    run(connection, "TRUNCATE loaded").await;
    let lines: Vec<String> = (0..ROWS).map(|row| format!("line {row}")).collect();
    let begun = Instant::now();
    for _ in 0..INSERTS {
        sqlx::query("INSERT INTO loaded SELECT * FROM unnest($1::text[])")
            .bind(&lines)
            .execute(&mut *connection)
            .await
            .unwrap();
    }
    begun.elapsed()
}

#[expect(clippy::cast_precision_loss, reason = "a figure for people")]
fn rate(count: usize, took: Duration) -> f64 {
    count as f64 / took.as_secs_f64()
}

/// The largest resident set of this process so far, in KiB.
fn resident() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let words = line.and_then(|line| line.split_whitespace().next());
    words.and_then(|count| count.parse().ok()).unwrap_or(0)
}
