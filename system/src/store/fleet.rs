//! Stores the mode of the *fleet*, which is the set of all workers. There are four modes:
//!
//! - Stopped: workers take no messages until an operator resumes them.
//! - Paused: workers take no messages, for example during an outage.
//! - Trial: each worker takes one message at a time, to find out which message causes a crash.
//! - Normal: each worker takes as many messages as its settings allow.

use serde::Serialize;
use sqlx::PgConnection;
use time::OffsetDateTime;
use uuid::Uuid;

use super::crashes::{close_dead_attempts, close_undecoded_attempt, declare_dead};
use super::decision::{Thresholds, has_several_crashes};
use super::{Context, Store, StoreError};

/// The pause reason after workers crash on several different jobs in a short time.
pub(crate) const SEVERAL_CRASHES: &str = "several crashes";
/// The pause reason set by `operator pause`.
pub(crate) const OPERATOR: &str = "operator";

/// The fleet's current mode.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Fleet {
    pub(crate) stopped_reason: Option<String>,
    pub(crate) paused_reason: Option<String>,
    pub(crate) trial_left: Option<i32>,
}

from_row!(Fleet: stopped_reason, paused_reason, trial_left);

/// The fleet's mode, and whether any dead worker still has open attempts.
struct Snapshot {
    has_dead_workers: bool,
    fleet: Fleet,
}

from_row!(Snapshot: has_dead_workers; fleet = Fleet::from_row);

impl Fleet {
    /// Returns how many messages one worker may have in flight.
    pub(crate) fn max_in_flight(&self, configured: usize) -> usize {
        if self.stopped_reason.is_some() || self.paused_reason.is_some() {
            0
        } else if self.trial_left.is_some() {
            1
        } else {
            configured
        }
    }
}

/// The output of `operator status`.
#[derive(Debug, Serialize)]
pub(crate) struct FleetStatus {
    pub(crate) mode: String,
    pub(crate) reason: Option<String>,
    #[serde(with = "time::serde::rfc3339::option")]
    pub(crate) since: Option<OffsetDateTime>,
    pub(crate) trial_left: Option<i32>,
    pub(crate) in_flight: i64,
    pub(crate) workers: i64,
    pub(crate) in_quarantine: i64,
    pub(crate) pending: i64,
}

from_row!(
    FleetStatus: mode, reason, since, trial_left, in_flight, workers, in_quarantine, pending
);

impl Store {
    /// Closes the open attempts of dead workers, then returns the fleet's mode.
    ///
    /// Workers call this before every receive, so a crash affects the mode immediately. If no
    /// worker has died, this runs only one SQL statement.
    pub(crate) async fn fleet(
        &self,
        observer: Uuid,
        thresholds: Thresholds,
    ) -> Result<Fleet, StoreError> {
        self.with_timeout(async {
            let snapshot = self.snapshot(observer).await?;
            if !snapshot.has_dead_workers {
                return Ok(snapshot.fleet);
            }
            self.declare_dead_workers(observer).await?;
            self.sweep(observer, thresholds).await?;
            Ok(self.snapshot(observer).await?.fleet)
        })
        .await
        .context("read the fleet's mode")
    }

    async fn snapshot(&self, observer: Uuid) -> Result<Snapshot, sqlx::Error> {
        sqlx::query_as(
            "select exists (select 1 from dead_with_open_attempts($1)) as has_dead_workers,
                    stopped_reason, paused_reason, trial_left from fleet",
        )
        .bind(observer)
        .fetch_one(&self.pool)
        .await
    }

    async fn declare_dead_workers(&self, observer: Uuid) -> Result<(), sqlx::Error> {
        let dead: Vec<Uuid> = sqlx::query_scalar(
            "select id from dead_with_open_attempts($1) where declared_dead_at is null",
        )
        .bind(observer)
        .fetch_all(&self.pool)
        .await?;
        for owner in dead {
            let mut transaction = self.pool.begin().await?;
            declare_dead(&mut transaction, owner).await?;
            transaction.commit().await?;
        }
        Ok(())
    }

    /// Closes the open attempts of dead workers, even if their messages are never received again.
    ///
    /// Each attempt is closed in its own transaction, so concurrent calls cannot deadlock.
    async fn sweep(&self, observer: Uuid, thresholds: Thresholds) -> Result<(), sqlx::Error> {
        let open: Vec<(String, i32, Option<Uuid>)> = sqlx::query_as(
            "select a.message_id, a.number, a.job_id
             from attempts a join dead_with_open_attempts($1) i on i.id = a.incarnation
             where a.state in ('received', 'started') and i.declared_dead_at is not null",
        )
        .bind(observer)
        .fetch_all(&self.pool)
        .await?;
        for (message_id, number, job) in open {
            let mut transaction = self.pool.begin().await?;
            let crash_counted = match job {
                Some(job) => {
                    sqlx::query("select 1 from jobs where id = $1 for no key update")
                        .bind(job)
                        .execute(&mut *transaction)
                        .await?;
                    close_dead_attempts(&mut transaction, None, job, observer)
                        .await?
                        .crash_counted
                }
                None => close_undecoded_attempt(&mut transaction, &message_id, number).await?,
            };
            if crash_counted && has_several_crashes(&mut transaction, thresholds).await? {
                pause_for_crashes(&mut transaction).await?;
            }
            transaction.commit().await?;
        }
        Ok(())
    }

    /// Records that one more message finished during the trial, and ends the trial when enough
    /// messages have finished. Does nothing while the fleet is paused or stopped.
    pub(crate) async fn advance_trial(&self) -> Result<(), StoreError> {
        self.with_timeout(async {
            let mut transaction = self.pool.begin().await?;
            let advanced = sqlx::query(
                "update fleet set trial_left = trial_left - 1
                 where trial_left is not null and stopped_reason is null and paused_reason is null",
            )
            .execute(&mut *transaction)
            .await?;
            if advanced.rows_affected() > 0 {
                sqlx::query(
                    "update fleet set trial_left = null, trial_at = null where trial_left = 0",
                )
                .execute(&mut *transaction)
                .await?;
            }
            transaction.commit().await
        })
        .await
        .context("advance the trial")
    }

    /// Stops the fleet until an operator resumes it.
    pub(crate) async fn stop_fleet(&self, reason: &str) -> Result<(), StoreError> {
        self.with_timeout(async {
            let mut connection = self.pool.acquire().await?;
            stop(&mut connection, reason).await
        })
        .await
        .context("stop the fleet")
    }

    /// Ends the pause if its reason is `reason` and it has lasted at least `min_seconds`. Returns
    /// whether the pause ended.
    pub(crate) async fn end_pause(
        &self,
        reason: &str,
        min_seconds: f64,
    ) -> Result<bool, StoreError> {
        self.with_timeout(async {
            let mut transaction = self.pool.begin().await?;
            let ended = sqlx::query(
                "update fleet set paused_reason = null, paused_at = null,
                     crashes_since = case when $1 = 'several crashes' then clock_timestamp() else crashes_since end
                 where paused_reason = $1 and paused_at + make_interval(secs => $2) <= clock_timestamp()",
            )
            .bind(reason)
            .bind(min_seconds)
            .execute(&mut *transaction)
            .await?;
            sqlx::query(
                "update dependencies set outage_ended_at = clock_timestamp() where name = $1 and $2",
            )
            .bind(reason)
            .bind(ended.rows_affected() > 0)
            .execute(&mut *transaction)
            .await?;
            transaction.commit().await?;
            Ok(ended.rows_affected() > 0)
        })
        .await
        .context("end a pause")
    }

    /// Blames the recent crashes on an outage of `dependency`, so that they no longer count as
    /// failed attempts. The fleet stays paused until the dependency recovers.
    pub(crate) async fn attribute_crashes_to(&self, dependency: &str) -> Result<(), StoreError> {
        self.with_timeout(async {
            let mut transaction = self.pool.begin().await?;
            sqlx::query(
                "update attempts set counted = false, state = 'outage', dependency = $1
                 from fleet f where state = 'died' and ended_at > f.crashes_since",
            )
            .bind(dependency)
            .execute(&mut *transaction)
            .await?;
            sqlx::query(
                "update fleet set paused_reason = $1, crashes_since = clock_timestamp()
                 where paused_reason = 'several crashes'",
            )
            .bind(dependency)
            .execute(&mut *transaction)
            .await?;
            transaction.commit().await
        })
        .await
        .context("attribute crashes to an outage")
    }

    /// Pauses the fleet at an operator's request.
    pub(crate) async fn pause_fleet(&self) -> Result<(), StoreError> {
        self.with_timeout(async {
            let mut transaction = self.pool.begin().await?;
            sqlx::query("update fleet set paused_reason = $1, paused_at = clock_timestamp()")
                .bind(OPERATOR)
                .execute(&mut *transaction)
                .await?;
            sqlx::query("insert into operator_actions (action) values ('pause')")
                .execute(&mut *transaction)
                .await?;
            transaction.commit().await
        })
        .await
        .context("pause the fleet")
    }

    /// Resumes a stopped or paused fleet at an operator's request.
    ///
    /// Resets the percentage of quarantined jobs, so that the fleet does not stop again at once. A
    /// trial in progress continues.
    pub(crate) async fn resume_fleet(&self) -> Result<(), StoreError> {
        self.with_timeout(async {
            let mut transaction = self.pool.begin().await?;
            sqlx::query(
                "update fleet set stopped_reason = null, stopped_at = null, paused_reason = null,
                     paused_at = null, brake_since = clock_timestamp()",
            )
            .execute(&mut *transaction)
            .await?;
            sqlx::query("insert into operator_actions (action) values ('resume')")
                .execute(&mut *transaction)
                .await?;
            transaction.commit().await
        })
        .await
        .context("resume the fleet")
    }

    pub(crate) async fn fleet_status(&self) -> Result<FleetStatus, StoreError> {
        self.with_timeout(async {
            sqlx::query_as(
                "select case when stopped_reason is not null then 'stopped'
                             when paused_reason is not null then 'paused'
                             when trial_left is not null then 'trial' else 'normal' end as mode,
                        coalesce(stopped_reason, paused_reason) as reason,
                        coalesce(stopped_at, paused_at, trial_at) as since, trial_left,
                        (select count(*) from attempts a join incarnations i on i.id = a.incarnation
                         where a.state in ('received', 'started') and may_act(i.id)) as in_flight,
                        (select count(*) from incarnations where may_act(id)) as workers,
                        (select count(*) from quarantine
                         where resolution is distinct from 'done' and replayed_at is null) as in_quarantine,
                        (select count(*) from jobs where state = 'pending') as pending
                 from fleet",
            )
            .fetch_one(&self.pool)
            .await
        })
        .await
        .context("read the fleet's status")
    }
}

/// Stops the fleet, as part of the caller's transaction. If the fleet is already stopped, the
/// original reason is kept.
pub(super) async fn stop(connection: &mut PgConnection, reason: &str) -> Result<(), sqlx::Error> {
    sqlx::query(
        "update fleet set stopped_reason = $1, stopped_at = clock_timestamp()
         where stopped_reason is null",
    )
    .bind(reason)
    .execute(connection)
    .await
    .map(|_| ())
}

/// Pauses the fleet until every dependency has been probed.
pub(super) async fn pause_for_crashes(connection: &mut PgConnection) -> Result<(), sqlx::Error> {
    sqlx::query(
        "update fleet set paused_reason = $1, paused_at = clock_timestamp()
         where paused_reason is null",
    )
    .bind(SEVERAL_CRASHES)
    .execute(connection)
    .await
    .map(|_| ())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mode_limits_messages_in_flight() {
        let mut fleet = Fleet::default();
        assert_eq!(fleet.max_in_flight(5), 5);
        fleet.trial_left = Some(3);
        assert_eq!(fleet.max_in_flight(5), 1);
        fleet.paused_reason = Some("external service".into());
        assert_eq!(fleet.max_in_flight(5), 0);
        fleet.paused_reason = None;
        fleet.stopped_reason = Some("quarantine full".into());
        assert_eq!(fleet.max_in_flight(5), 0);
    }
}
