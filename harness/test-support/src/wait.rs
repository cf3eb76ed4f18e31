//! Deadlines for tests that start processes.

use std::time::Duration;

/// Timeout for a single wait. It only guards against hangs.
pub const TIMEOUT: Duration = Duration::from_secs(20);

/// Awaits `future` with a timeout that grows with the machine's load.
pub async fn with_timeout<F: Future>(future: F) -> F::Output {
    let timeout = TIMEOUT.mul_f64(load_per_cpu().clamp(1.0, 10.0));
    tokio::time::timeout(timeout, future)
        .await
        .expect("timed out")
}

/// Returns the one-minute load average per processor.
fn load_per_cpu() -> f64 {
    let load = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let load = load.split(' ').next().and_then(|load| load.parse().ok());
    let processors = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let processors = u32::try_from(processors).unwrap_or(u32::MAX);
    load.unwrap_or(1.0) / f64::from(processors)
}
