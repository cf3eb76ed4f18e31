//! All database access, with one module per table or concern.
//!
//! Each change is a single statement or transaction, and is safe to retry if the database's reply
//! is lost.

#[macro_use]
mod row;

pub(crate) mod attempts;
pub(crate) mod commit;
mod crashes;
mod deadline;
pub(crate) mod decision;
pub(crate) mod dependencies;
pub(crate) mod downloads;
pub(crate) mod external;
pub(crate) mod fleet;
pub(crate) mod incarnations;
pub(crate) mod jobs;
mod migrations;
pub(crate) mod operator;
pub(crate) mod outbox;
pub(crate) mod quarantine;
pub(crate) mod reconciliation;
pub(crate) mod undecoded;

use std::str::FromStr;
use std::time::Duration;

use sqlx::Connection as _;
use sqlx::postgres::{PgConnectOptions, PgPool, PgPoolOptions};

use self::deadline::Deadline;
use crate::config;

/// The initial delay between retries while the database is unavailable.
const INITIAL_RETRY_DELAY: Duration = Duration::from_millis(50);
/// A failed database operation.
#[derive(Debug, thiserror::Error)]
#[error("cannot {action}")]
pub(crate) struct StoreError {
    action: &'static str,
    source: sqlx::Error,
}

impl StoreError {
    /// Returns whether a retry may succeed, for example after a lost connection, an overload or a
    /// serialization failure.
    pub(crate) fn is_transient(&self) -> bool {
        is_transient(&self.source)
    }
}

/// Adds the name of the failed operation to a database error.
trait Context<T> {
    fn context(self, action: &'static str) -> Result<T, StoreError>;
}

impl<T> Context<T> for Result<T, sqlx::Error> {
    fn context(self, action: &'static str) -> Result<T, StoreError> {
        self.map_err(|source| StoreError { action, source })
    }
}

/// A database connection pool.
#[derive(Clone)]
pub(crate) struct Store {
    pool: PgPool,
    options: PgConnectOptions,
    deadline: Deadline,
    max_retry_delay: Duration,
}

impl Store {
    /// Opens a pool, retrying transient errors indefinitely.
    pub(crate) async fn connect_with_retry(
        settings: &config::Database,
        role: &str,
        connections: u32,
    ) -> Result<Self, StoreError> {
        retry(settings.max_retry_delay, || {
            Self::connect(settings, role, connections)
        })
        .await
    }

    /// Opens a pool of at most `connections` connections, and connects once to verify it.
    pub(crate) async fn connect(
        settings: &config::Database,
        role: &str,
        connections: u32,
    ) -> Result<Self, StoreError> {
        let timeout = settings.timeout;
        let ping_after = settings.ping_after;
        let options = PgConnectOptions::from_str(&settings.url)
            .context("read DATABASE_URL")?
            .application_name(&format!("document-service {role}"))
            .options([
                // Always reuse query plans. None of this service's statements would benefit from a
                // plan that is tailored to specific parameter values.
                ("plan_cache_mode", "force_generic_plan".to_owned()),
                ("statement_timeout", timeout.as_millis().to_string()),
                (
                    "idle_in_transaction_session_timeout",
                    (timeout * 2).as_millis().to_string(),
                ),
            ]);
        let deadline = Deadline::new(timeout * 2);
        let on_release = deadline.clone();
        let pool = PgPoolOptions::new()
            .max_connections(connections)
            .acquire_timeout(timeout)
            // The pool already pings each connection when it is returned. Ping again before use
            // only if the connection has been idle for at least `ping_after`.
            .test_before_acquire(false)
            .before_acquire(move |connection, metadata| {
                Box::pin(async move {
                    if metadata.idle_for >= ping_after {
                        connection.ping().await?;
                    }
                    Ok(true)
                })
            })
            .after_release(move |connection, metadata| {
                let deadline = on_release.clone();
                Box::pin(async move {
                    deadline
                        .ping_if_suspect(connection, metadata.age)
                        .await
                        .map(|()| true)
                })
            })
            .connect_with(options.clone())
            .await
            .context("connect to the database")?;
        Ok(Self {
            pool,
            options,
            deadline,
            max_retry_delay: settings.max_retry_delay,
        })
    }

    /// Applies any pending migrations.
    pub(crate) async fn migrate(&self) -> Result<(), StoreError> {
        migrations::migrator()
            .run(&self.pool)
            .await
            .map_err(|error| sqlx::Error::Migrate(Box::new(error)))
            .context("migrate the database")
    }

    /// Checks that the database responds.
    pub(crate) async fn ping(&self) -> Result<(), StoreError> {
        self.with_timeout(async { sqlx::query("select 1").execute(&self.pool).await })
            .await
            .map(|_| ())
            .context("ping the database")
    }

    /// Runs `work`, retrying transient errors indefinitely. `work` must be idempotent.
    ///
    /// The retries have no limit because a worker must not continue until its change is committed.
    pub(crate) async fn retry<T, F>(&self, work: impl FnMut() -> F) -> Result<T, StoreError>
    where
        F: Future<Output = Result<T, StoreError>>,
    {
        retry(self.max_retry_delay, work).await
    }

    async fn with_timeout<T>(
        &self,
        work: impl Future<Output = Result<T, sqlx::Error>>,
    ) -> Result<T, sqlx::Error> {
        self.deadline.with_timeout(work).await
    }
}

async fn retry<T, F>(max_delay: Duration, mut work: impl FnMut() -> F) -> Result<T, StoreError>
where
    F: Future<Output = Result<T, StoreError>>,
{
    let mut wait = INITIAL_RETRY_DELAY;
    loop {
        match work().await {
            Err(error) if error.is_transient() => {
                tracing::warn!("{}; trying again", crate::error_chain(error));
                tokio::time::sleep(wait).await;
                wait = (wait * 2).min(max_delay);
            }
            result => return result,
        }
    }
}

fn is_transient(error: &sqlx::Error) -> bool {
    match error {
        sqlx::Error::Io(error) => !is_invalid_certificate(error),
        sqlx::Error::Protocol(_) | sqlx::Error::PoolTimedOut | sqlx::Error::WorkerCrashed => true,
        sqlx::Error::Database(error) => error.code().is_some_and(|code| is_transient_code(&code)),
        _ => false,
    }
}

/// Returns whether the server's certificate was rejected. Only a new setting can fix that.
fn is_invalid_certificate(error: &std::io::Error) -> bool {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
    matches!(cause, Some(rustls::Error::InvalidCertificate(_)))
}

/// Returns whether an SQLSTATE is in a transient class:
///
/// - 08: connection exception
/// - 25: invalid transaction state, such as a read-only server or an idle timeout
/// - 40: transaction rollback
/// - 53: insufficient resources
/// - 55: object not in prerequisite state, such as a lock timeout
/// - 57: operator intervention
/// - 58: system error, such as a failed disk
/// - XX000: internal error, which connection poolers also use for their own failures
fn is_transient_code(code: &str) -> bool {
    ["08", "25", "40", "53", "55", "57", "58", "XX000"]
        .iter()
        .any(|class| code.starts_with(class))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_errors_are_transient() {
        assert!(is_transient(&sqlx::Error::PoolTimedOut));
        assert!(is_transient(&sqlx::Error::Io(
            std::io::ErrorKind::ConnectionReset.into()
        )));
        assert!(!is_transient(&sqlx::Error::RowNotFound));
    }

    #[test]
    fn rejected_certificate_is_not_transient() {
        let failed = |cause: rustls::Error| sqlx::Error::Io(std::io::Error::other(cause));
        assert!(!is_transient(&failed(
            rustls::CertificateError::UnknownIssuer.into()
        )));
        assert!(is_transient(&failed(rustls::Error::DecryptError)));
    }

    #[test]
    fn classifies_sqlstate_codes() {
        for code in [
            "08006", "25006", "25P03", "40001", "53300", "55P03", "57P03", "58030", "XX000",
        ] {
            assert!(is_transient_code(code), "{code}");
        }
        for code in ["22021", "23505", "28P01", "42P01"] {
            assert!(!is_transient_code(code), "{code}");
        }
    }
}
