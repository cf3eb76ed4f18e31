//! Closes the attempts of dead workers, and decides whether each crash counts as a failed attempt.
//!
//! An attempt's *owner* is the worker that runs it. Callers must lock the job's row first.
//! Otherwise this module could close an attempt while its owner is committing a result.

use sqlx::PgConnection;
use uuid::Uuid;

use super::attempts::AttemptKey;

/// The circumstances in which an attempt's owner died.
struct Crash {
    /// Whether the attempt was about to make an external write or was waiting for the response.
    has_pending_write: bool,
    /// Whether the owner had been asked to stop.
    stop_requested: bool,
    /// The number of open attempts that the owner had.
    in_flight: i32,
}

impl Crash {
    /// Returns the attempt's final state, whether it counts toward the attempt limit, and the
    /// reason.
    fn outcome(&self) -> (&'static str, bool, &'static str) {
        let attributed = self.in_flight <= 1 && !self.stop_requested;
        if self.has_pending_write {
            let reason = "the worker crashed while waiting for the external service";
            return ("outcome_unknown", attributed, reason);
        }
        if self.stop_requested {
            return ("stopped", false, "the worker was asked to stop");
        }
        if attributed {
            return (
                "died",
                true,
                "the worker crashed with only this message in flight",
            );
        }
        (
            "unattributed",
            false,
            "the worker crashed with several messages in flight",
        )
    }
}

struct OpenAttempt {
    message_id: String,
    number: i32,
    incarnation: Uuid,
    has_pending_write: bool,
    stop_requested: bool,
    dead: bool,
}

from_row!(OpenAttempt: message_id, number, incarnation, has_pending_write, stop_requested, dead);

/// Fills in the job ID on all attempts of this message that lack one.
pub(super) async fn link_attempts_to_job(
    connection: &mut PgConnection,
    message_id: &str,
    job: Uuid,
    series: i32,
) -> Result<(), sqlx::Error> {
    sqlx::query(
        "update attempts set job_id = $2, series = $3 where message_id = $1 and job_id is null",
    )
    .bind(message_id)
    .bind(job)
    .bind(series)
    .execute(connection)
    .await
    .map(|_| ())
}

/// The result of checking a job's open attempts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Sweep {
    /// Whether a live worker still has an open attempt.
    pub(super) has_live_owner: bool,
    /// Whether the check found a crash that counts as a failed attempt.
    pub(super) crash_counted: bool,
}

/// Closes the job's open attempts that belong to dead workers. The attempt `except` is left alone.
/// `observer` is the ID of the calling process.
pub(super) async fn close_dead_attempts(
    connection: &mut PgConnection,
    except: Option<&AttemptKey>,
    job: Uuid,
    observer: Uuid,
) -> Result<Sweep, sqlx::Error> {
    let open: Vec<OpenAttempt> = sqlx::query_as(
        "select a.message_id, a.number, a.incarnation, i.stop_requested_at is not null as stop_requested,
                exists (select 1 from external_writes w where w.job_id = a.job_id and w.state = 'intended'
                        and w.message_id = a.message_id and w.number = a.number) as has_pending_write,
                is_dead(a.incarnation, $4) as dead
         from attempts a join incarnations i on i.id = a.incarnation
         where a.job_id = $3 and a.state in ('received', 'started')
           and (a.message_id, a.number) is distinct from ($1, $2)
         order by a.received_at for update of a",
    )
    .bind(except.map(|attempt| &attempt.message_id))
    .bind(except.map(|attempt| attempt.number))
    .bind(job)
    .bind(observer)
    .fetch_all(&mut *connection)
    .await?;
    let mut sweep = Sweep::default();
    for other in open {
        if !other.dead {
            sweep.has_live_owner = true;
            continue;
        }
        let in_flight = declare_dead(connection, other.incarnation).await?;
        let crash = Crash {
            has_pending_write: other.has_pending_write
                && mark_write_unknown(connection, job).await?,
            stop_requested: other.stop_requested,
            in_flight,
        };
        let outcome = crash.outcome();
        sweep.crash_counted |= outcome.1;
        close_attempt(connection, &other.message_id, other.number, outcome).await?;
    }
    Ok(sweep)
}

/// Closes an attempt whose owner died before it recorded the job ID. Returns whether the crash
/// counts as a failed attempt.
pub(super) async fn close_undecoded_attempt(
    connection: &mut PgConnection,
    message_id: &str,
    number: i32,
) -> Result<bool, sqlx::Error> {
    let open: Option<(Uuid, bool)> = sqlx::query_as(
        "select a.incarnation, i.stop_requested_at is not null
         from attempts a join incarnations i on i.id = a.incarnation
         where a.message_id = $1 and a.number = $2 and a.job_id is null
           and a.state in ('received', 'started') for update of a",
    )
    .bind(message_id)
    .bind(number)
    .fetch_optional(&mut *connection)
    .await?;
    let Some((owner, stop_requested)) = open else {
        return Ok(false);
    };
    let in_flight = declare_dead(connection, owner).await?;
    let crash = Crash {
        has_pending_write: false,
        stop_requested,
        in_flight,
    };
    let (state, counted, reason) = crash.outcome();
    close_attempt(connection, message_id, number, (state, counted, reason)).await?;
    Ok(state == "died")
}

/// Stops counting the crashes that came after the job had failed `limit` times, and returns whether
/// there were any. Those workers could only have quarantined the job, so it did not fail again.
pub(super) async fn excuse_late_crashes(
    connection: &mut PgConnection,
    job: Uuid,
    series: i32,
    limit: u32,
) -> Result<bool, sqlx::Error> {
    let updated = sqlx::query(
        "update attempts set counted = false, reason = 'the worker crashed after the attempt limit'
         where started_at is null and delivery in (select delivery from attempts
             where job_id = $1 and series = $2 and counted order by received_at offset $3)",
    )
    .bind(job)
    .bind(series)
    .bind(i64::from(limit))
    .execute(connection)
    .await?;
    Ok(updated.rows_affected() > 0)
}

async fn close_attempt(
    connection: &mut PgConnection,
    message_id: &str,
    number: i32,
    (state, counted, reason): (&str, bool, &str),
) -> Result<(), sqlx::Error> {
    sqlx::query(
        "update attempts set state = $3, counted = $4, reason = $5, ended_at = clock_timestamp()
         where message_id = $1 and number = $2",
    )
    .bind(message_id)
    .bind(number)
    .bind(state)
    .bind(counted)
    .bind(reason)
    .execute(connection)
    .await
    .map(|_| ())
}

/// Marks the outcome of a pending external write as `unknown`. Returns `false` if the write is no
/// longer pending because its response has been recorded.
async fn mark_write_unknown(connection: &mut PgConnection, job: Uuid) -> Result<bool, sqlx::Error> {
    let updated = sqlx::query(
        "update external_writes set state = 'unknown', answer = 'none: the worker crashed'
         where job_id = $1 and state = 'intended'",
    )
    .bind(job)
    .execute(connection)
    .await?;
    Ok(updated.rows_affected() > 0)
}

/// Declares `owner` dead and returns how many attempts it had open.
///
/// The first call for an owner stores the count, and later calls return the stored value. Counting
/// again would give a lower number, because the attempts are closed one at a time.
///
/// If the owner had several open attempts, it is not clear which message caused the crash. To find
/// out, this function starts a *trial*, in which each worker takes only one message at a time. Any
/// crash during a trial restarts the trial.
pub(super) async fn declare_dead(
    connection: &mut PgConnection,
    owner: Uuid,
) -> Result<i32, sqlx::Error> {
    let recorded: Option<i32> =
        sqlx::query_scalar("select in_flight_at_crash from incarnations where id = $1 for update")
            .bind(owner)
            .fetch_one(&mut *connection)
            .await?;
    if let Some(in_flight) = recorded {
        return Ok(in_flight);
    }
    let (in_flight, crashed, trial_length): (i32, bool, i32) = sqlx::query_as(
        "update incarnations i set declared_dead_at = clock_timestamp(),
             in_flight_at_crash = (select count(*) from attempts
                 where incarnation = i.id and state in ('received', 'started'))
         where id = $1
         returning in_flight_at_crash, stop_requested_at is null and ended_at is null, trial_length",
    )
    .bind(owner)
    .fetch_one(&mut *connection)
    .await?;
    if crashed && in_flight > 0 {
        sqlx::query(
            "update fleet set trial_left = $2, trial_at = coalesce(trial_at, clock_timestamp())
             where $1 > 1 or trial_left is not null",
        )
        .bind(in_flight)
        .bind(trial_length)
        .execute(connection)
        .await?;
    }
    Ok(in_flight)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crash_counts_only_with_one_message_in_flight() {
        let crash = Crash {
            has_pending_write: false,
            stop_requested: false,
            in_flight: 1,
        };
        assert_eq!(crash.outcome().0, "died");
        assert!(crash.outcome().1);
        let several = Crash {
            in_flight: 2,
            ..crash
        };
        assert_eq!(several.outcome().0, "unattributed");
        assert!(!several.outcome().1);
    }

    #[test]
    fn crash_after_stop_request_does_not_count() {
        let stopped = Crash {
            has_pending_write: false,
            stop_requested: true,
            in_flight: 1,
        };
        assert_eq!(
            (stopped.outcome().0, stopped.outcome().1),
            ("stopped", false)
        );
    }

    #[test]
    fn pending_write_always_has_unknown_outcome() {
        for stop_requested in [false, true] {
            for in_flight in [1, 5] {
                let crash = Crash {
                    has_pending_write: true,
                    stop_requested,
                    in_flight,
                };
                assert_eq!(crash.outcome().0, "outcome_unknown");
            }
        }
    }
}
