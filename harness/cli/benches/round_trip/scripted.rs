//! A client and a server that say the same bytes again and again.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};

/// What client and server say.
#[derive(Clone, Copy)]
pub(crate) struct Exchanges {
    /// Once, with its answer.
    pub(crate) opening: &'static [u8],
    pub(crate) opened: &'static [u8],
    pub(crate) command: &'static [u8],
    /// The answer to the command of this number, from 1.
    pub(crate) answer: fn(u64) -> Vec<u8>,
}

/// A server that answers every command.
pub(crate) fn serve(exchanges: Exchanges) -> SocketAddr {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
    let address = listener.local_addr().expect("a bound listener");
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.expect("a connection");
            std::thread::spawn(move || {
                stream.set_nodelay(true).expect("an open socket");
                // Whoever only looks whether a proxy listens says nothing.
                if stream
                    .read_exact(&mut vec![0; exchanges.opening.len()])
                    .is_err()
                {
                    return;
                }
                stream
                    .write_all(exchanges.opened)
                    .expect("the client reads");
                let mut command = vec![0; exchanges.command.len()];
                let mut number = 0;
                while stream.read_exact(&mut command).is_ok() {
                    number += 1;
                    stream
                        .write_all(&(exchanges.answer)(number))
                        .expect("the client reads");
                }
            });
        }
    });
    address
}

/// Opens a connection; each call of what it returns is one round trip.
pub(crate) fn connect(address: SocketAddr, exchanges: Exchanges) -> impl FnMut() + Send {
    let mut stream = TcpStream::connect(address).expect("a listener");
    stream.set_nodelay(true).expect("an open socket");
    stream
        .write_all(exchanges.opening)
        .expect("the server reads");
    stream
        .read_exact(&mut vec![0; exchanges.opened.len()])
        .expect("an answer");
    let mut answer = (exchanges.answer)(0);
    move || {
        stream
            .write_all(exchanges.command)
            .expect("the server reads");
        stream.read_exact(&mut answer).expect("an answer");
    }
}
