//! Runs the `prepare` commands.
//!
//! They write to the template databases. Every other dependency that they can reach is provided as
//! for a rehearsal, and discarded afterwards unless its lease keeps the data.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use rehearsal_clock::Time;
use rehearsal_core::driver::ContainerSettings;
use rehearsal_core::ids::DependencyName;
use rehearsal_manifest::{Command, Manifest, Provide, Version};
use rehearsal_process::{Child, Driver};
use rehearsal_proxy::dependency::stub::{ContentSource, Stub, StubContent, StubRoute};
use rehearsal_proxy::dependency::{DatabaseTemplate, ProgressFn};
use rehearsal_proxy::intercept::{Passthrough, Proxy, ProxyContext};
use rehearsal_proxy::smtp::stub_routes;

use super::EnvironmentError;
use super::command::Invocation;
use crate::protocols::runtime;
use crate::rehearsal::network::{Member, Network, Redirects};
use crate::rehearsal::plan::Plan;
use crate::servers::{
    ProvisionRequest, ProvisionedDependency, Servers, aws_variables, placeholders,
};

const SECTION: &str = "prepare";

/// The parts of a run that the commands need.
pub(super) struct Preparation<'a> {
    /// With two versions, the old one's commands run.
    pub(super) manifest: &'a Manifest,
    pub(super) servers: &'a Servers,
    pub(super) network: &'a Arc<Network>,
    pub(super) driver: &'a dyn Driver,
    /// The number of the latest rehearsal.
    pub(super) rehearsals: &'a AtomicU32,
    pub(super) report: &'a ProgressFn,
}

/// What was set up for the commands.
#[derive(Default)]
struct Provided {
    leases: Vec<(DependencyName, ProvisionedDependency)>,
    proxies: Vec<(Proxy, ProxyContext)>,
    values: BTreeMap<String, String>,
    /// The interceptors of the proxies for external servers.
    external: Vec<Arc<Passthrough>>,
    /// The interceptors of the other proxies.
    own: Vec<Arc<Passthrough>>,
}

/// No message exists yet.
struct NoContent;

impl ContentSource for NoContent {
    fn for_message(&self, _: &str) -> Option<StubContent> {
        None
    }

    fn for_job(&self, _: &str) -> Option<StubContent> {
        None
    }
}

impl Preparation<'_> {
    /// Runs the commands. `replacement` overrides the shared template of its dependency. Returns
    /// whether they have left data outside the templates.
    pub(super) async fn run(
        &self,
        replacement: Option<&dyn DatabaseTemplate>,
        redirects: &Redirects,
        log: &str,
    ) -> Result<bool, EnvironmentError> {
        let mut provided = Provided::default();
        // Do not return on an error. The proxies and leases must be released in any case.
        let mut result = self.provide(replacement, &mut provided).await;
        for (command, number) in self.own_manifest().prepare.iter().zip(1..) {
            if result.is_ok() {
                result = self
                    .run_command(command, number, &provided, redirects, log)
                    .await;
            }
        }
        futures::future::join_all(provided.proxies.iter().map(|(proxy, _)| proxy.close())).await;
        let mut denied = provided
            .external
            .iter()
            .flat_map(|proxy| proxy.refusals())
            .collect::<Vec<_>>();
        // A command may do without a call that the harness's own server cannot serve.
        for refusal in provided.own.iter().flat_map(|proxy| proxy.refusals()) {
            if result.is_ok() {
                (self.report)(&format!("warning: during `prepare`, {refusal}"));
            } else {
                denied.push(refusal);
            }
        }
        let mut has_kept = false;
        for (name, lease) in &provided.leases {
            denied.extend(lease.lease.refusals(name).await);
            has_kept |= replacement.is_none() && lease.lease.keep_prepared();
            // The run's final cleanup removes and reports any leftovers.
            lease.release(name).await;
        }
        denied.extend(redirects.refusals());
        if result.is_err() {
            denied.extend(redirects.files().access().describe_refusals());
        }
        let refusals = denied.join("\n");
        if refusals.is_empty() {
            return result.map(|()| has_kept);
        }
        let error = result.err().map(Box::new);
        Err(EnvironmentError::Refused { refusals, error })
    }

    fn own_manifest(&self) -> &Manifest {
        self.manifest.of(Version::Old)
    }

    fn is_in_image(&self, command: &Command) -> bool {
        command.image.is_some() && self.network.has_containers()
    }

    /// Opens a proxy for each dependency that the commands can reach, through a placeholder or at a
    /// fixed address, and collects the placeholder values. The proxy leads to the template if the
    /// dependency has one, and otherwise to a new lease.
    ///
    /// The results go into `provided`, so that the caller can release them after an error too.
    async fn provide(
        &self,
        replacement: Option<&dyn DatabaseTemplate>,
        provided: &mut Provided,
    ) -> Result<(), EnvironmentError> {
        let commands = &self.own_manifest().prepare;
        let encryption = &self.servers.encryption;
        let listen_ip: IpAddr = if commands.iter().any(|command| self.is_in_image(command)) {
            self.driver.host_address()
        } else {
            Ipv4Addr::LOCALHOST.into()
        };
        for (name, dependency) in &self.manifest.dependencies {
            let has_address = !dependency.addresses.is_empty();
            let is_given = commands
                .iter()
                .flat_map(|command| self.manifest.given_to(command))
                .any(|given| given == name);
            // The processes of the system are not running yet, so they cannot provide anything.
            if !has_address && !is_given || matches!(dependency.provide, Provide::Process { .. }) {
                continue;
            }
            let interceptor = Arc::new(Passthrough::new(has_address));
            if matches!(dependency.provide, Provide::External { .. }) {
                provided.external.push(Arc::clone(&interceptor));
            } else {
                provided.own.push(Arc::clone(&interceptor));
            }
            let context = |server| ProxyContext {
                listen_ip,
                interceptor: Arc::clone(&interceptor) as _,
                ..encryption.prepare_relay(name, server)
            };
            let failed = |source| EnvironmentError::Relay {
                dependency: name.clone(),
                source,
            };
            let shared = self.servers.templates().iter().map(|template| &**template);
            let template = replacement
                .into_iter()
                .chain(shared)
                .find(|template| template.dependency() == name);
            let (proxy, context, parts) = if let Some(template) = template {
                let context = context(template.address());
                let proxy = template.open_proxy(context.clone()).await.map_err(failed)?;
                let parts = template.placeholders(proxy.address());
                (proxy, context, parts)
            } else {
                let ProvisionedDependency { server, lease, .. } =
                    self.lease(name, &mut provided.leases).await?;
                let context = context(server.address());
                let proxy = lease
                    .open_proxy(runtime(dependency.protocol), context.clone())
                    .await
                    .map_err(failed)?;
                let parts = lease.placeholders(proxy.address());
                (proxy, context, parts)
            };
            let values = placeholders(name, proxy.address(), parts);
            provided
                .values
                .extend(encryption.adjust_placeholders(name, values));
            provided.proxies.push((proxy, context));
        }
        provided
            .values
            .insert("root".to_owned(), self.own_manifest().root_for_commands());
        Ok(())
    }

    /// Provides a dependency that has no template, and adds it to `leases`.
    async fn lease<'l>(
        &self,
        name: &DependencyName,
        leases: &'l mut Vec<(DependencyName, ProvisionedDependency)>,
    ) -> Result<&'l ProvisionedDependency, EnvironmentError> {
        let mut request = ProvisionRequest {
            number: self.rehearsals.fetch_add(1, Ordering::Relaxed) + 1,
            settings: Plan::default().settings(self.manifest),
            dedicated: [].into(),
            stubs: BTreeMap::new(),
            time: Time::Real,
            partitioning: Plan::default().partitioning(),
        };
        if self.manifest.dependencies[name].provide == Provide::Stub {
            let failed = |source| EnvironmentError::Relay {
                dependency: name.clone(),
                source,
            };
            let lookup = |name: &str| request.settings.get(name).cloned();
            let routes = stub_routes(self.manifest, name)
                .into_iter()
                .map(|route| StubRoute::new(route, &lookup));
            let routes = routes
                .collect::<Result<_, _>>()
                .map_err(std::io::Error::other);
            let stub = Stub::start(routes.map_err(failed)?, Arc::new(NoContent), |_: &_| {}).await;
            request
                .stubs
                .insert(name.clone(), Arc::new(stub.map_err(failed)?));
        }
        // Store the server first, so that `run` releases it even if the lease fails.
        leases.push((name.clone(), self.servers.server_for(name, &request).await?));
        let (_, provided) = leases.last_mut().expect("a lease was just added");
        self.servers.lease(name, &request, provided).await?;
        Ok(provided)
    }

    async fn run_command(
        &self,
        command: &Command,
        number: u32,
        provided: &Provided,
        redirects: &Redirects,
        log: &str,
    ) -> Result<(), EnvironmentError> {
        let context = &self.servers.context;
        let mut environment = aws_variables();
        environment.extend(self.servers.encryption.variables());
        let (invocation, mut spec) = Invocation::new(
            self.own_manifest(),
            SECTION,
            command,
            &provided.values,
            environment,
            context.logs.join(log),
        )?;
        spec.name = format!("{SECTION}-{number}");
        let is_isolated = self.is_in_image(command);
        let mut settings = ContainerSettings {
            image: command.image.clone().filter(|_| is_isolated),
            ..ContainerSettings::default()
        };
        let proxies = provided.proxies.iter();
        let by_name = proxies
            .clone()
            .map(|(proxy, context)| (&context.dependency, proxy));
        redirects.share_addresses(SECTION, &by_name.collect());
        let member = Member {
            is_isolated,
            proxies: &proxies
                .map(|(proxy, context)| (context.dependency.clone(), proxy.address()))
                .collect(),
            ports: &[],
            listen_port: None,
            fixed_port: None,
            values: &provided.values,
        };
        redirects.attach(&member, &mut spec, &mut settings)?;
        let wait =
            |started| invocation.wait(started, redirects.wait_for_stuck_command(), self.report);
        if is_isolated {
            return match self.driver.placement().await {
                Ok(placement) => wait(placement.start(spec, &settings).await).await,
                Err(error) => wait(Err(error)).await,
            };
        }
        wait(Child::start(spec, &context.registry).await).await
    }
}
