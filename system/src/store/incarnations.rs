//! Tracks which processes are alive. Each has a row in `incarnations`, a lease and an advisory
//! lock.

use std::time::Duration;

use sqlx::postgres::types::PgInterval;
use sqlx::{ConnectOptions, PgConnection, Row as _};
use uuid::Uuid;

use super::{Purpose, Store, StoreError};

/// The timeout for releasing the lock on a connection that may be broken.
const RELEASE: Duration = Duration::from_millis(200);
/// The first key of every incarnation's advisory lock. Must match `lock_is_held` in the schema.
const LOCKS: i32 = 7301;

/// An incarnation and the connection that holds its lock. PostgreSQL releases the lock within
/// milliseconds of a crash.
pub(crate) struct Session {
    pub(crate) incarnation: Uuid,
    number: i32,
    connection: PgConnection,
    store: Store,
}

/// The result of renewing a lease.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Beat {
    Held,
    /// The process had been declared dead, and the declaration is now withdrawn.
    Reversed,
}

impl Store {
    /// Registers a new incarnation and takes its lock.
    ///
    /// If it crashes with several messages in flight, the fleet starts a trial of `trial_length`
    /// messages.
    pub(crate) async fn open_session(
        &self,
        lease: Duration,
        trial_length: u32,
    ) -> Result<Session, StoreError> {
        let incarnation = Uuid::now_v7();
        self.limit(async {
            let mut connection = self.options.connect().await?;
            let number: i32 = sqlx::query_scalar(
                "insert into incarnations (id, host, pid, lease, lease_until, trial_length)
                 values ($1, $2, $3, $4, clock_timestamp() + $4, $5) returning number",
            )
            .bind(incarnation)
            .bind(std::env::var("HOSTNAME").unwrap_or_default())
            .bind(std::process::id().cast_signed())
            .bind(interval(lease))
            .bind(trial_length.cast_signed())
            .fetch_one(&mut connection)
            .await?;
            lock(&mut connection, number).await?;
            Ok(Session {
                incarnation,
                number,
                connection,
                store: self.clone(),
            })
        })
        .await
        .to("begin an incarnation")
    }

    /// Records a stop request. A later crash does not count against any message.
    pub(crate) async fn stop_requested(&self, incarnation: Uuid) -> Result<(), StoreError> {
        self.mark("stop_requested_at", incarnation).await
    }

    /// Records that the incarnation has shut down cleanly.
    pub(crate) async fn incarnation_ended(&self, incarnation: Uuid) -> Result<(), StoreError> {
        self.mark("ended_at", incarnation).await
    }

    async fn mark(&self, what: &'static str, incarnation: Uuid) -> Result<(), StoreError> {
        let statement = match what {
            "ended_at" => "update incarnations set ended_at = clock_timestamp() where id = $1",
            _ => "update incarnations set stop_requested_at = clock_timestamp() where id = $1",
        };
        self.limit(async {
            sqlx::query(statement)
                .bind(incarnation)
                .execute(&self.pool)
                .await
        })
        .await
        .map(|_| ())
        .to("record the end of an incarnation")
    }
}

impl Session {
    /// Renews the lease. If this process was declared dead, the same transaction withdraws the
    /// declaration.
    pub(crate) async fn beat(&mut self) -> Result<Beat, StoreError> {
        let Self {
            incarnation,
            connection,
            store,
            ..
        } = self;
        store
            .limit(beat(connection, *incarnation))
            .await
            .to("renew the lease")
    }

    /// Opens a new connection, takes the lock again and renews the lease.
    pub(crate) async fn reconnect(&mut self) -> Result<Beat, StoreError> {
        let Self {
            incarnation,
            number,
            connection,
            store,
        } = self;
        store
            .limit(async {
                let mut fresh = store.options.connect().await?;
                // A renewal can fail without breaking the connection, so the old one may still hold
                // the lock.
                release(connection).await;
                lock(&mut fresh, *number).await?;
                sqlx::query(
                    "update incarnations set connected_at = clock_timestamp() where id = $1",
                )
                .bind(*incarnation)
                .execute(&mut fresh)
                .await?;
                let outcome = beat(&mut fresh, *incarnation).await?;
                *connection = fresh;
                Ok(outcome)
            })
            .await
            .to("report back")
    }
}

/// Releases the connection's advisory locks, ignoring errors.
async fn release(connection: &mut PgConnection) {
    let released = sqlx::query("select pg_advisory_unlock_all()").execute(connection);
    let _ = tokio::time::timeout(RELEASE, released).await;
}

async fn lock(connection: &mut PgConnection, number: i32) -> Result<(), sqlx::Error> {
    // Block until the lock is free: the server may not have noticed yet that the old connection is
    // gone.
    sqlx::query("select pg_advisory_lock($1, $2)")
        .bind(LOCKS)
        .bind(number)
        .execute(connection)
        .await
        .map(|_| ())
}

/// Renews the lease, and stops counting any attempts that were closed because this process was
/// presumed dead. Attempts that a quarantine record depends on stay counted.
///
/// The statements are sent in one round trip, so a process that is suspended partway holds no row
/// locks. The first two wait for transactions that are declaring this process dead or quarantining
/// its jobs. The third then starts with a snapshot that includes their changes.
async fn beat(connection: &mut PgConnection, incarnation: Uuid) -> Result<Beat, sqlx::Error> {
    let statements = format!(
        "select 1 from incarnations where id = '{incarnation}' for update;
         select 1 from attempts a join incarnations i on i.id = a.incarnation
         where i.id = '{incarnation}' and i.judged_dead_at is not null and a.counted for update of a;
         with before as (select judged_dead_at from incarnations where id = '{incarnation}'),
         beaten as (
             update incarnations i
             set beat_at = clock_timestamp(), lease_until = clock_timestamp() + lease,
                 connected_at = case when lease_until <= clock_timestamp()
                                     then clock_timestamp() else connected_at end,
                 judged_dead_at = null, in_hand_at_death = null
             from before where i.id = '{incarnation}'
             returning before.judged_dead_at is not null as judged),
         charged as (
             select a.message_id, a.number, a.job_id, a.state,
                 exists (select 1 from quarantine q
                         where (q.job_id = a.job_id and q.series = a.series)
                            or (q.job_id is null and q.message_id = a.message_id)) as final
             from attempts a
             where (select judged from beaten) and a.incarnation = '{incarnation}'
               and (a.state = 'died' or (a.state = 'outcome_unknown' and a.reason <> 'outcome unknown'))),
         kept as (
             insert into evidence (job_id, message_id, number, what)
             select job_id, message_id, number, 'its owner reported back: it had not died'
             from charged where final and state = 'died' and job_id is not null),
         reversed as (
             update attempts a set counted = false,
                 state = case a.state when 'died' then 'unattributed' else a.state end,
                 reason = 'the charge was reversed: its owner reported back'
             from charged c
             where not c.final and a.message_id = c.message_id and a.number = c.number)
         select judged from beaten"
    );
    let rows = sqlx::raw_sql(sqlx::AssertSqlSafe(statements))
        .fetch_all(connection)
        .await?;
    let judged: bool = rows.last().ok_or(sqlx::Error::RowNotFound)?.try_get(0)?;
    Ok(if judged { Beat::Reversed } else { Beat::Held })
}

fn interval(duration: Duration) -> PgInterval {
    PgInterval {
        months: 0,
        days: 0,
        microseconds: i64::try_from(duration.as_micros()).unwrap_or(i64::MAX),
    }
}
