//! A helper process for the driver tests, built into the test executable.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};

use crate::driver_support;

#[test]
#[ignore = "helper process started by other tests"]
fn helper_process() {
    let command = std::env::var("HELPER_COMMAND").unwrap_or_default();
    match command.split_once(' ') {
        Some(("connect", address)) => {
            let mut connection = TcpStream::connect(address).unwrap();
            connection.write_all(b"hello").unwrap();
            let _ = connection.read(&mut [0; 1]);
        }
        Some(("pool", address)) => {
            let _connection = TcpStream::connect(address).unwrap();
            let mut child = std::process::Command::new(std::env::current_exe().unwrap());
            child.args(std::env::args().skip(1));
            child.env("HELPER_COMMAND", format!("connect {address}"));
            for started in [child.spawn(), child.spawn()] {
                started.unwrap().wait().unwrap();
            }
        }
        Some(("serve", address)) => {
            let listener = TcpListener::bind(address).unwrap();
            println!("\nserving");
            for mut client in listener.incoming().flatten() {
                let mut request = Vec::new();
                client.read_to_end(&mut request).unwrap();
                client.write_all(&request).unwrap();
            }
        }
        _ => {}
    }
}

/// Sends `ping` to a helper in `serve` mode and returns its reply.
pub(super) fn ping(address: SocketAddr) -> String {
    let mut connection = TcpStream::connect(address).unwrap();
    connection
        .set_read_timeout(Some(driver_support::TIMEOUT))
        .unwrap();
    connection.write_all(b"ping").unwrap();
    connection.shutdown(std::net::Shutdown::Write).unwrap();
    let mut reply = String::new();
    connection.read_to_string(&mut reply).unwrap();
    reply
}
