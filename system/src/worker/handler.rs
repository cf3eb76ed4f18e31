//! Handles one received message, then deletes it or releases it back to the queue.

use std::time::Duration;

use tokio::time::Instant;
use uuid::Uuid;

use super::Worker;
use super::attempt::Work;
use super::visibility::Extension;
use crate::message;
use crate::quarantine::{Grounds, Quarantine, QuarantineOutcome};
use crate::queue::Delivery;
use crate::store::StoreError;
use crate::store::attempts::AttemptKey;
use crate::store::decision::{Decision, Thresholds};
use crate::store::undecoded::DecodeCheck;

pub(super) const MAX_BACKOFF: Duration = Duration::from_mins(15);

/// The action to take on a queue message after handling it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Disposition {
    /// Delete the message, because its outcome has been committed to the database.
    Delete,
    /// Make the message visible again after this delay.
    Release(Duration),
    /// Do nothing and let the visibility timeout expire, because another attempt has taken over the
    /// job or is still running it.
    Leave,
}

impl Worker {
    /// Processes a message whose attempt is already recorded, then deletes or releases it.
    pub(super) async fn handle(
        &self,
        delivery: Delivery,
        attempt: AttemptKey,
    ) -> Result<(), StoreError> {
        let settings = &self.settings;
        let deadline = Instant::now() + settings.job_deadline;
        let extension = Extension::start(
            self.queue.clone(),
            delivery.receipt.clone(),
            settings.visibility_timeout,
            deadline + settings.external_timeout,
        );
        let disposition = self.process(&delivery, &attempt, deadline).await?;
        extension.stop().await;
        self.apply_disposition(&delivery, disposition).await;
        Ok(())
    }

    async fn process(
        &self,
        delivery: &Delivery,
        attempt: &AttemptKey,
        deadline: Instant,
    ) -> Result<Disposition, StoreError> {
        let job = match self.resolve_job(delivery, attempt).await? {
            Ok(job) => job,
            Err(disposition) => return Ok(disposition),
        };
        let mut probed = false;
        loop {
            let decision = self.decide(attempt, job, probed).await?;
            tracing::info!(%job, message_id = attempt.message_id, number = attempt.number, ?decision);
            return match decision {
                Decision::Start {
                    document,
                    performed,
                } => {
                    let work = Work {
                        job,
                        attempt,
                        document: &document,
                        performed,
                        deadline,
                    };
                    let disposition = self.work(&work).await?;
                    self.advance_trial().await?;
                    Ok(disposition)
                }
                Decision::Duplicate => Ok(Disposition::Delete),
                Decision::OwnerAlive => Ok(Disposition::Leave),
                Decision::Pause => Ok(Disposition::Release(Duration::ZERO)),
                Decision::Quarantine {
                    label,
                    document,
                    failures,
                } => {
                    let grounds = Grounds { label, failures };
                    let outcome = self
                        .quarantine()
                        .add_job(delivery, attempt, job, grounds, &document)
                        .await?;
                    self.advance_trial().await?;
                    Ok(self.disposition_for(outcome, attempt))
                }
                Decision::UnknownJob => self.quarantine_unknown_job(delivery, attempt).await,
                Decision::ProbeFirst(dependency) => {
                    if self.probes.is_healthy(dependency).await {
                        probed = true;
                        continue;
                    }
                    self.store
                        .retry(|| self.store.declare_outage(dependency))
                        .await?;
                    self.store
                        .retry(|| self.store.step_back(attempt, "outage"))
                        .await?;
                    Ok(Disposition::Release(Duration::ZERO))
                }
            };
        }
    }

    async fn quarantine_unknown_job(
        &self,
        delivery: &Delivery,
        attempt: &AttemptKey,
    ) -> Result<Disposition, StoreError> {
        let reason = "no job has this ID";
        self.quarantine_message(delivery, attempt, "unknown job", reason)
            .await
    }

    /// Returns the message's job ID. If there is no usable ID, returns what to do with the message.
    ///
    /// Once decoder crashes reach the attempt limit, the job ID comes from the outbox instead of
    /// the body.
    async fn resolve_job(
        &self,
        delivery: &Delivery,
        attempt: &AttemptKey,
    ) -> Result<Result<Uuid, Disposition>, StoreError> {
        let limit = self.settings.attempt_limit;
        let earlier = u32::try_from(attempt.number - 1).unwrap_or(0);
        if earlier >= limit {
            let message_id = &attempt.message_id;
            let check = self
                .store
                .retry(|| self.store.check_decode(message_id, limit))
                .await?;
            match check {
                DecodeCheck::Allowed => {}
                DecodeCheck::KnownJob(job) => return Ok(Ok(job)),
                DecodeCheck::UnknownJob => {
                    self.store
                        .retry(|| self.store.step_back(attempt, "quarantine"))
                        .await?;
                    let reason = "every attempt crashed before it decoded the body";
                    let outcome = self
                        .quarantine()
                        .add_message(delivery, None, "attempt limit", reason)
                        .await?;
                    return Ok(Err(self.disposition_for(outcome, attempt)));
                }
            }
        }
        self.checkpoint
            .reached("decoding", None, &attempt.message_id)
            .await;
        match message::job(&delivery.body) {
            Ok(job) => Ok(Ok(job)),
            Err(error) => {
                let reason = error.to_string();
                let disposition = self
                    .quarantine_message(delivery, attempt, "undecodable", &reason)
                    .await?;
                Ok(Err(disposition))
            }
        }
    }

    /// Quarantines a message that has no known job, and ends its attempt.
    async fn quarantine_message(
        &self,
        delivery: &Delivery,
        attempt: &AttemptKey,
        label: &'static str,
        reason: &str,
    ) -> Result<Disposition, StoreError> {
        let outcome = self
            .quarantine()
            .add_message(delivery, Some(attempt), label, reason)
            .await?;
        Ok(self.disposition_for(outcome, attempt))
    }

    async fn decide(
        &self,
        attempt: &AttemptKey,
        job: Uuid,
        probed: bool,
    ) -> Result<Decision, StoreError> {
        let observer = self.heartbeat.incarnation;
        let thresholds = self.thresholds();
        self.store
            .retry(|| {
                self.store
                    .decide(attempt, job, observer, thresholds, probed)
            })
            .await
    }

    pub(super) fn thresholds(&self) -> Thresholds {
        Thresholds {
            attempt_limit: self.settings.attempt_limit,
            crash_threshold: self.settings.outage_after,
            crash_window: self.settings.crash_window,
        }
    }

    fn quarantine(&self) -> Quarantine<'_> {
        Quarantine {
            store: &self.store,
            documents: &self.documents,
            probes: Some(&self.probes),
            limits: self.settings.quarantine,
        }
    }

    /// Decides what to do with a message after trying to quarantine it. The message is deleted only
    /// if the quarantine record is committed.
    fn disposition_for(&self, outcome: QuarantineOutcome, attempt: &AttemptKey) -> Disposition {
        match outcome {
            QuarantineOutcome::Done => Disposition::Delete,
            QuarantineOutcome::Deferred => Disposition::Release(self.backoff(attempt)),
            QuarantineOutcome::Stopped | QuarantineOutcome::Stale => {
                Disposition::Release(Duration::ZERO)
            }
        }
    }

    /// Returns the retry delay, which doubles with each attempt up to [`MAX_BACKOFF`].
    pub(super) fn backoff(&self, attempt: &AttemptKey) -> Duration {
        let doublings = u32::try_from(attempt.number - 1).unwrap_or(0).min(16);
        self.settings
            .retry_backoff
            .saturating_mul(1 << doublings)
            .min(MAX_BACKOFF)
    }

    /// Deletes or releases the message. Errors are only logged, because SQS will deliver the
    /// message again.
    async fn apply_disposition(&self, delivery: &Delivery, disposition: Disposition) {
        let result = match disposition {
            Disposition::Delete => self.queue.delete(&delivery.receipt).await,
            Disposition::Release(after) => {
                self.queue.set_visibility(&delivery.receipt, after).await
            }
            Disposition::Leave => Ok(()),
        };
        if let Err(error) = result {
            tracing::warn!(message_id = delivery.message_id, "{error}");
        }
    }
}
