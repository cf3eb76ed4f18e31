//! Tracks which processes are alive. An *incarnation* is one run of a process, from start to exit.
//! Each incarnation has a row in the `incarnations` table, holds a PostgreSQL advisory lock and
//! regularly renews a lease.

use std::time::Duration;

use sqlx::postgres::types::PgInterval;
use sqlx::{ConnectOptions, PgConnection, Row as _};
use uuid::Uuid;

use super::{Context, Store, StoreError};

/// The timeout for releasing the lock on a connection that may be broken.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(200);
/// The first of the two integers that identify an incarnation's advisory lock. It must match the
/// SQL function `lock_is_held` in the migrations.
const LOCK_NAMESPACE: i32 = 7301;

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
pub(crate) enum Renewal {
    Renewed,
    /// Another process had declared this process dead. This process now counts as alive again.
    Revived,
}

impl Store {
    /// Registers a new incarnation and takes its lock.
    ///
    /// If this incarnation crashes with several messages in flight, all workers take one message at
    /// a time until `trial_length` messages have finished.
    pub(crate) async fn open_session(
        &self,
        lease: Duration,
        trial_length: u32,
    ) -> Result<Session, StoreError> {
        let incarnation = Uuid::now_v7();
        self.with_timeout(async {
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
        .context("register an incarnation")
    }

    /// Records that the process was asked to stop. If it crashes afterward, its attempts do not
    /// count as failed.
    pub(crate) async fn record_stop_request(&self, incarnation: Uuid) -> Result<(), StoreError> {
        self.set_timestamp("stop_requested_at", incarnation).await
    }

    /// Records that the incarnation has shut down cleanly.
    pub(crate) async fn end_incarnation(&self, incarnation: Uuid) -> Result<(), StoreError> {
        self.set_timestamp("ended_at", incarnation).await
    }

    async fn set_timestamp(
        &self,
        column: &'static str,
        incarnation: Uuid,
    ) -> Result<(), StoreError> {
        let statement = match column {
            "ended_at" => "update incarnations set ended_at = clock_timestamp() where id = $1",
            _ => "update incarnations set stop_requested_at = clock_timestamp() where id = $1",
        };
        self.with_timeout(async {
            sqlx::query(statement)
                .bind(incarnation)
                .execute(&self.pool)
                .await
        })
        .await
        .map(|_| ())
        .context("record a shutdown")
    }
}

impl Session {
    /// Renews the lease. If this process was declared dead, the same transaction marks it as alive.
    pub(crate) async fn renew_lease(&mut self) -> Result<Renewal, StoreError> {
        let Self {
            incarnation,
            connection,
            store,
            ..
        } = self;
        store
            .with_timeout(renew_lease(connection, *incarnation))
            .await
            .context("renew the lease")
    }

    /// Opens a new connection, takes the lock again and renews the lease.
    pub(crate) async fn reconnect(&mut self) -> Result<Renewal, StoreError> {
        let Self {
            incarnation,
            number,
            connection,
            store,
        } = self;
        store
            .with_timeout(async {
                let mut fresh = store.options.connect().await?;
                // A lease renewal can fail without breaking the connection, so the old connection
                // may still hold the lock. Release it first.
                release(connection).await;
                lock(&mut fresh, *number).await?;
                sqlx::query(
                    "update incarnations set connected_at = clock_timestamp() where id = $1",
                )
                .bind(*incarnation)
                .execute(&mut fresh)
                .await?;
                let outcome = renew_lease(&mut fresh, *incarnation).await?;
                *connection = fresh;
                Ok(outcome)
            })
            .await
            .context("reconnect to the database")
    }
}

/// Releases the connection's advisory locks, ignoring errors.
async fn release(connection: &mut PgConnection) {
    let released = sqlx::query("select pg_advisory_unlock_all()").execute(connection);
    let _ = tokio::time::timeout(RELEASE_TIMEOUT, released).await;
}

async fn lock(connection: &mut PgConnection, number: i32) -> Result<(), sqlx::Error> {
    // Block until the lock is free. After a reconnect, the server may not have noticed yet that the
    // previous connection, which held the lock, is gone.
    sqlx::query("select pg_advisory_lock($1, $2)")
        .bind(LOCK_NAMESPACE)
        .bind(number)
        .execute(connection)
        .await
        .map(|_| ())
}

/// Renews the lease.
///
/// If this process was wrongly declared dead, its attempts were closed as crashes. Renewal stops
/// counting them as failures, unless their job or message is already quarantined.
///
/// The three SQL statements share one round trip, so suspending this process leaves no rows locked.
/// The first two take row locks, to wait for any concurrent death declaration or quarantine. The
/// third then sees those changes and does the update.
async fn renew_lease(
    connection: &mut PgConnection,
    incarnation: Uuid,
) -> Result<Renewal, sqlx::Error> {
    let statements = format!(
        "select 1 from incarnations where id = '{incarnation}' for update;
         select 1 from attempts a join incarnations i on i.id = a.incarnation
         where i.id = '{incarnation}' and i.declared_dead_at is not null and a.counted for update of a;
         with before as (select declared_dead_at from incarnations where id = '{incarnation}'),
         renewed as (
             update incarnations i
             set beat_at = clock_timestamp(), lease_until = clock_timestamp() + lease,
                 connected_at = case when lease_until <= clock_timestamp()
                                     then clock_timestamp() else connected_at end,
                 declared_dead_at = null, in_flight_at_crash = null
             from before where i.id = '{incarnation}'
             returning before.declared_dead_at is not null as was_dead),
         presumed as (
             select a.message_id, a.number, a.job_id, a.state,
                 exists (select 1 from quarantine q
                         where (q.job_id = a.job_id and q.series = a.series)
                            or (q.job_id is null and q.message_id = a.message_id)) as final
             from attempts a
             where (select was_dead from renewed) and a.incarnation = '{incarnation}'
               and (a.state = 'died' or (a.state = 'outcome_unknown' and a.reason <> 'outcome unknown'))),
         kept as (
             insert into evidence (job_id, message_id, number, what)
             select job_id, message_id, number, 'the worker was presumed dead but is alive'
             from presumed where final and state = 'died' and job_id is not null),
         reversed as (
             update attempts a set counted = false,
                 state = case a.state when 'died' then 'unattributed' else a.state end,
                 reason = 'no longer counted: the worker is alive'
             from presumed c
             where not c.final and a.message_id = c.message_id and a.number = c.number)
         select was_dead from renewed"
    );
    let rows = sqlx::raw_sql(sqlx::AssertSqlSafe(statements))
        .fetch_all(connection)
        .await?;
    let was_dead: bool = rows.last().ok_or(sqlx::Error::RowNotFound)?.try_get(0)?;
    Ok(if was_dead {
        Renewal::Revived
    } else {
        Renewal::Renewed
    })
}

fn interval(duration: Duration) -> PgInterval {
    PgInterval {
        months: 0,
        days: 0,
        microseconds: i64::try_from(duration.as_micros()).unwrap_or(i64::MAX),
    }
}
