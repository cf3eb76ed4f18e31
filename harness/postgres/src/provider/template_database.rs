//! Manages the template database. The manifest's `prepare` commands set up this database, and each
//! rehearsal gets its own copy.

use std::io;
use std::net::SocketAddr;
use std::sync::OnceLock;
use std::time::Duration;

use futures::future::BoxFuture;
use rehearsal_core::ids::DependencyName;
use rehearsal_core::url::encode;
use rehearsal_manifest::{Manifest, Provide, QueryError};
use rehearsal_proxy::dependency::server::CONTAINER_START_TIMEOUT;
use rehearsal_proxy::dependency::{
    Account, DatabaseTemplate, ProvideError, RunNames, Server, ServerContext,
};
use rehearsal_proxy::intercept::{Proxy, ProxyContext};
use sqlx::postgres::{PgConnectOptions, PgConnection, PgSslMode};
use sqlx::{AssertSqlSafe, Connection, Executor};
use uuid::Uuid;

use super::error::describe_error;
use super::queries::rejected_queries;
use crate::proxy::{DatabaseState, Login, open_for_database};

/// The interval between connection attempts.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The time allowed for a running server to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
/// SQLSTATE `cannot_connect_now`.
const STARTING_UP: &str = "57P03";

/// A template database and the credentials for its server.
pub struct TemplateDatabase {
    pub(crate) dependency: DependencyName,
    pub(crate) address: SocketAddr,
    /// The server's real address, for error messages. With TLS, `address` points to a local
    /// encrypting proxy instead.
    server_address: SocketAddr,
    user: String,
    password: String,
    /// The database to connect to when creating or dropping other databases.
    admin_database: String,
    pub(super) name: String,
    in_container: bool,
    account: Option<Account>,
    extensions: Vec<String>,
}

impl TemplateDatabase {
    pub(super) fn new(context: &ServerContext<'_>, server: &dyn Server) -> Self {
        let login = server.login();
        Self {
            dependency: context.name.clone(),
            address: server.address(),
            server_address: context.resources.relays.server_address(server.address()),
            user: login.user.unwrap_or_else(|| "postgres".to_owned()),
            password: login.password.unwrap_or_default(),
            admin_database: login.path.unwrap_or_else(|| "postgres".to_owned()),
            name: template_name(context.resources.registry.run().as_str(), context.name),
            account: server.account().cloned(),
            extensions: context.resources.manifest.dependencies[context.name]
                .extensions
                .clone(),
            in_container: matches!(context.provide(), Provide::Container { .. }),
        }
    }

    /// Returns the login that the system gets.
    pub(super) fn login(&self) -> Login {
        let (user, password) = match &self.account {
            Some(account) => (&account.user, &account.password),
            None => (&self.user, &self.password),
        };
        Login {
            user: user.clone(),
            password: password.clone(),
            is_confined: self.account.is_some(),
        }
    }

    /// Returns the statement that creates a database for the system.
    pub(super) fn create_statement(&self, database: &str) -> String {
        let owner = quote_identifier(&self.login().user);
        format!(
            "CREATE DATABASE {} OWNER {owner}",
            quote_identifier(database)
        )
    }

    pub(super) async fn create_account(&self, account: &Account) -> Result<(), ProvideError> {
        let Account { user, password } = account;
        let connected = connect(&self.options(&self.admin_database)).await;
        let mut connection = connected.map_err(|cause| self.error("log in", &cause))?;
        // Unless it is a superuser, only a member of the role can give it a database and read its tables.
        let statements =
            format!("CREATE ROLE {user} LOGIN PASSWORD '{password}'; GRANT {user} TO CURRENT_USER");
        let created = connection.execute(AssertSqlSafe(statements)).await;
        let _ = connection.close().await;
        created.map(drop).map_err(|cause| ProvideError::Account {
            dependency: self.dependency.clone(),
            rights: "CREATEROLE and CREATEDB",
            reason: describe_error(&cause),
        })
    }

    pub(super) async fn remove_run(&self, names: &RunNames) -> Result<(), ProvideError> {
        let removing = async {
            let mut connection = connect(&self.options(&self.admin_database)).await?;
            let owned = "SELECT datname::text FROM pg_database \
                WHERE pg_get_userbyid(datdba) = $1 AND starts_with(datname, $2)";
            let owned = sqlx::query_scalar(owned)
                .bind(&names.user)
                .bind(&names.prefix);
            let databases: Vec<String> = owned.fetch_all(&mut connection).await?;
            for database in databases {
                let statement =
                    format!("DROP DATABASE {} WITH (FORCE)", quote_identifier(&database));
                connection.execute(AssertSqlSafe(statement)).await?;
            }
            let statement = format!("DROP ROLE IF EXISTS {}", quote_identifier(&names.user));
            connection.execute(AssertSqlSafe(statement)).await?;
            connection.close().await
        };
        let action = format!("drop the role `{}`", names.user);
        removing.await.map_err(|cause| self.error(&action, &cause))
    }

    async fn create_extension(&self, name: &str) -> Result<(), sqlx::Error> {
        let mut connection = connect(&self.options(&self.name)).await?;
        let statement = format!(
            "CREATE EXTENSION IF NOT EXISTS {} CASCADE",
            quote_identifier(name)
        );
        connection.execute(AssertSqlSafe(statement)).await?;
        connection.close().await
    }

    pub(super) fn options(&self, database: &str) -> PgConnectOptions {
        PgConnectOptions::new_without_pgpass()
            .host(&self.address.ip().to_string())
            .port(self.address.port())
            .username(&self.user)
            .password(&self.password)
            .database(database)
            .application_name(application_name())
            .ssl_mode(PgSslMode::Disable)
    }

    /// Returns the values of manifest placeholders such as `${database.url}`, for a client that
    /// connects to `database` at `address`.
    pub(super) fn placeholders_for(
        &self,
        database: &str,
        address: SocketAddr,
    ) -> Vec<(String, String)> {
        let login = self.login();
        let user = encode(&login.user);
        let password = encode(&login.password);
        let url = format!("postgres://{user}:{password}@{address}/{database}");
        let parts = [
            ("url", url.as_str()),
            ("user", &login.user),
            ("password", &login.password),
            ("name", database),
        ];
        parts
            .map(|(part, value)| (part.to_owned(), value.to_owned()))
            .into()
    }

    pub(super) async fn execute_admin(
        &self,
        action: &str,
        statement: String,
    ) -> Result<(), ProvideError> {
        let execution = async {
            let mut connection = connect(&self.options(&self.admin_database)).await?;
            connection.execute(AssertSqlSafe(statement)).await?;
            connection.close().await
        };
        execution.await.map_err(|cause| self.error(action, &cause))
    }

    pub(super) fn error(&self, action: &str, cause: &sqlx::Error) -> ProvideError {
        ProvideError::Sql {
            dependency: self.dependency.clone(),
            address: self.server_address,
            action: action.to_owned(),
            reason: describe_error(cause),
        }
    }

    /// Waits until a server in a container accepts logins. The container's port can be open before
    /// the server is ready.
    async fn wait_until_ready(&self) -> Result<(), ProvideError> {
        let options = self.options(&self.admin_database);
        let attempts = async {
            loop {
                match connect(&options).await {
                    Ok(connection) => return connection.close().await,
                    Err(sqlx::Error::Database(rejection))
                        if rejection.code().as_deref() == Some(STARTING_UP) => {}
                    Err(sqlx::Error::Io(_)) => {}
                    Err(error) => return Err(error),
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        let result = tokio::time::timeout(CONTAINER_START_TIMEOUT, attempts).await;
        result
            .unwrap_or(Err(sqlx::Error::PoolTimedOut))
            .map_err(|cause| self.error("connect to the containerized server", &cause))
    }
}

impl DatabaseTemplate for TemplateDatabase {
    fn dependency(&self) -> &DependencyName {
        &self.dependency
    }

    fn address(&self) -> SocketAddr {
        self.address
    }

    fn placeholders(&self, address: SocketAddr) -> Vec<(String, String)> {
        self.placeholders_for(&self.name, address)
    }

    fn open_proxy(&self, context: ProxyContext) -> BoxFuture<'_, io::Result<Proxy>> {
        let state = DatabaseState {
            login: Some(self.login()),
            ..DatabaseState::new(&self.name)
        };
        Box::pin(open_for_database(context, state))
    }

    fn create(&self) -> BoxFuture<'_, Result<(), ProvideError>> {
        Box::pin(async {
            if self.in_container {
                self.wait_until_ready().await?;
            }
            let statement = self.create_statement(&self.name);
            self.execute_admin("create the template database", statement)
                .await?;
            for name in &self.extensions {
                let created = self.create_extension(name).await;
                created.map_err(|cause| ProvideError::Server {
                    dependency: self.dependency.clone(),
                    source: format!(
                        "cannot create the extension `{name}`: {}",
                        describe_error(&cause)
                    )
                    .into(),
                })?;
            }
            Ok(())
        })
    }

    fn adopt<'a>(&'a self, run: &'a str) -> BoxFuture<'a, Result<(), ProvideError>> {
        let earlier = quote_identifier(&template_name(run, &self.dependency));
        let own = quote_identifier(&self.name);
        let statement = format!("ALTER DATABASE {earlier} RENAME TO {own}");
        Box::pin(self.execute_admin("rename the cached database", statement))
    }

    fn remove(&self) -> BoxFuture<'_, Result<(), ProvideError>> {
        Box::pin(async {
            let statement = format!("DROP DATABASE IF EXISTS {}", quote_identifier(&self.name));
            self.execute_admin("drop the template database", statement)
                .await
        })
    }

    fn rejected_queries<'a>(
        &'a self,
        manifest: &'a Manifest,
    ) -> BoxFuture<'a, Result<Vec<(usize, QueryError)>, ProvideError>> {
        Box::pin(rejected_queries(manifest, self))
    }
}

fn template_name(run: &str, dependency: &DependencyName) -> String {
    format!("{run}-template-{dependency}")
}

/// Connects with a timeout, because a server that is not PostgreSQL may never respond.
pub(super) async fn connect(options: &PgConnectOptions) -> Result<PgConnection, sqlx::Error> {
    let connecting = PgConnection::connect_with(options);
    let result = tokio::time::timeout(CONNECT_TIMEOUT, connecting).await;
    result.unwrap_or_else(|_| {
        let message = format!(
            "the server accepted the connection but did not respond within {CONNECT_TIMEOUT:?}"
        );
        let timeout = io::Error::new(io::ErrorKind::TimedOut, message);
        Err(sqlx::Error::Io(timeout))
    })
}

pub(super) fn quote_identifier(identifier: &str) -> String {
    format!("\"{}\"", identifier.replace('"', "\"\""))
}

/// Returns the `application_name` of the harness's own sessions. It is random, so no other client
/// is mistaken for the harness.
pub(super) fn application_name() -> &'static str {
    static NAME: OnceLock<String> = OnceLock::new();
    NAME.get_or_init(|| format!("rehearse-{}", Uuid::new_v4()))
}
