//! Decides what to do with a received message.
//!
//! One transaction locks the job's row, closes the attempts of dead workers, counts the failures,
//! and then starts the new attempt or steps back.

use std::time::Duration;

use sqlx::PgConnection;
use uuid::Uuid;

use super::attempts::{AttemptKey, step_back};
use super::crashes::{adopt, judge_others};
use super::dependencies::Dependency;
use super::fleet::pause_for_deaths;
use super::{Purpose, Store, StoreError};

/// The action to take for a received message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    /// Process the job. The attempt is now started.
    Start {
        /// The document's reference.
        document: String,
        /// Whether an earlier attempt already performed the external write.
        performed: bool,
    },
    /// Delete the message, because the job has already finished.
    Duplicate,
    /// Leave the message in the queue, because a live worker is processing the job.
    OwnerAlive,
    /// Quarantine the job without starting an attempt.
    HandOver {
        label: &'static str,
        /// The document's reference.
        document: String,
        /// The number of counted failures behind this decision, or 0 for an unknown outcome.
        failures: i64,
    },
    /// Probe this dependency and decide again. The job is at the attempt limit, but its last
    /// failure may be due to an outage. The attempt stays in the `received` state.
    ProbeFirst(Dependency),
    /// Release the message. Several jobs have recently crashed workers, so the fleet is paused for
    /// a health check.
    Pause,
    /// The message refers to a job that does not exist.
    UnknownJob,
}

/// The thresholds that a decision uses.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rules {
    /// The number of failed attempts after which a job is quarantined.
    pub(crate) attempt_limit: u32,
    /// The number of different jobs that must crash workers to trigger a health check.
    pub(crate) deaths: u32,
    /// The time window in which those crashes must occur.
    pub(crate) death_window: Duration,
}

/// The inputs of a decision.
struct Situation<'a> {
    state: &'a str,
    write: Option<&'a str>,
    others_alive: bool,
    failures: i64,
    last_failure: Option<&'a str>,
    last_dependency: Option<Dependency>,
    probed: bool,
    several_deaths: bool,
    limit: u32,
}

impl Situation<'_> {
    fn decide(&self, document: String) -> Decision {
        if self.state != "pending" {
            return Decision::Duplicate;
        }
        if self.others_alive {
            return Decision::OwnerAlive;
        }
        // A write with an unknown outcome is never repeated, regardless of the failure count.
        if matches!(self.write, Some("intended" | "unknown")) {
            return Decision::HandOver {
                label: "outcome unknown",
                document,
                failures: 0,
            };
        }
        if self.several_deaths {
            return Decision::Pause;
        }
        if self.failures >= i64::from(self.limit) {
            if let (Some(dependency), false) = (self.last_dependency, self.probed) {
                return Decision::ProbeFirst(dependency);
            }
            let label = match self.last_failure {
                Some("timed out") => "timed out",
                _ => "attempt limit",
            };
            return Decision::HandOver {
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
    /// Set `probed` if the dependency that failed last has passed a health probe.
    pub(crate) async fn decide(
        &self,
        attempt: &AttemptKey,
        job: Uuid,
        judge: Uuid,
        rules: Rules,
        probed: bool,
    ) -> Result<Decision, StoreError> {
        self.limit(async {
            let mut transaction = self.pool.begin().await?;
            let decision = decide(&mut transaction, attempt, job, judge, rules, probed).await?;
            transaction.commit().await?;
            Ok(decision)
        })
        .await
        .to("decide what becomes of a message")
    }
}

async fn decide(
    connection: &mut PgConnection,
    attempt: &AttemptKey,
    job: Uuid,
    judge: Uuid,
    rules: Rules,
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
    adopt(connection, &attempt.message_id, job, series).await?;
    let judged = judge_others(connection, Some(attempt), job, judge).await?;
    let write: Option<String> =
        sqlx::query_scalar("select state from outside_writes where job_id = $1")
            .bind(job)
            .fetch_optional(&mut *connection)
            .await?;
    let (failures, last_failure, last_dependency): (i64, Option<String>, Option<String>) =
        sqlx::query_as(
            "select count(*), (array_agg(reason order by ended_at desc))[1],
                (array_agg(dependency order by ended_at desc))[1]
         from attempts where job_id = $1 and series = $2 and counted",
        )
        .bind(job)
        .bind(series)
        .fetch_one(&mut *connection)
        .await?;
    let situation = Situation {
        state: &state,
        write: write.as_deref(),
        others_alive: judged.others_alive,
        failures,
        last_failure: last_failure.as_deref(),
        last_dependency: last_dependency.as_deref().and_then(Dependency::named),
        probed,
        several_deaths: judged.charged && several_deaths(connection, rules).await?,
        limit: rules.attempt_limit,
    };
    let decision = situation.decide(document);
    settle(connection, attempt, &decision).await?;
    Ok(decision)
}

/// Starts the attempt or steps back, according to `decision`.
async fn settle(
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
        Decision::HandOver { .. } => "hand-over",
        Decision::Pause => {
            pause_for_deaths(connection).await?;
            "pause"
        }
        Decision::UnknownJob | Decision::ProbeFirst(_) => return Ok(()),
    };
    step_back(connection, attempt, reason).await
}

/// Returns whether enough different jobs have recently crashed workers to trigger a health check.
/// Ignores crashes from before the last health check.
pub(super) async fn several_deaths(
    connection: &mut PgConnection,
    rules: Rules,
) -> Result<bool, sqlx::Error> {
    let jobs: i64 = sqlx::query_scalar(
        "select count(distinct job_id) from attempts, fleet
         where state = 'died' and counted and ended_at > deaths_since
           and ended_at > clock_timestamp() - make_interval(secs => $1)",
    )
    .bind(rules.death_window.as_secs_f64())
    .fetch_one(connection)
    .await?;
    Ok(jobs >= i64::from(rules.deaths))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn situation() -> Situation<'static> {
        Situation {
            state: "pending",
            write: None,
            others_alive: false,
            failures: 0,
            last_failure: None,
            last_dependency: None,
            probed: false,
            several_deaths: false,
            limit: 3,
        }
    }

    fn decide(situation: &Situation<'_>) -> Decision {
        situation.decide("M1".into())
    }

    fn start(performed: bool) -> Decision {
        Decision::Start {
            document: "M1".into(),
            performed,
        }
    }

    fn hand_over(label: &'static str, failures: i64) -> Decision {
        Decision::HandOver {
            label,
            document: "M1".into(),
            failures,
        }
    }

    #[test]
    fn a_pending_job_below_the_limit_is_started() {
        assert_eq!(
            decide(&Situation {
                failures: 2,
                ..situation()
            }),
            start(false)
        );
    }

    #[test]
    fn a_finished_job_is_a_duplicate_whatever_else_holds() {
        for state in ["succeeded", "failed", "quarantined"] {
            let finished = Situation {
                state,
                others_alive: true,
                failures: 9,
                write: Some("unknown"),
                ..situation()
            };
            assert_eq!(decide(&finished), Decision::Duplicate);
        }
    }

    #[test]
    fn a_living_owner_is_left_alone_even_at_the_limit() {
        let held = Situation {
            others_alive: true,
            failures: 3,
            write: Some("intended"),
            ..situation()
        };
        assert_eq!(decide(&held), Decision::OwnerAlive);
    }

    #[test]
    fn the_receive_after_the_last_failure_hands_over() {
        let spent = Situation {
            failures: 3,
            last_failure: Some("x"),
            ..situation()
        };
        assert_eq!(decide(&spent), hand_over("attempt limit", 3));
        let slow = Situation {
            failures: 3,
            last_failure: Some("timed out"),
            ..situation()
        };
        assert_eq!(decide(&slow), hand_over("timed out", 3));
        assert_eq!(
            decide(&Situation {
                failures: 1,
                limit: 1,
                ..situation()
            }),
            hand_over("attempt limit", 1)
        );
    }

    #[test]
    fn a_dependency_that_failed_last_is_probed_before_the_hand_over() {
        let spent = Situation {
            failures: 3,
            last_dependency: Some(Dependency::Outside),
            ..situation()
        };
        assert_eq!(decide(&spent), Decision::ProbeFirst(Dependency::Outside));
        let probed = Situation {
            probed: true,
            ..spent
        };
        assert_eq!(decide(&probed), hand_over("attempt limit", 3));
    }

    #[test]
    fn several_deaths_pause_before_anybody_is_given_up() {
        let suspicious = Situation {
            failures: 3,
            several_deaths: true,
            ..situation()
        };
        assert_eq!(decide(&suspicious), Decision::Pause);
    }

    #[test]
    fn an_unknown_outcome_is_handed_over_whatever_the_count() {
        for failures in [0, 3] {
            for write in ["intended", "unknown"] {
                let unknown = Situation {
                    failures,
                    write: Some(write),
                    ..situation()
                };
                assert_eq!(decide(&unknown), hand_over("outcome unknown", 0));
            }
        }
    }

    #[test]
    fn a_performed_write_is_skipped_and_one_not_performed_is_not() {
        assert_eq!(
            decide(&Situation {
                write: Some("performed"),
                ..situation()
            }),
            start(true)
        );
        assert_eq!(
            decide(&Situation {
                write: Some("not_performed"),
                ..situation()
            }),
            start(false)
        );
    }
}
