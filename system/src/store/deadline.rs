//! Client-side timeouts. The server's `statement_timeout` does not help if the server is suspended
//! or unreachable.

use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use sqlx::{Connection as _, PgConnection};

/// The timeout for operations on one pool. Clones share the time of the latest timeout.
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
        // Keep the future alive until the timeout is recorded. Dropping the future returns its
        // connection to the pool, and `ping_if_suspect` must know about the timeout by then.
        let mut work = pin!(work);
        let outcome = tokio::time::timeout(self.timeout, &mut work).await;
        outcome.unwrap_or_else(|_| {
            *self.last_timeout() = Some(Instant::now());
            Err(sqlx::Error::Io(std::io::ErrorKind::TimedOut.into()))
        })
    }

    /// Pings a connection if any operation has timed out since the connection was opened.
    ///
    /// The pool also pings each returned connection, but without a timeout. An unresponsive
    /// connection would then occupy a slot in the pool forever.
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
