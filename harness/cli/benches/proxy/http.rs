//! An HTTP client that repeats one request, and a server that repeats one reply.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};

/// Starts a server that responds to every request with `reply`.
pub(crate) fn serve(reply: &'static [u8]) -> SocketAddr {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("failed to bind a port");
    let address = listener
        .local_addr()
        .expect("failed to get the local address");
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let stream = stream.expect("failed to accept a connection");
            std::thread::spawn(move || handle_connection(stream, reply));
        }
    });
    address
}

fn handle_connection(mut stream: TcpStream, reply: &[u8]) {
    stream.set_nodelay(true).expect("failed to set TCP_NODELAY");
    while read_message(&mut stream) {
        stream.write_all(reply).expect("failed to send the reply");
    }
}

/// Reads one HTTP message. Returns `false` if the connection is closed.
fn read_message(stream: &mut TcpStream) -> bool {
    let mut buffer = Vec::with_capacity(4096);
    loop {
        let mut chunk = [0; 4096];
        match stream.read(&mut chunk) {
            Ok(0) | Err(_) => return false,
            Ok(length) => buffer.extend_from_slice(&chunk[..length]),
        }
        let Some(head) = buffer.windows(4).position(|end| end == b"\r\n\r\n") else {
            continue;
        };
        let text = String::from_utf8_lossy(&buffer[..head]).to_ascii_lowercase();
        let length = text
            .lines()
            .find_map(|line| line.strip_prefix("content-length: ")?.parse::<usize>().ok())
            .unwrap_or(0);
        if buffer.len() >= head + 4 + length {
            return true;
        }
    }
}

/// Opens a connection and returns a closure that makes one round trip on it.
pub(crate) fn connect(address: SocketAddr, request: &[u8]) -> impl FnMut() + Send {
    let mut stream = TcpStream::connect(address).expect("failed to connect");
    stream.set_nodelay(true).expect("failed to set TCP_NODELAY");
    move || {
        stream
            .write_all(request)
            .expect("failed to send the request");
        assert!(read_message(&mut stream), "the server did not respond");
    }
}
