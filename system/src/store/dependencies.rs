//! Detects outages.
//!
//! If several jobs fail against one dependency with no success in between, the dependency is
//! considered down and those failures do not count.

use sqlx::PgConnection;

use super::attempts::{AttemptKey, Ending, without_nul};
use super::{Purpose, Store, StoreError};

/// A service that workers call, with a row in the `dependencies` table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dependency {
    DocumentStore,
    Outside,
}

impl Dependency {
    pub(crate) const ALL: [Self; 2] = [Self::DocumentStore, Self::Outside];

    /// Returns the name used in the database and in reports.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::DocumentStore => "document store",
            Self::Outside => "outside service",
        }
    }

    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|known| known.name() == name)
    }
}

/// The cause to which a failed dependency call is attributed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Blame {
    /// The message, because there is no evidence of an outage.
    Message,
    /// An outage. The failure does not count.
    Outage,
}

impl Store {
    /// Records a failed dependency call, and ends the attempt if `outcome` is given.
    ///
    /// Declares an outage if a health probe has `confirmed` it, or if `threshold` different jobs
    /// have failed since the dependency's last success.
    pub(crate) async fn fail_on_dependency(
        &self,
        attempt: &AttemptKey,
        dependency: Dependency,
        ending: Option<&Ending>,
        confirmed: bool,
        enough: u32,
    ) -> Result<Blame, StoreError> {
        self.limit(async {
            let mut transaction = self.pool.begin().await?;
            let blame = blame(
                &mut transaction,
                attempt,
                dependency,
                ending,
                confirmed,
                enough,
            )
            .await?;
            transaction.commit().await?;
            Ok(blame)
        })
        .await
        .to("record a dependency's failure")
    }

    /// Declares an outage that was found by a health probe.
    pub(crate) async fn declare_outage(&self, dependency: Dependency) -> Result<(), StoreError> {
        self.limit(async {
            let mut transaction = self.pool.begin().await?;
            declare(&mut transaction, dependency).await?;
            transaction.commit().await
        })
        .await
        .to("declare an outage")
    }
}

async fn blame(
    connection: &mut PgConnection,
    attempt: &AttemptKey,
    dependency: Dependency,
    ending: Option<&Ending>,
    confirmed: bool,
    enough: u32,
) -> Result<Blame, sqlx::Error> {
    if let Some(ending) = ending {
        sqlx::query(
            "update attempts set state = $3, counted = $4, reason = $5, diagnostics = $6,
                 ended_at = clock_timestamp()
             where message_id = $1 and number = $2 and state in ('received', 'started')",
        )
        .bind(&attempt.message_id)
        .bind(attempt.number)
        .bind(ending.state)
        .bind(ending.counted)
        .bind(ending.reason)
        .bind(without_nul(&ending.diagnostics))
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
    let (jobs, lasts): (i64, bool) = sqlx::query_as(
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
    if lasts && !confirmed {
        take_back(connection, dependency).await?;
        return Ok(Blame::Outage);
    }
    if !confirmed && jobs < i64::from(enough) {
        return Ok(Blame::Message);
    }
    declare(connection, dependency).await?;
    Ok(Blame::Outage)
}

/// Marks the dependency as down, stops counting its recent failures and pauses the fleet.
async fn declare(connection: &mut PgConnection, dependency: Dependency) -> Result<(), sqlx::Error> {
    sqlx::query("update dependencies set outage = true where name = $1")
        .bind(dependency.name())
        .execute(&mut *connection)
        .await?;
    take_back(connection, dependency).await?;
    sqlx::query(
        "update fleet set paused_reason = $1, paused_at = clock_timestamp() where paused_reason is null",
    )
    .bind(dependency.name())
    .execute(connection)
    .await
    .map(|_| ())
}

/// Stops counting the failures that occurred since the dependency's last success or that overlapped
/// an outage.
async fn take_back(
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

/// Marks the dependency as healthy. Writes nothing unless it was failing.
pub(super) async fn worked(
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
