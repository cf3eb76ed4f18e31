//! The server state and the client connection that a request handler works with.

use std::net::{SocketAddr, TcpStream as ProbeStream};
use std::sync::Arc;

use tokio::net::TcpStream;

use crate::broker::Broker;
use crate::callers::Callers;
use crate::state::ServerConfig;

/// The state shared by all connections.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) broker: Arc<Broker>,
    pub(crate) config: ServerConfig,
    pub(crate) address: SocketAddr,
    pub(crate) callers: Callers,
}

/// A second handle to a connection, used to check whether the client is still connected.
#[derive(Debug)]
pub(crate) struct Probe {
    client: ProbeStream,
    /// The client's port.
    pub(crate) port: u16,
}

pub(crate) fn with_probe(stream: TcpStream) -> std::io::Result<(TcpStream, Probe)> {
    stream.set_nodelay(true)?;
    let port = stream.peer_addr()?.port();
    let stream = stream.into_std()?;
    let client = stream.try_clone()?;
    let probe = Probe { client, port };
    Ok((TcpStream::from_std(stream)?, probe))
}

impl Probe {
    /// Returns `false` once the client has closed or reset the connection, even if Tokio has not
    /// noticed yet.
    pub(crate) fn is_connected(&self) -> bool {
        match self.client.peek(&mut [0]) {
            Ok(read) => read > 0,
            Err(error) => matches!(
                error.kind(),
                std::io::ErrorKind::WouldBlock | std::io::ErrorKind::Interrupted
            ),
        }
    }
}
