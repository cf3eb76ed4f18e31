//! One port that all processes of a run connect to.
//!
//! The listener finds the process that holds the other end of each connection, and hands the socket
//! to that process's own proxy. It reads and forwards nothing itself, so the proxy's gate and drain
//! apply as they do to any other connection.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use rehearsal_process::Pid;
use rehearsal_process::sockets::{self, Holder};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::listener::BACKLOG;
use super::{ListenerControl, Proxy, ProxyContext, ProxyEvent};

/// How long after a process's exit a closed connection may still be one of its own.
const EXIT_GRACE: Duration = Duration::from_secs(1);

/// A loopback port whose connections go to different proxies.
pub struct SharedListener {
    address: SocketAddr,
    router: Arc<Router>,
    accepting: Mutex<JoinSet<()>>,
}

struct Router {
    routes: watch::Sender<Routes>,
    next_id: AtomicU64,
    reject: Box<dyn Fn(TcpStream) -> BoxFuture<'static, ()> + Send + Sync>,
}

#[derive(Clone, Default)]
struct Routes {
    by_id: BTreeMap<u64, Route>,
    last_removed: Option<Instant>,
}

#[derive(Clone)]
struct Route {
    /// `None` until the process has started.
    process: Option<Pid>,
    proxy: ListenerControl,
    context: ProxyContext,
}

/// Sends one process's connections to its proxy, until this value is dropped.
pub struct SharedRoute {
    router: Arc<Router>,
    id: u64,
}

impl SharedListener {
    /// Listens on `127.0.0.1`, and on `::1` if the machine has it. `reject` gets the connections of
    /// processes that have no route.
    ///
    /// # Errors
    /// Fails if the port is in use at either address.
    pub async fn bind(
        port: u16,
        reject: impl Fn(TcpStream) -> BoxFuture<'static, ()> + Send + Sync + 'static,
    ) -> io::Result<Self> {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let mut listeners = vec![TcpListener::bind(address).await?];
        match TcpListener::bind((Ipv6Addr::LOCALHOST, port)).await {
            Ok(listener) => listeners.push(listener),
            // A client that connects to `localhost` could reach the other program.
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => return Err(error),
            Err(_) => {}
        }
        let router = Arc::new(Router {
            routes: watch::Sender::default(),
            next_id: AtomicU64::new(0),
            reject: Box::new(reject),
        });
        let mut accepting = JoinSet::new();
        for listener in listeners {
            socket2::SockRef::from(&listener).listen(BACKLOG.cast_signed())?;
            accepting.spawn(Arc::clone(&router).accept(listener));
        }
        Ok(Self {
            address,
            router,
            accepting: Mutex::new(accepting),
        })
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Adds a route to `proxy`, which was opened with `context`. Call this before the process
    /// starts, and [`SharedRoute::set_process`] afterwards.
    pub fn add_route(&self, proxy: &Proxy, context: ProxyContext) -> SharedRoute {
        let id = self.router.next_id.fetch_add(1, Ordering::Relaxed);
        let route = Route {
            process: None,
            proxy: proxy.control(),
            context,
        };
        self.router.routes.send_modify(|routes| {
            routes.by_id.insert(id, route);
        });
        let router = Arc::clone(&self.router);
        SharedRoute { router, id }
    }

    /// Stops listening, and waits until the port is free.
    pub async fn close(&self) {
        let mut accepting = std::mem::take(
            &mut *self
                .accepting
                .lock()
                .unwrap_or_else(PoisonError::into_inner),
        );
        accepting.shutdown().await;
    }
}

impl Router {
    async fn accept(self: Arc<Self>, listener: TcpListener) {
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                accepted = listener.accept() => if let Ok((client, peer)) = accepted {
                    connections.spawn(Arc::clone(&self).route(client, peer));
                },
                Some(_) = connections.join_next() => {}
            }
        }
    }

    async fn route(self: Arc<Self>, client: TcpStream, peer: SocketAddr) {
        let Ok(local) = client.local_addr() else {
            return;
        };
        let accepted = Instant::now();
        let mut changes = self.routes.subscribe();
        loop {
            let routes = changes.borrow_and_update().by_id.clone();
            let roots: Vec<Pid> = routes.values().filter_map(|route| route.process).collect();
            let interceptors = routes.values().map(|route| &route.context.interceptor);
            let _holds: Vec<_> = interceptors
                .map(|interceptor| interceptor.hold_clock())
                .collect();
            let is_starting = roots.len() < routes.len();
            let holder =
                tokio::task::spawn_blocking(move || sockets::holder((peer, local), &roots));
            match holder.await {
                Ok(Holder::Process(pid)) => {
                    // The latest route wins, because the kernel can reuse a PID.
                    if let Some(route) = routes.values().rfind(|route| route.process == Some(pid)) {
                        route.proxy.hand_over(client);
                    }
                    return;
                }
                // A process can connect before its driver has reported its PID. The sender lives in
                // `self`, so waiting cannot fail.
                Ok(Holder::Other) if is_starting => drop(changes.changed().await),
                Ok(Holder::Other) => return (self.reject)(client).await,
                Ok(Holder::Closed) => return self.report_lost_request(&client, accepted).await,
                Err(_) => return,
            }
        }
    }

    /// Reports data from a client that did not wait for a reply. The data of a killed process is
    /// dropped in any case, so nothing is reported around an exit.
    async fn report_lost_request(&self, client: &TcpStream, accepted: Instant) {
        if !matches!(client.peek(&mut [0]).await, Ok(1)) {
            return;
        }
        let routes = self.routes.borrow().clone();
        let contexts = routes.by_id.values().map(|route| &route.context);
        let has_exited = routes
            .last_removed
            .is_some_and(|at| at + EXIT_GRACE > accepted);
        if has_exited || contexts.clone().any(|context| context.gate.is_closed()) {
            return;
        }
        for context in contexts {
            context
                .interceptor
                .on_event(ProxyEvent::ConnectionError(&format!(
                    "a client sent data to the stable address of `{}` and disconnected before the \
                 harness could identify its process, so the data was not forwarded; make the \
                 client wait for the reply",
                    context.dependency
                )));
        }
    }
}

impl SharedRoute {
    /// Sets the process whose connections take this route. Its descendants take it too.
    pub fn set_process(&self, pid: Pid) {
        self.router.routes.send_modify(|routes| {
            if let Some(route) = routes.by_id.get_mut(&self.id) {
                route.process = Some(pid);
            }
        });
    }
}

impl Drop for SharedRoute {
    fn drop(&mut self) {
        self.router.routes.send_modify(|routes| {
            routes.by_id.remove(&self.id);
            routes.last_removed = Some(Instant::now());
        });
    }
}
