//! Starts the servers of a run and assigns them to rehearsals.
//!
//! A rehearsal normally gets a *lease* on a shared server: its own database or queues there. A
//! *template* is the prepared database from which those databases are copied.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use rehearsal_clock::{Clock, Obstacle, Time};
use rehearsal_core::ids::DependencyName;
use rehearsal_core::redact::redactor;
use rehearsal_manifest::Provide;
use rehearsal_proxy::dependency::ProvideError;
use rehearsal_proxy::dependency::container;
use rehearsal_proxy::dependency::external::ExternalServer;
use rehearsal_proxy::dependency::server::{ManagedServer, Server};
use rehearsal_proxy::dependency::stub::Stub;
use rehearsal_proxy::dependency::{
    Account, ClientPorts, ClockScope, Lease, Partitioning, RunNames,
};
use rehearsal_proxy::dependency::{
    AddressOnly, DatabaseTemplate, LeaseRequest, ProgressFn, Provider, RunResources, ServerContext,
};

use super::encryption::Encryption;
use crate::external_record::ExternalRecord;
use crate::protocols::runtime;

/// The servers that all rehearsals of a run share. Also holds the providers, which can start a
/// *dedicated* server for use by a single rehearsal.
pub(crate) struct Servers {
    pub(crate) context: RunResources,
    pub(crate) encryption: Arc<Encryption>,
    /// The password of every server that this run starts in a container.
    password: String,
    providers: BTreeMap<DependencyName, Box<dyn Provider>>,
    shared: BTreeMap<DependencyName, Arc<dyn Server>>,
    /// The shared servers that the harness started. A server that several dependencies use is
    /// listed only once.
    started: Vec<Arc<dyn ManagedServer>>,
    /// The template databases that the run created on shared servers.
    templates: Vec<Box<dyn DatabaseTemplate>>,
    /// The external servers on which the run has to clean up.
    external: Vec<(DependencyName, ExternalRecord)>,
    /// The dependencies whose dedicated servers start with a copy of the prepared data.
    saved: OnceLock<BTreeSet<DependencyName>>,
}

/// The information that is needed to set up the dependencies of one rehearsal.
pub(crate) struct ProvisionRequest {
    pub(crate) number: u32,
    /// The values of the `${setting.…}` and `${process.NAME.address}` placeholders.
    pub(crate) settings: BTreeMap<String, String>,
    /// The dependencies that need a dedicated server.
    pub(crate) dedicated: BTreeSet<DependencyName>,
    pub(crate) stubs: BTreeMap<DependencyName, Arc<Stub>>,
    pub(crate) time: Time,
    pub(crate) partitioning: Partitioning,
}

/// The server and the resources that one rehearsal uses for one dependency.
pub(crate) struct ProvisionedDependency {
    pub(crate) server: Arc<dyn Server>,
    /// A second handle to `server`, which is set only if the server was started for this rehearsal.
    pub(crate) dedicated: Option<Arc<dyn ManagedServer>>,
    shared: bool,
    pub(crate) clock_scope: Option<ClockScope>,
    pub(crate) lease: Box<dyn Lease>,
}

impl Servers {
    pub(crate) fn new(context: RunResources, encryption: Arc<Encryption>) -> Self {
        let dependencies = context.manifest.dependencies.iter();
        let providers = dependencies.map(|(name, dependency)| {
            (
                name.clone(),
                runtime(dependency.protocol).provider(&*dependency.config),
            )
        });
        let password = uuid::Uuid::new_v4().simple().to_string();
        redactor().add_password(&password);
        Self {
            providers: providers.collect(),
            context,
            encryption,
            password,
            shared: BTreeMap::new(),
            started: Vec::new(),
            templates: Vec::new(),
            external: Vec::new(),
            saved: OnceLock::new(),
        }
    }

    /// Starts the shared servers and creates their empty template databases. After an error, call
    /// [`Servers::close`] to clean up.
    pub(crate) async fn open(&mut self, report: &ProgressFn) -> Result<(), ProvideError> {
        let manifest = Arc::clone(&self.context.manifest);
        for (name, dependency) in &manifest.dependencies {
            let server: Arc<dyn Server> = match &dependency.provide {
                Provide::External { url } => Arc::new(self.open_external(name, url, report).await?),
                provide if !self.providers[name].is_shared(provide) => continue,
                _ => match self.find_embedded(name) {
                    Some(server) => server,
                    None => self.start_shared(name, report).await?,
                },
            };
            self.shared.insert(name.clone(), server);
        }
        for (name, server) in &self.shared {
            if let Some(template) = self.template(name, &**server) {
                template.create().await?;
                self.templates.push(template);
            }
        }
        Ok(())
    }

    /// Creates the system's account on an external server, and removes those of killed runs.
    async fn open_external(
        &mut self,
        name: &DependencyName,
        url: &str,
        report: &ProgressFn,
    ) -> Result<ExternalServer, ProvideError> {
        let registry = &self.context.registry;
        let address = self.encryption.address(name, url)?;
        let account = Account::generate(registry.run().as_str(), name);
        let server = ExternalServer::from_url(address, url).with_account(account.clone());
        let provider = &self.providers[name];
        let context = self.server_context(name, None);
        // The watchdog removes the run's own directory, so the record is beside it.
        let directory = registry.directory().with_file_name("");
        let identity = self.context.relays.server_address(address).to_string();
        let names = RunNames {
            prefix: format!("{}-", registry.run()),
            user: account.user.clone(),
        };
        let record = ExternalRecord::create(&directory, &identity, names)
            .map_err(|error| context.error(error))?;
        if let Err(error) = provider.create_account(&context, &server, &account).await {
            record.remove();
            return Err(error);
        }
        for abandoned in ExternalRecord::abandoned(&directory, &identity) {
            match provider
                .remove_run(&context, &server, abandoned.names())
                .await
            {
                Ok(()) => abandoned.remove(),
                Err(error) => report(&format!(
                    "cannot clean up after an interrupted run: {error}"
                )),
            }
        }
        drop(context);
        self.external.push((name.clone(), record));
        Ok(server)
    }

    /// Saves the prepared data of the shared servers, so that dedicated servers can start with it.
    pub(crate) async fn save_prepared(&self) -> Result<(), ProvideError> {
        let mut saved = BTreeSet::new();
        for (name, server) in &self.shared {
            if self.providers[name].save_prepared(&**server).await? {
                saved.insert(name.clone());
            }
        }
        self.saved.get_or_init(|| saved);
        Ok(())
    }

    /// Describes the data format of the server that holds the template databases.
    ///
    /// # Errors
    /// Returns the reason why the server's data cannot be cached.
    pub(crate) fn data_format(&self) -> Result<String, String> {
        let mut formats = Vec::new();
        for name in self.templates.iter().map(|template| template.dependency()) {
            let format = self.providers[name].data_format(&*self.shared[name]);
            let format = format.ok_or_else(|| format!("`{name}` is not embedded"))?;
            formats.push(format!("{name}={format}"));
        }
        let protocols = self.templates.iter().map(|template| {
            self.context
                .manifest
                .protocol_of(template.dependency())
                .key()
        });
        if protocols.collect::<BTreeSet<_>>().len() > 1 {
            return Err(
                "the cache holds only one server, but there are two kinds of database".to_owned(),
            );
        }
        if formats.is_empty() {
            return Err("the manifest has no database".to_owned());
        }
        Ok(formats.join(" "))
    }

    /// Returns the directory that [`Self::save_prepared`] wrote. All embedded databases are on the
    /// same server, so it contains every template.
    pub(crate) fn prepared_data(&self) -> Option<&Path> {
        self.providers[self.templates.first()?.dependency()].prepared_data()
    }

    /// Replaces the server of the templates with one that has the [`Self::prepared_data`] of the
    /// earlier `run`. Changes nothing on failure. Requires that [`Self::data_format`] succeeds.
    pub(crate) async fn restore(&mut self, data: &Path, run: &str) -> Result<(), ProvideError> {
        let names = self
            .templates
            .iter()
            .map(|template| template.dependency().clone());
        let names: Vec<DependencyName> = names.collect();
        let context = self.server_context(&names[0], None);
        let server = self.providers[&names[0]]
            .start_with_data(&context, data)
            .await?;
        let templates = names
            .iter()
            .filter_map(|name| self.template(name, &*server));
        let templates: Vec<_> = templates.collect();
        for template in &templates {
            if let Err(error) = template.adopt(run).await {
                let _ = server.stop().await;
                return Err(error);
            }
        }
        let empty = Arc::clone(&self.shared[&names[0]]);
        self.started
            .retain(|started| started.address() != empty.address());
        self.started.push(Arc::clone(&server));
        self.templates = templates;
        for name in names {
            self.shared.insert(name, Arc::clone(&server) as _);
        }
        // The run's final cleanup removes and reports any leftovers.
        let _ = empty.stop().await;
        Ok(())
    }

    /// Returns whether a dedicated server of `name` starts with the prepared template database.
    pub(crate) fn starts_prepared(&self, name: &DependencyName) -> bool {
        self.saved.get().is_some_and(|saved| saved.contains(name))
    }

    /// Finds a running embedded server with the same protocol, so that `name` can share it.
    fn find_embedded(&self, name: &DependencyName) -> Option<Arc<dyn Server>> {
        let kind = |name: &DependencyName| {
            let dependency = &self.context.manifest.dependencies[name];
            (dependency.provide == Provide::Embedded).then_some(dependency.protocol)
        };
        let protocol = kind(name)?;
        let mut shared = self.shared.iter();
        let (_, server) = shared.find(|(other, _)| kind(other) == Some(protocol))?;
        Some(Arc::clone(server))
    }

    async fn start_shared(
        &mut self,
        name: &DependencyName,
        report: &ProgressFn,
    ) -> Result<Arc<dyn Server>, ProvideError> {
        let server_context = ServerContext {
            progress: Arc::clone(report),
            ..self.server_context(name, None)
        };
        let server = self.start(&server_context).await?;
        self.started.push(Arc::clone(&server));
        Ok(server)
    }

    fn server_context<'a>(
        &'a self,
        name: &'a DependencyName,
        request: Option<&ProvisionRequest>,
    ) -> ServerContext<'a> {
        ServerContext {
            resources: &self.context,
            name,
            rehearsal: request.map(|request| request.number),
            time: request.map_or_default(|request| request.time.clone()),
            progress: Arc::new(|_| {}),
        }
    }

    async fn start(
        &self,
        server_context: &ServerContext<'_>,
    ) -> Result<Arc<dyn ManagedServer>, ProvideError> {
        let provider = &self.providers[server_context.name];
        if let Provide::Container { .. } = server_context.provide() {
            container::start(
                server_context,
                provider.container_spec(server_context, &self.password),
            )
            .await
        } else {
            provider.start_embedded(server_context).await
        }
    }

    /// Creates the clock of the rehearsal with this `number`.
    ///
    /// # Errors
    /// Returns the first thing that could not follow the clock.
    pub(crate) fn new_clock(&self, number: u32) -> Result<Clock, Obstacle> {
        let library = self.context.library.as_ref();
        let library = library.map_err(|reason| Obstacle::Unavailable(reason.clone()))?;
        for (name, dependency) in &self.context.manifest.dependencies {
            match dependency.provide {
                Provide::Stub | Provide::Process { .. } => {}
                Provide::Embedded if self.providers[name].clock_scope().is_some() => {}
                _ => return Err(Obstacle::Server(name.to_string())),
            }
        }
        Clock::new(library, &number.to_string())
            .map_err(|error| Obstacle::Unavailable(error.to_string()))
    }

    /// Returns the server that a rehearsal uses for a dependency. Call [`Self::lease`] next.
    pub(crate) async fn server_for(
        &self,
        name: &DependencyName,
        provision_request: &ProvisionRequest,
    ) -> Result<ProvisionedDependency, ProvideError> {
        let server_context = self.server_context(name, Some(provision_request));
        // A server is dedicated if it must follow this rehearsal's clock, if its provider always
        // wants that for an embedded server, or if the rehearsal asks for it.
        //
        // A rehearsal asks for a dedicated server so that a fault can kill that server. An external
        // server must never be killed, so the rehearsal gets a new embedded server in its place.
        let clock_scope = (provision_request.time.clock()).and(self.providers[name].clock_scope());
        let has_clock = clock_scope == Some(ClockScope::Server);
        let is_always_dedicated = self.providers[name].is_always_dedicated()
            && *server_context.provide() == Provide::Embedded;
        let needs_dedicated =
            (has_clock || is_always_dedicated || provision_request.dedicated.contains(name))
                && self.providers[name].is_shared(&Provide::Embedded);
        let shared = self.shared.get(name).filter(|_| !needs_dedicated);
        let mut dedicated = None;
        let server: Arc<dyn Server> = match (server_context.provide(), shared) {
            (_, Some(server)) => Arc::clone(server),
            (Provide::Stub, None) => Arc::clone(&provision_request.stubs[name]) as _,
            (Provide::Process { process }, None) => {
                let address =
                    provision_request.settings[&format!("process.{process}.address")].parse();
                Arc::new(ExternalServer::new(
                    address.expect("a forwarder has a valid address"),
                ))
            }
            (_, None) => Arc::clone(dedicated.insert(self.start(&server_context).await?)) as _,
        };
        Ok(ProvisionedDependency {
            server,
            dedicated,
            shared: shared.is_some(),
            clock_scope,
            lease: Box::new(AddressOnly { scheme: "tcp" }),
        })
    }

    /// Creates the rehearsal's own resources on its server, such as a database or queues.
    pub(crate) async fn lease(
        &self,
        name: &DependencyName,
        provision_request: &ProvisionRequest,
        provided: &mut ProvisionedDependency,
    ) -> Result<(), ProvideError> {
        let server_context = self.server_context(name, Some(provision_request));
        let request = LeaseRequest {
            server: &*provided.server,
            shared: provided.shared,
            tag: format!(
                "{}-{}",
                self.context.registry.run(),
                provision_request.number
            ),
            settings: &provision_request.settings,
            partitioning: provision_request.partitioning,
        };
        provided.lease = self.providers[name].lease(&server_context, request).await?;
        Ok(())
    }

    /// Returns the template database of dependency `name` on `server`, if the protocol uses
    /// templates.
    pub(crate) fn template(
        &self,
        name: &DependencyName,
        server: &dyn Server,
    ) -> Option<Box<dyn DatabaseTemplate>> {
        self.providers[name].template(&self.server_context(name, None), server)
    }

    pub(crate) fn templates(&self) -> &[Box<dyn DatabaseTemplate>] {
        &self.templates
    }

    pub(crate) fn versions(&self) -> impl Iterator<Item = (String, String)> {
        self.started.iter().filter_map(|server| server.version())
    }

    /// Removes the templates and stops the servers that the run started. Returns only the errors
    /// of external servers, because the run's final cleanup removes and reports other leftovers.
    pub(crate) async fn close(&self) -> Vec<String> {
        for template in &self.templates {
            let _ = template.remove().await;
        }
        futures::future::join_all(self.started.iter().map(|server| server.stop())).await;
        let mut errors = Vec::new();
        for (name, record) in &self.external {
            let context = self.server_context(name, None);
            match self.providers[name]
                .remove_run(&context, &*self.shared[name], record.names())
                .await
            {
                Ok(()) => record.remove(),
                Err(error) => errors.push(error.to_string()),
            }
        }
        errors
    }
}

impl ProvisionedDependency {
    /// Returns the placeholder values for a client that connects to the given address.
    pub(crate) fn values(&self, name: &DependencyName, at: SocketAddr) -> Vec<(String, String)> {
        placeholders(name, at, self.lease.placeholders(at))
    }

    pub(crate) async fn clients(&self) -> ClientPorts {
        self.lease.client_ports(&*self.server).await
    }

    /// Removes the rehearsal's database or queues. Also stops the server if it is not shared.
    /// Returns any errors that occurred.
    pub(crate) async fn release(&self, name: &DependencyName) -> Vec<String> {
        let mut errors = self.lease.release(name).await;
        if let Some(dedicated) = &self.dedicated {
            dedicated.resume();
        }
        if !self.shared
            && let Err(reason) = self.server.stop().await
        {
            errors.push(format!(
                "cannot stop the dedicated server of `{name}`: {reason}"
            ));
        }
        errors
    }
}

/// Adds `host` and `port` to the placeholders in `parts`, and prefixes each placeholder name with
/// the dependency's name, as in `database.port`.
pub(crate) fn placeholders(
    name: &DependencyName,
    at: SocketAddr,
    parts: Vec<(String, String)>,
) -> Vec<(String, String)> {
    let address = [
        ("host".to_owned(), at.ip().to_string()),
        ("port".to_owned(), at.port().to_string()),
    ];
    let parts = parts.into_iter().chain(address);
    parts
        .map(|(part, value)| (format!("{name}.{part}"), value))
        .collect()
}

/// Returns dummy AWS credentials, so that an SDK neither fails nor looks for real ones.
pub(crate) fn aws_variables() -> rehearsal_process::Variables {
    let variables = [
        ("AWS_ACCESS_KEY_ID", "rehearsal"),
        ("AWS_SECRET_ACCESS_KEY", "rehearsal"),
        ("AWS_REGION", "us-east-1"),
        ("AWS_DEFAULT_REGION", "us-east-1"),
        ("AWS_EC2_METADATA_DISABLED", "true"),
    ];
    variables
        .map(|(name, value)| (name.into(), value.into()))
        .into()
}
