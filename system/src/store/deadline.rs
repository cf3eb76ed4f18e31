//! Time-outs on our side of the wire: the server may be frozen or out of reach, and then its
//! own statement time-out does not fire.

use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use sqlx::{Connection as _, PgConnection};

/// How long a piece of work on one pool may take. Clones are the same.
#[derive(Clone)]
pub(super) struct Deadline {
    after: Duration,
    last_missed: Arc<Mutex<Option<Instant>>>,
}

impl Deadline {
    pub(super) fn new(after: Duration) -> Self {
        Self {
            after,
            last_missed: Arc::default(),
        }
    }

    pub(super) async fn limit<T>(
        &self,
        work: impl Future<Output = Result<T, sqlx::Error>>,
    ) -> Result<T, sqlx::Error> {
        // Dropping the work gives its connection back: the miss has to be noted before.
        let mut work = pin!(work);
        let outcome = tokio::time::timeout(self.after, &mut work).await;
        outcome.unwrap_or_else(|_| {
            *self.last_missed() = Some(Instant::now());
            Err(sqlx::Error::Io(std::io::ErrorKind::TimedOut.into()))
        })
    }

    /// Fails for a connection that stays silent after a miss. The pool's own test of what comes
    /// back has no time-out, so such a one would keep its place for ever.
    pub(super) async fn test(
        &self,
        connection: &mut PgConnection,
        age: Duration,
    ) -> Result<(), sqlx::Error> {
        let is_suspect = self.last_missed().is_some_and(|at| at.elapsed() <= age);
        if is_suspect {
            self.limit(connection.ping()).await?;
        }
        Ok(())
    }

    fn last_missed(&self) -> MutexGuard<'_, Option<Instant>> {
        let last = self.last_missed.lock();
        last.unwrap_or_else(PoisonError::into_inner)
    }
}
