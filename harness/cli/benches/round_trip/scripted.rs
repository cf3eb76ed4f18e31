//! A client and a server that repeat a fixed exchange of bytes.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};

/// The bytes that the client and the server exchange.
#[derive(Clone, Copy)]
pub(crate) struct Exchanges {
    /// The bytes that the client sends once, after it connects.
    pub(crate) opening: &'static [u8],
    pub(crate) opened: &'static [u8],
    pub(crate) command: &'static [u8],
    /// Builds the reply to the nth command, counting from 1.
    pub(crate) answer: fn(u64) -> Vec<u8>,
}

/// Starts a server that replies to every command.
pub(crate) fn serve(exchanges: Exchanges) -> SocketAddr {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("failed to bind a port");
    let address = listener.local_addr().expect("failed to get the local address");
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.expect("failed to accept a connection");
            std::thread::spawn(move || {
                stream.set_nodelay(true).expect("failed to set TCP_NODELAY");
                // A readiness probe connects and closes without sending a handshake.
                if stream
                    .read_exact(&mut vec![0; exchanges.opening.len()])
                    .is_err()
                {
                    return;
                }
                stream
                    .write_all(exchanges.opened)
                    .expect("failed to send the reply");
                let mut command = vec![0; exchanges.command.len()];
                let mut number = 0;
                while stream.read_exact(&mut command).is_ok() {
                    number += 1;
                    stream
                        .write_all(&(exchanges.answer)(number))
                        .expect("failed to send the reply");
                }
            });
        }
    });
    address
}

/// Opens a connection and returns a closure that makes one round trip on it.
pub(crate) fn connect(address: SocketAddr, exchanges: Exchanges) -> impl FnMut() + Send {
    let mut stream = TcpStream::connect(address).expect("failed to connect");
    stream.set_nodelay(true).expect("failed to set TCP_NODELAY");
    stream
        .write_all(exchanges.opening)
        .expect("failed to send the request");
    stream
        .read_exact(&mut vec![0; exchanges.opened.len()])
        .expect("failed to read the reply");
    let mut answer = (exchanges.answer)(0);
    move || {
        stream
            .write_all(exchanges.command)
            .expect("failed to send the request");
        stream.read_exact(&mut answer).expect("failed to read the reply");
    }
}
