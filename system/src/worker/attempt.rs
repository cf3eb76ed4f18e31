//! Runs an attempt: reads the document, extracts its text, notifies the external service and
//! commits the result.

use std::time::Duration;

use tokio::time::Instant;
use uuid::Uuid;

use super::Worker;
use super::handler::{Disposition, MAX_BACKOFF};
use crate::documents::DocumentError;
use crate::external::WriteOutcome;
use crate::extract::extract;
use crate::store::StoreError;
use crate::store::attempts::{AttemptKey, AttemptOutcome, StepOutcome};
use crate::store::dependencies::{Blame, Dependency};
use crate::store::external::KnownOutcome;

/// The data needed to run an attempt.
pub(super) struct Work<'a> {
    pub(super) job: Uuid,
    pub(super) attempt: &'a AttemptKey,
    pub(super) document: &'a str,
    /// Whether an earlier attempt already performed the external write.
    pub(super) performed: bool,
    /// The deadline for reading the document and extracting its text.
    pub(super) deadline: Instant,
}

/// The reason why an attempt ends without committing.
enum Abort {
    /// The attempt failed or was stopped.
    Ended(AttemptOutcome),
    /// A call to a dependency failed, possibly because of an outage.
    Dependency {
        dependency: Dependency,
        outcome: AttemptOutcome,
        /// The delay that the dependency has asked for, or zero.
        retry_after: Duration,
    },
    /// The outcome of the external write is unknown, for this reason.
    Unknown(String),
    /// Another process closed the attempt, so it must not continue.
    Superseded,
}

/// The result of one step of an attempt. A `StoreError` is fatal to the worker, while an `Abort`
/// ends only this attempt.
type StepResult<T> = Result<Result<T, Abort>, StoreError>;

macro_rules! advance {
    ($result:expr) => {
        match $result? {
            Ok(value) => value,
            Err(abort) => return Ok(Err(abort)),
        }
    };
}

impl Worker {
    /// Runs the attempt and records its outcome. Returns what to do with the queue message.
    pub(super) async fn work(&self, work: &Work<'_>) -> Result<Disposition, StoreError> {
        let abort = match self.run(work).await? {
            Ok(()) => return Ok(Disposition::Delete),
            Err(abort) => abort,
        };
        let attempt = work.attempt;
        match abort {
            Abort::Ended(outcome) => {
                tracing::warn!(job = %work.job, "{}: {}", outcome.reason, outcome.diagnostics);
                self.store
                    .retry(|| self.store.end_attempt(attempt, &outcome))
                    .await?;
                let after = if outcome.state == "stopped" {
                    Duration::ZERO
                } else {
                    self.backoff(attempt)
                };
                Ok(Disposition::Release(after))
            }
            Abort::Dependency {
                dependency,
                outcome,
                retry_after,
            } => {
                tracing::warn!(job = %work.job, "{}: {}", outcome.reason, outcome.diagnostics);
                self.record_failure(attempt, dependency, Some(&outcome))
                    .await?;
                // Back off in an outage too. If the health probe misses it, each pause is short, and
                // the message would soon use up the receives that the redrive policy allows.
                let after = self.backoff(attempt).max(retry_after.min(MAX_BACKOFF));
                Ok(Disposition::Release(after))
            }
            Abort::Unknown(reason) => {
                tracing::warn!(job = %work.job, "outcome unknown: {reason}");
                self.store
                    .retry(|| {
                        self.store
                            .record_unknown_outcome(attempt, work.job, &reason)
                    })
                    .await?;
                self.record_failure(attempt, Dependency::ExternalService, None)
                    .await?;
                Ok(Disposition::Release(Duration::ZERO))
            }
            Abort::Superseded => {
                tracing::warn!(job = %work.job, "superseded");
                let outcome = outcome("superseded", false, "superseded by another attempt", "");
                self.store
                    .retry(|| self.store.end_attempt(attempt, &outcome))
                    .await?;
                Ok(Disposition::Leave)
            }
        }
    }

    /// Checks the health of a dependency after a call to it failed. Then records either a failed
    /// attempt or an outage.
    async fn record_failure(
        &self,
        attempt: &AttemptKey,
        dependency: Dependency,
        outcome: Option<&AttemptOutcome>,
    ) -> Result<(), StoreError> {
        let is_down = !self.probes.is_healthy(dependency).await;
        let threshold = self.settings.outage_after;
        let store = &self.store;
        let blame = store
            .retry(|| {
                store.record_dependency_failure(attempt, dependency, outcome, is_down, threshold)
            })
            .await?;
        if blame == Blame::Outage {
            tracing::warn!("outage of the {}: the fleet is paused", dependency.name());
        }
        Ok(())
    }

    async fn run(&self, work: &Work<'_>) -> StepResult<()> {
        let text = advance!(self.extract_with_deadline(work).await);
        if !work.performed {
            advance!(self.write_external(work, &text).await);
        }
        self.commit(work, &text).await
    }

    /// Extracts the text, unless the job deadline or the shutdown grace period expires first. This
    /// step is safe to cancel because it has no external effects.
    async fn extract_with_deadline(&self, work: &Work<'_>) -> StepResult<String> {
        tokio::select! {
            biased;
            () = self.grace_expired.cancelled() => {
                Ok(Err(Abort::Ended(outcome("stopped", false, "the worker was asked to stop", ""))))
            }
            () = tokio::time::sleep_until(work.deadline) => {
                Ok(Err(failed("timed out", "")))
            }
            text = self.read_and_extract(work) => text,
        }
    }

    async fn read_and_extract(&self, work: &Work<'_>) -> StepResult<String> {
        let document = match self.documents.read(work.document).await {
            Ok(document) => document,
            Err(error) => {
                let detail = error.to_string();
                let store = Dependency::DocumentStore;
                let abort = match error {
                    DocumentError::Unavailable(_) => {
                        call_failed(store, "dependency: document store", &detail)
                    }
                    DocumentError::Throttled(delay) => {
                        throttled(store, "throttled: document store", &detail, delay)
                    }
                    DocumentError::Rejected(_) => {
                        call_failed(store, "document read rejected", &detail)
                    }
                    DocumentError::TooLarge(_) => failed("document too large", &detail),
                };
                return Ok(Err(abort));
            }
        };
        advance!(
            self.step(|| self.store.enter_processing(work.attempt))
                .await
        );
        self.checkpoint
            .reached("processing", Some(work.job), &work.attempt.message_id)
            .await;
        let parsed =
            tokio::task::spawn_blocking(move || extract(&document.media_type, &document.content));
        Ok(match parsed.await {
            Ok(Ok(text)) => Ok(text),
            Ok(Err(error)) => Err(failed("malformed document", &error.to_string())),
            Err(panic) => Err(failed("parser panicked", &panic.to_string())),
        })
    }

    /// Performs the external write at most once.
    ///
    /// The worker first records in the database that it is about to send the request. From then on,
    /// neither the job's deadline nor a shutdown cancels the attempt.
    async fn write_external(&self, work: &Work<'_>, text: &str) -> StepResult<()> {
        let (attempt, job) = (work.attempt, work.job);
        let characters = text.chars().count();
        advance!(
            self.step(|| self.store.record_intent(attempt, job, text))
                .await
        );
        let response = self.external.notify(job, work.document, characters).await;
        let (known, detail) = match &response {
            WriteOutcome::Performed(detail) => (KnownOutcome::Performed, detail),
            WriteOutcome::NotPerformed(detail)
            | WriteOutcome::Throttled(detail, _)
            | WriteOutcome::Rejected(detail) => (KnownOutcome::NotPerformed, detail),
            WriteOutcome::Unknown(reason) => return Ok(Err(Abort::Unknown(reason.clone()))),
        };
        let recorded = self
            .step(|| self.store.record_response(attempt, job, known, detail))
            .await?;
        if let Err(abort) = recorded {
            let late = format!("late response ({known:?}): {detail}");
            self.store
                .retry(|| self.store.record_evidence(attempt, job, &late))
                .await?;
            return Ok(Err(abort));
        }
        let service = Dependency::ExternalService;
        Ok(match response {
            WriteOutcome::Performed(_) => Ok(()),
            WriteOutcome::Throttled(detail, delay) => Err(throttled(
                service,
                "throttled: external service",
                &detail,
                delay,
            )),
            WriteOutcome::NotPerformed(detail) => Err(call_failed(
                service,
                "dependency: external service",
                &detail,
            )),
            WriteOutcome::Rejected(detail) => Err(call_failed(
                service,
                "rejected by the external service",
                &detail,
            )),
            WriteOutcome::Unknown(reason) => Err(Abort::Unknown(reason)),
        })
    }

    async fn commit(&self, work: &Work<'_>, text: &str) -> StepResult<()> {
        let mut has_tried = false;
        self.step(|| {
            let is_retry = std::mem::replace(&mut has_tried, true);
            self.store
                .commit_result(work.attempt, work.job, text, is_retry)
        })
        .await
    }

    /// Runs a database update that requires this worker's liveness lock and lease. If either was
    /// lost, reacquires it and retries.
    async fn step<F>(&self, mut run: impl FnMut() -> F) -> StepResult<()>
    where
        F: Future<Output = Result<StepOutcome, StoreError>>,
    {
        loop {
            match self.store.retry(&mut run).await? {
                StepOutcome::Applied => return Ok(Ok(())),
                StepOutcome::Superseded => return Ok(Err(Abort::Superseded)),
                StepOutcome::LeaseLost => self.heartbeat.renew_now().await,
            }
        }
    }
}

fn failed(reason: &'static str, diagnostics: &str) -> Abort {
    Abort::Ended(outcome("failed", true, reason, diagnostics))
}

/// A failed call, which counts unless it turns out to be part of an outage.
fn call_failed(dependency: Dependency, reason: &'static str, diagnostics: &str) -> Abort {
    Abort::Dependency {
        dependency,
        outcome: outcome("failed", true, reason, diagnostics),
        retry_after: Duration::ZERO,
    }
}

/// A rate-limited call, which never counts.
fn throttled(
    dependency: Dependency,
    reason: &'static str,
    diagnostics: &str,
    retry_after: Duration,
) -> Abort {
    Abort::Dependency {
        dependency,
        outcome: outcome("failed", false, reason, diagnostics),
        retry_after,
    }
}

fn outcome(
    state: &'static str,
    counted: bool,
    reason: &'static str,
    diagnostics: &str,
) -> AttemptOutcome {
    AttemptOutcome {
        state,
        counted,
        reason,
        diagnostics: diagnostics.to_owned(),
    }
}
