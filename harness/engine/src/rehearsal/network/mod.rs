//! Decides where the connections of a process go. The preloaded library carries that out.
//!
//! | Address | Goes to |
//! |---|---|
//! | The `address` of a dependency | The process's own proxy for it |
//! | `ROLE:PORT` of a process with a fixed port | The forwarder of that process |
//! | A port that the harness or a process of the rehearsal has opened | That port |
//! | An entry of `network.allow` | The real server |
//! | Any other | Nowhere, and it is reported |

mod sightings;

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rehearsal_core::driver::ContainerSettings;
use rehearsal_core::ids::{CallId, DependencyName, RoleName};
use rehearsal_manifest::protocol::mysql::MYSQL;
use rehearsal_manifest::protocol::postgres::POSTGRES;
use rehearsal_manifest::{Command, Endpoint, Manifest};
use rehearsal_preload::routes::{Event, Routes, Tables};
use rehearsal_preload::stacks::{Position, Recorder, Stack};
use rehearsal_preload::{Library, program};
use rehearsal_process::{Driver, Pid, ProcessSpec};

use self::sightings::Observer;
pub use self::sightings::{Sighting, read_sightings};

/// How long a process may go on after it has used an undeclared address. It may use more of them,
/// or exit with a message of its own.
const OBSTACLE_WAIT: Duration = Duration::from_secs(2);

/// A failure to redirect the connections of a process.
#[derive(Debug, thiserror::Error)]
pub enum NetworkError {
    #[error("cannot set up the redirection of connections: {0}")]
    Io(#[from] io::Error),
    #[error(
        "cannot find an IPv4 address for `{0}` in `network.allow`; check the name and this machine's network"
    )]
    Unresolved(String),
    #[error(
        "cannot redirect the connections of `{name}`, because {cause}; {fix} (docs/guides/applications.md)"
    )]
    Unaffected {
        name: String,
        cause: String,
        fix: String,
    },
}

/// The parts of the redirection that all rehearsals of a run share.
pub(super) struct Network {
    manifest: Arc<Manifest>,
    /// The library, or the reason why it is not available.
    library: Result<Library, String>,
    /// The address at which processes reach the harness.
    host_address: IpAddr,
    has_containers: bool,
    incompatible_images: Vec<String>,
    /// The real address of each entry of `network.allow`. A Unix socket has none.
    allowed: Vec<(Endpoint, Option<IpAddr>)>,
    /// The list of certificate authorities that includes the run's own.
    authorities: Option<PathBuf>,
    observer: Option<Observer>,
}

/// The redirection of one rehearsal, or of the `prepare` commands.
pub(super) struct Redirects {
    network: Arc<Network>,
    /// `None` if no connection is redirected.
    tables: Option<Tables>,
    recorder: Option<Recorder>,
}

/// A process or command that is about to start.
pub(super) struct Member<'a> {
    /// The name of the process in the manifest, or the kind of command.
    pub(super) role: &'a str,
    pub(super) command: &'a Command,
    pub(super) is_isolated: bool,
    pub(super) proxies: &'a BTreeMap<DependencyName, SocketAddr>,
    /// The other ports that the harness has opened or reserved for it.
    pub(super) ports: &'a [u16],
    /// The port that it asks for, and the one on this machine that it gets.
    pub(super) moved_port: Option<(u16, u16)>,
    /// The addresses of the forwarders, as the values of `${process.ROLE.address}`.
    pub(super) values: &'a BTreeMap<String, String>,
}

impl Network {
    /// `directory` is where a run that observes writes its sightings.
    pub(super) async fn open(
        manifest: &Arc<Manifest>,
        library: Result<Library, String>,
        (driver, has_containers): (&dyn Driver, bool),
        authorities: Option<PathBuf>,
        directory: &Path,
    ) -> Result<Self, NetworkError> {
        let mut allowed = Vec::new();
        for endpoint in &manifest.network.allow {
            let mut ip = None;
            if !endpoint.is_socket() {
                let found = tokio::net::lookup_host((&*endpoint.host, 0)).await;
                let found = found.into_iter().flatten().find(SocketAddr::is_ipv4);
                ip = Some(
                    found
                        .ok_or_else(|| NetworkError::Unresolved(endpoint.host.clone()))?
                        .ip(),
                );
            }
            allowed.push((endpoint.clone(), ip));
        }
        let incompatible_images = match &library {
            Ok(library) => driver.incompatible_images(&library.file()).await,
            Err(_) => Vec::new(),
        };
        let (host_address, mut observer) = (driver.host_address(), None);
        if manifest.network.is_observing {
            observer = Some(Observer::open(host_address, directory).await?);
        }
        Ok(Self {
            manifest: Arc::clone(manifest),
            library,
            host_address,
            has_containers,
            incompatible_images,
            allowed,
            authorities,
            observer,
        })
    }

    /// Returns the images whose programs cannot load the library.
    pub(super) fn incompatible_images(&self) -> &[String] {
        &self.incompatible_images
    }

    pub(super) fn has_containers(&self) -> bool {
        self.has_containers
    }
}

impl Redirects {
    /// With `has_stacks`, the processes also record the stack of each write to a socket.
    pub(super) fn new(network: &Arc<Network>, has_stacks: bool) -> Result<Self, NetworkError> {
        let library = network.library.as_ref().ok();
        let name = || uuid::Uuid::new_v4().simple().to_string();
        // An image, or a server that drops its privileges, runs as another user.
        let is_shared = network.has_containers || nix::unistd::Uid::effective().is_root();
        let redirecting = library.filter(|_| network.manifest.network.redirects);
        let tables = redirecting.map(|it| Tables::create(it, &name(), is_shared));
        let recorder = library
            .filter(|_| has_stacks)
            .map(|it| Recorder::create(it, &name()));
        Ok(Self {
            network: Arc::clone(network),
            tables: tables.transpose()?,
            recorder: recorder.transpose()?,
        })
    }

    /// Changes `spec` and `settings` so that the process follows its routes. Returns a warning if it
    /// cannot, but has placeholders instead.
    pub(super) fn attach(
        &self,
        member: &Member<'_>,
        spec: &mut ProcessSpec,
        settings: &mut ContainerSettings,
    ) -> Result<Option<String>, NetworkError> {
        let network = &*self.network;
        let is_incompatible = |it: &&String| network.incompatible_images.contains(it);
        let library = match (
            &network.library,
            settings.image.as_ref().filter(is_incompatible),
        ) {
            (Err(reason), _) => {
                return self.excuse(
                    member,
                    &format!("the preloaded library is not available: {reason}"),
                );
            }
            (_, Some(image)) => {
                return self.excuse(member, &format!("its image `{image}` lacks a recent glibc"));
            }
            (Ok(library), None) => library,
        };
        settings.library = Some(library.file());
        if let Some(recorder) = &self.recorder {
            let manifest = &network.manifest;
            let packages = manifest
                .source
                .clone()
                .unwrap_or_else(|| vec![manifest.name.clone()]);
            recorder.attach(&spec.name, &packages, &mut spec.environment)?;
            settings.shared.push(recorder.directory().to_owned());
        }
        let Some(tables) = &self.tables else {
            // The user has asked for this, so only a process that cannot work is worth a message.
            return self
                .excuse(member, "`network.redirect` is `false`")
                .map(|_| None);
        };
        let routes = tables.add_process(&spec.name, member.is_isolated)?;
        self.add_routes(member, tables, &routes)?;
        routes.attach(&mut spec.environment);
        settings.shared.push(tables.directory().to_owned());
        let is_in_image = member.is_isolated && settings.image.is_some();
        let unaffected = find_program(spec)
            .filter(|_| !is_in_image)
            .and_then(|it| program::inspect(&it));
        unaffected.map_or(Ok(None), |cause| self.excuse(member, &cause.to_string()))
    }

    /// Like the check in [`Self::attach`], for the program that a script or an image has started.
    pub(super) fn check_running(
        &self,
        member: &Member<'_>,
        pid: Pid,
    ) -> Result<Option<String>, NetworkError> {
        let program = PathBuf::from(format!("/proc/{pid}/exe"));
        let unaffected = self
            .tables
            .as_ref()
            .and_then(|_| program::inspect(&program));
        unaffected.map_or(Ok(None), |cause| self.excuse(member, &cause.to_string()))
    }

    fn add_routes(
        &self,
        member: &Member<'_>,
        tables: &Tables,
        routes: &Routes<'_>,
    ) -> io::Result<()> {
        let network = &*self.network;
        routes.add_own_address(network.host_address)?;
        let forwarder = |role: &dyn std::fmt::Display| {
            let address = member.values.get(&format!("process.{role}.address"))?;
            address.parse::<SocketAddr>().ok()
        };
        let processes = &network.manifest.processes;
        let forwarders = processes.keys().filter_map(|role| forwarder(role));
        let opened = forwarders
            .chain(member.proxies.values().copied())
            .map(|it| it.port());
        for port in opened.chain(member.ports.iter().copied()) {
            tables.add_own_port(port)?;
        }
        if let Some((fixed, private)) = member.moved_port {
            routes.move_port(fixed, private)?;
        }
        for (name, proxy) in member.proxies {
            let dependency = &network.manifest.dependencies[name];
            for Endpoint { host, port } in &dependency.addresses {
                routes.redirect(host, *port, *proxy)?;
                // MySQL's C client takes `localhost` to mean the default socket.
                if dependency.protocol == MYSQL && host == "localhost" {
                    routes.redirect("/mysqld.sock", None, *proxy)?;
                    routes.redirect("/mysql.sock", None, *proxy)?;
                }
                // libpq reaches the same server through this socket if it is given no host.
                if let Some(port) =
                    port.filter(|_| dependency.protocol == POSTGRES && host == "localhost")
                {
                    routes.redirect(&format!("/.s.PGSQL.{port}"), None, *proxy)?;
                }
            }
        }
        for (role, process) in processes {
            let (Some(port), Some(target)) = (process.fixed_port, forwarder(role)) else {
                continue;
            };
            routes.redirect(role.as_str(), Some(port), target)?;
            if processes
                .values()
                .filter(|it| it.fixed_port == Some(port))
                .count()
                == 1
            {
                routes.redirect("localhost", Some(port), target)?;
            }
        }
        for (Endpoint { host, port }, ip) in &network.allowed {
            match ip {
                // The route leads to an IPv4 address, and port 0 keeps the port.
                Some(ip) => routes.redirect(host, *port, SocketAddr::new(*ip, 0))?,
                None => routes.allow_socket(host)?,
            }
        }
        if let Some(file) = &network.authorities {
            routes.trust(file)?;
        }
        match &network.observer {
            Some(observer) => {
                // Nothing listens on this port, so the process sees what it will see in a test.
                for Endpoint { host, port } in &network.manifest.network.refuse {
                    routes.redirect(host, *port, (Ipv4Addr::LOCALHOST, 1).into())?;
                }
                routes.observe(observer.address())
            }
            None => Ok(()),
        }
    }

    /// Decides whether a process can run although its connections are not redirected.
    fn excuse(&self, member: &Member<'_>, cause: &str) -> Result<Option<String>, NetworkError> {
        let (manifest, name) = (&self.network.manifest, member.role);
        let texts = member
            .command
            .words
            .iter()
            .chain(member.command.environment.values());
        let texts: Vec<String> = texts.map(ToString::to_string).collect();
        // A container can reach no server of the developer, so it only must not be told a name that
        // it cannot resolve. On this machine, a process may have any address in its own settings.
        let is_given_nothing = member.command.placeholders().next().is_none();
        let may_use = |address: &Endpoint| {
            let mut words = texts
                .iter()
                .flat_map(|it| it.split(|c: char| !c.is_alphanumeric() && !"-_.".contains(c)));
            is_given_nothing && (!member.is_isolated || words.any(|it| it == address.host))
        };
        let mut dependencies = manifest.dependencies.iter();
        let fix = match (
            dependencies.find(|(_, it)| it.addresses.iter().any(may_use)),
            member.moved_port,
        ) {
            (Some((dependency, _)), _) => format!(
                "pass it a placeholder such as `${{{dependency}.url}}` for each dependency that it uses"
            ),
            (None, _)
                if is_given_nothing && !member.is_isolated && manifest.network.is_observing =>
            {
                "declare its dependencies, and pass it their placeholders".to_owned()
            }
            (_, Some(_)) => "set `listens: true`, and pass it `${port}`".to_owned(),
            _ => {
                return Ok(Some(format!(
                    "the connections of `{name}` are not redirected, because {cause}; nothing keeps \
                     it from reaching a real server"
                )));
            }
        };
        let (name, cause) = (name.to_owned(), cause.to_owned());
        Err(NetworkError::Unaffected { name, cause, fix })
    }

    /// Describes each address that was refused without the manifest asking for that. Call this once,
    /// after all processes have exited.
    pub(super) fn refusals(&self) -> Vec<String> {
        let Some(tables) = &self.tables else {
            return Vec::new();
        };
        let (manifest, observer) = (&self.network.manifest, self.network.observer.as_ref());
        let sightings = sightings::collect(manifest, &tables.reports(), observer, |port| {
            tables.is_own_port(port)
        });
        if let Some(observer) = observer {
            observer.save(&sightings);
        }
        sightings::describe_refusals(manifest, &sightings)
    }

    /// Keeps `sighting` for [`read_sightings`], if the run is observing.
    pub(super) fn note(&self, sighting: Sighting) {
        if let Some(observer) = &self.network.observer {
            observer.save(&[sighting].into());
        }
    }

    /// Waits until `role` is unlikely to become ready, because the manifest lacks an address.
    pub(super) async fn wait_for_obstacle(&self, role: &RoleName) {
        let (manifest, observer) = (&self.network.manifest, self.network.observer.as_ref());
        let process = &manifest.processes[role];
        let mut placeholders = process.command.placeholders();
        let has_port =
            process.fixed_port.is_some() || placeholders.any(|it| ["port", "listen"].contains(&it));
        let is_obstacle = |sighting: &Sighting| match sighting {
            Sighting::Bind { role: owner, .. } => {
                owner == role.as_str() && process.listens && !has_port
            }
            // This may be another process, which has not started to listen yet.
            Sighting::Connect {
                address, protocol, ..
            } => {
                !address.starts_with("localhost:")
                    || protocol.as_ref().is_some_and(|it| it != "http")
            }
            Sighting::MissingQueue { .. } => false,
        };
        while !self.tables.as_ref().is_some_and(|tables| {
            sightings::collect(manifest, &tables.reports(), observer, |it| {
                tables.is_own_port(it)
            })
            .iter()
            .any(is_obstacle)
        }) {
            tokio::time::sleep(OBSTACLE_WAIT / 4).await;
        }
        tokio::time::sleep(OBSTACLE_WAIT).await;
    }

    /// Returns the fixed ports that `process` has asked for, other than the one in its `listens`.
    pub(super) fn fixed_ports(&self, process: &str) -> Vec<u16> {
        let reports = self.tables.iter().flat_map(Tables::reports);
        let ports = reports.filter_map(|it| match it.event {
            Event::Bind { port } if it.process == process => Some(port),
            _ => None,
        });
        ports.collect()
    }

    /// Returns the stacks that may have sent each of the `calls` of `process`.
    pub(super) fn stacks(
        &self,
        process: &str,
        calls: &[(CallId, Position)],
    ) -> Vec<(CallId, Vec<Stack>)> {
        let writes = self
            .recorder
            .as_ref()
            .map(|it| it.read(process))
            .unwrap_or_default();
        calls
            .iter()
            .map(|(call, position)| (*call, writes.stacks_at(position)))
            .collect()
    }
}

/// Returns the file on this machine that `spec` starts.
fn find_program(spec: &ProcessSpec) -> Option<PathBuf> {
    if spec.program.components().count() > 1 {
        return Some(spec.directory.join(&spec.program));
    }
    let path = spec
        .environment
        .get(OsStr::new("PATH"))
        .cloned()
        .or_else(|| std::env::var_os("PATH"))?;
    let mut files = std::env::split_paths(&path).map(|it| it.join(&spec.program));
    files.find(|it| it.is_file())
}
