//! Handles one message, from its recorded attempt until it is deleted or released.

use std::time::Duration;

use tokio::time::Instant;
use uuid::Uuid;

use super::Worker;
use super::attempt::Work;
use super::visibility::Extension;
use crate::message;
use crate::quarantine::{Ground, HandedOver, Quarantine};
use crate::queue::Delivery;
use crate::store::StoreError;
use crate::store::attempts::AttemptKey;
use crate::store::decision::{Decision, Rules};
use crate::store::undecoded::Unread;

const LONGEST_BACKOFF: Duration = Duration::from_mins(15);

/// The action to take on a queue message after handling it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Receipt {
    /// Delete it, because its final state is committed.
    Delete,
    /// Make it visible again after this delay.
    Release(Duration),
    /// Let its visibility timeout expire, because another attempt owns the job.
    LeaveAlone,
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
            deadline + settings.outside_timeout,
        );
        let receipt = self.deal_with(&delivery, &attempt, deadline).await?;
        extension.stop().await;
        self.settle(&delivery, receipt).await;
        Ok(())
    }

    async fn deal_with(
        &self,
        delivery: &Delivery,
        attempt: &AttemptKey,
        deadline: Instant,
    ) -> Result<Receipt, StoreError> {
        let job = match self.job_of(delivery, attempt).await? {
            Ok(job) => job,
            Err(receipt) => return Ok(receipt),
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
                    let receipt = self.work(&work).await?;
                    self.ended_without_crash().await?;
                    Ok(receipt)
                }
                Decision::Duplicate => Ok(Receipt::Delete),
                Decision::OwnerAlive => Ok(Receipt::LeaveAlone),
                Decision::Pause => Ok(Receipt::Release(Duration::ZERO)),
                Decision::HandOver {
                    label,
                    document,
                    failures,
                } => {
                    let ground = Ground { label, failures };
                    let kept = self
                        .quarantine()
                        .hand_over(delivery, job, ground, &document)
                        .await?;
                    self.ended_without_crash().await?;
                    Ok(self.after(kept, attempt))
                }
                Decision::UnknownJob => self.unknown_job(delivery, attempt).await,
                Decision::ProbeFirst(dependency) => {
                    if self.probes.is_well(dependency).await {
                        probed = true;
                        continue;
                    }
                    self.store
                        .insist(|| self.store.declare_outage(dependency))
                        .await?;
                    self.store
                        .insist(|| self.store.step_back(attempt, "outage"))
                        .await?;
                    Ok(Receipt::Release(Duration::ZERO))
                }
            };
        }
    }

    async fn unknown_job(
        &self,
        delivery: &Delivery,
        attempt: &AttemptKey,
    ) -> Result<Receipt, StoreError> {
        let why = "no job has this id";
        self.set_aside(delivery, attempt, "unknown job", why).await
    }

    /// Returns the message's job ID, or its disposition if it has no usable ID.
    ///
    /// If decoding the body has crashed workers up to the attempt limit, this looks the job up in
    /// the outbox instead.
    async fn job_of(
        &self,
        delivery: &Delivery,
        attempt: &AttemptKey,
    ) -> Result<Result<Uuid, Receipt>, StoreError> {
        let limit = self.settings.attempt_limit;
        let earlier = u32::try_from(attempt.number - 1).unwrap_or(0);
        if earlier >= limit {
            let message_id = &attempt.message_id;
            let unread = self
                .store
                .insist(|| self.store.unread(message_id, limit))
                .await?;
            match unread {
                Unread::MayBeRead => {}
                Unread::Of(job) => return Ok(Ok(job)),
                Unread::OfNobody => {
                    self.store
                        .insist(|| self.store.step_back(attempt, "hand-over"))
                        .await?;
                    let why = "every attempt died before its body was read";
                    let kept = self
                        .quarantine()
                        .set_aside(delivery, None, "attempt limit", why)
                        .await?;
                    return Ok(Err(self.after(kept, attempt)));
                }
            }
        }
        self.checkpoint
            .reached("decoding", None, &attempt.message_id)
            .await;
        match message::job(&delivery.body) {
            Ok(job) => Ok(Ok(job)),
            Err(error) => {
                let why = error.to_string();
                let receipt = self
                    .set_aside(delivery, attempt, "undecodable", &why)
                    .await?;
                Ok(Err(receipt))
            }
        }
    }

    /// Quarantines a message that has no known job, and ends its attempt.
    async fn set_aside(
        &self,
        delivery: &Delivery,
        attempt: &AttemptKey,
        label: &'static str,
        why: &str,
    ) -> Result<Receipt, StoreError> {
        let kept = self
            .quarantine()
            .set_aside(delivery, Some(attempt), label, why)
            .await?;
        Ok(self.after(kept, attempt))
    }

    async fn decide(
        &self,
        attempt: &AttemptKey,
        job: Uuid,
        probed: bool,
    ) -> Result<Decision, StoreError> {
        let judge = self.keeper.incarnation;
        let rules = self.rules();
        self.store
            .insist(|| self.store.decide(attempt, job, judge, rules, probed))
            .await
    }

    pub(super) fn rules(&self) -> Rules {
        Rules {
            attempt_limit: self.settings.attempt_limit,
            deaths: self.settings.outage_after,
            death_window: self.settings.death_window,
        }
    }

    fn quarantine(&self) -> Quarantine<'_> {
        Quarantine {
            store: &self.store,
            documents: &self.documents,
            limits: self.settings.quarantine,
        }
    }

    /// Maps a quarantine result to a disposition. Only a committed record allows a delete.
    fn after(&self, kept: HandedOver, attempt: &AttemptKey) -> Receipt {
        match kept {
            HandedOver::Done => Receipt::Delete,
            HandedOver::Waits => Receipt::Release(self.backoff(attempt)),
            HandedOver::Stopped | HandedOver::Reversed => Receipt::Release(Duration::ZERO),
        }
    }

    /// Returns the retry delay, which doubles with each attempt up to [`MAX_BACKOFF`].
    pub(super) fn backoff(&self, attempt: &AttemptKey) -> Duration {
        let doublings = u32::try_from(attempt.number - 1).unwrap_or(0).min(16);
        self.settings
            .retry_backoff
            .saturating_mul(1 << doublings)
            .min(LONGEST_BACKOFF)
    }

    /// Deletes or releases the message. Errors are only logged, because SQS will deliver the
    /// message again.
    async fn settle(&self, delivery: &Delivery, receipt: Receipt) {
        let settled = match receipt {
            Receipt::Delete => self.queue.delete(&delivery.receipt).await,
            Receipt::Release(after) => self.queue.reappear(&delivery.receipt, after).await,
            Receipt::LeaveAlone => Ok(()),
        };
        if let Err(error) = settled {
            tracing::warn!(message_id = delivery.message_id, "{error}");
        }
    }
}
