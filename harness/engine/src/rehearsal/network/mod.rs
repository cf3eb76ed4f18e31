//! Turns the manifest into the routes of each process. The `containment` crate enforces them.
//!
//! | Address | Goes to |
//! |---|---|
//! | The `address` of a dependency | The process's own proxy for it |
//! | `ROLE:PORT` of a process with a fixed port | The forwarder of that process |
//! | A port that the harness or a process of the rehearsal has opened | That port |
//! | An entry of `network.allow` | The real server |
//! | Any other | Nowhere, and it is reported |
//!
//! A run is *observing* when `rehearse init` uses it to discover addresses. Undeclared connections
//! then go to an *observer*, which guesses their protocol. Each use of an undeclared address is a
//! *sighting*.

mod shared_address;
mod sightings;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rehearsal_clock::{Clock, Time};
use rehearsal_containment::{Event, FileLog, GoHooks, Machine, Scope, Table, Target, Unavailable};
use rehearsal_core::driver::ContainerSettings;
use rehearsal_core::ids::{CallId, DependencyName, RoleName};
use rehearsal_manifest::protocol::mysql::MYSQL;
use rehearsal_manifest::protocol::postgres::POSTGRES;
use rehearsal_manifest::{Dependency, Endpoint, Manifest, Process};
use rehearsal_preload::Library;
use rehearsal_preload::stacks::{Position, Recorder, Stack};
use rehearsal_process::{Driver, ProcessSpec};
use rehearsal_proxy::intercept::Proxy;

use self::sightings::Observer;
pub(super) use self::sightings::role_of;
pub use self::sightings::{Sighting, read_sightings};
use super::files::Files;
use super::start_cache::StartCache;

/// How long a process may go on after it has used an undeclared address. It may use more of them,
/// or exit with a message of its own.
const OBSTACLE_WAIT: Duration = Duration::from_secs(2);
/// The same for a command, which may well finish without that address, as it does without its telemetry.
const COMMAND_OBSTACLE_WAIT: Duration = Duration::from_secs(8);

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
        "cannot keep the system from reaching real servers, because {cause}; nothing was started, \
         because {need}; {fix}, or pass every address and port in a placeholder \
         (docs/guides/applications.md#without-containment)"
    )]
    Uncontained {
        cause: String,
        need: String,
        fix: &'static str,
    },
}

/// Whether the kernel enforces the routes of host processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Containment {
    Enforced,
    /// The manifest has `network.redirect: false`.
    Disabled,
    Unavailable(Unavailable),
}

impl Containment {
    /// Fails if the manifest relies on containment and cannot have it.
    pub(super) fn check(manifest: &Manifest) -> Result<Self, NetworkError> {
        Self::decide(manifest, rehearsal_containment::check())
    }

    fn decide(manifest: &Manifest, machine: Result<(), Unavailable>) -> Result<Self, NetworkError> {
        let do_without = |containment, cause, fix| match need_for_containment(manifest) {
            Some(need) => Err(NetworkError::Uncontained { cause, need, fix }),
            None => Ok(containment),
        };
        match machine {
            _ if !manifest.network.redirects => {
                let cause = "`network.redirect` is `false`".to_owned();
                do_without(Self::Disabled, cause, "remove that key")
            }
            Err(cause) => do_without(Self::Unavailable(cause), cause.to_string(), cause.fix()),
            Ok(()) => Ok(Self::Enforced),
        }
    }

    /// Returns the warning for a run that goes on without containment, and has not asked for that.
    pub(super) fn warning(self) -> Option<String> {
        let Self::Unavailable(cause) = self else {
            return None;
        };
        Some(format!(
            "nothing keeps the system from reaching a real server, because {cause}; {}",
            cause.fix()
        ))
    }
}

/// Describes the first sign that the system uses real addresses.
fn need_for_containment(manifest: &Manifest) -> Option<String> {
    for (name, dependency) in &manifest.dependencies {
        if !dependency.addresses.is_empty() {
            return Some(format!("`{name}` has an `address`"));
        }
    }
    if let Some(address) = manifest.network.refuse.first() {
        return Some(format!("`network.refuse` lists {address}"));
    }
    for (role, process) in &manifest.processes {
        if process.fixed_port.is_some() {
            return Some(format!("`{role}` listens on a fixed port"));
        }
        // `init` runs a system in order to find the addresses in its own settings.
        if manifest.network.is_observing && process.command.placeholders().next().is_none() {
            return Some(format!("`{role}` takes no placeholder"));
        }
    }
    None
}

/// Returns whether `process` should listen, but neither declares a port nor is told one.
fn lacks_port(process: &Process) -> bool {
    process.listens && !process.has_port()
}

/// The parts of the redirection that all rehearsals of a run share.
pub(super) struct Network {
    manifest: Arc<Manifest>,
    containment: Containment,
    machine: Arc<Machine>,
    /// The library, or the reason why it is not available.
    library: Result<Library, String>,
    /// The address at which processes reach the harness.
    host_address: IpAddr,
    has_containers: bool,
    incompatible_images: Vec<String>,
    /// The real address of each entry of `network.allow` that is a host name.
    allowed: Vec<(Endpoint, Option<IpAddr>)>,
    /// The list of certificate authorities that includes the run's own.
    authorities: Option<PathBuf>,
    observer: Option<Observer>,
    start_cache: Option<StartCache>,
}

/// The redirection of one rehearsal, or of the `prepare` commands.
pub(super) struct Redirects {
    network: Arc<Network>,
    scope: Scope,
    files: Arc<Files>,
    file_log: Option<FileLog>,
    recorder: Option<Recorder>,
    clock: Option<Arc<Clock>>,
}

/// A process or command that is about to start.
pub(super) struct Member<'a> {
    /// Whether it runs in a container.
    pub(super) is_isolated: bool,
    pub(super) proxies: &'a BTreeMap<DependencyName, SocketAddr>,
    /// The other ports that the harness has opened for it.
    pub(super) ports: &'a [u16],
    /// The port of this machine that the harness has reserved for it to listen on.
    pub(super) listen_port: Option<u16>,
    /// The port that it asks for in place of `listen_port`.
    pub(super) fixed_port: Option<u16>,
    /// The addresses of the forwarders, as the values of `${process.ROLE.address}`.
    pub(super) values: &'a BTreeMap<String, String>,
}

/// The driver that starts the processes of a network.
#[derive(Clone, Copy)]
pub(super) struct NetworkDriver<'a> {
    pub(super) driver: &'a dyn Driver,
    pub(super) has_containers: bool,
}

impl Network {
    /// `directory` is where a run that observes writes its sightings.
    pub(super) async fn open(
        manifest: &Arc<Manifest>,
        containment: Containment,
        library: Result<Library, String>,
        NetworkDriver {
            driver,
            has_containers,
        }: NetworkDriver<'_>,
        authorities: Option<PathBuf>,
        directory: &Path,
    ) -> Result<Self, NetworkError> {
        let mut allowed = Vec::new();
        for endpoint in &manifest.network.allow {
            let mut ip = None;
            let is_literal = endpoint.is_local() || endpoint.host.parse::<IpAddr>().is_ok();
            if !endpoint.is_socket() && !is_literal {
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
        let host_address = driver.host_address();
        let mut observer = None;
        if manifest.network.is_observing {
            observer = Some(Observer::open(host_address, directory).await?);
        }
        Ok(Self {
            manifest: Arc::clone(manifest),
            containment,
            machine: Arc::new(Machine::read()),
            start_cache: library.as_ref().ok().cloned().map(StartCache::new),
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

    /// Builds the routes of the process `name`, as listed in the module docs. The order of the
    /// entries matters, because the first entry for an address wins.
    fn table(&self, name: &str, member: &Member<'_>) -> Table {
        let manifest = &self.manifest;
        let process = manifest
            .processes
            .get(&RoleName::new(sightings::role_of(name)));
        let mut table = Table {
            // `init` can then submit a message in the same round that finds the port.
            adopts_port: self.observer.is_some() && process.is_some_and(lacks_port),
            harness: self.host_address,
            harness_ports: member.ports.to_vec(),
            listen_port: member.listen_port,
            fixed_port: member.fixed_port,
            is_isolated: member.is_isolated,
            observer: self.observer.as_ref().map(Observer::address),
            ..Table::new(name)
        };
        // Implied addresses are added last, so that an explicit entry for the same address wins.
        let mut implied = Vec::new();
        for (name, proxy) in member.proxies {
            let dependency = &manifest.dependencies[name];
            let entry = |address| (address, Target::Proxy(*proxy));
            table.harness_ports.push(proxy.port());
            table
                .entries
                .extend(dependency.addresses.iter().cloned().map(entry));
            implied.extend(implied_addresses(dependency).into_iter().map(entry));
        }
        for (role, process) in &manifest.processes {
            let forwarder = member.values.get(&format!("process.{role}.address"));
            let Some(Ok(forwarder)) = forwarder.map(|address| address.parse::<SocketAddr>()) else {
                continue;
            };
            table.harness_ports.push(forwarder.port());
            let Some(port) = process.fixed_port else {
                continue;
            };
            let named = Endpoint {
                host: role.as_str().to_ascii_lowercase(),
                port: Some(port),
            };
            table.entries.push((named, Target::Proxy(forwarder)));
            let owners = manifest
                .processes
                .values()
                .filter(|other| other.fixed_port == Some(port));
            // `localhost:PORT` would be ambiguous if several processes asked for that port.
            if owners.count() == 1 {
                table
                    .entries
                    .push((Endpoint::local(port), Target::Proxy(forwarder)));
            }
        }
        for (address, ip) in &self.allowed {
            table.entries.push((address.clone(), Target::Server(*ip)));
        }
        for address in &manifest.network.refuse {
            table.entries.push((address.clone(), Target::Refused));
        }
        table.entries.extend(implied);
        table
    }
}

/// Returns the other ways in which a client reaches the addresses of `dependency`.
fn implied_addresses(dependency: &Dependency) -> Vec<Endpoint> {
    let socket = |path: &str| Endpoint {
        host: path.to_owned(),
        port: None,
    };
    let mut implied = Vec::new();
    for address in &dependency.addresses {
        match address.port {
            // MySQL's C client takes `localhost` to mean the default socket.
            Some(_) if address.is_local() && dependency.protocol == MYSQL => {
                implied.extend(["/mysqld.sock", "/mysql.sock"].map(socket));
            }
            // libpq reaches the same server through this socket if it is given no host.
            Some(port) if address.is_local() && dependency.protocol == POSTGRES => {
                implied.push(socket(&format!("/.s.PGSQL.{port}")));
            }
            // With `127.0.0.1 db redis` in /etc/hosts, only the port tells two names apart.
            None if !address.is_socket() => implied.push(Endpoint {
                port: dependency.protocol.syntax().port,
                ..address.clone()
            }),
            _ => {}
        }
    }
    implied
}

impl Redirects {
    /// With `has_stacks`, the processes also record the stack of each write to a socket.
    pub(super) fn new(
        network: &Arc<Network>,
        files: &Arc<Files>,
        has_stacks: bool,
    ) -> Result<Self, NetworkError> {
        let library = network.library.as_ref().ok().filter(|_| has_stacks);
        let name = uuid::Uuid::new_v4().simple().to_string();
        let recorder = library.map(|library| Recorder::create(library, &name));
        Ok(Self {
            network: Arc::clone(network),
            files: Arc::clone(files),
            file_log: None,
            scope: Scope::new(Arc::clone(&network.machine)),
            recorder: recorder.transpose()?,
            clock: None,
        })
    }

    /// Makes Go programs follow the clock of `time`, if it has one.
    pub(super) fn with_time(self, time: &Time) -> Self {
        Self {
            clock: time.clock().cloned(),
            ..self
        }
    }

    pub(super) fn start_cache(&self) -> Option<&StartCache> {
        self.network.start_cache.as_ref()
    }

    pub(super) fn files(&self) -> &Files {
        &self.files
    }

    fn go_hooks(&self, process: &str) -> GoHooks {
        let mut hooks = GoHooks::default();
        if let Some(clock) = self.clock.clone() {
            hooks.on_start = Some(Arc::new(move |id| clock.attach_go(id)));
        }
        if let Some(recorder) = &self.recorder {
            let record = recorder.for_go(process);
            hooks.on_write = Some(Arc::new(move |write| {
                record(write.thread, write.ports, write.bytes);
            }));
        }
        hooks
    }

    /// Makes the processes note the files that they use in `file_log`, if there is one.
    pub(super) fn with_file_log(self, file_log: Option<FileLog>) -> Self {
        Self { file_log, ..self }
    }

    /// Contains a process, and gives it the preloaded library.
    pub(super) fn attach(
        &self,
        member: &Member<'_>,
        spec: &mut ProcessSpec,
        settings: &mut ContainerSettings,
    ) -> Result<(), NetworkError> {
        let network = &*self.network;
        self.contain(member, spec);
        let image = settings.image.as_ref();
        let can_load = image.is_none_or(|image| !network.incompatible_images.contains(image));
        let Some(library) = network.library.as_ref().ok().filter(|_| can_load) else {
            return Ok(());
        };
        settings.library = Some(library.file());
        if let Some(authorities) = &network.authorities {
            library.trust(authorities, &mut spec.environment);
        }
        if self.file_log.is_some() && !member.is_isolated {
            library.ask_for_coverage(&mut spec.environment);
        }
        if let Some(recorder) = &self.recorder {
            let manifest = &network.manifest;
            let packages = manifest
                .source
                .clone()
                .unwrap_or_else(|| vec![manifest.name.clone()]);
            recorder.attach(&spec.name, &packages, &mut spec.environment)?;
            settings.shared.extend(recorder.directories());
        }
        Ok(())
    }

    /// Makes an [attached](Self::attach) worker list the jobs that it has registered.
    pub(super) fn ask_for_jobs(&self, spec: &mut ProcessSpec, settings: &mut ContainerSettings) {
        if let Ok(library) = &self.network.library
            && settings.library.is_some()
        {
            library.ask_for_jobs(&mut spec.environment);
            settings.shared.push(library.jobs_file());
        }
    }

    /// Returns the lines that the workers of this run have listed so far.
    pub(super) fn listed_jobs(&self) -> Option<String> {
        std::fs::read_to_string(self.network.library.as_ref().ok()?.jobs_file()).ok()
    }

    /// Gives a process its routes and its files. A container has a file system of its own.
    pub(super) fn contain(&self, member: &Member<'_>, spec: &mut ProcessSpec) {
        if !member.is_isolated {
            self.files.attach(spec);
        }
        let name = &spec.name;
        let is_contained = match self.network.containment {
            Containment::Enforced => true,
            Containment::Disabled => false,
            // A container does not descend from the harness, and so has other restrictions.
            Containment::Unavailable(_) => member.is_isolated,
        };
        if member.is_isolated || !is_contained {
            self.file_log.iter().for_each(FileLog::record_gap);
        }
        spec.routes = is_contained.then(|| {
            self.scope.add(Table {
                file_log: self.file_log.clone().filter(|_| !member.is_isolated),
                files: spec.files.clone(),
                go_hooks: self.go_hooks(name),
                ..self.network.table(name, member)
            })
        });
    }

    /// Describes each call that was refused without the manifest asking for that. The list is complete
    /// only after all processes have exited.
    pub(super) fn refusals(&self) -> Vec<String> {
        let manifest = &self.network.manifest;
        let observer = self.network.observer.as_ref();
        let reports = self.scope.reports();
        let sightings = sightings::collect(&reports, observer);
        if let Some(observer) = observer {
            observer.save(&sightings);
        }
        let mut refusals = sightings::describe_refusals(manifest, &sightings);
        refusals.extend(reports.iter().filter_map(sightings::describe_failure));
        refusals
    }

    /// Describes the datagrams that were dropped, and a lack of containment.
    pub(super) fn warnings(&self) -> Vec<String> {
        let reports = self.scope.reports();
        let dropped = reports.iter().filter_map(sightings::describe_datagram);
        // Each start of a process reports the same address again.
        let warnings: BTreeSet<String> =
            dropped.chain(self.network.containment.warning()).collect();
        warnings.into_iter().collect()
    }

    /// Keeps `sighting` for [`read_sightings`], if the run is observing.
    pub(super) fn note(&self, sighting: Sighting) {
        if let Some(observer) = &self.network.observer {
            observer.save(&[sighting].into());
        }
    }

    /// Makes those `proxies` of `role` whose dependencies have the same address share it.
    pub(super) fn share_addresses(&self, role: &str, proxies: &BTreeMap<&DependencyName, &Proxy>) {
        let network = Arc::downgrade(&self.network);
        let role = role.to_owned();
        let note = move |address: &Endpoint, protocol: &str| {
            let sighting = Sighting::Connect {
                role: role.clone(),
                address: address.to_string(),
                protocol: Some(protocol.to_owned()),
            };
            let network = network.upgrade();
            if let Some(observer) = network
                .as_ref()
                .and_then(|network| network.observer.as_ref())
            {
                observer.save(&[sighting].into());
            }
        };
        let on_missing = self.network.observer.is_some().then_some(&note);
        shared_address::share(&self.network.manifest, proxies, on_missing);
    }

    /// Waits until `role` is unlikely to become ready, because the manifest lacks an address.
    /// Never returns if no such obstacle appears.
    ///
    /// There are two obstacles. Either `role` should listen but has bound a port that the harness
    /// does not know, or any process has connected to an undeclared address.
    pub(super) async fn wait_for_obstacle(&self, role: &RoleName) {
        let process = &self.network.manifest.processes[role];
        self.wait_for_sighting(|sighting| match sighting {
            Sighting::Bind { role: owner, .. } => owner == role.as_str() && lacks_port(process),
            other => other.is_unknown_server(),
        })
        .await;
        tokio::time::sleep(OBSTACLE_WAIT).await;
    }

    /// Waits until anything has connected to an undeclared server, and has had a moment to go on.
    pub(super) async fn wait_for_unknown_server(&self) {
        self.wait_for_sighting(Sighting::is_unknown_server).await;
        tokio::time::sleep(OBSTACLE_WAIT).await;
    }

    /// Waits until a command has had enough time after it has connected to an undeclared server. Some clients
    /// try again forever.
    pub(super) async fn wait_for_stuck_command(&self) {
        let processes = &self.network.manifest.processes;
        let is_command = |role: &str| !processes.contains_key(&RoleName::new(role));
        self.wait_for_sighting(|sighting| {
            matches!(sighting, Sighting::Connect { role, .. } if is_command(role))
                && sighting.is_unknown_server()
        })
        .await;
        tokio::time::sleep(COMMAND_OBSTACLE_WAIT).await;
    }

    async fn wait_for_sighting(&self, selects: impl Fn(&Sighting) -> bool) {
        let observer = self.network.observer.as_ref();
        while !sightings::collect(&self.scope.reports(), observer)
            .iter()
            .any(&selects)
        {
            tokio::time::sleep(OBSTACLE_WAIT / 4).await;
        }
    }

    /// Returns whether a command has sent HTTP to a local port for which no process has asked yet.
    pub(super) fn has_unbound_port(&self) -> bool {
        let all = sightings::collect(&self.scope.reports(), self.network.observer.as_ref());
        let is_bound = |called: &str| {
            all.iter().any(|sighting| matches!(sighting, Sighting::Bind { port, .. } if port.to_string() == called))
        };
        all.iter().any(|sighting| {
            let Sighting::Connect {
                role,
                address,
                protocol,
            } = sighting
            else {
                return false;
            };
            // A caller that is not a process of the manifest is a command.
            !self
                .network
                .manifest
                .processes
                .contains_key(&RoleName::new(role.as_str()))
                && protocol.as_deref() == Some("http")
                && address
                    .strip_prefix("localhost:")
                    .is_some_and(|port| !is_bound(port))
        })
    }

    /// Returns the fixed ports that `process` has asked for, other than the one in its `listens`.
    pub(super) fn fixed_ports(&self, process: &str) -> Vec<u16> {
        let reports = self.scope.reports().into_iter();
        let ports = reports.filter_map(|report| match report.event {
            Event::Bind { port } if report.process == process => Some(port),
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
            .map_or_default(|recorder| recorder.read(process));
        calls
            .iter()
            .map(|(call, position)| (*call, writes.stacks_at(position)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manifest(dependency: &str, process: &str, network: &str) -> Manifest {
        let text = format!(
            "{{ version: 1, name: s, messages: {{ submit: {{ command: sh }} }}, network: {{ {network} }},
               dependencies: {{ db: {{ protocol: postgres, provide: embedded, {dependency} }} }},
               processes: {{ api: {{ command: sh, {process} }} }} }}"
        );
        Manifest::parse(Path::new("rehearsal.yaml"), &text).unwrap()
    }

    #[test]
    fn real_addresses_do_not_run_without_containment() {
        let mut observing = manifest("", "", "");
        observing.network.is_observing = true;
        for manifest in [
            manifest("address: 5432", "", ""),
            manifest("", "listens: 8000", ""),
            manifest("", "", "refuse: [pay.example]"),
            observing,
        ] {
            assert!(Containment::decide(&manifest, Err(Unavailable::Supervised)).is_err());
            assert_eq!(
                Containment::decide(&manifest, Ok(())).unwrap(),
                Containment::Enforced
            );
        }
        let disabled = manifest("address: 5432", "", "redirect: false");
        assert!(Containment::decide(&disabled, Ok(())).is_err());
    }

    #[test]
    fn placeholders_run_without_containment_and_warn_unless_that_is_intended() {
        for (network, warns) in [("", true), ("redirect: false", false)] {
            let containment =
                Containment::decide(&manifest("", "", network), Err(Unavailable::Platform));
            assert_eq!(containment.unwrap().warning().is_some(), warns);
        }
    }

    #[test]
    fn an_address_implies_its_default_socket_or_port() {
        let manifest = manifest("address: [5433, db, 'replica:1']", "", "");
        let implied = implied_addresses(manifest.dependencies.values().next().unwrap());
        let implied: Vec<_> = implied.iter().map(ToString::to_string).collect();
        assert_eq!(implied, ["/.s.PGSQL.5433", "db:5432"]);
    }
}
