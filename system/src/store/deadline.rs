//! Client-side timeouts for database operations. PostgreSQL's `statement_timeout` does not help if
//! the server is suspended or unreachable.

use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use sqlx::{Connection as _, PgConnection};

/// The timeout for operations on one connection pool. It also remembers when an operation last
/// timed out, and all clones share that value.
#[derive(Clone)]
pub(super) struct Deadline {
    timeout: Duration,
    last_timeout: Arc<Mutex<Option<Instant>>>,
}

impl Deadline {
    pub(super) fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            last_timeout: Arc::default(),
        }
    }

    pub(super) async fn with_timeout<T>(
        &self,
        work: impl Future<Output = Result<T, sqlx::Error>>,
    ) -> Result<T, sqlx::Error> {
        // Update `last_timeout` before dropping `work`. The drop makes the pool call
        // `ping_if_suspect`, which reads that value.
        let mut work = pin!(work);
        let outcome = tokio::time::timeout(self.timeout, &mut work).await;
        outcome.unwrap_or_else(|_| {
            *self.last_timeout() = Some(Instant::now());
            Err(sqlx::Error::Io(std::io::ErrorKind::TimedOut.into()))
        })
    }

    /// Pings a connection, with a timeout, if any operation has timed out since the connection was
    /// opened.
    ///
    /// The pool's own ping has no timeout, so an unresponsive connection would occupy its slot
    /// forever.
    pub(super) async fn ping_if_suspect(
        &self,
        connection: &mut PgConnection,
        age: Duration,
    ) -> Result<(), sqlx::Error> {
        let is_suspect = self.last_timeout().is_some_and(|at| at.elapsed() <= age);
        if is_suspect {
            self.with_timeout(connection.ping()).await?;
        }
        Ok(())
    }

    fn last_timeout(&self) -> MutexGuard<'_, Option<Instant>> {
        let last = self.last_timeout.lock();
        last.unwrap_or_else(PoisonError::into_inner)
    }
}
