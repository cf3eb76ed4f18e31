//! Detects outages of the document store and the external service.
//!
//! A dependency is considered down if calls to it fail for several jobs, with no success in
//! between. The status does not matter: an expired credential gives every job a 403, and a gateway
//! may give every job a 502. Those failures then do not count toward the attempt limit.

use sqlx::PgConnection;

use super::attempts::{AttemptKey, AttemptOutcome, replace_nul};
use super::{Context, Store, StoreError};

/// A service that workers call, with a row in the `dependencies` table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dependency {
    DocumentStore,
    ExternalService,
}

impl Dependency {
    pub(crate) const ALL: [Self; 2] = [Self::DocumentStore, Self::ExternalService];

    /// Returns the name used in the database and in reports.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::DocumentStore => "document store",
            Self::ExternalService => "external service",
        }
    }

    pub(crate) fn from_name(name: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|dependency| dependency.name() == name)
    }
}

/// The presumed cause of a failed call to a dependency.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Blame {
    /// The message is at fault, because nothing indicates an outage.
    Message,
    /// The dependency is down. The failure does not count toward the attempt limit.
    Outage,
}

impl Store {
    /// Records a failed dependency call, and ends the attempt if `outcome` is given.
    ///
    /// Set `confirmed` if a health probe also failed. That declares an outage immediately.
    /// Otherwise, an outage requires failures for `threshold` different jobs since the last
    /// success.
    pub(crate) async fn record_dependency_failure(
        &self,
        attempt: &AttemptKey,
        dependency: Dependency,
        outcome: Option<&AttemptOutcome>,
        confirmed: bool,
        threshold: u32,
    ) -> Result<Blame, StoreError> {
        self.with_timeout(async {
            let mut transaction = self.pool.begin().await?;
            let blame = record_failure(
                &mut transaction,
                attempt,
                dependency,
                outcome,
                confirmed,
                threshold,
            )
            .await?;
            transaction.commit().await?;
            Ok(blame)
        })
        .await
        .context("record a dependency's failure")
    }

    /// Declares an outage that was found by a health probe.
    pub(crate) async fn declare_outage(&self, dependency: Dependency) -> Result<(), StoreError> {
        self.with_timeout(async {
            let mut transaction = self.pool.begin().await?;
            declare(&mut transaction, dependency).await?;
            transaction.commit().await
        })
        .await
        .context("declare an outage")
    }
}

async fn record_failure(
    connection: &mut PgConnection,
    attempt: &AttemptKey,
    dependency: Dependency,
    outcome: Option<&AttemptOutcome>,
    confirmed: bool,
    threshold: u32,
) -> Result<Blame, sqlx::Error> {
    if let Some(outcome) = outcome {
        sqlx::query(
            "update attempts set state = $3, counted = $4, reason = $5, diagnostics = $6,
                 ended_at = clock_timestamp()
             where message_id = $1 and number = $2 and state in ('received', 'started')",
        )
        .bind(&attempt.message_id)
        .bind(attempt.number)
        .bind(outcome.state)
        .bind(outcome.counted)
        .bind(outcome.reason)
        .bind(replace_nul(&outcome.diagnostics))
        .execute(&mut *connection)
        .await?;
    }
    sqlx::query("update attempts set dependency = $3 where message_id = $1 and number = $2")
        .bind(&attempt.message_id)
        .bind(attempt.number)
        .bind(dependency.name())
        .execute(&mut *connection)
        .await?;
    sqlx::query("update dependencies set failing = true where name = $1 and not failing")
        .bind(dependency.name())
        .execute(&mut *connection)
        .await?;
    let (jobs, in_known_outage): (i64, bool) = sqlx::query_as(
        "select (select count(distinct a.job_id) from attempts a
                 where a.dependency = $1 and a.ended_at > d.last_success_at),
                f.paused_reason is not distinct from $1
                or exists (select 1 from attempts a where a.message_id = $2 and a.number = $3
                           and a.started_at < d.outage_ended_at)
         from dependencies d, fleet f where d.name = $1",
    )
    .bind(dependency.name())
    .bind(&attempt.message_id)
    .bind(attempt.number)
    .fetch_one(&mut *connection)
    .await?;
    if in_known_outage && !confirmed {
        uncount_failures(connection, dependency).await?;
        return Ok(Blame::Outage);
    }
    if !confirmed && jobs < i64::from(threshold) {
        return Ok(Blame::Message);
    }
    declare(connection, dependency).await?;
    Ok(Blame::Outage)
}

/// Marks the dependency as down and pauses all workers. Attempts that recently failed because of
/// this dependency no longer count toward the attempt limit.
async fn declare(connection: &mut PgConnection, dependency: Dependency) -> Result<(), sqlx::Error> {
    sqlx::query("update dependencies set outage = true where name = $1")
        .bind(dependency.name())
        .execute(&mut *connection)
        .await?;
    uncount_failures(connection, dependency).await?;
    sqlx::query(
        "update fleet set paused_reason = $1, paused_at = clock_timestamp() where paused_reason is null",
    )
    .bind(dependency.name())
    .execute(connection)
    .await
    .map(|_| ())
}

/// Stops counting failures caused by `dependency` toward the attempt limit. An attempt qualifies if
/// it either:
/// - ended after the dependency's last successful call
/// - started before the dependency's last outage ended
async fn uncount_failures(
    connection: &mut PgConnection,
    dependency: Dependency,
) -> Result<(), sqlx::Error> {
    sqlx::query(
        "update attempts a set counted = false,
             state = case a.state when 'failed' then 'outage' else a.state end
         from dependencies d
         where d.name = $1 and a.dependency = $1
           and (a.ended_at > d.last_success_at or a.started_at < d.outage_ended_at)
           and a.state in ('failed', 'outcome_unknown')",
    )
    .bind(dependency.name())
    .execute(connection)
    .await
    .map(|_| ())
}

/// Marks the dependency as healthy. Writes nothing if it is already healthy.
pub(super) async fn record_success(
    connection: &mut PgConnection,
    dependency: Dependency,
) -> Result<(), sqlx::Error> {
    sqlx::query(
        "update dependencies set failing = false, outage = false, last_success_at = clock_timestamp(),
             outage_ended_at = case when outage then clock_timestamp() else outage_ended_at end
         where name = $1 and failing",
    )
    .bind(dependency.name())
    .execute(connection)
    .await
    .map(|_| ())
}
