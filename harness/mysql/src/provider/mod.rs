//! Gives each rehearsal its own database.
//!
//! MySQL has no template databases, and the names of `GET_LOCK` are shared by a whole server. Each
//! rehearsal therefore gets its own embedded server, on a copy of the prepared data directory. On a
//! server that is external or in a container, it gets a copy of the tables instead.

mod catalog;
mod counters;
mod database;
mod queue_tables;
mod rows;
mod server;
mod state;
mod template;

use std::any::Any;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use futures::future::BoxFuture;
use rehearsal_manifest::Provide;
use rehearsal_proxy::dependency::{
    Account, ClockScope, ContainerSpec, DatabaseTemplate, Lease, LeaseRequest, Login,
    ManagedServer, ProvideError, Provider, RunNames, Server, ServerContext,
};

use self::database::Database;
use self::server::{DURABILITY, MySqlServer};
use self::template::Template;

#[derive(Default)]
pub(crate) struct MySqlProvider {
    /// A copy of the shared server's data directory, made after the `prepare` commands.
    prepared: OnceLock<PathBuf>,
}

async fn start(
    context: &ServerContext<'_>,
    data: Option<&Path>,
) -> Result<Arc<dyn ManagedServer>, ProvideError> {
    let server = MySqlServer::start(context, data).await;
    Ok(Arc::new(server.map_err(|error| context.error(error))?))
}

fn embedded(server: &dyn Server) -> Option<&MySqlServer> {
    (server as &dyn Any).downcast_ref()
}

impl Provider for MySqlProvider {
    fn is_shared(&self, _: &Provide) -> bool {
        true
    }

    fn is_always_dedicated(&self) -> bool {
        true
    }

    fn clock_scope(&self) -> Option<ClockScope> {
        Some(ClockScope::Server)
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
        embedded(server)?.version().map(|(_, version)| version)
    }

    fn container_spec(&self, _: &ServerContext<'_>, password: &str) -> ContainerSpec {
        // MariaDB's image reads these variables too.
        let variables = [("MYSQL_ROOT_PASSWORD", password), ("MYSQL_ROOT_HOST", "%")];
        ContainerSpec {
            arguments: vec![DURABILITY.to_owned()],
            variables: variables
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .into(),
            login: Login::new("root", password),
            ..ContainerSpec::default()
        }
    }

    fn template(
        &self,
        context: &ServerContext<'_>,
        server: &dyn Server,
    ) -> Option<Box<dyn DatabaseTemplate>> {
        Some(Box::new(Template::new(context, server)))
    }

    fn save_prepared<'a>(
        &'a self,
        server: &'a dyn Server,
    ) -> BoxFuture<'a, Result<bool, ProvideError>> {
        Box::pin(async move {
            let Some(server) = embedded(server) else {
                return Ok(false);
            };
            let saved = server.save_data().await;
            Ok(self
                .prepared
                .set(saved.map_err(ProvideError::Database)?)
                .is_ok())
        })
    }

    fn create_account<'a>(
        &'a self,
        context: &'a ServerContext<'a>,
        server: &'a dyn Server,
        account: &'a Account,
    ) -> BoxFuture<'a, Result<(), ProvideError>> {
        Box::pin(async move { Template::new(context, server).create_account(account).await })
    }

    fn remove_run<'a>(
        &'a self,
        context: &'a ServerContext<'a>,
        server: &'a dyn Server,
        names: &'a RunNames,
    ) -> BoxFuture<'a, Result<(), ProvideError>> {
        Box::pin(async move { Template::new(context, server).remove_run(names).await })
    }

    fn lease<'a>(
        &'a self,
        context: &'a ServerContext<'a>,
        request: LeaseRequest<'a>,
    ) -> BoxFuture<'a, Result<Box<dyn Lease>, ProvideError>> {
        Box::pin(async move { Ok(Box::new(Database::open(context, &request).await?) as _) })
    }
}
