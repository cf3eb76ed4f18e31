//! Errors of the embedded PostgreSQL server.

use std::io;
use std::path::{Path, PathBuf};

use rehearsal_core::private_dir::PrivateDirError;
use rehearsal_process::readiness::NotReady;
use rehearsal_process::{ExitOutcome, Package, RegistryError, StartError};
use rehearsal_proxy::dependency::ProvideError;

use super::installation::{MIN_MAJOR_VERSION, Origin};

/// An error while finding, starting or using the embedded server.
#[derive(Debug, thiserror::Error)]
pub enum DatabaseError {
    /// No installation was found, and none could be downloaded.
    #[error(
        "cannot find PostgreSQL {MIN_MAJOR_VERSION} or later\n\
         searched:\n{}\n\
         to fix this, do one of the following:\n  \
         {}\n  \
         export PG_BIN=/path/to/postgresql/bin",
        indent_lines(searched),
        Package::Postgres.install_command()
    )]
    NotFound {
        /// The locations that were searched, each with the reason that it was rejected.
        searched: Vec<String>,
    },
    /// An explicitly configured installation cannot be used.
    #[error("cannot use the PostgreSQL installation at {} ({origin}): {reason}", path.display())]
    Unusable {
        /// The installation's `bin` directory.
        path: PathBuf,
        origin: Origin,
        reason: String,
    },
    /// The harness runs as root, and no unprivileged account exists for the server.
    #[error(
        "PostgreSQL cannot run as root, and this machine has no `postgres` or `nobody` account; \
         run as another user, or run `useradd --system postgres`"
    )]
    NoAccount,
    #[error("initdb {outcome}; its output ends with:\n{}", indent_lines(output))]
    Initdb {
        outcome: ExitOutcome,
        /// The last lines of output.
        output: Vec<String>,
    },
    #[error(
        "cannot start the database on 127.0.0.1:{port}: the port is in use; use port 0 to pick \
         a free one"
    )]
    PortInUse { port: u16 },
    #[error("cannot find a free port for the database: {0}")]
    NoFreePort(#[source] io::Error),
    /// The data directory is in use, or was not created for this server.
    #[error("cannot use {} as the data directory: {reason}", path.display())]
    DataDirectory { path: PathBuf, reason: String },
    /// A cache directory could be modified by other users, or could not be opened.
    #[error(transparent)]
    NotPrivate(#[from] PrivateDirError),
    #[error("cannot set the password of the database server: {0}")]
    Password(#[source] sqlx::Error),
    #[error(transparent)]
    Start(#[from] StartError),
    #[error("the database did not become ready: {0}")]
    NotReady(Box<NotReady>),
    /// The server exited unexpectedly.
    #[error(
        "the database {outcome} while it was in use; its output ends with:\n{}",
        indent_lines(output)
    )]
    Exited {
        outcome: ExitOutcome,
        /// The last lines of output.
        output: Vec<String>,
    },
    /// A resource could not be registered for cleanup.
    #[error(transparent)]
    Registry(#[from] RegistryError),
    /// A file system operation failed.
    #[error("cannot {action} {}: {source}", path.display())]
    File {
        /// The verb that describes the operation in the error message, such as "remove".
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
}

impl From<NotReady> for DatabaseError {
    fn from(error: NotReady) -> Self {
        Self::NotReady(Box::new(error))
    }
}

impl DatabaseError {
    pub(super) fn file(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::File {
            action,
            path,
            source,
        }
    }
}

fn indent_lines(lines: &[String]) -> String {
    lines
        .iter()
        .map(|line| format!("  {line}"))
        .collect::<Vec<_>>()
        .join("\n")
}

/// Describes a database error for the user. Unlike the text from `sqlx`, the result does not
/// mention a line number in PostgreSQL's source code.
pub(super) fn describe_error(error: &sqlx::Error) -> String {
    match error {
        sqlx::Error::Database(error) => {
            let hint = error.try_downcast_ref::<sqlx::postgres::PgDatabaseError>();
            match hint.and_then(sqlx::postgres::PgDatabaseError::hint) {
                Some(hint) => format!("{} ({hint})", error.message()),
                None => error.message().to_owned(),
            }
        }
        sqlx::Error::Io(error) if error.kind() == std::io::ErrorKind::TimedOut => error.to_string(),
        sqlx::Error::Io(error) => format!("no database is responding ({error})"),
        sqlx::Error::Protocol(_) => "the server does not speak the PostgreSQL protocol".to_owned(),
        sqlx::Error::PoolTimedOut => "timed out waiting for a connection".to_owned(),
        other => other.to_string(),
    }
}

impl From<DatabaseError> for ProvideError {
    fn from(error: DatabaseError) -> Self {
        Self::Database(Box::new(error))
    }
}
