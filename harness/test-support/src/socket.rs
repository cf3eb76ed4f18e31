//! Fake clients and dependencies that use plain TCP sockets.

use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::AsRawFd as _;
use std::time::Duration;

use nix::sys::socket::{Shutdown, shutdown};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// Timeout for a single wait. It only guards against hangs.
const TIMEOUT: Duration = Duration::from_secs(30);

pub async fn with_timeout<F: Future>(future: F) -> F::Output {
    tokio::time::timeout(TIMEOUT, future)
        .await
        .expect("timed out")
}

/// A listening socket through which the test acts as the dependency.
pub struct Dependency {
    listener: TcpListener,
}

impl Dependency {
    pub async fn start() -> Self {
        Self {
            listener: TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap(),
        }
    }

    pub fn address(&self) -> SocketAddr {
        self.listener.local_addr().unwrap()
    }

    pub async fn accept(&self) -> Peer {
        Peer {
            stream: with_timeout(self.listener.accept()).await.unwrap().0,
        }
    }

    /// Refuses new connections. Closing the socket is not enough, because a process that another
    /// test has just forked can hold a copy.
    pub fn stop(self) {
        shutdown(self.listener.as_raw_fd(), Shutdown::Both).unwrap();
    }

    /// Returns whether no new connection is waiting to be accepted.
    pub fn has_no_connection(&self) -> bool {
        futures::FutureExt::now_or_never(self.listener.accept()).is_none()
    }
}

/// One end of a plain connection.
pub struct Peer {
    pub stream: TcpStream,
}

impl Peer {
    pub async fn connect(address: SocketAddr) -> Self {
        let stream = TcpStream::connect(address).await.unwrap();
        stream.set_nodelay(true).unwrap();
        Self { stream }
    }

    pub async fn send(&mut self, bytes: impl AsRef<[u8]>) {
        with_timeout(self.stream.write_all(bytes.as_ref()))
            .await
            .unwrap();
    }

    /// Reads up to and including `end`.
    pub async fn read_until(&mut self, end: &str) -> String {
        let mut read = Vec::new();
        while !read.ends_with(end.as_bytes()) {
            match with_timeout(self.stream.read_u8()).await {
                Ok(byte) => read.push(byte),
                Err(error) => {
                    panic!("{error} after {:?}", String::from_utf8_lossy(&read));
                }
            }
        }
        String::from_utf8(read).unwrap()
    }

    /// Reads an HTTP message that is framed by `content-length`, and returns its head and body.
    pub async fn read_message(&mut self) -> (String, Vec<u8>) {
        let head = self.read_until("\r\n\r\n").await;
        let length = head
            .lines()
            .find_map(|line| {
                line.to_ascii_lowercase()
                    .strip_prefix("content-length: ")?
                    .parse()
                    .ok()
            })
            .unwrap_or(0);
        let mut body = vec![0; length];
        with_timeout(self.stream.read_exact(&mut body))
            .await
            .unwrap();
        (head, body)
    }

    /// Reads until the connection closes.
    pub async fn read_to_end(&mut self) -> std::io::Result<Vec<u8>> {
        let mut rest = Vec::new();
        with_timeout(self.stream.read_to_end(&mut rest)).await?;
        Ok(rest)
    }

    /// Asserts that the connection closes without further data.
    pub async fn assert_closed(&mut self) {
        assert_eq!(self.read_to_end().await.unwrap(), b"");
    }

    pub async fn assert_reset(&mut self) {
        let error = self
            .read_to_end()
            .await
            .expect_err("expected a connection reset");
        assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset);
    }

    /// Returns whether the connection is open and has no data to read.
    pub fn is_silent(&self) -> bool {
        let read = self.stream.try_read(&mut [0; 1]);
        matches!(read, Err(error) if error.kind() == std::io::ErrorKind::WouldBlock)
    }

    pub async fn half_close(&mut self) {
        self.stream.shutdown().await.unwrap();
    }
}
