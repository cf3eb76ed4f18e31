//! The listener that all proxies share. It accepts connections, assigns their IDs, and tracks them
//! until both sides have closed.

use std::future::Future;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use rehearsal_core::ids::{Author, ConnectionId, DependencyName};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::drain::drain;
use super::line::Line;
use super::{Director, Gate};
use crate::tls::{Authority, Remote, Stream, Tls, is_refusal};

/// The configuration shared by all connections of one proxy.
#[derive(Clone)]
pub struct TapContext {
    /// The caller that connects to this proxy.
    pub author: Author,
    pub dependency: DependencyName,
    /// The dependency's real address.
    pub upstream: SocketAddr,
    /// The IP address at which the caller reaches this machine.
    pub near_side: IpAddr,
    pub director: Arc<dyn Director>,
    /// The gate of the caller's incarnation.
    pub gate: Arc<Gate>,
    pub tls: Tls,
}

impl TapContext {
    /// Connects to the dependency. The connection is reported to the interceptor even if this
    /// future is dropped, because the dependency may already have logged it.
    ///
    /// # Errors
    /// Fails if the dependency is unreachable or the TLS handshake fails.
    pub async fn connect(&self) -> io::Result<Stream> {
        let (upstream, dependency) = (self.upstream, self.dependency.clone());
        let director = Arc::clone(&self.director);
        let connecting = tokio::spawn(async move {
            let stream = TcpStream::connect(upstream).await?;
            director.reached(&dependency, stream.local_addr()?);
            stream.set_nodelay(true)?;
            io::Result::Ok(stream)
        });
        let mut stream = Stream::from(connecting.await.map_err(io::Error::other)??);
        if let Some(remote) = &self.tls.remote {
            let secured = Box::pin(remote.secure(&mut stream)).await;
            if let Some(error) = secured.as_ref().err().filter(|error| is_refusal(error)) {
                let (name, mending) = (&self.dependency, Remote::mending(error));
                let reason = format!("cannot connect to `{name}` over TLS: {error}; {mending}");
                self.director.tls_failed(&reason);
            }
            secured?;
        }
        Ok(stream)
    }

    /// Performs the server side of a client's TLS handshake.
    pub async fn accept(&self, authority: &Authority, client: &mut Stream) -> io::Result<()> {
        let accepted = Box::pin(authority.accept(client)).await;
        if let Some(error) = accepted.as_ref().err().filter(|error| is_refusal(error)) {
            let who = self
                .author
                .incarnation()
                .map_or("client", |it| it.role.as_str());
            let name = &self.dependency;
            self.director.tls_failed(&format!(
                "the TLS handshake between the {who} and the proxy for `{name}` failed: \
                 {error}; configure the {who} to trust the file `${{{name}.ca}}`"
            ));
        }
        accepted
    }
}

/// The context of one accepted connection.
#[derive(Clone)]
pub struct ConnectionContext {
    pub tap: TapContext,
    pub id: ConnectionId,
    /// Cancelled when the proxy closes. The handler then acts as if the client had disconnected.
    pub closing: CancellationToken,
    /// Cancelled before `closing` if the connection must end with a reset.
    pub cut: CancellationToken,
}

impl ConnectionContext {
    /// Starts TLS if the proxy offers it and the client opens with a handshake. The error is the
    /// reason that the connection ends.
    async fn greet(&self, client: &mut Stream) -> Result<(), String> {
        let Some(authority) = &self.tap.tls.authority else {
            return Ok(());
        };
        let greeting = async {
            if !client.begins_handshake().await {
                return Ok(());
            }
            self.tap.accept(authority, client).await
        };
        if let Some(greeted) = self.closing.run_until_cancelled(greeting).await {
            return greeted.map_err(|error| format!("the TLS handshake failed: {error}"));
        }
        if self.cut.is_cancelled() {
            let _ = client.set_zero_linger();
        }
        Err("the proxy was closed".to_owned())
    }
}

/// A listening proxy between one caller and one dependency.
pub struct Tap {
    address: SocketAddr,
    accepting: CancellationToken,
    closing: CancellationToken,
    connections: TaskTracker,
    line: Line,
}

const BACKLOG: u32 = 4096;

impl Tap {
    /// Listens on a free port and passes each connection to `handle`. The handler must not return
    /// until both sides of the connection have closed. It returns the reason that the connection
    /// ended.
    ///
    /// # Errors
    /// Fails if no port is available.
    pub async fn open<H, F>(context: TapContext, handle: H) -> io::Result<Self>
    where
        H: Fn(Stream, ConnectionContext) -> F + Send + Sync + 'static,
        F: Future<Output = String> + Send + 'static,
    {
        let listener = TcpListener::bind((context.near_side, 0)).await?;
        // Tokio's default backlog is 128. In a larger burst, clients would wait a second to retry.
        socket2::SockRef::from(&listener).listen(BACKLOG.cast_signed())?;
        let tap = Self {
            address: listener.local_addr()?,
            accepting: CancellationToken::new(),
            closing: CancellationToken::new(),
            connections: TaskTracker::new(),
            line: Line::default(),
        };
        let serving = Serving {
            context,
            handle: Arc::new(handle),
            line: tap.line.clone(),
            closing: tap.closing.clone(),
            connections: tap.connections.clone(),
        };
        let accepting = tap.accepting.clone();
        let address = tap.address;
        tap.connections.spawn(async move {
            tokio::select! {
                biased;
                () = accepting.cancelled() => {}
                () = serving.run(listener, address) => {}
            }
        });
        Ok(tap)
    }

    /// Returns a handle for refusing or resetting client connections.
    pub fn line(&self) -> Line {
        self.line.clone()
    }

    /// Returns the address that clients connect to.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Stops accepting and waits until every connection has ended on both sides. Call this after
    /// the caller has exited.
    pub async fn drain(&self) {
        self.accepting.cancel();
        self.line.end();
        self.connections.close();
        self.connections.wait().await;
    }

    /// Stops accepting, ends every connection as if its client had closed it, and waits until all
    /// have ended on both sides.
    pub async fn close(&self) {
        self.closing.cancel();
        self.drain().await;
    }
}

impl Drop for Tap {
    fn drop(&mut self) {
        self.accepting.cancel();
        self.line.end();
        self.closing.cancel();
    }
}

/// The state of a proxy's accept loop.
struct Serving<H> {
    context: TapContext,
    handle: Arc<H>,
    line: Line,
    closing: CancellationToken,
    connections: TaskTracker,
}

impl<H, F> Serving<H>
where
    H: Fn(Stream, ConnectionContext) -> F + Send + Sync + 'static,
    F: Future<Output = String> + Send + 'static,
{
    async fn run(self, mut listener: TcpListener, address: SocketAddr) {
        loop {
            tokio::select! {
                biased;
                () = self.line.wanted(true) => {
                    let Some(again) = self.refuse(listener, address).await else { return };
                    listener = again;
                }
                // Ignore a client that disconnected before it was accepted.
                accepted = listener.accept() => if let Ok((client, _)) = accepted {
                    self.take(client);
                }
            }
        }
    }

    /// Refuses connections until asked to accept again. The port stays bound, so that no other
    /// process can take it.
    async fn refuse(&self, listener: TcpListener, address: SocketAddr) -> Option<TcpListener> {
        drain(listener.into_std().ok()?, |client| self.take(client)).await;
        let bound = loop {
            if let Ok(bound) = bind(address) {
                break bound;
            }
            tokio::task::yield_now().await;
        };
        self.line.is(true);
        self.line.wanted(false).await;
        let listener = bound.listen(BACKLOG).ok()?;
        self.line.is(false);
        Some(listener)
    }

    fn take(&self, client: TcpStream) {
        let _ = client.set_nodelay(true);
        let context = &self.context;
        let id = context
            .director
            .connected(&context.author, &context.dependency);
        let gate = context.gate.part();
        if let (Ok(from), Ok(to)) = (client.peer_addr(), client.local_addr()) {
            context.director.accepted(id, (from, to), &gate);
        }
        let connection = ConnectionContext {
            tap: TapContext {
                gate,
                ..context.clone()
            },
            id,
            closing: self.closing.child_token(),
            cut: CancellationToken::new(),
        };
        let on_line = self
            .line
            .join(id, connection.closing.clone(), connection.cut.clone());
        let director = Arc::clone(&context.director);
        let handle = Arc::clone(&self.handle);
        self.connections.spawn(async move {
            let mut client = Stream::from(client);
            let reason = match connection.greet(&mut client).await {
                Ok(()) => handle(client, connection).await,
                Err(reason) => reason,
            };
            drop(on_line);
            director.disconnected(id, &reason);
        });
    }
}

/// Binds a port without listening on it.
fn bind(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;
    use crate::tap::Unwatched;

    /// Opens a proxy that sends `a` on each connection and keeps it open.
    async fn tap() -> Tap {
        let context = TapContext {
            author: Author::Client,
            dependency: "external".into(),
            upstream: (std::net::Ipv4Addr::LOCALHOST, 1).into(),
            near_side: std::net::Ipv4Addr::LOCALHOST.into(),
            director: Arc::new(Unwatched::default()),
            gate: Arc::default(),
            tls: Tls::default(),
        };
        Tap::open(
            context,
            |client: Stream, connection: ConnectionContext| async move {
                let _ = client.write(b"a").await;
                connection.closing.cancelled().await;
                if connection.cut.is_cancelled() {
                    let _ = client.set_zero_linger();
                }
                "done".to_owned()
            },
        )
        .await
        .unwrap()
    }

    #[tokio::test]
    async fn a_refused_line_refuses_keeps_what_there_is_and_accepts_again_at_the_same_port() {
        let tap = tap().await;
        let mut before = TcpStream::connect(tap.address()).await.unwrap();
        for _ in 0..20 {
            tap.line().refuse().await;
            let refused = TcpStream::connect(tap.address()).await.unwrap_err();
            assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
            tap.line().accept().await;
            let mut after = TcpStream::connect(tap.address()).await.unwrap();
            assert_eq!(after.read_u8().await.unwrap(), b'a');
        }
        assert_eq!(before.read_u8().await.unwrap(), b'a');
        tap.close().await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn whoever_connects_while_refusing_begins_is_served_or_refused_and_never_reset() {
        let tap = tap().await;
        let address = tap.address();
        for _ in 0..5 {
            let clients: Vec<_> = (0..50)
                .map(|_| {
                    tokio::spawn(async move {
                        let mut client = TcpStream::connect(address).await?;
                        client.read_u8().await
                    })
                })
                .collect();
            tap.line().refuse().await;
            for client in clients {
                match client.await.unwrap() {
                    Ok(byte) => assert_eq!(byte, b'a'),
                    Err(error) => assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused),
                }
            }
            tap.line().accept().await;
        }
        tap.close().await;
    }

    #[tokio::test]
    async fn a_cut_resets_connections_and_lets_new_ones_in() {
        let tap = tap().await;
        let mut client = TcpStream::connect(tap.address()).await.unwrap();
        assert_eq!(client.read_u8().await.unwrap(), b'a');
        tap.line().cut();
        let reset = client.read_u8().await.unwrap_err();
        assert_eq!(reset.kind(), io::ErrorKind::ConnectionReset);
        let mut after = TcpStream::connect(tap.address()).await.unwrap();
        assert_eq!(after.read_u8().await.unwrap(), b'a');
        tap.close().await;
    }
}
