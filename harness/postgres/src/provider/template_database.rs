//! The template database, which the `prepare` commands fill and each rehearsal copies.

use std::net::SocketAddr;
use std::sync::OnceLock;
use std::time::Duration;

use futures::future::BoxFuture;
use rehearsal_core::ids::DependencyName;
use rehearsal_core::url::encode;
use rehearsal_manifest::{Manifest, Provide, Refusal};
use rehearsal_proxy::dependency::server::CONTAINER_START;
use rehearsal_proxy::dependency::{DatabaseTemplate, ProvideError, Server, Site};
use sqlx::postgres::{PgConnectOptions, PgConnection, PgSslMode};
use sqlx::{AssertSqlSafe, Connection, Executor};
use uuid::Uuid;

use super::error::why_of_database;
use super::queries::refused_queries;

/// The interval between connection attempts.
const TICK: Duration = Duration::from_millis(20);
/// The time allowed for a running server to accept a connection.
const CONNECTING: Duration = Duration::from_secs(20);
/// SQLSTATE `cannot_connect_now`.
const STARTING_UP: &str = "57P03";

/// A template database and the credentials for its server.
pub struct TemplateDatabase {
    pub(crate) dependency: DependencyName,
    pub(crate) address: SocketAddr,
    /// The server's real address, for error messages. `address` may belong to a TLS relay.
    behind: SocketAddr,
    user: String,
    password: String,
    /// The database to connect to when creating or dropping others.
    administration: String,
    pub(super) name: String,
    in_container: bool,
}

impl TemplateDatabase {
    pub(super) fn on(site: &Site<'_>, server: &dyn Server) -> Self {
        let login = server.login();
        Self {
            dependency: site.name.clone(),
            address: server.address(),
            behind: site.means.relays.behind(server.address()),
            user: login.user.unwrap_or_else(|| "postgres".to_owned()),
            password: login.password.unwrap_or_default(),
            administration: login.path.unwrap_or_else(|| "postgres".to_owned()),
            name: format!("{}-template-{}", site.means.registry.run(), site.name),
            in_container: matches!(site.provide(), Provide::Container { .. }),
        }
    }

    pub(super) fn options(&self, database: &str) -> PgConnectOptions {
        PgConnectOptions::new_without_pgpass()
            .host(&self.address.ip().to_string())
            .port(self.address.port())
            .username(&self.user)
            .password(&self.password)
            .database(database)
            .application_name(own_session())
            .ssl_mode(PgSslMode::Disable)
    }

    /// Returns the placeholder values for a client that connects to `database` at `address`.
    pub(super) fn values_of(&self, database: &str, at: SocketAddr) -> Vec<(String, String)> {
        let (user, password) = (encode(&self.user), encode(&self.password));
        let url = format!("postgres://{user}:{password}@{at}/{database}");
        let parts = [
            ("url", url.as_str()),
            ("user", &self.user),
            ("password", &self.password),
            ("name", database),
        ];
        parts
            .map(|(part, value)| (part.to_owned(), value.to_owned()))
            .into()
    }

    pub(super) async fn administer(
        &self,
        what: &str,
        statement: String,
    ) -> Result<(), ProvideError> {
        let administering = async {
            let mut connection = connected(&self.options(&self.administration)).await?;
            connection.execute(AssertSqlSafe(statement)).await?;
            connection.close().await
        };
        administering
            .await
            .map_err(|cause| self.failed(what, &cause))
    }

    pub(super) fn failed(&self, what: &str, cause: &sqlx::Error) -> ProvideError {
        ProvideError::Sql {
            dependency: self.dependency.clone(),
            address: self.behind,
            what: what.to_owned(),
            reason: why_of_database(cause),
        }
    }

    /// Waits until a containerized server accepts logins. Its port may open earlier than that.
    async fn accepting(&self) -> Result<(), ProvideError> {
        let options = self.options(&self.administration);
        let trying = async {
            loop {
                match connected(&options).await {
                    Ok(connection) => return connection.close().await,
                    Err(sqlx::Error::Database(refusal))
                        if refusal.code().as_deref() == Some(STARTING_UP) => {}
                    Err(sqlx::Error::Io(_)) => {}
                    Err(error) => return Err(error),
                }
                tokio::time::sleep(TICK).await;
            }
        };
        let tried = tokio::time::timeout(CONTAINER_START, trying).await;
        tried
            .unwrap_or(Err(sqlx::Error::PoolTimedOut))
            .map_err(|cause| self.failed("connect to the containerized server", &cause))
    }
}

impl DatabaseTemplate for TemplateDatabase {
    fn dependency(&self) -> &DependencyName {
        &self.dependency
    }

    fn address(&self) -> SocketAddr {
        self.address
    }

    fn values(&self, at: SocketAddr) -> Vec<(String, String)> {
        self.values_of(&self.name, at)
    }

    fn make(&self) -> BoxFuture<'_, Result<(), ProvideError>> {
        Box::pin(async {
            if self.in_container {
                self.accepting().await?;
            }
            let statement = format!("CREATE DATABASE {}", quoted(&self.name));
            self.administer("create the template database", statement)
                .await
        })
    }

    fn remove(&self) -> BoxFuture<'_, Result<(), ProvideError>> {
        Box::pin(async {
            let statement = format!("DROP DATABASE IF EXISTS {}", quoted(&self.name));
            self.administer("drop the template database", statement)
                .await
        })
    }

    fn rejected_queries<'a>(
        &'a self,
        manifest: &'a Manifest,
    ) -> BoxFuture<'a, Result<Vec<(usize, Refusal)>, ProvideError>> {
        Box::pin(refused_queries(manifest, self))
    }
}

/// Connects with a timeout, because a server that is not PostgreSQL may never respond.
pub(super) async fn connected(options: &PgConnectOptions) -> Result<PgConnection, sqlx::Error> {
    let connecting = PgConnection::connect_with(options);
    let connected = tokio::time::timeout(CONNECTING, connecting).await;
    connected.unwrap_or_else(|_| {
        let told = format!(
            "the server accepted the connection but did not respond within {CONNECTING:?}; is \
             it a PostgreSQL server?"
        );
        let silent = std::io::Error::new(std::io::ErrorKind::TimedOut, told);
        Err(sqlx::Error::Io(silent))
    })
}

pub(super) fn quoted(identifier: &str) -> String {
    format!("\"{}\"", identifier.replace('"', "\"\""))
}

/// Returns the `application_name` of the harness's own sessions. It is random, so that a client
/// that bypasses the proxies cannot be mistaken for the harness.
pub(super) fn own_session() -> &'static str {
    static NAME: OnceLock<String> = OnceLock::new();
    NAME.get_or_init(|| format!("rehearse-{}", Uuid::new_v4()))
}
