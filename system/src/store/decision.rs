//! Decides what to do with a received message.
//!
//! A single transaction locks the job's row, closes the attempts of dead workers and counts the
//! job's failures. It then either starts the new attempt or closes it without doing any work.
//! Closing an attempt in this way is called *stepping back*.

use std::time::Duration;

use sqlx::PgConnection;
use uuid::Uuid;

use super::attempts::{AttemptKey, step_back};
use super::crashes::{close_dead_attempts, excuse_late_crashes, link_attempts_to_job};
use super::dependencies::Dependency;
use super::fleet::pause_for_crashes;
use super::{Context, Store, StoreError};

/// The action to take for a received message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    /// Process the job. The attempt is now started.
    Start {
        /// The document's name in the document store.
        document: String,
        /// Whether an earlier attempt already performed the external write.
        performed: bool,
    },
    /// Delete the message, because the job has already finished.
    Duplicate,
    /// Leave the message in the queue, because a live worker is processing the job.
    OwnerAlive,
    /// Quarantine the job without starting an attempt.
    Quarantine {
        label: &'static str,
        /// The document's name in the document store.
        document: String,
        /// The job's failure count, or 0 if the job is quarantined because the outcome of its
        /// external write is unknown.
        failures: i64,
    },
    /// Check the health of this dependency, then decide again. The job has reached the attempt
    /// limit, but its last failure may have been caused by an outage. The attempt stays in the
    /// `received` state.
    ProbeFirst(Dependency),
    /// Release the message. Workers have recently crashed on several different jobs, so all workers
    /// are paused until the health of the dependencies has been checked.
    Pause,
    /// The message refers to a job that does not exist.
    UnknownJob,
}

/// The thresholds that a decision uses.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Thresholds {
    /// The number of failed attempts after which a job is quarantined.
    pub(crate) attempt_limit: u32,
    /// If workers crash on this many different jobs, the health of the dependencies is checked.
    pub(crate) crash_threshold: u32,
    /// The time window within which crashes count toward `crash_threshold`.
    pub(crate) crash_window: Duration,
}

/// The inputs of a decision.
struct Facts<'a> {
    state: &'a str,
    write: Option<&'a str>,
    has_live_owner: bool,
    failures: i64,
    last_failure: Option<&'a str>,
    last_dependency: Option<Dependency>,
    probed: bool,
    has_several_crashes: bool,
    limit: u32,
}

impl Facts<'_> {
    fn decide(&self, document: String) -> Decision {
        if self.state != "pending" {
            return Decision::Duplicate;
        }
        if self.has_live_owner {
            return Decision::OwnerAlive;
        }
        if self.has_several_crashes {
            return Decision::Pause;
        }
        // A write with an unknown outcome is never repeated, regardless of the failure count.
        if matches!(self.write, Some("intended" | "unknown")) {
            return Decision::Quarantine {
                label: "outcome unknown",
                document,
                failures: 0,
            };
        }
        if self.failures >= i64::from(self.limit) {
            if let (Some(dependency), false) = (self.last_dependency, self.probed) {
                return Decision::ProbeFirst(dependency);
            }
            let label = match self.last_failure {
                Some("timed out") => "timed out",
                _ => "attempt limit",
            };
            return Decision::Quarantine {
                label,
                document,
                failures: self.failures,
            };
        }
        Decision::Start {
            document,
            performed: self.write == Some("performed"),
        }
    }
}

struct JobRow {
    state: String,
    document: String,
    series: i32,
}

from_row!(JobRow: state, document, series);

impl Store {
    /// Decides what to do with `attempt` and commits the decision.
    ///
    /// Set `probed` if the dependency behind the job's last failure passed a health probe.
    pub(crate) async fn decide(
        &self,
        attempt: &AttemptKey,
        job: Uuid,
        observer: Uuid,
        thresholds: Thresholds,
        probed: bool,
    ) -> Result<Decision, StoreError> {
        self.with_timeout(async {
            let mut transaction = self.pool.begin().await?;
            let decision =
                decide(&mut transaction, attempt, job, observer, thresholds, probed).await?;
            transaction.commit().await?;
            Ok(decision)
        })
        .await
        .context("decide how to handle a message")
    }
}

async fn decide(
    connection: &mut PgConnection,
    attempt: &AttemptKey,
    job: Uuid,
    observer: Uuid,
    thresholds: Thresholds,
    probed: bool,
) -> Result<Decision, sqlx::Error> {
    let row: Option<JobRow> =
        sqlx::query_as("select state, document, series from jobs where id = $1 for no key update")
            .bind(job)
            .fetch_optional(&mut *connection)
            .await?;
    let Some(JobRow {
        state,
        document,
        series,
    }) = row
    else {
        return Ok(Decision::UnknownJob);
    };
    link_attempts_to_job(connection, &attempt.message_id, job, series).await?;
    let sweep = close_dead_attempts(connection, Some(attempt), job, observer).await?;
    let write: Option<String> =
        sqlx::query_scalar("select state from external_writes where job_id = $1")
            .bind(job)
            .fetch_optional(&mut *connection)
            .await?;
    let (failures, last_failure, last_dependency): (i64, Option<String>, Option<String>) =
        count_failures(connection, job, series, thresholds.attempt_limit).await?;
    let facts = Facts {
        state: &state,
        write: write.as_deref(),
        has_live_owner: sweep.has_live_owner,
        failures,
        last_failure: last_failure.as_deref(),
        last_dependency: last_dependency.as_deref().and_then(Dependency::from_name),
        probed,
        has_several_crashes: sweep.crash_counted
            && has_several_crashes(connection, thresholds).await?,
        limit: thresholds.attempt_limit,
    };
    let decision = facts.decide(document);
    apply(connection, attempt, &decision).await?;
    Ok(decision)
}

/// Returns the number of a job's failures, and the reason and the dependency of the last one.
async fn count_failures(
    connection: &mut PgConnection,
    job: Uuid,
    series: i32,
    limit: u32,
) -> Result<(i64, Option<String>, Option<String>), sqlx::Error> {
    loop {
        let failures: (i64, _, _) = sqlx::query_as(
            "select count(*), (array_agg(reason order by ended_at desc))[1],
                (array_agg(dependency order by ended_at desc))[1]
             from attempts where job_id = $1 and series = $2 and counted",
        )
        .bind(job)
        .bind(series)
        .fetch_one(&mut *connection)
        .await?;
        if failures.0 <= i64::from(limit)
            || !excuse_late_crashes(connection, job, series, limit).await?
        {
            return Ok(failures);
        }
    }
}

/// Starts the attempt or steps back, according to `decision`.
async fn apply(
    connection: &mut PgConnection,
    attempt: &AttemptKey,
    decision: &Decision,
) -> Result<(), sqlx::Error> {
    let reason = match decision {
        Decision::Start { .. } => {
            sqlx::query(
                "update attempts set state = 'started', stage = 'started', started_at = clock_timestamp()
                 where message_id = $1 and number = $2 and state = 'received'",
            )
            .bind(&attempt.message_id)
            .bind(attempt.number)
            .execute(connection)
            .await?;
            return Ok(());
        }
        Decision::Duplicate => "duplicate",
        Decision::OwnerAlive => "owner alive",
        Decision::Quarantine { .. } => "quarantine",
        Decision::Pause => {
            pause_for_crashes(connection).await?;
            "pause"
        }
        Decision::UnknownJob | Decision::ProbeFirst(_) => return Ok(()),
    };
    step_back(connection, attempt, reason).await
}

/// Returns whether recent crashes involve enough different jobs to trigger a health check. Ignores
/// crashes from before the last health check. A crash during the external write is included.
pub(super) async fn has_several_crashes(
    connection: &mut PgConnection,
    thresholds: Thresholds,
) -> Result<bool, sqlx::Error> {
    let jobs: i64 = sqlx::query_scalar(
        "select count(distinct job_id) from attempts, fleet
         where (state = 'died' or (state = 'outcome_unknown' and reason <> 'outcome unknown'))
           and counted and ended_at > crashes_since
           and ended_at > clock_timestamp() - make_interval(secs => $1)",
    )
    .bind(thresholds.crash_window.as_secs_f64())
    .fetch_one(connection)
    .await?;
    Ok(jobs >= i64::from(thresholds.crash_threshold))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn facts() -> Facts<'static> {
        Facts {
            state: "pending",
            write: None,
            has_live_owner: false,
            failures: 0,
            last_failure: None,
            last_dependency: None,
            probed: false,
            has_several_crashes: false,
            limit: 3,
        }
    }

    fn decide(facts: &Facts<'_>) -> Decision {
        facts.decide("M1".into())
    }

    fn start(performed: bool) -> Decision {
        Decision::Start {
            document: "M1".into(),
            performed,
        }
    }

    fn quarantine(label: &'static str, failures: i64) -> Decision {
        Decision::Quarantine {
            label,
            document: "M1".into(),
            failures,
        }
    }

    #[test]
    fn starts_pending_job_below_limit() {
        assert_eq!(
            decide(&Facts {
                failures: 2,
                ..facts()
            }),
            start(false)
        );
    }

    #[test]
    fn finished_job_is_always_a_duplicate() {
        for state in ["succeeded", "failed", "quarantined"] {
            let finished = Facts {
                state,
                has_live_owner: true,
                failures: 9,
                write: Some("unknown"),
                ..facts()
            };
            assert_eq!(decide(&finished), Decision::Duplicate);
        }
    }

    #[test]
    fn live_owner_takes_precedence_over_limit() {
        let held = Facts {
            has_live_owner: true,
            failures: 3,
            write: Some("intended"),
            ..facts()
        };
        assert_eq!(decide(&held), Decision::OwnerAlive);
    }

    #[test]
    fn quarantines_at_limit() {
        let exhausted = Facts {
            failures: 3,
            last_failure: Some("x"),
            ..facts()
        };
        assert_eq!(decide(&exhausted), quarantine("attempt limit", 3));
        let slow = Facts {
            failures: 3,
            last_failure: Some("timed out"),
            ..facts()
        };
        assert_eq!(decide(&slow), quarantine("timed out", 3));
        assert_eq!(
            decide(&Facts {
                failures: 1,
                limit: 1,
                ..facts()
            }),
            quarantine("attempt limit", 1)
        );
    }

    #[test]
    fn probes_failed_dependency_before_quarantine() {
        let exhausted = Facts {
            failures: 3,
            last_dependency: Some(Dependency::ExternalService),
            ..facts()
        };
        assert_eq!(
            decide(&exhausted),
            Decision::ProbeFirst(Dependency::ExternalService)
        );
        let probed = Facts {
            probed: true,
            ..exhausted
        };
        assert_eq!(decide(&probed), quarantine("attempt limit", 3));
    }

    #[test]
    fn several_crashes_pause_before_quarantine() {
        let suspicious = Facts {
            failures: 3,
            has_several_crashes: true,
            ..facts()
        };
        assert_eq!(decide(&suspicious), Decision::Pause);
    }

    #[test]
    fn quarantines_unknown_outcome_at_any_count() {
        for failures in [0, 3] {
            for write in ["intended", "unknown"] {
                let unknown = Facts {
                    failures,
                    write: Some(write),
                    ..facts()
                };
                assert_eq!(decide(&unknown), quarantine("outcome unknown", 0));
            }
        }
    }

    #[test]
    fn skips_write_only_if_performed() {
        assert_eq!(
            decide(&Facts {
                write: Some("performed"),
                ..facts()
            }),
            start(true)
        );
        assert_eq!(
            decide(&Facts {
                write: Some("not_performed"),
                ..facts()
            }),
            start(false)
        );
    }
}
