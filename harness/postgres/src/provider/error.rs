//! What can go wrong with the embedded database.

use std::io;
use std::path::{Path, PathBuf};

use rehearsal_core::private_dir::PrivateDirError;
use rehearsal_process::readiness::NotReady;
use rehearsal_process::{ExitOutcome, RegistryError, StartError};
use rehearsal_proxy::dependency::ProvideError;

use super::installation::{MINIMUM, Origin};

/// The embedded database cannot be had, or does not do as told.
#[derive(Debug, thiserror::Error)]
pub enum DatabaseError {
    /// No installation was found, nor could one be fetched.
    #[error(
        "no Postgres server of version {MINIMUM} or later was found\n\
         looked at:\n{}\n\
         any one of these helps:\n  \
           apt-get install postgresql      Debian, Ubuntu\n  \
           brew install postgresql         macOS\n  \
           PG_BIN=/path/to/postgresql/bin  an installation that stands elsewhere\n  \
           {fetch}",
        list(looked_at)
    )]
    NotFound {
        /// Each place with what was wrong with it.
        looked_at: Vec<String>,
        /// The command that fetches one.
        fetch: String,
    },
    /// The installation that was asked for cannot be used.
    #[error("the Postgres installation {} ({origin}) cannot be used: {reason}", path.display())]
    Unusable {
        /// Its directory of programs.
        path: PathBuf,
        /// Who named it.
        origin: Origin,
        /// What is wrong with it.
        reason: String,
    },
    /// As root: Postgres refuses to run, and there is nobody else to run it as.
    #[error(
        "Postgres refuses to run as root, and neither `postgres` nor `nobody` is an account here; \
         run as another user, or `useradd --system postgres`"
    )]
    NoAccount,
    /// `initdb` failed.
    #[error("initdb {outcome}; it said:\n{}", list(output))]
    Initdb {
        outcome: ExitOutcome,
        /// The end of its output.
        output: Vec<String>,
    },
    /// The port that was asked for is taken.
    #[error(
        "the database cannot listen on 127.0.0.1:{port}: the port is in use; use port 0 to take a free one"
    )]
    PortInUse { port: u16 },
    /// The data directory belongs to something else.
    #[error("{} is no data directory for this server: {reason}", path.display())]
    Data {
        path: PathBuf,
        /// What is wrong.
        reason: String,
    },
    /// A cache directory is not private.
    #[error(transparent)]
    NotPrivate(#[from] PrivateDirError),
    /// The password of a new server cannot be changed.
    #[error("cannot set the password of the database server: {0}")]
    Password(#[source] sqlx::Error),
    /// The server cannot be started.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The server does not answer.
    #[error("the database does not answer: {0}")]
    NotReady(Box<NotReady>),
    /// The server ended by itself.
    #[error(
        "the database {outcome} while it was in use; the end of its output:\n{}",
        list(output)
    )]
    Died {
        outcome: ExitOutcome,
        /// The end of its output.
        output: Vec<String>,
    },
    /// What is to be removed later cannot be recorded.
    #[error(transparent)]
    Registry(#[from] RegistryError),
    /// A file or directory cannot be used.
    #[error("cannot {what} {}: {source}", path.display())]
    File {
        /// What was wanted.
        what: &'static str,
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
    pub(super) fn file(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::File { what, path, source }
    }
}

fn list(lines: &[String]) -> String {
    lines
        .iter()
        .map(|line| format!("  {line}"))
        .collect::<Vec<_>>()
        .join("\n")
}

/// Why a database did not do what it was asked: its own words without the line of its own
/// program, or what the connection met.
pub(super) fn why_of_database(error: &sqlx::Error) -> String {
    match error {
        sqlx::Error::Database(error) => {
            let hint = error.try_downcast_ref::<sqlx::postgres::PgDatabaseError>();
            match hint.and_then(sqlx::postgres::PgDatabaseError::hint) {
                Some(hint) => format!("{} ({hint})", error.message()),
                None => error.message().to_owned(),
            }
        }
        sqlx::Error::Io(error) if error.kind() == std::io::ErrorKind::TimedOut => error.to_string(),
        sqlx::Error::Io(error) => format!("nobody answers there as a database ({error})"),
        sqlx::Error::Protocol(_) => "what answers there is no PostgreSQL server".to_owned(),
        sqlx::Error::PoolTimedOut => "it gave no connection in time".to_owned(),
        other => other.to_string(),
    }
}

impl From<DatabaseError> for ProvideError {
    fn from(error: DatabaseError) -> Self {
        Self::Database(Box::new(error))
    }
}
