//! This test executable in the part of a process.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};

use crate::driver_support;

#[test]
#[ignore = "the part of a process; other tests execute it"]
fn role_process() {
    let part = std::env::var("PART").unwrap_or_default();
    match part.split_once(' ') {
        Some(("connect", address)) => {
            let mut connection = TcpStream::connect(address).unwrap();
            connection.write_all(b"hello").unwrap();
            let _ = connection.read(&mut [0; 1]);
        }
        Some(("pool", address)) => {
            let _own = TcpStream::connect(address).unwrap();
            let mut child = std::process::Command::new(std::env::current_exe().unwrap());
            child.args(std::env::args().skip(1));
            child.env("PART", format!("connect {address}"));
            for started in [child.spawn(), child.spawn()] {
                started.unwrap().wait().unwrap();
            }
        }
        Some(("serve", address)) => {
            let listener = TcpListener::bind(address).unwrap();
            println!("\nserving");
            for mut client in listener.incoming().flatten() {
                let mut said = Vec::new();
                client.read_to_end(&mut said).unwrap();
                client.write_all(&said).unwrap();
            }
        }
        _ => {}
    }
}

/// What a process that serves says back.
pub(super) fn ask(address: SocketAddr) -> String {
    let mut connection = TcpStream::connect(address).unwrap();
    connection
        .set_read_timeout(Some(driver_support::LIMIT))
        .unwrap();
    connection.write_all(b"who is there").unwrap();
    connection.shutdown(std::net::Shutdown::Write).unwrap();
    let mut answer = String::new();
    connection.read_to_string(&mut answer).unwrap();
    answer
}
