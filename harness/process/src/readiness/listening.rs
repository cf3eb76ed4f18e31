//! Checks readiness by opening a TCP connection.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::TcpStream;

use super::condition::Condition;

const RETRY_INTERVAL: Duration = Duration::from_millis(5);
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns a condition that is met when `address` accepts a connection. The connection is closed
/// immediately.
pub fn listening(address: SocketAddr) -> Condition {
    Condition::new(
        format!("it to accept connections at {address}"),
        |observed| async move {
            loop {
                match tokio::time::timeout(ATTEMPT_TIMEOUT, TcpStream::connect(address)).await {
                    Ok(Ok(_)) => return,
                    Ok(Err(error)) => observed.record(error.to_string()),
                    Err(_) => observed.record("no response"),
                }
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        },
    )
}
