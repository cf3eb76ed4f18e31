//! Connects one incarnation to the harness.
//!
//! Each incarnation gets a proxy for every dependency, a checkpoint server, and values for the
//! placeholders in its command. A process that accepts connections also gets a port and a proxy for
//! that port.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use rehearsal_clock::Time;
use rehearsal_core::ids::{Caller, DependencyName, Incarnation};
use rehearsal_manifest::{Command, Manifest, Process};
use rehearsal_process::{Logs, Placement, ProcessSpec, Variables, override_variable};
use rehearsal_proxy::checkpoint;
use rehearsal_proxy::checkpoint::Checkpoint;
use rehearsal_proxy::intercept::{Gate, Interceptor, Proxy, ProxyContext};
use rehearsal_proxy::tls::Tls;

use crate::servers::aws_variables;

use super::coordinator::Coordinator;
use super::dependencies::Dependencies;
use super::network::Member;
use super::overrides::Overrides;
use super::process_error::ProcessError;

/// The proxies and configuration of one incarnation.
pub(super) struct Wiring {
    pub(super) gate: Arc<Gate>,
    proxies: Vec<Proxy>,
    addresses: BTreeMap<DependencyName, SocketAddr>,
    checkpoint_port: u16,
    /// The port of this machine on which the process listens.
    listen_port: Option<u16>,
    /// The port that the process asks for in place of `listen_port`.
    fixed_port: Option<u16>,
    checkpoint: Checkpoint,
    /// The proxy between the client and the process.
    pub(super) client_proxy: Option<Proxy>,
    values: BTreeMap<String, String>,
    /// The environment variables that make the process trust the TLS certificates of the proxies.
    tls_variables: Variables,
    /// The environment variables that the scenario sets for this process only.
    variables: BTreeMap<String, String>,
    time: Time,
}

impl Wiring {
    /// Opens all proxies for an incarnation. If the process listens, also returns the address at
    /// which the process accepts connections.
    pub(super) async fn for_process(
        coordinator: &Coordinator,
        dependencies: &Dependencies,
        incarnation: &Incarnation,
        process: &Process,
        placement: &dyn Placement,
        listen_ip: IpAddr,
    ) -> Result<(Self, Option<SocketAddr>), ProcessError> {
        let mut wiring = Self::open(coordinator, dependencies, incarnation, listen_ip).await?;
        if !process.listens {
            return Ok((wiring, None));
        }
        let role_dependency = DependencyName::new(incarnation.role.as_str());
        let failed = |source| ProcessError::Proxy {
            incarnation: incarnation.clone(),
            dependency: role_dependency.clone(),
            source,
        };
        let mut port = placement.port().map_err(failed)?;
        if placement.is_host() {
            wiring.listen_port = Some(port.listen.port());
            wiring.fixed_port = process.fixed_port;
        } else if let Some(fixed) = process.fixed_port {
            port.listen.set_port(fixed);
            port.connect.set_port(fixed);
        }
        let context = ProxyContext {
            caller: Caller::Client,
            dependency: role_dependency.clone(),
            upstream: port.connect,
            listen_ip: Ipv4Addr::LOCALHOST.into(),
            interceptor: Arc::new(coordinator.clone()) as Arc<dyn Interceptor>,
            gate: Arc::new(Gate::new()),
            tls: Tls::default(),
        };
        wiring.client_proxy = Some(rehearsal_proxy::http::open(context).await.map_err(failed)?);
        let values = [
            ("listen", port.listen.to_string()),
            ("port", port.listen.port().to_string()),
        ];
        let values = values.map(|(name, value)| (name.to_owned(), value));
        wiring.values.extend(values);
        Ok((wiring, Some(port.connect)))
    }

    /// Opens the dependency proxies and the checkpoint server of an incarnation.
    pub(super) async fn open(
        coordinator: &Coordinator,
        dependencies: &Dependencies,
        incarnation: &Incarnation,
        listen_ip: IpAddr,
    ) -> Result<Self, ProcessError> {
        let gate = Arc::new(Gate::new());
        let caller = Caller::Process(incarnation.clone());
        let interceptor: Arc<dyn Interceptor> = Arc::new(coordinator.clone());
        let manifest = coordinator.manifest();
        let mut proxies = Vec::new();
        let mut addresses = BTreeMap::new();
        let mut values = dependencies.settings().clone();
        let encryption = &dependencies.encryption;
        for (name, dependency) in &manifest.dependencies {
            let context = ProxyContext {
                caller: caller.clone(),
                dependency: name.clone(),
                upstream: encryption
                    .relays()
                    .server_address(dependencies.address(name)),
                listen_ip,
                interceptor: Arc::clone(&interceptor),
                gate: Arc::clone(&gate),
                tls: encryption.config_for(name),
            };
            let lease = &dependencies.provided[name].lease;
            let opened = lease
                .open_proxy(crate::protocols::runtime(dependency.protocol), context)
                .await;
            let proxy = opened.map_err(|source| ProcessError::Proxy {
                incarnation: incarnation.clone(),
                dependency: name.clone(),
                source,
            })?;
            let address = proxy.address();
            addresses.insert(name.clone(), address);
            values.extend(dependencies.values(name, address));
            coordinator
                .outages()
                .attach(incarnation, name, proxy.address(), proxy.control())
                .await;
            proxies.push(proxy);
        }
        let by_name = manifest.dependencies.keys().zip(&proxies).collect();
        dependencies
            .redirects
            .share_addresses(incarnation.role.as_str(), &by_name);
        let checkpoint =
            Checkpoint::open_at(listen_ip, caller, interceptor, Arc::clone(&gate)).await;
        let checkpoint = checkpoint.map_err(|source| ProcessError::Proxy {
            incarnation: incarnation.clone(),
            dependency: DependencyName::new(checkpoint::DEPENDENCY),
            source,
        })?;
        values.insert("checkpoint.url".to_owned(), checkpoint.url());
        Ok(Self {
            gate,
            proxies,
            addresses,
            checkpoint_port: checkpoint.address().port(),
            listen_port: None,
            fixed_port: None,
            checkpoint,
            client_proxy: None,
            values,
            tls_variables: encryption.variables(),
            variables: BTreeMap::new(),
            time: dependencies.time.clone(),
        })
    }

    /// Applies the settings and environment variables that the scenario overrides for an
    /// incarnation.
    pub(super) fn apply_overrides(&mut self, overrides: &Overrides, incarnation: &Incarnation) {
        let owned = |(name, value): (&String, &String)| (name.clone(), value.clone());
        self.values
            .extend(overrides.settings_of(incarnation).map(owned));
        self.variables
            .extend(overrides.variables_of(incarnation).map(owned));
    }

    /// Describes the process that starts with this wiring.
    pub(super) fn member(&self, placement: &dyn Placement) -> Member<'_> {
        Member {
            is_isolated: !placement.is_host(),
            proxies: &self.addresses,
            ports: std::slice::from_ref(&self.checkpoint_port),
            listen_port: self.listen_port,
            fixed_port: self.fixed_port,
            values: &self.values,
        }
    }

    /// Adds a value for a placeholder.
    pub(super) fn set(&mut self, name: &str, value: String) {
        self.values.insert(name.to_owned(), value);
    }

    /// Fills in the placeholders of `command` and returns the options for starting the process.
    /// `manifest` is that of the command's version.
    pub(super) fn render_command(
        &self,
        manifest: &Manifest,
        incarnation: &Incarnation,
        command: &Command,
        logs: Logs,
    ) -> Result<ProcessSpec, ProcessError> {
        let value = |name: &str| match name {
            "root" => Some(manifest.root_for_commands()),
            _ => self.values.get(name).cloned(),
        };
        let failed = |source| ProcessError::Placeholder {
            role: incarnation.role.clone(),
            source,
        };
        let words: Vec<String> = command
            .words
            .iter()
            .map(|word| word.render(&value))
            .collect::<Result<_, _>>()
            .map_err(failed)?;
        // Later values win, so the manifest overrides the harness, and the scenario overrides both.
        let mut environment = aws_variables();
        environment.insert(
            checkpoint::URL_VARIABLE.into(),
            self.checkpoint.url().into(),
        );
        environment.extend(self.tls_variables.clone());
        for (name, template) in &command.environment {
            if !self.variables.contains_key(name) {
                override_variable(
                    &mut environment,
                    name,
                    &template.render(&value).map_err(failed)?,
                );
            }
        }
        for (name, value) in &self.variables {
            override_variable(&mut environment, name, value);
        }
        let (program, arguments) = words.split_first().expect("a command has a program");
        Ok(ProcessSpec {
            name: incarnation.to_string(),
            program: PathBuf::from(program),
            arguments: arguments.iter().map(OsString::from).collect(),
            environment: self.time.attach(environment),
            directory: manifest.root.clone(),
            logs,
            account: None,
            memory: None,
            namespace: false,
            routes: None,
            files: None,
        })
    }

    /// Waits until every proxied connection is closed on both the client side and the server side.
    /// Call this after the process exits.
    pub(super) async fn drain(&self) {
        futures::future::join_all(self.proxies.iter().map(Proxy::drain)).await;
        self.checkpoint.drain().await;
        if let Some(client_proxy) = &self.client_proxy {
            // This proxy's client is the harness, which has not exited. So it is closed, not just
            // drained.
            client_proxy.close().await;
        }
    }
}
