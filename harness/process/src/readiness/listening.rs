//! Checks readiness by opening a TCP connection.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use tokio::net::TcpStream;

use super::condition::Condition;
use super::retry::pause_after;

const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns a condition that is met when `address` accepts a connection. The connection is closed
/// immediately.
pub fn listening(address: SocketAddr) -> Condition {
    Condition::new(
        format!("it to accept connections at {address}"),
        |observed| async move {
            let started = Instant::now();
            loop {
                match tokio::time::timeout(ATTEMPT_TIMEOUT, TcpStream::connect(address)).await {
                    Ok(Ok(_)) => return,
                    Ok(Err(error)) => observed.record(error.to_string()),
                    Err(_) => observed.record("no response"),
                }
                tokio::time::sleep(pause_after(started.elapsed())).await;
            }
        },
    )
}
