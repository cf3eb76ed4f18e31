//! The listener for all proxies. It accepts connections, assigns their IDs, and tracks them until
//! both sides have closed.

use std::future::Future;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use rehearsal_core::ids::{Caller, ConnectionId, DependencyName};
use rehearsal_process::admission;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::control::{ListenerControl, Mode};
use super::drain::drain;
use super::{Gate, Interceptor, ProxyEvent};
use crate::call::{Call, Request};
use crate::tls::{Authority, Received, Remote, Stream, Tls, is_tls_error};

/// The configuration shared by all connections of one proxy.
#[derive(Clone)]
pub struct ProxyContext {
    /// The process or other client that connects to this proxy.
    pub caller: Caller,
    pub dependency: DependencyName,
    /// The dependency's real address.
    pub upstream: SocketAddr,
    /// The IP address at which the caller reaches this machine.
    pub listen_ip: IpAddr,
    pub interceptor: Arc<dyn Interceptor>,
    /// Stops all forwarding when the caller is about to be killed.
    pub gate: Arc<Gate>,
    pub tls: Tls,
}

impl ProxyContext {
    /// Connects to the dependency. The connection is reported to the interceptor even if this
    /// future is dropped. Otherwise the dependency's log would suggest that a client bypassed the
    /// proxy.
    ///
    /// # Errors
    /// Fails if the dependency is unreachable or the TLS handshake fails.
    pub async fn connect(&self) -> io::Result<Stream> {
        let upstream = self.upstream;
        let dependency = self.dependency.clone();
        let interceptor = Arc::clone(&self.interceptor);
        let connecting = tokio::spawn(async move {
            let stream = TcpStream::connect(upstream).await?;
            interceptor.on_event(ProxyEvent::UpstreamConnected(
                &dependency,
                stream.local_addr()?,
            ));
            stream.set_nodelay(true)?;
            io::Result::Ok(stream)
        });
        let mut stream = Stream::from(connecting.await.map_err(io::Error::other)??);
        if self
            .tls
            .remote
            .as_ref()
            .is_some_and(|remote| !remote.is_mysql)
        {
            self.start_tls(&mut stream).await?;
        }
        Ok(stream)
    }

    /// Starts TLS on a connection to the dependency, if that requires TLS. [`Self::connect`] does this
    /// for every protocol except MySQL.
    ///
    /// # Errors
    /// Fails if the handshake fails.
    pub async fn start_tls(&self, stream: &mut Stream) -> io::Result<()> {
        if let Some(remote) = &self.tls.remote {
            let secured = Box::pin(remote.start_tls(stream)).await;
            if let Some(error) = secured.as_ref().err().filter(|error| is_tls_error(error)) {
                let name = &self.dependency;
                let hint = Remote::hint(error);
                let reason = format!("cannot connect to `{name}` over TLS: {error}; {hint}");
                self.interceptor
                    .on_event(ProxyEvent::ConnectionError(&reason));
            }
            secured?;
        }
        Ok(())
    }

    /// See [`Interceptor::hold_traffic`].
    pub fn hold_traffic(&self) -> Option<futures::future::BoxFuture<'static, ()>> {
        self.interceptor
            .hold_traffic(&self.caller, &self.dependency)
    }

    /// Reports that the proxy has refused something that the real server may accept.
    pub fn report_refusal(&self, reason: &dyn std::fmt::Display) {
        let client = self
            .caller
            .incarnation()
            .map_or("a client".to_owned(), |incarnation| {
                format!("`{}`", incarnation.role)
            });
        let name = &self.dependency;
        (self.interceptor).on_event(ProxyEvent::ConnectionError(&format!(
            "the proxy for `{name}` refused {client}: {reason}"
        )));
    }

    /// Reports a call that was refused because it reaches beyond the run's part of an external
    /// server. `hint` says how the system can stay inside that part.
    pub fn report_denied(&self, reason: &str, hint: &str) {
        self.report_refusal(&format_args!(
            "{reason}; on an external server, the system may use only what the run has created; \
             {hint}, or use `provide: embedded`"
        ));
    }

    /// Accepts a client's TLS handshake.
    pub async fn accept(&self, authority: &Authority, client: &mut Stream) -> io::Result<()> {
        let accepted = Box::pin(authority.accept(client)).await;
        let role = self
            .caller
            .incarnation()
            .map_or("client", |incarnation| incarnation.role.as_str());
        let has_trusted = authority.record_handshake(role, accepted.is_ok());
        let Err(error) = &accepted else {
            return accepted;
        };
        // Always report a TLS error. Also report a plain disconnect, because Java and Node close the
        // connection without an alert if they distrust the certificate. A disconnect is harmless if
        // the role has accepted the certificate before, or if the process has exited.
        if is_tls_error(error) || !has_trusted && !self.interceptor.confirm_exit(&self.caller).await
        {
            let name = &self.dependency;
            self.interceptor
                .on_event(ProxyEvent::ConnectionError(&format!(
                    "the TLS handshake between the {role} and the proxy for `{name}` failed: \
                 {error}; configure the {role} to trust the file `${{{name}.ca}}`"
                )));
        }
        accepted
    }
}

/// The context of one accepted connection.
#[derive(Clone)]
pub struct ConnectionContext {
    pub proxy: ProxyContext,
    pub id: ConnectionId,
    /// The address of the proxy's own listener.
    pub listen_address: SocketAddr,
    /// The ports of the client and of the socket that accepted it.
    ports: (u16, u16),
    received: Received,
    /// Cancelled when the proxy closes. The task that serves the connection then behaves as if the
    /// client had disconnected.
    pub closing: CancellationToken,
    /// Cancelled if the connection must end with a reset. In that case, this token is cancelled
    /// before `closing`.
    pub reset: CancellationToken,
    /// Whether the connection has arrived at an address that several dependencies share. It must end after
    /// one request, because the next one may be for another dependency.
    pub is_shared: bool,
}

impl ConnectionContext {
    /// Creates a call with the next ID for a request that arrived on this connection. `unread` is
    /// the number of bytes that the proxy has read beyond the end of the request.
    pub fn new_call(&self, request: Request, unread: usize) -> Arc<Call> {
        let call = self.new_pushed_call(request);
        if let Some(position) = self.received.position(self.ports, unread) {
            self.proxy
                .interceptor
                .on_event(ProxyEvent::Position(call.id, position));
        }
        call
    }

    /// Like [`Self::new_call`], for a call that the dependency has started.
    pub fn new_pushed_call(&self, request: Request) -> Arc<Call> {
        Arc::new(Call {
            id: self.proxy.interceptor.next_call_id(),
            caller: self.proxy.caller.clone(),
            dependency: self.proxy.dependency.clone(),
            connection: self.id,
            request,
        })
    }

    /// Returns whether the proxy logs in for the client, whatever credentials that has. Other users
    /// of this machine must know the password.
    pub async fn accepts_any_login(&self, client: &Stream) -> bool {
        let is_open = self
            .proxy
            .interceptor
            .accepts_any_login(&self.proxy.dependency);
        match client.local_addr() {
            Ok(local) if is_open => admission::is_trusted_peer(client.peer_addr(), local).await,
            _ => false,
        }
    }

    /// Starts TLS if the proxy offers it and the client begins with a handshake. On failure,
    /// returns the reason for closing the connection.
    async fn negotiate_tls(&self, client: &mut Stream) -> Result<(), String> {
        let Some(authority) = &self.proxy.tls.authority else {
            return Ok(());
        };
        let handshake = async {
            if !client.begins_handshake().await {
                return Ok(());
            }
            self.proxy.accept(authority, client).await
        };
        if let Some(result) = self.closing.run_until_cancelled(handshake).await {
            return result.map_err(|error| format!("the TLS handshake failed: {error}"));
        }
        if self.reset.is_cancelled() {
            let _ = client.reset_on_close();
        }
        Err("the proxy was closed".to_owned())
    }
}

/// A listening proxy between one caller and one dependency.
pub struct Proxy {
    address: SocketAddr,
    accepting: CancellationToken,
    closing: CancellationToken,
    connections: TaskTracker,
    control: ListenerControl,
    entrance: Entrance,
    router: Arc<OnceLock<Router>>,
}

/// Gives a proxy a connection that was accepted at a shared address.
#[derive(Clone)]
pub struct Entrance(Arc<dyn Fn(TcpStream) + Send + Sync>);

/// Chooses the proxy for a connection by the head of its HTTP request.
type Router = Arc<dyn Fn(&[u8]) -> Entrance + Send + Sync>;

const BACKLOG: u32 = 4096;

impl Proxy {
    /// Listens on a free port and passes each connection to `handle`. `handle` must not finish
    /// until both the client and the dependency have closed the connection. It must then return the
    /// reason why the connection ended.
    ///
    /// # Errors
    /// Fails if no port is available.
    pub async fn open<H, F>(context: ProxyContext, handle: H) -> io::Result<Self>
    where
        H: Fn(Stream, ConnectionContext) -> F + Send + Sync + 'static,
        F: Future<Output = String> + Send + 'static,
    {
        let listener = TcpListener::bind((context.listen_ip, 0)).await?;
        // Raise Tokio's limit of 128 connections that can wait for `accept`. With that limit, some
        // clients in a larger burst would have to wait a second and retry.
        socket2::SockRef::from(&listener).listen(BACKLOG.cast_signed())?;
        let accept_loop = Arc::new(AcceptLoop {
            context,
            address: listener.local_addr()?,
            handle: Arc::new(handle),
            control: ListenerControl::default(),
            closing: CancellationToken::new(),
            connections: TaskTracker::new(),
        });
        let running = Arc::downgrade(&accept_loop);
        let enter = move |client: TcpStream| match running.upgrade() {
            Some(target) if !target.control.is_refusing() => target.spawn_connection(client, true),
            // It is too late to refuse the connection.
            _ => _ = Stream::from(client).reset_on_close(),
        };
        let proxy = Self {
            address: accept_loop.address,
            accepting: CancellationToken::new(),
            closing: accept_loop.closing.clone(),
            connections: accept_loop.connections.clone(),
            control: accept_loop.control.clone(),
            entrance: Entrance(Arc::new(enter)),
            router: Arc::default(),
        };
        let router = Arc::clone(&proxy.router);
        let accepting = proxy.accepting.clone();
        // The loop is tracked like a connection, so that `drain` cannot return while it may still
        // accept one.
        proxy.connections.spawn(async move {
            tokio::select! {
                biased;
                () = accepting.cancelled() => {}
                () = accept_loop.run(listener, &router) => {}
            }
        });
        Ok(proxy)
    }

    /// Returns the way in for the connections that another proxy passes on.
    pub fn entrance(&self) -> Entrance {
        self.entrance.clone()
    }

    /// Passes each later connection to the proxy that `choose` returns for the head of its HTTP request. Only
    /// the first call has an effect.
    pub fn share(&self, choose: impl Fn(&[u8]) -> Entrance + Send + Sync + 'static) {
        self.router.get_or_init(|| Arc::new(choose));
    }

    /// Returns a handle for refusing or resetting client connections.
    pub fn control(&self) -> ListenerControl {
        self.control.clone()
    }

    /// Returns the address that clients connect to.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Stops accepting connections and waits until the existing ones have ended. Call this after
    /// the client's process has exited.
    pub async fn drain(&self) {
        self.accepting.cancel();
        self.control.stop();
        self.connections.close();
        self.connections.wait().await;
    }

    /// Stops accepting connections and ends the existing ones, as if their clients had closed them.
    /// Waits until the dependency has closed them too.
    pub async fn close(&self) {
        self.closing.cancel();
        self.drain().await;
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.accepting.cancel();
        self.control.stop();
        self.closing.cancel();
    }
}

/// The state of a proxy's accept loop.
struct AcceptLoop<H> {
    context: ProxyContext,
    address: SocketAddr,
    handle: Arc<H>,
    control: ListenerControl,
    closing: CancellationToken,
    connections: TaskTracker,
}

impl<H, F> AcceptLoop<H>
where
    H: Fn(Stream, ConnectionContext) -> F + Send + Sync + 'static,
    F: Future<Output = String> + Send + 'static,
{
    async fn run(&self, mut listener: TcpListener, router: &OnceLock<Router>) {
        loop {
            // The request is polled first, so that a stream of new clients cannot delay an outage.
            tokio::select! {
                biased;
                () = self.control.wait_for_request(Mode::Refusing) => {
                    let Some(reopened) = self.refuse(listener, router).await else { return };
                    listener = reopened;
                }
                // Ignore a client that disconnected before it was accepted.
                accepted = admission::accept(&listener) => if let Ok((client, _)) = accepted {
                    self.admit(client, router);
                },
            }
        }
    }

    /// Refuses connections until asked to accept again. The port stays bound, so that no other
    /// process can take it.
    async fn refuse(
        &self,
        listener: TcpListener,
        router: &OnceLock<Router>,
    ) -> Option<TcpListener> {
        drain(listener.into_std().ok()?, |client| {
            self.admit(client, router);
        })
        .await;
        let bound = loop {
            if let Ok(bound) = bind(self.address) {
                break bound;
            }
            // A child that was just forked holds the old listener until its `exec`, and needs the CPU for that.
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        };
        self.control.confirm(Mode::Refusing);
        self.control.wait_for_request(Mode::Accepting).await;
        let listener = bound.listen(BACKLOG).ok()?;
        self.control.confirm(Mode::Accepting);
        Some(listener)
    }

    fn admit(&self, client: TcpStream, router: &OnceLock<Router>) {
        let Some(choose) = router.get().cloned() else {
            return self.spawn_connection(client, false);
        };
        let closing = self.closing.clone();
        self.connections.spawn(async move {
            if let Some(Some(head)) = closing.run_until_cancelled(peek_head(&client)).await {
                choose(&head).0(client);
            }
        });
    }

    fn spawn_connection(&self, client: TcpStream, is_shared: bool) {
        let _ = client.set_nodelay(true);
        let context = &self.context;
        let id = context
            .interceptor
            .on_connect(&context.caller, &context.dependency);
        // Each connection has its own gate, because a fault can kill a single child of a process.
        let gate = context.gate.child();
        let mut client = Stream::from(client);
        let mut ports = (0, 0);
        if let (Ok(from), Ok(to)) = (client.peer_addr(), client.local_addr()) {
            ports = (from.port(), to.port());
            context.interceptor.on_event(ProxyEvent::Accepted {
                connection: id,
                endpoints: (from, to),
                gate: &gate,
            });
        }
        let connection = ConnectionContext {
            proxy: ProxyContext {
                gate,
                ..context.clone()
            },
            id,
            listen_address: self.address,
            ports,
            received: client.received(),
            closing: self.closing.child_token(),
            reset: CancellationToken::new(),
            is_shared,
        };
        let guard = self
            .control
            .register(id, connection.closing.clone(), connection.reset.clone());
        let interceptor = Arc::clone(&context.interceptor);
        let handle = Arc::clone(&self.handle);
        self.connections.spawn(async move {
            let reason = match connection.negotiate_tls(&mut client).await {
                Ok(()) => handle(client, connection).await,
                Err(reason) => reason,
            };
            drop(guard);
            interceptor.on_event(ProxyEvent::Disconnected(id, &reason));
        });
    }
}

/// Returns the start of a connection without consuming it, or `None` if the client sends nothing. Waits for the
/// end of an HTTP request's head, but not for ever.
async fn peek_head(client: &TcpStream) -> Option<Vec<u8>> {
    const MAX_LEN: usize = 16 << 10;
    const MAX_ATTEMPTS: usize = 1000;
    let mut buffer = vec![0; MAX_LEN];
    let mut length = 0;
    for _ in 0..MAX_ATTEMPTS {
        length = client
            .peek(&mut buffer)
            .await
            .ok()
            .filter(|length| *length > 0)?;
        let end = buffer[..length]
            .windows(4)
            .position(|bytes| bytes == b"\r\n\r\n");
        if end.is_some() || length == MAX_LEN || !buffer[0].is_ascii_uppercase() {
            length = end.unwrap_or(length);
            break;
        }
        // A socket with unread bytes is always ready, so nothing signals that more have arrived.
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    buffer.truncate(length);
    Some(buffer)
}

/// Binds a port without listening on it.
fn bind(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    // The connections that the old listener has accepted still use this port.
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;
    use crate::intercept::Passthrough;

    /// Opens a proxy that sends the byte `a` to each client and then keeps the connection open.
    async fn proxy() -> Proxy {
        let context = ProxyContext {
            caller: Caller::Client,
            dependency: "external".into(),
            upstream: (std::net::Ipv4Addr::LOCALHOST, 1).into(),
            listen_ip: std::net::Ipv4Addr::LOCALHOST.into(),
            interceptor: Arc::new(Passthrough::default()),
            gate: Arc::default(),
            tls: Tls::default(),
        };
        Proxy::open(
            context,
            |client: Stream, connection: ConnectionContext| async move {
                let _ = client.write(b"a").await;
                connection.closing.cancelled().await;
                if connection.reset.is_cancelled() {
                    let _ = client.reset_on_close();
                }
                "done".to_owned()
            },
        )
        .await
        .unwrap()
    }

    #[tokio::test]
    async fn refusing_keeps_existing_connections_and_port() {
        let proxy = proxy().await;
        let mut before = TcpStream::connect(proxy.address()).await.unwrap();
        for _ in 0..20 {
            proxy.control().refuse().await;
            let refused = TcpStream::connect(proxy.address()).await.unwrap_err();
            assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
            proxy.control().accept().await;
            let mut after = TcpStream::connect(proxy.address()).await.unwrap();
            assert_eq!(after.read_u8().await.unwrap(), b'a');
        }
        assert_eq!(before.read_u8().await.unwrap(), b'a');
        proxy.close().await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn switch_to_refusing_never_resets_a_client() {
        let proxy = proxy().await;
        let address = proxy.address();
        for _ in 0..5 {
            let clients: Vec<_> = (0..50)
                .map(|_| {
                    tokio::spawn(async move {
                        let mut client = TcpStream::connect(address).await?;
                        client.read_u8().await
                    })
                })
                .collect();
            proxy.control().refuse().await;
            for client in clients {
                match client.await.unwrap() {
                    Ok(byte) => assert_eq!(byte, b'a'),
                    Err(error) => assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused),
                }
            }
            proxy.control().accept().await;
        }
        proxy.close().await;
    }

    #[tokio::test]
    async fn reset_drops_existing_connections_only() {
        let proxy = proxy().await;
        let mut client = TcpStream::connect(proxy.address()).await.unwrap();
        assert_eq!(client.read_u8().await.unwrap(), b'a');
        proxy.control().reset_connections();
        let reset = client.read_u8().await.unwrap_err();
        assert_eq!(reset.kind(), io::ErrorKind::ConnectionReset);
        let mut after = TcpStream::connect(proxy.address()).await.unwrap();
        assert_eq!(after.read_u8().await.unwrap(), b'a');
        proxy.close().await;
    }
}
