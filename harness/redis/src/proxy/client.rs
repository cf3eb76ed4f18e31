//! The harness's own Redis client. It bypasses the proxies, because the harness is not part of the
//! system under test.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use rehearsal_proxy::intercept::socket::BufferedSocket;
use tokio::net::TcpStream;

use super::value::{RespValue, Scanner};

/// The timeout for each connect, write and read.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The credentials for a server, and the database that the rehearsal uses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ConnectionSettings {
    pub(crate) user: Option<String>,
    pub(crate) password: Option<String>,
    pub(crate) database: u32,
}

impl ConnectionSettings {
    /// Returns the command that logs in, if there is a password.
    pub(super) fn auth_command(&self) -> Option<Vec<&[u8]>> {
        let mut args = vec![&b"AUTH"[..]];
        args.extend(self.user.as_ref().map(String::as_bytes));
        args.push(self.password.as_ref()?.as_bytes());
        Some(args)
    }
}

/// A direct connection from the harness to a server.
pub(crate) struct RedisClient {
    socket: BufferedSocket,
    scanner: Scanner,
    database: u32,
}

/// A failed request to a server.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The server is unreachable or did not reply in time.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The server replied with an error.
    #[error("the server replied with an error: {0}")]
    ErrorReply(String),
}

impl RedisClient {
    pub(crate) async fn open(
        address: SocketAddr,
        settings: &ConnectionSettings,
    ) -> Result<Self, ClientError> {
        let mut client = Self::connect(address).await?;
        client.log_in(settings).await?;
        Ok(client)
    }

    pub(super) async fn connect(address: SocketAddr) -> io::Result<Self> {
        let stream = with_timeout(TcpStream::connect(address)).await?;
        stream.set_nodelay(true)?;
        Ok(Self {
            socket: BufferedSocket::new(stream),
            scanner: Scanner::default(),
            database: 0,
        })
    }

    pub(super) async fn log_in(
        &mut self,
        settings: &ConnectionSettings,
    ) -> Result<(), ClientError> {
        if let Some(args) = settings.auth_command() {
            self.query(&args).await?;
        }
        self.select(settings.database).await
    }

    pub(super) async fn select(&mut self, database: u32) -> Result<(), ClientError> {
        if database != self.database {
            self.query(&[b"SELECT", database.to_string().as_bytes()])
                .await?;
            self.database = database;
        }
        Ok(())
    }

    /// Returns the local port of the connection.
    pub(crate) fn port(&self) -> Option<u16> {
        self.socket
            .stream
            .local_addr()
            .ok()
            .map(|address| address.port())
    }

    pub(crate) async fn query(&mut self, args: &[&[u8]]) -> Result<RespValue, ClientError> {
        let request = encode_command(args);
        with_timeout(self.socket.stream.write(&request)).await?;
        let value = with_timeout(self.read_reply()).await?;
        match value.error() {
            Some(error) => Err(ClientError::ErrorReply(error)),
            None => Ok(value),
        }
    }

    async fn read_reply(&mut self) -> io::Result<RespValue> {
        let invalid_data = |error| io::Error::new(io::ErrorKind::InvalidData, error);
        loop {
            if !self.socket.buffer.is_empty() {
                let found = self
                    .scanner
                    .frame(&self.socket.buffer)
                    .map_err(invalid_data)?;
                if let Some(length) = found {
                    let frame: Bytes = self.socket.buffer.split_to(length).freeze();
                    return RespValue::parse(&frame).map_err(invalid_data);
                }
            }
            if self.socket.fill().await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }
}

/// Encodes a command as RESP.
pub(super) fn encode_command(args: &[&[u8]]) -> Vec<u8> {
    let mut request = format!("*{}\r\n", args.len()).into_bytes();
    for arg in args {
        request.extend_from_slice(format!("${}\r\n", arg.len()).as_bytes());
        request.extend_from_slice(arg);
        request.extend_from_slice(b"\r\n");
    }
    request
}

async fn with_timeout<T>(operation: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let timed_out = |_| io::Error::from(io::ErrorKind::TimedOut);
    tokio::time::timeout(TIMEOUT, operation)
        .await
        .map_err(timed_out)?
}
