//! The harness's own Redis client. It bypasses the proxies, because the harness is not part of the
//! system under test.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use rehearsal_proxy::tap::wire::BufferedSocket;
use tokio::net::TcpStream;

use super::value::{RespValue, Scanner};

/// The timeout for each connect, write and read.
const PATIENCE: Duration = Duration::from_secs(10);

/// The credentials for a server, and the database that the rehearsal uses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RedisAccess {
    pub(crate) user: Option<String>,
    pub(crate) password: Option<String>,
    pub(crate) database: u32,
}

/// A direct connection from the harness to a server.
pub(crate) struct RedisClient {
    side: BufferedSocket,
    scanner: Scanner,
}

/// A failed request to a server.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The server is unreachable or did not reply in time.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The server replied with an error.
    #[error("the server replied with an error: {0}")]
    Refused(String),
}

impl RedisClient {
    pub(crate) async fn open(
        address: SocketAddr,
        access: &RedisAccess,
    ) -> Result<Self, ClientError> {
        let stream = in_time(TcpStream::connect(address)).await?;
        stream.set_nodelay(true)?;
        let mut client = Self {
            side: BufferedSocket::new(stream),
            scanner: Scanner::default(),
        };
        if let Some(password) = &access.password {
            let mut words = vec![&b"AUTH"[..]];
            words.extend(access.user.as_ref().map(String::as_bytes));
            words.push(password.as_bytes());
            client.ask(&words).await?;
        }
        if access.database > 0 {
            let database = access.database.to_string();
            client.ask(&[b"SELECT", database.as_bytes()]).await?;
        }
        Ok(client)
    }

    /// Returns the local port of the connection.
    pub(crate) fn port(&self) -> Option<u16> {
        self.side.stream.local_addr().ok().map(|own| own.port())
    }

    pub(crate) async fn ask(&mut self, words: &[&[u8]]) -> Result<RespValue, ClientError> {
        let request = written(words);
        in_time(self.side.stream.write(&request)).await?;
        let value = in_time(self.answer()).await?;
        match value.error() {
            Some(error) => Err(ClientError::Refused(error)),
            None => Ok(value),
        }
    }

    async fn answer(&mut self) -> io::Result<RespValue> {
        let strange = |error| io::Error::new(io::ErrorKind::InvalidData, error);
        loop {
            if !self.side.buffer.is_empty() {
                let found = self.scanner.frame(&self.side.buffer).map_err(strange)?;
                if let Some(length) = found {
                    let frame: Bytes = self.side.buffer.split_to(length).freeze();
                    return RespValue::read(&frame).map_err(strange);
                }
            }
            if self.side.fill().await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }
}

/// Encodes a command as RESP.
pub(super) fn written(words: &[&[u8]]) -> Vec<u8> {
    let mut request = format!("*{}\r\n", words.len()).into_bytes();
    for word in words {
        request.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
        request.extend_from_slice(word);
        request.extend_from_slice(b"\r\n");
    }
    request
}

async fn in_time<T>(doing: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let late = |_| io::Error::from(io::ErrorKind::TimedOut);
    tokio::time::timeout(PATIENCE, doing).await.map_err(late)?
}
