//! Closes the attempts of dead workers, and decides whether each crash counts against its message.
//!
//! Callers must lock the job's row first. This prevents an attempt from being both closed here and
//! committed by its owner.

use sqlx::PgConnection;
use uuid::Uuid;

use super::attempts::AttemptKey;

/// The circumstances in which an attempt's owner died.
struct Death {
    /// Whether the attempt recorded the intent of an external write, but no response.
    intent: bool,
    /// Whether the owner had been asked to stop.
    stop_requested: bool,
    /// The number of open attempts that the owner had.
    in_hand: i32,
}

impl Death {
    /// Returns the attempt's final state, whether it counts, and the reason.
    fn ending(&self) -> (&'static str, bool, &'static str) {
        let attributed = self.in_hand <= 1 && !self.stop_requested;
        if self.intent {
            let reason = "its owner died between the outside request and its answer";
            return ("outcome_unknown", attributed, reason);
        }
        if self.stop_requested {
            return ("stopped", false, "its owner was asked to stop");
        }
        if attributed {
            return (
                "died",
                true,
                "its owner died with this message alone in hand",
            );
        }
        (
            "unattributed",
            false,
            "its owner died with several messages in hand",
        )
    }
}

struct OpenAttempt {
    message_id: String,
    number: i32,
    incarnation: Uuid,
    intent: bool,
    stop_requested: bool,
    dead: bool,
}

from_row!(OpenAttempt: message_id, number, incarnation, intent, stop_requested, dead);

/// Sets the job on every attempt of this message that does not have one yet.
pub(super) async fn adopt(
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
pub(super) struct Judged {
    /// Whether a live worker still has an open attempt.
    pub(super) others_alive: bool,
    /// Whether this check counted a crash against the job.
    pub(super) charged: bool,
}

/// Closes the job's open attempts that belong to dead workers, skipping `except`.
pub(super) async fn judge_others(
    connection: &mut PgConnection,
    except: Option<&AttemptKey>,
    job: Uuid,
    judge: Uuid,
) -> Result<Judged, sqlx::Error> {
    let open: Vec<OpenAttempt> = sqlx::query_as(
        "select a.message_id, a.number, a.incarnation, i.stop_requested_at is not null as stop_requested,
                exists (select 1 from outside_writes w where w.job_id = a.job_id and w.state = 'intended'
                        and w.message_id = a.message_id and w.number = a.number) as intent,
                is_dead(a.incarnation, $4) as dead
         from attempts a join incarnations i on i.id = a.incarnation
         where a.job_id = $3 and a.state in ('received', 'started')
           and (a.message_id, a.number) is distinct from ($1, $2)
         order by a.received_at for update of a",
    )
    .bind(except.map(|attempt| &attempt.message_id))
    .bind(except.map(|attempt| attempt.number))
    .bind(job)
    .bind(judge)
    .fetch_all(&mut *connection)
    .await?;
    let mut judged = Judged::default();
    for other in open {
        if !other.dead {
            judged.others_alive = true;
            continue;
        }
        let in_hand = judge_dead(connection, other.incarnation).await?;
        let death = Death {
            intent: other.intent && write_is_unknown(connection, job).await?,
            stop_requested: other.stop_requested,
            in_hand,
        };
        let ending = death.ending();
        judged.charged |= ending.0 == "died";
        end(connection, &other.message_id, other.number, ending).await?;
    }
    Ok(judged)
}

/// Closes an attempt whose owner died before linking it to a job. Returns whether the crash counts
/// against the message.
pub(super) async fn judge_unknown(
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
    let in_hand = judge_dead(connection, owner).await?;
    let death = Death {
        intent: false,
        stop_requested,
        in_hand,
    };
    let (state, counted, reason) = death.ending();
    end(connection, message_id, number, (state, counted, reason)).await?;
    Ok(state == "died")
}

async fn end(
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

/// Marks a pending external write as `unknown`. Returns `false` if its response has just been
/// recorded.
async fn write_is_unknown(connection: &mut PgConnection, job: Uuid) -> Result<bool, sqlx::Error> {
    let settled = sqlx::query(
        "update outside_writes set state = 'unknown', answer = 'none: its owner died'
         where job_id = $1 and state = 'intended'",
    )
    .bind(job)
    .execute(connection)
    .await?;
    Ok(settled.rows_affected() > 0)
}

/// Declares `owner` dead and returns how many attempts it had open.
///
/// The count is stored on the first call, because the attempts are then closed one at a time and
/// must all see the same value. A crash with several open attempts starts a trial, and any crash
/// restarts a running trial.
pub(super) async fn judge_dead(
    connection: &mut PgConnection,
    owner: Uuid,
) -> Result<i32, sqlx::Error> {
    let known: Option<i32> =
        sqlx::query_scalar("select in_hand_at_death from incarnations where id = $1 for update")
            .bind(owner)
            .fetch_one(&mut *connection)
            .await?;
    if let Some(in_hand) = known {
        return Ok(in_hand);
    }
    let (in_hand, crashed, trial_length): (i32, bool, i32) = sqlx::query_as(
        "update incarnations i set judged_dead_at = clock_timestamp(),
             in_hand_at_death = (select count(*) from attempts
                 where incarnation = i.id and state in ('received', 'started'))
         where id = $1
         returning in_hand_at_death, stop_requested_at is null and ended_at is null, trial_length",
    )
    .bind(owner)
    .fetch_one(&mut *connection)
    .await?;
    if crashed && in_hand > 0 {
        sqlx::query(
            "update fleet set trial_left = $2, trial_at = coalesce(trial_at, clock_timestamp())
             where $1 > 1 or trial_left is not null",
        )
        .bind(in_hand)
        .bind(trial_length)
        .execute(connection)
        .await?;
    }
    Ok(in_hand)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_death_is_charged_only_to_a_message_alone_in_hand() {
        let death = Death {
            intent: false,
            stop_requested: false,
            in_hand: 1,
        };
        assert_eq!(death.ending().0, "died");
        assert!(death.ending().1);
        let several = Death {
            in_hand: 2,
            ..death
        };
        assert_eq!(several.ending().0, "unattributed");
        assert!(!several.ending().1);
    }

    #[test]
    fn a_requested_stop_is_charged_to_nobody() {
        let stopped = Death {
            intent: false,
            stop_requested: true,
            in_hand: 1,
        };
        assert_eq!((stopped.ending().0, stopped.ending().1), ("stopped", false));
    }

    #[test]
    fn an_intent_without_an_answer_is_an_unknown_outcome_in_every_death() {
        for stop_requested in [false, true] {
            for in_hand in [1, 5] {
                let death = Death {
                    intent: true,
                    stop_requested,
                    in_hand,
                };
                assert_eq!(death.ending().0, "outcome_unknown");
            }
        }
    }
}
