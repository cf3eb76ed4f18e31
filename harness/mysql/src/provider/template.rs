//! The database that the `prepare` commands set up.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures::future::BoxFuture;
use rehearsal_core::ids::DependencyName;
use rehearsal_core::sql::MySqlDialect;
use rehearsal_core::url::encode;
use rehearsal_manifest::{Manifest, Provide};
use rehearsal_proxy::dependency::server::CONTAINER_START_TIMEOUT;
use rehearsal_proxy::dependency::{
    Account, DatabaseTemplate, ProvideError, RunNames, Server, ServerContext,
};
use rehearsal_proxy::intercept::{Proxy, ProxyContext};

use crate::client::{Client, QueryError, quote_name, texts};
use crate::login::Login;
use crate::proxy::{self, Shared};

/// The errors for a missing table or function.
const UNDEFINED_OBJECT_CODES: [&str; 2] = ["1146", "1305"];

pub(super) struct Template {
    dependency: DependencyName,
    pub(super) address: SocketAddr,
    /// The address for error messages. With TLS, `address` is that of a relay.
    server_address: SocketAddr,
    /// Has no database.
    login: Login,
    account: Option<Account>,
    pub(super) name: String,
    start_timeout: Duration,
}

impl Template {
    pub(super) fn new(context: &ServerContext<'_>, server: &dyn Server) -> Self {
        let name = context.name;
        let run = context.resources.registry.run();
        Self {
            dependency: name.clone(),
            address: server.address(),
            server_address: context.resources.relays.server_address(server.address()),
            login: server.login().into(),
            account: server.account().cloned(),
            // MySQL cannot rename a database, so one that can be cached has the same name in every run.
            name: match context.provide() {
                Provide::Embedded => name.to_string(),
                _ => format!("{run}-template-{name}"),
            },
            start_timeout: match context.provide() {
                // The official images first create their data, without listening.
                Provide::Container { .. } => 2 * CONTAINER_START_TIMEOUT,
                _ => Duration::ZERO,
            },
        }
    }

    pub(super) fn login_to(&self, database: &str) -> Login {
        Login {
            database: Some(database.to_owned()),
            ..self.login.clone()
        }
    }

    /// Returns the state for the proxies of `database`, with the login that the system gets.
    pub(super) fn shared(&self, database: &str) -> Shared {
        let mut shared = Shared::new(self.login_to(database));
        if let Some(account) = &self.account {
            shared.login.user.clone_from(&account.user);
            shared.login.password.clone_from(&account.password);
            shared.is_confined = true;
        }
        shared
    }

    pub(super) async fn create_account(&self, account: &Account) -> Result<(), ProvideError> {
        let users = with_hosts(&account.user);
        let logins = users
            .each_ref()
            .map(|user| format!("{user} identified by '{}'", account.password));
        self.change_account(&format!("create user {}", logins.join(", ")))
            .await?;
        // Migration tools such as Flyway read these tables. Most systems work without them.
        let grant = format!(
            "grant select on performance_schema.* to {}",
            users.join(", ")
        );
        let _ = self.change_account(&grant).await;
        Ok(())
    }

    /// Creates a database to which the system has all rights.
    pub(super) async fn create_database(&self, database: &str) -> Result<(), ProvideError> {
        if let Some(account) = &self.account {
            let users = with_hosts(&account.user).join(", ");
            self.change_account(&format!(
                "grant all on {}.* to {users}",
                quote_name(database)
            ))
            .await?;
        }
        self.administer("create database", database).await
    }

    async fn change_account(&self, statement: &str) -> Result<(), ProvideError> {
        let connected = Client::connect(self.address, &self.login).await;
        let mut client = connected.map_err(|cause| self.error("log in", &cause))?;
        let changed = client.query(statement).await;
        changed.map(drop).map_err(|cause| ProvideError::Account {
            dependency: self.dependency.clone(),
            rights: "CREATE USER and GRANT OPTION",
            reason: cause.to_string(),
        })
    }

    pub(super) async fn remove_run(&self, names: &RunNames) -> Result<(), ProvideError> {
        let removing = async {
            let mut client = Client::connect(self.address, &self.login).await?;
            let users = with_hosts(&names.user).join(", ");
            client
                .query(&format!("drop user if exists {users}"))
                .await?;
            let listed = client.query("show databases").await?;
            let mut databases: Vec<String> = listed.iter().flat_map(texts).flatten().collect();
            databases.retain(|database| database.starts_with(&names.prefix));
            for database in databases {
                client
                    .query(&format!(
                        "drop database if exists {}",
                        quote_name(&database)
                    ))
                    .await?;
            }
            Ok::<_, QueryError>(())
        };
        let action = format!("drop the user `{}` and its databases", names.user);
        removing.await.map_err(|cause| self.error(&action, &cause))
    }

    /// Runs `verb`, such as `create database`, for the database with this name.
    pub(super) async fn administer(&self, verb: &str, database: &str) -> Result<(), ProvideError> {
        let running = async {
            let mut client =
                Client::connect_within(self.address, &self.login, self.start_timeout).await?;
            client
                .query(&format!("{verb} {}", quote_name(database)))
                .await
        };
        running
            .await
            .map(drop)
            .map_err(|cause| self.error(&format!("run `{verb}`"), &cause))
    }

    pub(super) fn error(&self, action: &str, cause: &QueryError) -> ProvideError {
        ProvideError::Sql {
            dependency: self.dependency.clone(),
            address: self.server_address,
            action: action.to_owned(),
            reason: cause.to_string(),
        }
    }

    async fn find_rejected(
        &self,
        manifest: &Manifest,
    ) -> Result<Vec<(usize, rehearsal_manifest::QueryError)>, QueryError> {
        let mut client = Client::connect(self.address, &self.login_to(&self.name)).await?;
        let mut rejected = Vec::new();
        let queries = manifest.queries().iter().enumerate();
        for (index, query) in queries.filter(|(_, query)| query.dependency == self.dependency) {
            let (message, is_missing_object) = match client
                .query(&MySqlDialect::bind(&query.sql, "0"))
                .await
            {
                Ok(outcomes) => match outcomes.first().map_or(0, |outcome| outcome.columns.len()) {
                    count if count <= query.max_columns => continue,
                    count => (
                        format!(
                            "returns {count} columns, but may return at most {}",
                            query.max_columns
                        ),
                        false,
                    ),
                },
                Err(QueryError::Server(error)) => (
                    format!("was rejected by the database: {}", error.message),
                    UNDEFINED_OBJECT_CODES.contains(&&*error.code),
                ),
                Err(error) => return Err(error),
            };
            rejected.push((
                index,
                rehearsal_manifest::QueryError {
                    message,
                    help: None,
                    position: None,
                    is_missing_object,
                },
            ));
        }
        Ok(rejected)
    }
}

/// Returns the full names of a user. An anonymous user at `localhost` would take precedence over `%`.
fn with_hosts(user: &str) -> [String; 2] {
    ["%", "localhost"].map(|host| format!("{}@'{host}'", quote_name(user)))
}

/// Returns the values of placeholders such as `${database.url}`.
pub(super) fn placeholders(login: &Login, address: SocketAddr) -> Vec<(String, String)> {
    let name = login.database.as_deref().unwrap_or_default();
    let url = format!(
        "mysql://{}:{}@{address}/{name}",
        encode(&login.user),
        encode(&login.password)
    );
    let parts = [
        ("url", &*url),
        ("user", &login.user),
        ("password", &login.password),
        ("name", name),
    ];
    parts
        .map(|(part, value)| (part.to_owned(), value.to_owned()))
        .into()
}

impl DatabaseTemplate for Template {
    fn dependency(&self) -> &DependencyName {
        &self.dependency
    }

    fn address(&self) -> SocketAddr {
        self.address
    }

    fn placeholders(&self, address: SocketAddr) -> Vec<(String, String)> {
        placeholders(&self.shared(&self.name).login, address)
    }

    fn open_proxy(&self, context: ProxyContext) -> BoxFuture<'_, io::Result<Proxy>> {
        Box::pin(proxy::open(context, self.shared(&self.name)))
    }

    fn create(&self) -> BoxFuture<'_, Result<(), ProvideError>> {
        Box::pin(self.create_database(&self.name))
    }

    fn adopt<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<(), ProvideError>> {
        Box::pin(self.administer("use", &self.name))
    }

    fn remove(&self) -> BoxFuture<'_, Result<(), ProvideError>> {
        Box::pin(self.administer("drop database if exists", &self.name))
    }

    fn rejected_queries<'a>(
        &'a self,
        manifest: &'a Manifest,
    ) -> BoxFuture<'a, Result<Vec<(usize, rehearsal_manifest::QueryError)>, ProvideError>> {
        Box::pin(async {
            self.find_rejected(manifest)
                .await
                .map_err(|cause| self.error("validate the manifest's queries", &cause))
        })
    }
}
