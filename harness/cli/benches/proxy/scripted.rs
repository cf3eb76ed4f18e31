//! A client and a server that repeat a fixed exchange of bytes.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};

/// The bytes that the client and the server exchange.
#[derive(Clone, Copy)]
pub(crate) struct Script {
    /// The bytes that the client sends once, after it connects.
    pub(crate) handshake: &'static [u8],
    pub(crate) handshake_reply: &'static [u8],
    pub(crate) command: &'static [u8],
    /// Builds the reply to the nth command, counting from 1.
    pub(crate) reply: fn(u64) -> Vec<u8>,
}

/// Starts a server that replies to every command.
pub(crate) fn serve(script: Script) -> SocketAddr {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("failed to bind a port");
    let address = listener
        .local_addr()
        .expect("failed to get the local address");
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.expect("failed to accept a connection");
            std::thread::spawn(move || {
                stream.set_nodelay(true).expect("failed to set TCP_NODELAY");
                // When Toxiproxy starts, a test connection is opened and closed without a
                // handshake. Ignore such connections.
                if stream
                    .read_exact(&mut vec![0; script.handshake.len()])
                    .is_err()
                {
                    return;
                }
                stream
                    .write_all(script.handshake_reply)
                    .expect("failed to send the reply");
                let mut command = vec![0; script.command.len()];
                let mut number = 0;
                while stream.read_exact(&mut command).is_ok() {
                    number += 1;
                    stream
                        .write_all(&(script.reply)(number))
                        .expect("failed to send the reply");
                }
            });
        }
    });
    address
}

/// Opens a connection and returns a closure that makes one round trip on it.
pub(crate) fn connect(address: SocketAddr, script: Script) -> impl FnMut() + Send {
    let mut stream = TcpStream::connect(address).expect("failed to connect");
    stream.set_nodelay(true).expect("failed to set TCP_NODELAY");
    stream
        .write_all(script.handshake)
        .expect("failed to send the request");
    stream
        .read_exact(&mut vec![0; script.handshake_reply.len()])
        .expect("failed to read the reply");
    let mut reply = (script.reply)(0);
    move || {
        stream
            .write_all(script.command)
            .expect("failed to send the request");
        stream
            .read_exact(&mut reply)
            .expect("failed to read the reply");
    }
}
