//! A client that repeats one HTTP request, and a server that repeats one reply.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};

/// Starts a server that gives `reply` to every request.
pub(crate) fn serve(reply: &'static [u8]) -> SocketAddr {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
    let address = listener.local_addr().expect("a bound listener");
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let stream = stream.expect("a connection");
            std::thread::spawn(move || answer(stream, reply));
        }
    });
    address
}

fn answer(mut stream: TcpStream, reply: &[u8]) {
    stream.set_nodelay(true).expect("an open socket");
    while read_message(&mut stream) {
        stream.write_all(reply).expect("the client reads");
    }
}

/// Reads one message; false at the end of the connection.
fn read_message(stream: &mut TcpStream) -> bool {
    let mut read = Vec::with_capacity(4096);
    loop {
        let mut part = [0; 4096];
        match stream.read(&mut part) {
            Ok(0) | Err(_) => return false,
            Ok(length) => read.extend_from_slice(&part[..length]),
        }
        let Some(head) = read.windows(4).position(|end| end == b"\r\n\r\n") else {
            continue;
        };
        let text = String::from_utf8_lossy(&read[..head]).to_ascii_lowercase();
        let length = text
            .lines()
            .find_map(|line| line.strip_prefix("content-length: ")?.parse::<usize>().ok())
            .unwrap_or(0);
        if read.len() >= head + 4 + length {
            return true;
        }
    }
}

/// Opens a connection; each call of what it returns is one round trip.
pub(crate) fn connect(address: SocketAddr, request: &[u8]) -> impl FnMut() + Send {
    let mut stream = TcpStream::connect(address).expect("a listener");
    stream.set_nodelay(true).expect("an open socket");
    move || {
        stream.write_all(request).expect("the server reads");
        assert!(read_message(&mut stream), "the server answers");
    }
}
