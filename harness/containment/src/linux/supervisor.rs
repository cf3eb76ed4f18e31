//! Answers the system calls of one process and its descendants.
//!
//! A seccomp filter suspends the calling thread and sends a request to the *listener*. The
//! supervisor either lets the kernel run the call unchanged (`Reply::Continue`), fails it, or makes
//! the call itself on a copy of the process's socket.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::os::fd::AsFd as _;
use std::path::Path;
use std::sync::Arc;
use std::{io, thread};

use nix::errno::Errno;
use nix::libc;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use rehearsal_core::endpoint::Endpoint;
use socket2::Socket;

use super::address::{self, Address, UnixName};
use super::caller::{Buffer, Caller};
use super::datagrams::{Datagrams, Message};
use super::files::{noted_calls, uses};
use super::inspector::Inspector;
use super::listener::{Listener, Reply, Request};
use super::sockets::{self, Access, Sockets};
use super::writes::{Write, WriteCall};
use crate::file_log::{FileLog, FileLogWriter, FileUse};
use crate::hooks::SocketWrite;
use crate::policy::{Route, Transport};
use crate::scope::{Event, Routes};

/// How long the copy of a supplied socket may outlive the original. Nothing reports a `close`.
const RELEASE_INTERVAL_MS: u16 = 50;

pub(super) struct Supervisor {
    shared: Arc<Shared>,
    datagrams: Datagrams,
    inspector: Inspector,
    file_log: Option<FileLogWriter>,
    /// The process of each thread that has used a file.
    processes: HashMap<i32, i32>,
}

/// What the threads that wait for a connection need too.
struct Shared {
    listener: Arc<Listener>,
    routes: Routes,
    sockets: Sockets,
}

/// A connection that the supervisor makes for a process.
struct Redirection {
    target: SocketAddr,
    /// The address to report, if `target` is the observer.
    undeclared: Option<Endpoint>,
}

impl Supervisor {
    pub(super) fn new(
        listener: Listener,
        routes: Routes,
        access: Access,
        inspector: Inspector,
    ) -> Self {
        Self {
            inspector,
            datagrams: Datagrams::new(routes.clone()),
            file_log: routes.table().file_log.clone().map(FileLogWriter::new),
            processes: HashMap::new(),
            shared: Arc::new(Shared {
                listener: Arc::new(listener),
                routes,
                sockets: Sockets::new(access),
            }),
        }
    }

    /// Answers requests until no process has the filter any more.
    pub(super) fn run(mut self) {
        loop {
            let events = self.wait();
            self.datagrams.serve_sink();
            // A process may close a socket and then bind its port again, so this comes first.
            self.shared.sockets.release_finished();
            if events.contains(PollFlags::POLLIN) {
                if let Ok(request) = self.shared.listener.receive() {
                    self.answer(&request);
                }
            } else if events.contains(PollFlags::POLLHUP) {
                return;
            }
        }
    }

    /// Waits until there is something to do, and returns the listener's events.
    fn wait(&self) -> PollFlags {
        let files = std::iter::once(self.shared.listener.as_fd()).chain(self.datagrams.sink());
        let mut files: Vec<_> = files
            .map(|file| PollFd::new(file, PollFlags::POLLIN))
            .collect();
        let timeout = self
            .shared
            .sockets
            .has_copies()
            .then_some(RELEASE_INTERVAL_MS);
        // After a signal there are no events, and the loop waits again.
        let _ = poll(&mut files, PollTimeout::from(timeout));
        files[0].revents().unwrap_or(PollFlags::empty())
    }

    /// Handles one system call. The calls for Go hooks are only observed. A socket
    /// call that the supervisor cannot inspect fails, so that it cannot bypass the routes.
    fn answer(&mut self, request: &Request) {
        if noted_calls().any(|call| call == request.call) {
            let reply = self.answer_file_call(request);
            return self.shared.listener.reply(request, reply);
        }
        if matches!(request.call, libc::SYS_rt_sigaction | libc::SYS_write) {
            self.run_go_hook(request);
            return self.shared.listener.reply(request, Reply::Continue);
        }
        let reply = match self.carry_out(request) {
            Ok(Some(reply)) => reply,
            Ok(None) => return,
            Err(error) => match error.raw_os_error().map(Errno::from_raw) {
                // The process has passed a wrong argument, and the kernel would say the same.
                Some(own @ (Errno::EBADF | Errno::EFAULT | Errno::ENOTSOCK)) => Reply::Fail(own),
                // A kill takes the process's memory and files away.
                _ if !self.shared.listener.is_pending(request) => return,
                Some(Errno::ESRCH) => Reply::Fail(Errno::EPERM),
                _ => {
                    self.shared
                        .routes
                        .report(Event::Inaccessible(error.to_string()));
                    Reply::Fail(Errno::EPERM)
                }
            },
        };
        self.shared.listener.reply(request, reply);
    }

    /// Calls `on_start` for an `rt_sigaction`, or `on_write` for a `write` to a TCP socket. The
    /// result has no meaning, and only allows `?` to skip the hook.
    fn run_go_hook(&self, request: &Request) -> Option<()> {
        let hooks = &self.shared.routes.table().go_hooks;
        if request.call == libc::SYS_rt_sigaction {
            // Without a new action, the call only asks for the old one.
            let on_start = hooks
                .on_start
                .as_ref()
                .filter(|_| request.arguments[1] != 0)?;
            on_start(
                Caller::open(request.thread, &self.inspector)
                    .ok()?
                    .process()
                    .ok()?,
            );
            return Some(());
        }
        let caller = Caller::open(request.thread, &self.inspector).ok()?;
        let socket = Socket::from(caller.borrow(request.descriptor()).ok()?);
        let start = sockets::bytes_written(&socket)?;
        let peer = socket.peer_addr().ok()?.as_socket()?;
        hooks.on_write.as_ref()?(SocketWrite {
            thread: request.thread,
            ports: (address::local_port(&socket).ok()?, peer.port()),
            bytes: start..start.saturating_add(request.arguments[2]),
        });
        Some(())
    }

    fn answer_file_call(&mut self, request: &Request) -> Reply {
        let routes = self.shared.routes.clone();
        let table = routes.table();
        let caller = Caller::open(request.thread, &self.inspector).ok();
        let uses = caller.as_ref().and_then(|own| uses(request, own).ok());
        for (path, usage) in uses.iter().flatten() {
            if *usage == FileUse::Read {
                rehearsal_core::settings::observe_opened(path);
            }
        }
        if let Some(log) = &mut self.file_log {
            match uses {
                Some(uses) => {
                    let process = self.processes.entry(request.thread).or_insert_with(|| {
                        let process = caller.as_ref().and_then(|caller| caller.process().ok());
                        process.unwrap_or(request.thread)
                    });
                    if matches!(request.call, libc::SYS_execve | libc::SYS_execveat) {
                        log.note_exec(*process);
                    }
                    for (path, usage) in uses {
                        log.note(*process, path, usage);
                    }
                }
                None if self.shared.listener.is_pending(request) => {
                    table.file_log.iter().for_each(FileLog::record_gap);
                }
                // A process that was killed in this call has not used the file.
                None => {}
            }
        }
        let Some(caller) = caller else {
            // The kernel still confines the process.
            return Reply::Continue;
        };
        let read = || WriteCall::of(request)?.read(request, &caller, &table.files.as_ref()?.tree());
        read().map_or(Reply::Continue, |write| self.answer_write(&write, request))
    }

    fn answer_write(&self, write: &Write, request: &Request) -> Reply {
        let table = self.shared.routes.table();
        // The thread of the harness that has started the process has its filter too.
        let is_harness = Path::new(&format!("/proc/self/task/{}", request.thread)).exists();
        let Some(files) = table.files.as_ref().filter(|_| !is_harness) else {
            return Reply::Continue;
        };
        write.answer(&table.process, files)
    }

    /// Returns the reply, or `None` if this thread has none to give.
    fn carry_out(&mut self, request: &Request) -> io::Result<Option<Reply>> {
        let is_receive = matches!(request.call, libc::SYS_recvfrom | libc::SYS_recvmsg);
        if is_receive && !self.datagrams.has_diversions() {
            return Ok(Some(Reply::Continue));
        }
        let caller = Caller::open(request.thread, &self.inspector)?;
        let Shared {
            listener, sockets, ..
        } = &*self.shared;
        // If the request is no longer pending, the thread may have died and its ID may have been
        // reused. The memory that was just opened could then be that of another process.
        if !listener.is_pending(request) {
            return Ok(None);
        }
        let reply = match request.call {
            libc::SYS_connect => return self.connect(request, &caller),
            libc::SYS_bind => self.bind(request, &caller)?,
            libc::SYS_listen => self.listen(request, &caller)?,
            libc::SYS_socket => sockets.supply(listener, request, &caller).into(),
            _ if is_receive => match sockets.get(&caller, request.descriptor())? {
                Some(socket) => self.datagrams.receive(&socket, request, &caller)?,
                None => Reply::Continue,
            },
            _ => self.send(request, &caller)?,
        };
        Ok(Some(reply))
    }

    /// Handles `connect`. Returns `None` if a blocking socket is redirected, because a new thread
    /// then makes the connection and sends the reply.
    fn connect(&mut self, request: &Request, caller: &Caller) -> io::Result<Option<Reply>> {
        // The arguments are those of `connect(descriptor, address, length)`.
        let to = match caller.read_address(Buffer::new(request.arguments[1], request.int(2)))? {
            Address::Ip(to) => to,
            Address::Unix(name) => return self.connect_unix(request, caller, &name).map(Some),
            Address::Other => return Ok(Some(Reply::Continue)),
        };
        // This is `None` if the supervisor has no copy of the socket, for example because it has
        // released the copy once the socket was connected.
        let socket = self.shared.sockets.get(caller, request.descriptor())?;
        if let Some(socket) = &socket
            && sockets::transport(socket) == Transport::Datagram
        {
            let reply = self
                .datagrams
                .divert(socket, to, |target| socket.connect(target).map(|()| 0));
            return reply.map(Some);
        }
        let redirection = match self.follow(self.shared.routes.route(Transport::Stream, to)) {
            Ok(redirection) => redirection,
            Err(reply) => {
                if let (Reply::Continue, Some(socket)) = (reply, &socket) {
                    self.shared.sockets.release(socket);
                }
                return Ok(Some(reply));
            }
        };
        let Some(socket) = socket else {
            // hiredis and Ruby call `connect` again to learn whether the first call has finished.
            return Ok(Some(Reply::Fail(Errno::EISCONN)));
        };
        if socket.nonblocking()? {
            return Ok(Some(self.shared.redirect(&socket, redirection)));
        }
        // During an outage this takes minutes, and the process's other threads must go on.
        let shared = Arc::clone(&self.shared);
        let request = *request;
        thread::Builder::new().spawn(move || {
            let reply = shared.redirect(&socket, redirection);
            // From the reply on, the connection must end when the process closes it or dies.
            drop(socket);
            shared.listener.reply(&request, reply);
        })?;
        Ok(None)
    }

    fn connect_unix(
        &self,
        request: &Request,
        caller: &Caller,
        name: &UnixName,
    ) -> io::Result<Reply> {
        let redirection = match self.follow(self.route_to_socket(caller, name)?) {
            Ok(redirection) => redirection,
            Err(reply) => return Ok(reply),
        };
        // The proxies listen on TCP, so a TCP socket has to replace the program's Unix socket.
        let flags = caller.flags(request.descriptor())?;
        let socket = caller.new_socket(self.shared.routes.table().is_isolated)?;
        if socket.connect(&redirection.target.into()).is_err() {
            return Ok(Reply::Fail(Errno::ECONNREFUSED));
        }
        // A Unix socket does not delay small writes, so the program will not ask for this.
        socket.set_tcp_nodelay(true)?;
        // Do this after connecting, so that the program gets a socket that is already connected.
        socket.set_nonblocking(flags & libc::O_NONBLOCK != 0)?;
        self.shared.report_observed(&socket, redirection);
        let replaced = Some(request.descriptor());
        self.shared
            .listener
            .add_file(request, socket.as_fd(), replaced, flags)?;
        Ok(Reply::Return(0))
    }

    fn route_to_socket(&self, caller: &Caller, name: &UnixName) -> io::Result<Route> {
        let routes = &self.shared.routes;
        let socket = caller.find_socket(name, routes.table().is_isolated)?;
        Ok(routes.route_to_socket(&socket.path, socket.exists))
    }

    /// Returns the connection to make for `route`, or else the reply. Reports a refusal.
    fn follow(&self, route: Route) -> Result<Redirection, Reply> {
        let routes = &self.shared.routes;
        let event = match (route, routes.table().observer) {
            (Route::Unchanged, _) => return Err(Reply::Continue),
            (Route::Refused, _) => return Err(Reply::Fail(Errno::ECONNREFUSED)),
            (Route::Missing, _) => return Err(Reply::Fail(Errno::ENOENT)),
            (Route::Redirect(target), _) => {
                return Ok(Redirection {
                    target,
                    undeclared: None,
                });
            }
            (Route::Undeclared(address), Some(target)) => {
                return Ok(Redirection {
                    target,
                    undeclared: Some(address),
                });
            }
            (Route::Undeclared(address), None) => Event::Connect {
                address,
                source_port: None,
            },
            (Route::Ambiguous(first, second), _) => Event::Ambiguous(first, second),
        };
        routes.report(event);
        Err(Reply::Fail(Errno::ECONNREFUSED))
    }

    fn bind(&self, request: &Request, caller: &Caller) -> io::Result<Reply> {
        let Shared {
            routes, sockets, ..
        } = &*self.shared;
        let asked = match caller.read_address(Buffer::new(request.arguments[1], request.int(2)))? {
            Address::Ip(asked) => asked,
            Address::Unix(name) => {
                let socket = caller.find_socket(&name, routes.table().is_isolated)?;
                // If it exists, the call will fail, and the socket stays that of another server.
                if socket.exists {
                    return Ok(Reply::Continue);
                }
                let path = Path::new(&socket.path);
                let files = routes
                    .table()
                    .files
                    .as_ref()
                    .filter(|_| matches!(name, UnixName::Path(_)));
                let write = files.map(|files| Write::of_socket(path, &files.tree()));
                routes.record_socket(socket.path);
                return Ok(
                    write.map_or(Reply::Continue, |write| self.answer_write(&write, request))
                );
            }
            Address::Other => return Ok(Reply::Continue),
        };
        let Some(socket) = sockets.get(caller, request.descriptor())? else {
            return Ok(Reply::Fail(Errno::EINVAL));
        };
        let transport = sockets::transport(&socket);
        let bound = socket.bind(&address::prepare(
            &socket,
            routes.bind_address(transport, asked),
        ));
        if bound.is_ok() {
            routes.record_port(transport, asked, address::local_port(&socket)?);
        }
        Ok(bound.map(|()| 0).into())
    }

    fn listen(&self, request: &Request, caller: &Caller) -> io::Result<Reply> {
        let Shared {
            routes, sockets, ..
        } = &*self.shared;
        let Some(socket) = sockets.get(caller, request.descriptor())? else {
            return Ok(Reply::Continue);
        };
        sockets.release(&socket);
        // Without `bind`, it is `listen` that picks the port.
        let local = socket.local_addr()?.as_socket();
        let Some(unbound) = local.filter(|address| address.port() == 0) else {
            return Ok(Reply::Continue);
        };
        let listening = socket.listen(request.int(1));
        routes.record_port(Transport::Stream, unbound, address::local_port(&socket)?);
        Ok(listening.map(|()| 0).into())
    }

    fn send(&mut self, request: &Request, caller: &Caller) -> io::Result<Reply> {
        let messages = Message::outgoing(request, caller)?;
        for (index, message) in messages.iter().enumerate() {
            match caller.read_address(message.address)? {
                Address::Other => {}
                Address::Unix(name) => match self.route_to_socket(caller, &name)? {
                    Route::Unchanged => {}
                    Route::Undeclared(address) => {
                        self.shared.routes.report(Event::Datagram(address));
                        return Ok(Reply::Fail(Errno::ECONNREFUSED));
                    }
                    _ => return Ok(Reply::Fail(Errno::ENOENT)),
                },
                Address::Ip(to) if index == 0 => return self.send_to(request, caller, message, to),
                // Only the first message of a call can be diverted. Here a later one has an IP
                // address although the first has none, so the call fails.
                Address::Ip(_) => return Ok(Reply::Fail(Errno::EISCONN)),
            }
        }
        Ok(Reply::Continue)
    }

    fn send_to(
        &mut self,
        request: &Request,
        caller: &Caller,
        message: &Message,
        to: SocketAddr,
    ) -> io::Result<Reply> {
        let Some(socket) = self.shared.sockets.get(caller, request.descriptor())? else {
            return Ok(Reply::Fail(Errno::EISCONN));
        };
        if sockets::transport(&socket) == Transport::Stream {
            // TCP ignores the address, because the filter has ruled out Fast Open.
            return Ok(Reply::Continue);
        }
        self.datagrams.divert(&socket, to, |target| {
            message.send(request, caller, &socket, target)
        })
    }
}

impl Shared {
    fn redirect(&self, socket: &Socket, redirection: Redirection) -> Reply {
        let connected = socket.connect(&address::prepare(socket, redirection.target));
        // On loopback, even a call that returns `EINPROGRESS` has usually finished.
        if socket.peer_addr().is_ok() {
            self.sockets.release(socket);
        }
        self.report_observed(socket, redirection);
        connected.map(|()| 0).into()
    }

    fn report_observed(&self, socket: &Socket, redirection: Redirection) {
        if let Some(address) = redirection.undeclared {
            // The observer files each connection's first bytes under this port.
            let source_port = address::local_port(socket).ok();
            self.routes.report(Event::Connect {
                address,
                source_port,
            });
        }
    }
}
