//! Records stage hits, each with the message that it belongs to.

use std::collections::BTreeSet;
use std::sync::Arc;

use rehearsal_checker::history::Event;
use rehearsal_core::boundary::JOB;
use rehearsal_core::ids::{Incarnation, MessageName, StageName};
use rehearsal_proxy::call::{Effect, IdCandidate, Subject};
use rehearsal_proxy::tap::Call;

use super::fault_schedule::FaultSchedule;
use super::message_tracker::MessageTracker;
use super::shared::Shared;
use super::survey::announcement;
use crate::rehearsal::correlation::deferred::About;
use crate::rehearsal::correlation::{Correlation, Open};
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
        shared: Arc<Shared>,
        faults: Arc<FaultSchedule>,
        messages: MessageTracker,
    ) -> Self {
        Self {
            shared,
            faults,
            messages,
        }
    }

    /// Returns the stage hit for a checkpoint request, or an error if it names no valid stage.
    pub(super) fn checkpoint(&self, call: &Call) -> Result<Vec<StageHit>, String> {
        let (Some(announcement), Some(incarnation)) =
            (announcement(call), call.author.incarnation())
        else {
            return Ok(Vec::new());
        };
        let manifest = self.shared.manifest();
        let Some(stage) = stage::announced(manifest, incarnation, &announcement.stage) else {
            let role = &incarnation.role;
            return Err(stage::unannounced(manifest, role, &announcement.stage));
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

    /// Records the stage hits of a call, one for each message.
    pub(super) async fn record_hits(
        &self,
        call: &Call,
        passages: Vec<StageHit>,
    ) -> Vec<(StageName, Attributed)> {
        let Some(incarnation) = call.author.incarnation().cloned() else {
            return Vec::new();
        };
        let mut noted = Vec::new();
        for passage in passages {
            let subjects = self.shared.state().correlator.subjects(&passage);
            for subject in subjects {
                let all = self.record_hit(call, &passage.stage, subject, &incarnation);
                for whose in all {
                    let message = whose.message.as_ref().or(whose.presumed.as_ref());
                    self.faults
                        .advance_by_stage(&passage.stage, message, &incarnation, false)
                        .await;
                    noted.push((passage.stage.clone(), whose));
                }
            }
        }
        noted
    }

    fn record_hit(
        &self,
        call: &Call,
        stage: &StageName,
        subject: &Subject,
        incarnation: &Incarnation,
    ) -> Vec<Attributed> {
        let Correlation {
            messages,
            presumed,
            open,
        } = self.shared.state().correlator.passing(call, stage, subject);
        let mut noted = Vec::new();
        let mut entries = Vec::new();
        let written = self
            .shared
            .state()
            .ends
            .written(stage, subject, one_or_nobody(messages));
        for message in written {
            if let (Some(job), Some(message)) = (subject.captured.get(JOB), &message) {
                self.messages.learn_alias(job, message);
            }
            self.make(call, stage, subject, message.as_ref());
            let repeats = self
                .shared
                .state()
                .ends
                .repeats(stage, subject, message.as_ref());
            let seq = self.shared.history().append(Event::Stage {
                stage: stage.clone(),
                incarnation: incarnation.clone(),
                call: call.id,
                message: message.clone(),
                captured: subject.captured.clone().into(),
                repeats,
            });
            if message.is_some() {
                self.shared.state().activity.note_effect(&call.author, seq);
            }

            entries.push(seq);
            noted.push(Attributed {
                message,
                presumed: presumed.clone(),
                open: None,
            });
        }
        if let Some(open) = open {
            let more = self.reserve(call, stage, incarnation, subject, &open);
            let first = open.guessed.then(|| entries.first().copied()).flatten();
            let whom = noted.iter().filter_map(|one| one.message.clone());
            let whom: BTreeSet<MessageName> = whom.collect();
            let about = About::StageHit {
                stage: stage.clone(),
                incarnation: incarnation.clone(),
                untold: matches!(subject.effect, Effect::Untold(_)),
                job: subject.captured.get(JOB).cloned(),
                told: whom.first().cloned().or(presumed),
            };
            let entries = first.into_iter().chain(more);
            let number = self.messages.defer(open, &whom, entries, about);
            for one in &mut noted {
                one.open = Some(number);
            }
        }
        noted
    }

    /// Registers a new message if the system creates one at this stage.
    fn make(
        &self,
        call: &Call,
        stage: &StageName,
        subject: &Subject,
        parent: Option<&MessageName>,
    ) {
        let makes = self.shared.manifest().stages.get(stage);
        let makes = makes.and_then(|stage| stage.makes.as_ref());
        let Some(job) = makes.and_then(|name| subject.captured.get(name)) else {
            return;
        };
        let mut known = self.shared.state();
        if known.correlator.message_of(job).is_some() {
            return;
        }
        let message = known.journal.read(|model| model.next_made(parent));
        self.shared.history().append(Event::Made {
            message: message.clone(),
            parent: parent.cloned(),
            job: job.as_str().into(),
            stage: stage.clone(),
            call: call.id,
        });
        known.correlator.learn(job, &message);
        self.messages.resolve(&mut known);
    }

    /// Appends placeholder entries for further messages that a hit may turn out to belong to.
    fn reserve(
        &self,
        call: &Call,
        stage: &StageName,
        incarnation: &Incarnation,
        subject: &Subject,
        open: &Open,
    ) -> Vec<u64> {
        let deferred = |_| {
            self.shared.history().append(Event::Unclear {
                stage: stage.clone(),
                incarnation: incarnation.clone(),
                call: call.id,
                captured: subject.captured.clone().into(),
            })
        };
        (0..open.more).map(deferred).collect()
    }
}

/// The correlation of one stage hit.
#[derive(Debug)]
pub(super) struct Attributed {
    pub(super) message: Option<MessageName>,
    /// The message that the hit probably belongs to, while its job ID is still unknown.
    pub(super) presumed: Option<MessageName>,
    /// The number of the deferred record.
    pub(super) open: Option<u64>,
}

/// Returns one item for each message, or a single `None`.
pub(super) fn one_or_nobody(messages: BTreeSet<MessageName>) -> Vec<Option<MessageName>> {
    if messages.is_empty() {
        vec![None]
    } else {
        messages.into_iter().map(Some).collect()
    }
}
