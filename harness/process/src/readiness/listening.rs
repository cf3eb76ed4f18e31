//! Readiness by a TCP connection.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::TcpStream;

use super::condition::Condition;

const TICK: Duration = Duration::from_millis(5);
const TRY: Duration = Duration::from_secs(2);

/// Returns a condition that is met when the address accepts a connection, which is then closed.
pub fn listening(address: SocketAddr) -> Condition {
    Condition::new(
        format!("it to accept connections at {address}"),
        |seen| async move {
            loop {
                match tokio::time::timeout(TRY, TcpStream::connect(address)).await {
                    Ok(Ok(_)) => return,
                    Ok(Err(error)) => seen.note(error.to_string()),
                    Err(_) => seen.note("no response"),
                }
                tokio::time::sleep(TICK).await;
            }
        },
    )
}
