//! The `outbox` table, which holds the messages to send and their delivery state.

use std::time::Duration;

use sqlx::pool::PoolConnection;
use sqlx::postgres::PgArguments;
use sqlx::{Connection as _, PgConnection, Postgres, Transaction};
use uuid::Uuid;

use super::{Context, Deadline, Store, StoreError};

/// How many times SQS may reject a row before the row is marked as `unsendable`.
pub(crate) const MAX_REJECTIONS: i32 = 3;

/// An unsent row.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) id: i64,
    pub(crate) job_id: Uuid,
    pub(crate) body: String,
    pub(crate) rejections: i32,
    pub(crate) failures: i32,
}

from_row!(Entry: id, job_id, body, rejections, failures);

/// The size and age of the outbox backlog.
#[derive(Debug, serde::Serialize)]
pub(crate) struct Backlog {
    pub(crate) unsent: i64,
    pub(crate) oldest_unsent_seconds: Option<f64>,
    pub(crate) unsendable: i64,
    /// Whether the oldest unsent row is older than the configured threshold.
    pub(crate) lagging: bool,
}

from_row!(
    Backlog: unsent, oldest_unsent_seconds, unsendable; lagging = |_| Ok::<_, sqlx::Error>(false)
);

/// A transaction that locks a batch of outbox rows. If the publisher crashes, PostgreSQL releases
/// the locks.
pub(crate) struct Claim<'c> {
    transaction: Transaction<'c, Postgres>,
    deadline: Deadline,
}

/// A publisher's connection to the outbox. After an error, drop the reader and create a new one.
///
/// The reader holds on to one connection, because the pool pings every connection that is returned
/// to it.
pub(crate) struct Reader<'s> {
    store: &'s Store,
    connection: Option<PoolConnection<Postgres>>,
}

impl Reader<'_> {
    /// Locks up to `batch` unsent rows that are due, skipping rows locked by other publishers.
    pub(crate) async fn claim_unsent(
        &mut self,
        batch: u8,
    ) -> Result<Option<(Claim<'_>, Vec<Entry>)>, StoreError> {
        let Self { store, connection } = self;
        let claiming = async {
            let pooled = match connection.take() {
                Some(pooled) => pooled,
                None => store.pool.acquire().await?,
            };
            let connection = connection.insert(pooled);
            if !is_any_due(connection).await? {
                return Ok(None);
            }
            let mut transaction = connection.begin().await?;
            let entries: Vec<Entry> = sqlx::query_as(
                "select id, job_id, body, rejections, failures from outbox
                 where state = 'unsent' and next_try_at <= now()
                 order by next_try_at, id limit $1 for update skip locked",
            )
            .bind(i64::from(batch))
            .fetch_all(&mut *transaction)
            .await?;
            if entries.is_empty() {
                transaction.rollback().await?;
                return Ok(None);
            }
            let claim = Claim {
                transaction,
                deadline: store.deadline.clone(),
            };
            Ok(Some((claim, entries)))
        };
        store
            .with_timeout(claiming)
            .await
            .context("read the outbox")
    }
}

/// Returns whether any row is ready to send. This check lets an idle publisher poll without opening
/// a transaction.
async fn is_any_due(connection: &mut PgConnection) -> Result<bool, sqlx::Error> {
    sqlx::query_scalar(
        "select exists (select 1 from outbox where state = 'unsent' and next_try_at <= now())",
    )
    .fetch_one(connection)
    .await
}

impl Store {
    pub(crate) fn outbox(&self) -> Reader<'_> {
        Reader {
            store: self,
            connection: None,
        }
    }

    /// Measures the backlog. The outbox is lagging if the oldest unsent row is older than `lag`.
    pub(crate) async fn backlog(&self, lag: Duration) -> Result<Backlog, StoreError> {
        let mut backlog: Backlog = self
            .with_timeout(async {
                sqlx::query_as(
                    "select count(*) filter (where state = 'unsent') as unsent,
                            extract(epoch from now() - min(created_at) filter (where state = 'unsent'))::float8
                                as oldest_unsent_seconds,
                            count(*) filter (where state = 'unsendable') as unsendable
                     from outbox",
                )
                .fetch_one(&self.pool)
                .await
            })
            .await
            .context("measure the outbox")?;
        let oldest = backlog.oldest_unsent_seconds;
        backlog.lagging = oldest.is_some_and(|age| age > lag.as_secs_f64());
        Ok(backlog)
    }
}

impl Claim<'_> {
    /// Records that the queue accepted this row's message and assigned it the ID `message_id`.
    pub(crate) async fn mark_delivered(
        &mut self,
        entry: &Entry,
        message_id: &str,
    ) -> Result<(), StoreError> {
        let query = sqlx::query(
            "update outbox set state = 'delivered', message_id = $2, settled_at = now(), last_error = null
             where id = $1 and job_id = $3",
        );
        self.mark(query.bind(entry.id).bind(message_id).bind(entry.job_id))
            .await
    }

    /// Records that the queue rejected this row. The row is retried without delay until it has been
    /// rejected [`MAX_REJECTIONS`] times.
    pub(crate) async fn mark_rejected(
        &mut self,
        entry: &Entry,
        reason: &str,
    ) -> Result<(), StoreError> {
        let query = if entry.rejections + 1 < MAX_REJECTIONS {
            sqlx::query(
                "update outbox set rejections = rejections + 1, last_error = $2
                 where id = $1 and job_id = $3",
            )
        } else {
            sqlx::query(
                "update outbox set state = 'unsendable', rejections = rejections + 1, last_error = $2,
                     settled_at = now()
                 where id = $1 and job_id = $3",
            )
        };
        self.mark(query.bind(entry.id).bind(reason).bind(entry.job_id))
            .await
    }

    /// Records a transient failure or a lost reply, and schedules a retry after `wait`.
    pub(crate) async fn mark_failed(
        &mut self,
        id: i64,
        reason: &str,
        wait: Duration,
    ) -> Result<(), StoreError> {
        let query = sqlx::query(
            "update outbox set failures = failures + 1, last_error = $2,
                 next_try_at = now() + make_interval(secs => $3)
             where id = $1",
        );
        self.mark(query.bind(id).bind(reason).bind(wait.as_secs_f64()))
            .await
    }

    async fn mark(
        &mut self,
        query: sqlx::query::Query<'_, Postgres, PgArguments>,
    ) -> Result<(), StoreError> {
        self.deadline
            .with_timeout(query.execute(&mut *self.transaction))
            .await
            .map(|_| ())
            .context("mark an outbox row")
    }

    /// Commits the updates and unlocks the rows.
    pub(crate) async fn commit(self) -> Result<(), StoreError> {
        self.deadline
            .with_timeout(self.transaction.commit())
            .await
            .context("commit outbox updates")
    }
}
