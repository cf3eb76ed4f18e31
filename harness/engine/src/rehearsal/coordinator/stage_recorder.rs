//! Records stage hits. A *stage hit* occurs when a process reaches a stage for a message.
//!
//! A worker can reach a stage before the client has learned the job's ID. The hit is then recorded
//! at once with a *presumed* message or none, and a [deferred record] corrects it later.
//!
//! [deferred record]: crate::rehearsal::correlation::deferred

use std::collections::BTreeSet;
use std::sync::Arc;

use rehearsal_checker::history::Event;
use rehearsal_core::call::JOB;
use rehearsal_core::ids::{Incarnation, MessageName, StageName};
use rehearsal_proxy::call::{Effect, IdCandidate, Subject};
use rehearsal_proxy::intercept::Call;

use super::fault_schedule::FaultSchedule;
use super::message_tracker::MessageTracker;
use super::shared::Shared;
use super::survey::announcement;
use crate::fault::armed::Timing;
use crate::rehearsal::correlation::deferred::RecordKind;
use crate::rehearsal::correlation::{Correlation, PendingCorrelation};
use crate::stage;
use crate::stage::StageHit;

/// Turns the stage hits of a call into history entries.
#[derive(Clone)]
pub(crate) struct StageRecorder {
    shared: Arc<Shared>,
    faults: Arc<FaultSchedule>,
    messages: MessageTracker,
}

impl StageRecorder {
    pub(super) fn new(
        shared: &Arc<Shared>,
        faults: Arc<FaultSchedule>,
        messages: MessageTracker,
    ) -> Self {
        Self {
            shared: Arc::clone(shared),
            faults,
            messages,
        }
    }

    /// If `call` is a checkpoint request, returns the stage hit that it reports. Fails if the
    /// request does not name a valid stage.
    pub(super) fn checkpoint(&self, call: &Call) -> Result<Vec<StageHit>, String> {
        let (Some(announcement), Some(incarnation)) =
            (announcement(call), call.caller.incarnation())
        else {
            return Ok(Vec::new());
        };
        let manifest = self.shared.manifest();
        let Some(stage) = stage::checkpoint_stage(manifest, incarnation, &announcement.stage)
        else {
            let role = &incarnation.role;
            return Err(stage::explain_unknown_checkpoint(
                manifest,
                role,
                &announcement.stage,
            ));
        };
        let ids = announcement
            .job
            .into_iter()
            .chain(announcement.message_id)
            .map(IdCandidate::Exact)
            .collect();
        let subjects = vec![Subject {
            ids,
            ..Subject::default()
        }];
        Ok(vec![StageHit {
            stage: stage.clone(),
            subjects,
        }])
    }

    /// Records the stage hits of a call. A call that belongs to several messages gets one history
    /// entry for each message.
    pub(super) async fn record_hits(
        &self,
        call: &Call,
        stage_hits: Vec<StageHit>,
    ) -> Vec<(StageName, HitAttribution)> {
        let Some(incarnation) = call.caller.incarnation().cloned() else {
            return Vec::new();
        };
        let mut recorded = Vec::new();
        for hit in stage_hits {
            let subjects = self.shared.state().correlator.subjects(&hit);
            for subject in subjects {
                for attribution in self.record_hit(call, &hit.stage, subject, &incarnation) {
                    let message = attribution
                        .message
                        .as_ref()
                        .or(attribution.presumed.as_ref());
                    self.faults
                        .advance_by_stage(&hit.stage, message, &incarnation, Timing::AtCall)
                        .await;
                    recorded.push((hit.stage.clone(), attribution));
                }
            }
        }
        recorded
    }

    /// Records one entry for each message that `subject` is known to belong to, or one without a message.
    fn record_hit(
        &self,
        call: &Call,
        stage: &StageName,
        subject: &Subject,
        incarnation: &Incarnation,
    ) -> Vec<HitAttribution> {
        let Correlation {
            messages,
            presumed,
            pending,
        } = self
            .shared
            .state()
            .correlator
            .correlate_hit(call, stage, subject);
        let mut recorded = Vec::new();
        let mut first_entry = None;
        // A statement can name a message without changing its row, which reaches no terminal stage.
        let reached = self.shared.state().terminal_stages.confirmed_messages(
            stage,
            subject,
            each_or_none(messages),
        );
        for message in reached {
            if let (Some(job), Some(message)) = (subject.captured.get(JOB), &message) {
                self.messages.learn_alias(job, message);
            }
            self.register_created_message(call, stage, subject, message.as_ref());
            let repeats = self.shared.state().terminal_stages.record_and_check_repeat(
                call,
                stage,
                subject,
                message.as_ref(),
            );
            let seq = self.shared.history().append(Event::Stage {
                stage: stage.clone(),
                incarnation: incarnation.clone(),
                call: call.id,
                message: message.clone(),
                captured: subject.captured.clone().into(),
                repeats,
            });
            if message.is_some() {
                self.shared
                    .state()
                    .activity
                    .record_effect(&call.caller, seq);
            }
            first_entry.get_or_insert(seq);
            recorded.push(HitAttribution {
                message,
                presumed: presumed.clone(),
                deferred: None,
            });
        }
        if let Some(pending) = pending {
            let known: BTreeSet<MessageName> = recorded
                .iter()
                .filter_map(|hit| hit.message.clone())
                .collect();
            let kind = RecordKind::StageHit {
                stage: stage.clone(),
                incarnation: incarnation.clone(),
                rows_unknown: matches!(subject.effect, Effect::Unreported(_)),
                job: subject.captured.get(JOB).cloned(),
                reported: known.first().cloned().or(presumed),
            };
            // The first entry may change only if no ID has identified its message. The reserved ones
            // are for the other messages of a batch.
            let correctable = first_entry.filter(|_| pending.guessed);
            let reserved = self.reserve_entries(call, stage, incarnation, subject, &pending);
            let entries = correctable.into_iter().chain(reserved);
            let record = self.messages.defer(pending, &known, entries, kind);
            for attribution in &mut recorded {
                attribution.deferred = Some(record);
            }
        }
        recorded
    }

    /// Registers a new message if the manifest says that the system creates a job at this stage.
    fn register_created_message(
        &self,
        call: &Call,
        stage: &StageName,
        subject: &Subject,
        parent: Option<&MessageName>,
    ) {
        let creates = self.shared.manifest().stages.get(stage);
        let creates = creates.and_then(|stage| stage.creates.as_ref());
        let Some(job) = creates.and_then(|name| subject.captured.get(name)) else {
            return;
        };
        let mut guard = self.shared.state();
        if guard.correlator.message_of(job).is_some() {
            return;
        }
        let message = guard.journal.read(|model| model.next_created_name(parent));
        self.shared.history().append(Event::Created {
            message: message.clone(),
            parent: parent.cloned(),
            job: job.as_str().into(),
            stage: stage.clone(),
            call: call.id,
        });
        guard.correlator.learn(job, &message);
        self.messages.resolve(&mut guard);
    }

    /// Appends placeholder entries to the history and returns their numbers. If an unknown ID in
    /// the call later identifies another message, one placeholder becomes that message's stage hit.
    fn reserve_entries(
        &self,
        call: &Call,
        stage: &StageName,
        incarnation: &Incarnation,
        subject: &Subject,
        pending: &PendingCorrelation,
    ) -> Vec<u64> {
        let reserve = |_| {
            self.shared.history().append(Event::UnattributedStage {
                stage: stage.clone(),
                incarnation: incarnation.clone(),
                call: call.id,
                captured: subject.captured.clone().into(),
            })
        };
        (0..pending.max_extra).map(reserve).collect()
    }
}

/// The message that a stage hit has been attributed to so far.
#[derive(Debug)]
pub(super) struct HitAttribution {
    pub(super) message: Option<MessageName>,
    /// A guess at the message. It is used while the job ID in the call is still unknown.
    pub(super) presumed: Option<MessageName>,
    /// The number of the deferred record, if the hit is still waiting for an ID.
    pub(super) deferred: Option<u64>,
}

/// Wraps each message in `Some`. If there are no messages, returns `[None]`, so that the caller
/// still handles the hit once.
pub(super) fn each_or_none(messages: BTreeSet<MessageName>) -> Vec<Option<MessageName>> {
    if messages.is_empty() {
        vec![None]
    } else {
        messages.into_iter().map(Some).collect()
    }
}
