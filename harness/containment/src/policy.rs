//! Decides where an address leads. The first row that applies wins:
//!
//! | Address | Leads to |
//! |---|---|
//! | A fixed port that the process has bound | The private port that replaced it |
//! | A host and port in its [`Table`] | That entry's [`Target`] |
//! | A port or Unix socket of the rehearsal | Itself |
//! | A host in the table, without a port | That entry's target |
//! | Any other | Nowhere, and it is reported |
//!
//! A *fixed port* is one that the program has chosen itself, such as 8080. This module also decides
//! which address a process really binds, and which name a DNS query stands for.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use rehearsal_core::endpoint::Endpoint;

use crate::file_log::FileLog;
use crate::files::Confinement;
use crate::hooks::GoHooks;
use crate::machine::Machine;
use crate::names::Names;

const LOCALHOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
/// Where a server's second socket listens if its first one has taken [`LOCALHOST`].
const SPARE_LOCALHOST: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 127, 0, 1));

/// Parts of the paths of the sockets through which libc writes logs and looks up users.
const SYSTEM_SOCKETS: [&str; 7] = [
    "/dev/log",
    "/run/systemd/journal/",
    "/run/systemd/userdb/",
    "/lib/sss/pipes/",
    "/run/nslcd/",
    "/winbindd/",
    "/run/uuidd/",
];
/// Parts of the paths of the sockets that libraries try on their own, and can do without. The first
/// three would look up real addresses. If they are missing, libc sends a DNS query.
const OPTIONAL_SOCKETS: [&str; 6] = [
    "/run/nscd/",
    "/run/systemd/resolve/",
    "/run/avahi-daemon/",
    "/run/dbus/",
    "/.X11-unix/",
    "/.heim_org.h5l.kcm-socket",
];
/// Parts of the file names of database sockets. Such a socket is reported even if this machine does
/// not have it, so that `init` finds the dependency. No word here lets a connection through.
const DATABASE_SOCKETS: [&str; 7] = [
    ".s.PGSQL.",
    "redis",
    "valkey",
    "mysql",
    "maria",
    "mongodb",
    "memcached",
];

/// What the harness has set up for one process and its descendants.
#[derive(Clone, Debug)]
pub struct Table {
    /// The name of the process in reports.
    pub process: String,
    /// The declared addresses. If one appears twice, its first entry counts.
    pub entries: Vec<(Endpoint, Target)>,
    /// The IP address at which the process reaches the harness.
    pub harness: IpAddr,
    /// The ports that the harness has opened there.
    pub harness_ports: Vec<u16>,
    /// The port of 127.0.0.1 at which the harness expects a host process to listen.
    pub listen_port: Option<u16>,
    /// The port that the process asks for in place of `listen_port`.
    pub fixed_port: Option<u16>,
    /// Whether `fixed_port` is not known yet, and the first port that the process asks for stands in.
    pub adopts_port: bool,
    /// Whether the process has a network and a file system of its own, as in a container.
    pub is_isolated: bool,
    /// Where the connections to undeclared addresses go. Without it, they are refused.
    pub observer: Option<SocketAddr>,
    /// Where to note the files that a host process uses. That slows each `open` and `stat` down.
    pub file_log: Option<FileLog>,
    /// Where a host process may write. The supervisor records its writes there.
    pub files: Option<Arc<Confinement>>,
    pub go_hooks: GoHooks,
}

impl Table {
    /// Returns the table of a host process that may reach only its own rehearsal.
    pub fn new(process: &str) -> Self {
        Self {
            process: process.to_owned(),
            entries: Vec::new(),
            harness: LOCALHOST,
            harness_ports: Vec::new(),
            listen_port: None,
            fixed_port: None,
            adopts_port: false,
            is_isolated: false,
            observer: None,
            file_log: None,
            files: None,
            go_hooks: GoHooks::default(),
        }
    }
}

/// Where a declared address leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// A TCP port of the harness.
    Proxy(SocketAddr),
    /// The real server. A host name comes with its real address.
    Server(Option<IpAddr>),
    /// Nowhere, and that is not reported.
    Refused,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Transport {
    Stream,
    Datagram,
}

/// What happens to a connection or a datagram.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    Unchanged,
    Redirect(SocketAddr),
    /// It is refused without a report.
    Refused,
    /// The Unix socket appears not to exist.
    Missing,
    Undeclared(Endpoint),
    /// Two declared names have the same address in hosts(5).
    Ambiguous(Endpoint, Endpoint),
}

/// What belongs to a rehearsal.
#[derive(Debug, Default)]
pub(crate) struct Owned {
    pub(crate) names: Names,
    /// The TCP ports that the harness has opened or reserved.
    pub(crate) harness_ports: BTreeSet<u16>,
    /// The ports that processes have bound on this machine.
    pub(crate) host_ports: BTreeSet<(Transport, u16)>,
    /// The ports that processes have bound in networks of their own. A real server can have the same
    /// number on this machine.
    pub(crate) isolated_ports: BTreeSet<(Transport, u16)>,
    /// The IP addresses of the containers.
    pub(crate) containers: BTreeSet<IpAddr>,
    /// The paths of the Unix sockets that host processes have created.
    pub(crate) sockets: BTreeSet<String>,
}

/// What one process has bound.
#[derive(Debug, Default)]
pub(crate) struct Bound {
    /// The actual port for each fixed TCP port.
    pub(crate) ports: BTreeMap<u16, u16>,
    /// The IP address with which it first asked for [`Table::listen_port`].
    pub(crate) listen_ip: Option<IpAddr>,
    /// The paths of the Unix sockets that it has created in its container.
    pub(crate) sockets: BTreeSet<String>,
}

/// Everything that a decision about one process depends on.
pub(crate) struct Policy<'a> {
    pub(crate) machine: &'a Machine,
    pub(crate) table: &'a Table,
    pub(crate) owned: &'a Owned,
    pub(crate) bound: &'a Bound,
}

impl Policy<'_> {
    /// Returns the route to an address, which must not be an IPv4-mapped one.
    pub(crate) fn route(&self, transport: Transport, to: SocketAddr) -> Route {
        self.route_to_fixed_port(transport, to)
            .or_else(|| self.declared_route(transport, to, Some(to.port())))
            .or_else(|| self.route_to_own_port(transport, to))
            .or_else(|| self.declared_route(transport, to, None))
            .unwrap_or_else(|| Route::Undeclared(self.describe(to)))
    }

    fn route_to_fixed_port(&self, transport: Transport, to: SocketAddr) -> Option<Route> {
        if transport != Transport::Stream || !self.is_local(to.ip()) {
            return None;
        }
        let port = *self.bound.ports.get(&to.port())?;
        let is_listen_port = self.table.listen_port == Some(port);
        let ip = if is_listen_port { LOCALHOST } else { to.ip() };
        Some(Route::Redirect(SocketAddr::new(ip, port)))
    }

    /// Returns the route of the table entry for the host of `to` and exactly this `port`. With
    /// `None`, only the entries without a port match. Datagrams skip the proxies, which use TCP.
    fn declared_route(
        &self,
        transport: Transport,
        to: SocketAddr,
        port: Option<u16>,
    ) -> Option<Route> {
        let mut matches = self.table.entries.iter().filter(|(endpoint, target)| {
            let is_usable = transport == Transport::Stream || !matches!(target, Target::Proxy(_));
            is_usable && endpoint.port == port && self.refers_to(&endpoint.host, to.ip())
        });
        let (endpoint, target) = matches.next()?;
        if let Some((rival, _)) = matches.find(|(other, goal)| other != endpoint && goal != target)
        {
            return Some(Route::Ambiguous(endpoint.clone(), rival.clone()));
        }
        Some(match *target {
            Target::Proxy(proxy) => Route::Redirect(proxy),
            Target::Server(Some(ip)) => Route::Redirect(SocketAddr::new(ip, to.port())),
            Target::Server(None) => Route::Unchanged,
            Target::Refused => Route::Refused,
        })
    }

    /// Returns the route to a port that the harness or a process of this rehearsal has opened.
    fn route_to_own_port(&self, transport: Transport, to: SocketAddr) -> Option<Route> {
        let ip = to.ip();
        // The address of a host name is a loopback address too, but it stands for that host.
        if self.owned.names.of(ip).is_some() {
            return None;
        }
        if transport == Transport::Stream && self.owned.harness_ports.contains(&to.port()) {
            if ip == self.table.harness {
                return Some(Route::Unchanged);
            }
            // `localhost` may resolve to ::1, where the harness does not listen.
            if self.is_local(ip) && !self.table.is_isolated {
                return Some(Route::Redirect(SocketAddr::new(LOCALHOST, to.port())));
            }
        }
        let port = (transport, to.port());
        let is_own = if self.table.is_isolated {
            let is_inside =
                ip.is_loopback() || self.is_local(ip) || self.owned.containers.contains(&ip);
            is_inside && self.owned.isolated_ports.contains(&port)
        } else {
            (ip.is_loopback() || self.is_local(ip)) && self.owned.host_ports.contains(&port)
        };
        is_own.then_some(Route::Unchanged)
    }

    /// Returns the route to the Unix socket at an absolute `path`.
    pub(crate) fn route_to_socket(&self, path: &str, exists: bool) -> Route {
        if self.owned.sockets.contains(path) || self.bound.sockets.contains(path) {
            return Route::Unchanged;
        }
        let socket = Endpoint {
            host: path.to_owned(),
            port: None,
        };
        let mut entries = self.table.entries.iter();
        let declared = entries.find(|(entry, _)| entry.is_socket() && entry.covers(&socket));
        let name = path.rsplit('/').next().unwrap_or(path);
        match declared {
            Some((_, Target::Proxy(proxy))) => Route::Redirect(*proxy),
            Some((_, Target::Server(_))) => Route::Unchanged,
            Some((_, Target::Refused)) => Route::Refused,
            None if contains_any(path, &SYSTEM_SOCKETS) => Route::Unchanged,
            None if contains_any(path, &OPTIONAL_SOCKETS) => Route::Missing,
            // Any socket that a container can see is its own.
            None if self.table.is_isolated && !contains_any(name, &DATABASE_SOCKETS) => {
                Route::Unchanged
            }
            None if exists || contains_any(name, &DATABASE_SOCKETS) => Route::Undeclared(socket),
            None => Route::Missing,
        }
    }

    /// Returns whether the program itself has chosen `port`. One that the harness or the kernel has
    /// chosen is private already.
    pub(crate) fn is_fixed(&self, port: u16) -> bool {
        let is_private = self.owned.harness_ports.contains(&port)
            || self.owned.host_ports.contains(&(Transport::Stream, port));
        port != 0 && (self.table.is_isolated || !is_private)
    }

    /// Returns the address to bind in place of `asked`. Port 0 lets the kernel choose.
    ///
    /// A container has its own network, so it keeps its port. A host process gets a private port in
    /// place of a fixed TCP port. The address of a host name is replaced in both cases.
    pub(crate) fn bind_address(&self, transport: Transport, asked: SocketAddr) -> SocketAddr {
        let mut address = asked;
        let is_name = self.owned.names.of(asked.ip()).is_some();
        if self.table.is_isolated {
            if is_name {
                address.set_ip(Ipv4Addr::UNSPECIFIED.into());
            }
            return address;
        }
        if is_name {
            address.set_ip(LOCALHOST);
        }
        if transport == Transport::Datagram {
            return address;
        }
        if let Some(private) = self.bound.ports.get(&asked.port()) {
            address.set_port(*private);
        } else if self.is_fixed(asked.port()) {
            let is_adopted = self.table.adopts_port && self.bound.ports.is_empty();
            address.set_port(self.table.listen_port.filter(|_| is_adopted).unwrap_or(0));
        }
        // The harness connects to 127.0.0.1, but a server that binds `localhost` may pick ::1. Some
        // servers then go on to bind 127.0.0.1 as well.
        let ip = asked.ip();
        let is_listen_port = self.table.listen_port == Some(address.port());
        if is_listen_port && self.is_local(ip) && !ip.is_unspecified() {
            if self.bound.listen_ip.is_none_or(|first| first == ip) {
                address.set_ip(LOCALHOST);
            } else if ip == LOCALHOST {
                address.set_ip(SPARE_LOCALHOST);
            }
        }
        address
    }

    /// Returns the name that the program gave to its resolver, which may have appended a domain.
    pub(crate) fn name_in_query<'q>(&self, queried: &'q str) -> &'q str {
        let domains = self.machine.search.iter();
        let stripped = domains.filter_map(|domain| queried.strip_suffix(domain)?.strip_suffix('.'));
        let mut candidates = std::iter::once(queried).chain(stripped.clone());
        candidates
            .find(|name| self.declares(name))
            .or_else(|| stripped.clone().next())
            .unwrap_or(queried)
    }

    /// Returns whether `name` stands for the process's own machine.
    pub(crate) fn is_own_name(&self, name: &str) -> bool {
        let host_name = self.name_in_query(&self.machine.host_name);
        name == Endpoint::LOCAL || name == host_name && !self.declares(name)
    }

    fn declares(&self, name: &str) -> bool {
        let mut entries = self.table.entries.iter();
        entries.any(|(endpoint, _)| endpoint.host == name)
    }

    /// Returns whether `ip` means `localhost` to the process.
    fn is_local(&self, ip: IpAddr) -> bool {
        ip == LOCALHOST
            || ip == Ipv6Addr::LOCALHOST
            || ip.is_unspecified()
            || !self.table.is_isolated && self.machine.has_address(ip)
    }

    /// Returns whether a process that is given `host` may connect to `ip`.
    fn refers_to(&self, host: &str, ip: IpAddr) -> bool {
        host == Endpoint::LOCAL && self.is_local(ip)
            || host.parse() == Ok(ip)
            || self.owned.names.of(ip) == Some(host)
            || !self.table.is_isolated && self.machine.lists(host, ip)
    }

    /// Returns the address as the manifest would declare it.
    fn describe(&self, to: SocketAddr) -> Endpoint {
        let ip = to.ip();
        if self.is_local(ip) {
            return Endpoint::local(to.port());
        }
        let mut listed = self.machine.hosts.keys().map(String::as_str);
        let looked_up = self.owned.names.of(ip);
        let name = looked_up.or_else(|| listed.find(|name| self.refers_to(name, ip)));
        Endpoint {
            host: name.map_or_else(|| ip.to_string(), str::to_owned),
            port: Some(to.port()),
        }
    }
}

fn contains_any(text: &str, parts: &[&str]) -> bool {
    parts.iter().any(|part| text.contains(part))
}
