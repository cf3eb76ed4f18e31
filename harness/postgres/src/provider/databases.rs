//! The PostgreSQL provider. It runs one server and copies a template database for each rehearsal.

use std::any::Any;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use futures::future::BoxFuture;
use indexmap::IndexMap;
use nix::unistd::Pid;
use rehearsal_clock::Library;
use rehearsal_manifest::Provide;
use rehearsal_manifest::protocol::sql::TableQueue;
use rehearsal_proxy::dependency::server::running_pid;
use rehearsal_proxy::dependency::{
    Account, BuiltinImage, ClockScope, ConnectionLog, ContainerSpec, DatabaseTemplate, Lease,
    LeaseRequest, Login, ManagedServer, ProvideError, Provider, RunNames, Server, ServerContext,
};
use tokio::sync::OnceCell;

use super::database::Database;
use super::search::Search;
use super::server::{PostgresServer, ServerOptions};
use super::state::Baseline;
use super::template::{self, USER};
use super::template_database::TemplateDatabase;

/// Settings for a disposable server in a container. They override the image's configuration, turn
/// off features that tests do not need, and turn on connection logging. Even with `fsync=off`,
/// committed data survives if the server process is killed, because the operating system keeps
/// running.
const CONTAINER_SETTINGS: [&str; 14] = [
    "fsync=off",
    "synchronous_commit=on",
    "max_connections=300",
    "max_prepared_transactions=50",
    "autovacuum=off",
    "jit=off",
    "client_connection_check_interval=100ms",
    "log_connections=on",
    "log_destination=stderr",
    "log_line_prefix=%m [%p] ",
    "lc_messages=C",
    "idle_in_transaction_session_timeout=60s",
    "checkpoint_timeout=1h",
    "logging_collector=off",
];

pub(crate) struct PgProvider {
    /// Tables that serve as queues.
    queues: IndexMap<String, TableQueue>,
    /// The facts about the template on the shared server.
    baseline: OnceCell<Arc<Baseline>>,
    /// A copy of the shared server's data directory, made after the `prepare` commands.
    prepared: OnceLock<PathBuf>,
}

impl PgProvider {
    pub(crate) fn new(queues: IndexMap<String, TableQueue>) -> Self {
        Self {
            queues,
            baseline: OnceCell::new(),
            prepared: OnceLock::new(),
        }
    }
}

async fn start(
    context: &ServerContext<'_>,
    saved: Option<&Path>,
) -> Result<Arc<dyn ManagedServer>, ProvideError> {
    (context.progress)("starting PostgreSQL");
    let search = Search::from_variables(context.resources.registry.environment());
    let library = context.resources.library.as_ref();
    let options = ServerOptions {
        variables: library.map_or_default(Library::database_variables),
        saved: saved.map(Path::to_owned),
        ..ServerOptions::new(search, context.log_path("postgres"))
    };
    let progress = Arc::clone(&context.progress);
    let server = PostgresServer::start(options, &context.resources.registry, progress).await?;
    Ok(Arc::new(server))
}

impl Provider for PgProvider {
    fn is_shared(&self, provide: &Provide) -> bool {
        matches!(provide, Provide::Embedded | Provide::Container { .. })
    }

    fn clock_scope(&self) -> Option<ClockScope> {
        Some(ClockScope::Lease)
    }

    fn start_embedded<'a>(
        &'a self,
        context: &'a ServerContext<'a>,
    ) -> BoxFuture<'a, Result<Arc<dyn ManagedServer>, ProvideError>> {
        Box::pin(start(context, self.prepared_data()))
    }

    fn start_with_data<'a>(
        &'a self,
        context: &'a ServerContext<'a>,
        data: &'a Path,
    ) -> BoxFuture<'a, Result<Arc<dyn ManagedServer>, ProvideError>> {
        Box::pin(start(context, Some(data)))
    }

    fn prepared_data(&self) -> Option<&Path> {
        self.prepared.get().map(PathBuf::as_path)
    }

    fn data_format(&self, server: &dyn Server) -> Option<String> {
        let server = (server as &dyn Any).downcast_ref::<PostgresServer>()?;
        Some(template::name(server.installation(), None))
    }

    fn container_spec(&self, _: &ServerContext<'_>, password: &str) -> ContainerSpec {
        let arguments = CONTAINER_SETTINGS
            .into_iter()
            .flat_map(|setting| ["-c", setting]);
        ContainerSpec {
            files: Vec::new(),
            image: BuiltinImage::Postgres,
            arguments: arguments.map(str::to_owned).collect(),
            variables: vec![("POSTGRES_PASSWORD".to_owned(), password.to_owned())],
            login: Login::new("postgres", password),
        }
    }

    fn template(
        &self,
        context: &ServerContext<'_>,
        server: &dyn Server,
    ) -> Option<Box<dyn DatabaseTemplate>> {
        Some(Box::new(TemplateDatabase::new(context, server)))
    }

    fn save_prepared<'a>(
        &'a self,
        server: &'a dyn Server,
    ) -> BoxFuture<'a, Result<bool, ProvideError>> {
        Box::pin(async move {
            let Some(server) = (server as &dyn Any).downcast_ref::<PostgresServer>() else {
                return Ok(false);
            };
            Ok(self.prepared.set(server.save_data().await?).is_ok())
        })
    }

    fn create_account<'a>(
        &'a self,
        context: &'a ServerContext<'a>,
        server: &'a dyn Server,
        account: &'a Account,
    ) -> BoxFuture<'a, Result<(), ProvideError>> {
        Box::pin(async move {
            TemplateDatabase::new(context, server)
                .create_account(account)
                .await
        })
    }

    fn remove_run<'a>(
        &'a self,
        context: &'a ServerContext<'a>,
        server: &'a dyn Server,
        names: &'a RunNames,
    ) -> BoxFuture<'a, Result<(), ProvideError>> {
        Box::pin(async move {
            TemplateDatabase::new(context, server)
                .remove_run(names)
                .await
        })
    }

    fn lease<'a>(
        &'a self,
        context: &'a ServerContext<'a>,
        request: LeaseRequest<'a>,
    ) -> BoxFuture<'a, Result<Box<dyn Lease>, ProvideError>> {
        Box::pin(async move {
            let template = TemplateDatabase::new(context, request.server);
            let read = || async {
                Baseline::read(template.options(&template.name))
                    .await
                    .map(Arc::new)
            };
            let baseline = if request.shared {
                self.baseline.get_or_try_init(read).await.cloned()
            } else {
                read().await
            };
            let baseline =
                baseline.map_err(|cause| template.error("read the template database", &cause))?;
            let queues = self.queues.values().cloned().collect();
            let copied = Database::from_template(template, baseline, &request, queues, context);
            let database = copied.await?;
            database.follow_clock(context).await?;
            Ok(Box::new(database) as _)
        })
    }
}

impl Server for PostgresServer {
    fn address(&self) -> SocketAddr {
        self.address()
    }

    fn login(&self) -> Login {
        Login::new(USER, self.password())
    }

    fn connection_log(&self) -> ConnectionLog {
        ConnectionLog::File(self.log().to_owned())
    }

    fn stop(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async {
            let stopped = self.stop().await;
            stopped.map(drop).map_err(|error| error.to_string())
        })
    }
}

impl ManagedServer for PostgresServer {
    fn display_name(&self) -> &'static str {
        "the database server"
    }

    fn version(&self) -> Option<(String, String)> {
        Some(("postgres".to_owned(), self.version().to_string()))
    }

    fn processes(&self) -> Vec<Pid> {
        running_pid(&self.child()).map_or_else(Vec::new, |_| self.processes())
    }

    fn kill(&self) -> BoxFuture<'_, Result<String, String>> {
        Box::pin(async { Ok(format!("{} {}", self.display_name(), self.kill().await)) })
    }

    fn restart(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { self.restart().await.map_err(|error| error.to_string()) })
    }
}
