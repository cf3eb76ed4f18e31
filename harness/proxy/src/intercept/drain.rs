//! Closes a listener without resetting any client.
//!
//! Closing a listener resets the connections that wait for `accept`. After a reset, a client cannot
//! tell whether its request was read. This module therefore blocks new handshakes and accepts all
//! pending connections first.

use std::fs;
use std::io::ErrorKind;
use std::net::{SocketAddr, SocketAddrV4, TcpListener};
use std::time::Duration;

use rehearsal_process::{admission, kernel};
use tokio::net::TcpStream;

/// The time allowed for pending handshakes. On a single machine, a handshake finishes instantly
/// unless the client has exited.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(1);

/// The state code in `/proc/net/tcp` for a connection whose handshake has not finished.
const SYN_RECV: &str = "03";

/// Passes every queued connection to `on_accept`, and then closes the listener.
pub(super) async fn drain(listener: TcpListener, mut on_accept: impl FnMut(TcpStream)) {
    let address = listener.local_addr().ok();
    // Attach a socket filter that drops new handshakes. If this fails, a late client may be reset.
    if kernel::drop_new_handshakes(&listener).is_ok()
        && let Some(SocketAddr::V4(address)) = address
    {
        let handshakes_done = async {
            while any_half_open(address) {
                // Poll, because the kernel sends no event when the last handshake finishes.
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        let _ = tokio::time::timeout(HANDSHAKE_TIMEOUT, handshakes_done).await;
    }
    loop {
        let (client, peer) = match listener.accept() {
            Ok(accepted) => accepted,
            // This client is gone, but others may be queued behind it.
            Err(error)
                if matches!(
                    error.kind(),
                    ErrorKind::ConnectionAborted | ErrorKind::Interrupted
                ) =>
            {
                continue;
            }
            Err(_) => return,
        };
        // Remove the filter, which the accepted socket may have inherited from the listener.
        let _ = kernel::detach_filter(&client);
        if client.set_nonblocking(true).is_ok()
            && let Ok(client) = TcpStream::from_std(client)
            && admission::admits(&client, peer)
        {
            on_accept(client);
        }
    }
}

/// Returns whether any connection to `address` has not finished its handshake, according to
/// `/proc/self/net/tcp`.
fn any_half_open(address: SocketAddrV4) -> bool {
    fs::read_to_string("/proc/self/net/tcp").is_ok_and(|table| lists_half_open(&table, address))
}

fn lists_half_open(table: &str, address: SocketAddrV4) -> bool {
    // The kernel prints the address as a native-endian integer.
    let number = u32::from_ne_bytes(address.ip().octets());
    let local = format!("{number:08X}:{:04X}", address.port());
    table.lines().any(|line| {
        // The columns are the row number, the local address, the remote address and the state.
        let mut fields = line.split_ascii_whitespace().skip(1);
        fields.next() == Some(local.as_str()) && fields.nth(1) == Some(SYN_RECV)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_half_open_connections_in_proc_table() {
        let table = "  sl  local_address rem_address   st tx_queue rx_queue\n   \
            0: 0100007F:1F90 00000000:0000 0A 00000000:00000000\n   \
            1: 0100007F:1F91 0100007F:A1B2 03 00000000:00000000\n   \
            2: 0100007F:1F90 0100007F:A1B3 01 00000000:00000000\n";
        let address = |port| SocketAddrV4::new([127, 0, 0, 1].into(), port);
        assert!(lists_half_open(table, address(0x1F91)));
        assert!(!lists_half_open(table, address(0x1F90)));
        assert!(!lists_half_open(table, address(0xA1B2)));
    }
}
