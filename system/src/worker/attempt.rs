//! Runs a started attempt: reads the document, extracts its text, notifies the external service and
//! commits.

use std::time::Duration;

use tokio::time::Instant;
use uuid::Uuid;

use super::Worker;
use super::handler::Receipt;
use crate::documents::DocumentError;
use crate::external::Answer;
use crate::extract::extract;
use crate::store::StoreError;
use crate::store::attempts::{AttemptKey, Ending, Step};
use crate::store::dependencies::{Blame, Dependency};
use crate::store::external::Known;

/// The inputs of a started attempt.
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
enum Halt {
    /// The attempt failed or was stopped.
    End(Ending),
    /// A call to a dependency failed, possibly because of an outage.
    Dependency(Dependency, Ending),
    /// The outcome of the external write is unknown.
    Unknown {
        why: String,
        /// Whether the request got no response at all, which may indicate an outage.
        silent: bool,
    },
    /// Another process closed the attempt, so it must not continue.
    Superseded,
}

/// The result of a step. The outer error is fatal to the worker, while the inner one ends only the
/// attempt.
type Progress<T> = Result<Result<T, Halt>, StoreError>;

macro_rules! advance {
    ($progress:expr) => {
        match $progress? {
            Ok(value) => value,
            Err(halt) => return Ok(Err(halt)),
        }
    };
}

impl Worker {
    /// Runs the attempt, records its outcome and returns the disposition of its message.
    pub(super) async fn work(&self, work: &Work<'_>) -> Result<Receipt, StoreError> {
        let halt = match self.run(work).await? {
            Ok(()) => return Ok(Receipt::Delete),
            Err(halt) => halt,
        };
        let attempt = work.attempt;
        match halt {
            Halt::End(ending) => {
                tracing::warn!(job = %work.job, "{}: {}", ending.reason, ending.diagnostics);
                self.store
                    .insist(|| self.store.end_attempt(attempt, &ending))
                    .await?;
                let after = if ending.state == "stopped" {
                    Duration::ZERO
                } else {
                    self.backoff(attempt)
                };
                Ok(Receipt::Release(after))
            }
            Halt::Dependency(dependency, ending) => {
                tracing::warn!(job = %work.job, "{}: {}", ending.reason, ending.diagnostics);
                let blame = self.blame(attempt, dependency, Some(&ending)).await?;
                let after = if blame == Blame::Outage {
                    Duration::ZERO
                } else {
                    self.backoff(attempt)
                };
                Ok(Receipt::Release(after))
            }
            Halt::Unknown { why, silent } => {
                tracing::warn!(job = %work.job, "outcome unknown: {why}");
                self.store
                    .insist(|| self.store.write_unknown(attempt, work.job, &why))
                    .await?;
                if silent {
                    self.blame(attempt, Dependency::Outside, None).await?;
                }
                Ok(Receipt::Release(Duration::ZERO))
            }
            Halt::Superseded => {
                tracing::warn!(job = %work.job, "superseded");
                let ending = ending("superseded", false, "another attempt was faster", "");
                self.store
                    .insist(|| self.store.end_attempt(attempt, &ending))
                    .await?;
                Ok(Receipt::LeaveAlone)
            }
        }
    }

    /// Probes a dependency that failed, then records the failure or an outage.
    async fn blame(
        &self,
        attempt: &AttemptKey,
        dependency: Dependency,
        ending: Option<&Ending>,
    ) -> Result<Blame, StoreError> {
        let ill = !self.probes.is_well(dependency).await;
        let enough = self.settings.outage_after;
        let store = &self.store;
        let blame = store
            .insist(|| store.fail_on_dependency(attempt, dependency, ending, ill, enough))
            .await?;
        if blame == Blame::Outage {
            tracing::warn!("outage of the {}: the fleet is paused", dependency.name());
        }
        Ok(blame)
    }

    async fn run(&self, work: &Work<'_>) -> Progress<()> {
        let text = advance!(self.text_in_time(work).await);
        if !work.performed {
            advance!(self.write_outside(work, &text).await);
        }
        self.commit(work, &text).await
    }

    /// Extracts the text, unless the deadline passes or the grace period ends first. This step is
    /// safe to cancel because it has no external effects.
    async fn text_in_time(&self, work: &Work<'_>) -> Progress<String> {
        tokio::select! {
            biased;
            () = self.grace_over.cancelled() => {
                Ok(Err(Halt::End(ending("stopped", false, "its owner was asked to stop", ""))))
            }
            () = tokio::time::sleep_until(work.deadline) => {
                Ok(Err(failed("timed out", "")))
            }
            text = self.text(work) => text,
        }
    }

    async fn text(&self, work: &Work<'_>) -> Progress<String> {
        let document = match self.documents.read(work.document).await {
            Ok(document) => document,
            Err(error) => {
                let said = error.to_string();
                let halt = match error {
                    DocumentError::Unwell(_) => Halt::Dependency(
                        Dependency::DocumentStore,
                        ending("failed", true, "dependency: document store", &said),
                    ),
                    DocumentError::Throttled => {
                        Halt::End(ending("failed", false, "throttled: document store", &said))
                    }
                    DocumentError::Refused(_) => failed("document refused", &said),
                };
                return Ok(Err(halt));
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
    /// The intent is committed before the request is sent. After that, neither the deadline nor a
    /// shutdown cancels the attempt.
    async fn write_outside(&self, work: &Work<'_>, text: &str) -> Progress<()> {
        let (attempt, job) = (work.attempt, work.job);
        let characters = text.chars().count();
        advance!(
            self.step(|| self.store.intend_write(attempt, job, text))
                .await
        );
        let answer = self.outside.notify(job, work.document, characters).await;
        let (known, said) = match &answer {
            Answer::Performed(said) => (Known::Performed, said),
            Answer::NotPerformed(said) | Answer::Throttled(said) | Answer::Refused(said) => {
                (Known::NotPerformed, said)
            }
            Answer::Unknown { why, silent } => {
                let (why, silent) = (why.clone(), *silent);
                return Ok(Err(Halt::Unknown { why, silent }));
            }
        };
        let recorded = self
            .step(|| self.store.write_answered(attempt, job, known, said))
            .await?;
        if let Err(halt) = recorded {
            let late = format!("late answer, {known:?}: {said}");
            self.store
                .insist(|| self.store.keep_evidence(attempt, job, &late))
                .await?;
            return Ok(Err(halt));
        }
        Ok(match answer {
            Answer::Performed(_) => Ok(()),
            Answer::Throttled(said) => Err(Halt::End(ending(
                "failed",
                false,
                "throttled: outside service",
                &said,
            ))),
            Answer::NotPerformed(said) => Err(Halt::Dependency(
                Dependency::Outside,
                ending("failed", true, "dependency: outside service", &said),
            )),
            Answer::Refused(said) | Answer::Unknown { why: said, .. } => {
                Err(failed("refused by the outside service", &said))
            }
        })
    }

    async fn commit(&self, work: &Work<'_>, text: &str) -> Progress<()> {
        let mut repeated = false;
        self.step(|| {
            let look_first = std::mem::replace(&mut repeated, true);
            self.store
                .commit_result(work.attempt, work.job, text, look_first)
        })
        .await
    }

    /// Runs a database step that requires a live owner. If the lock or lease was lost, renews it
    /// and tries again.
    async fn step<F>(&self, mut take: impl FnMut() -> F) -> Progress<()>
    where
        F: Future<Output = Result<Step, StoreError>>,
    {
        loop {
            match self.store.insist(&mut take).await? {
                Step::Taken => return Ok(Ok(())),
                Step::Superseded => return Ok(Err(Halt::Superseded)),
                Step::NotNow => self.keeper.report_back().await,
            }
        }
    }
}

fn failed(reason: &'static str, diagnostics: &str) -> Halt {
    Halt::End(ending("failed", true, reason, diagnostics))
}

fn ending(state: &'static str, counted: bool, reason: &'static str, diagnostics: &str) -> Ending {
    Ending {
        state,
        counted,
        reason,
        diagnostics: diagnostics.to_owned(),
    }
}
