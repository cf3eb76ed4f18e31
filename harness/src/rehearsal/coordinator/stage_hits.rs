//! Stage hits: they are recorded, each with the message whose it was.

use std::collections::BTreeSet;

use super::Coordinator;
use super::calls::is_announcement;
use super::deferred::{About, Whom};

use crate::call::{Effect, Subject};
use crate::checkpoint::Announcement;
use crate::history::Event;
use crate::ids::{Incarnation, MessageName, StageName};
use crate::manifest::Stage;
use crate::protocol::http::HttpRequest;
use crate::stage::{self, JOB, StageHit};
use crate::tap::Call;

impl Coordinator {
    /// The hit that a call announces, if it is an announcement, or why it means no stage.
    pub(super) fn checkpoint(&self, call: &Call) -> Result<Vec<StageHit>, String> {
        let request = call
            .request
            .get::<HttpRequest>()
            .filter(|_| is_announcement(&call.dependency));
        let (Some(request), Some(incarnation)) = (request, call.author.incarnation()) else {
            return Ok(Vec::new());
        };
        let announcement = Announcement::read(request);
        let manifest = &self.0.manifest;
        let Some(stage) = stage::announced(manifest, incarnation, &announcement.stage) else {
            let role = &incarnation.role;
            return Err(stage::unannounced(manifest, role, &announcement.stage));
        };
        let ids = announcement
            .job
            .into_iter()
            .chain(announcement.message_id)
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

    /// A doubt that is said once, however often it comes up.
    pub(in crate::rehearsal) fn doubt_once(&self, reason: &str) {
        let state = self.state();
        if !state.model.read(|model| model.has_doubted(reason)) {
            self.doubt(reason.to_owned());
        }
    }

    /// Something that must not be guessed makes the verdict an error.
    pub(in crate::rehearsal) fn doubt(&self, reason: String) {
        self.0.history.append(Event::Doubt { reason });
    }

    /// Records the passages of a call, one for each message.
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
            for subject in self.subjects(&passage) {
                let all = self.record_hit(call, &passage.stage, subject, &incarnation);
                for whose in all {
                    let message = whose.message.as_ref().or(whose.presumed.as_ref());
                    self.advance_by_stage(&passage.stage, message, &incarnation, false)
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
        let Whom {
            messages,
            presumed,
            open,
        } = self.passing(call, stage, subject);
        let mut noted = Vec::new();
        let mut entries = Vec::new();
        for message in self.written(stage, subject, one_or_nobody(messages)) {
            if let (Some(job), Some(message)) = (subject.captured.get(JOB), &message) {
                self.learn_alias(job, message);
            }
            self.make(call, stage, subject, message.as_ref());
            let repeats = self.repeats(stage, subject, message.as_ref());
            let seq = self.0.history.append(Event::Stage {
                stage: stage.clone(),
                incarnation: incarnation.clone(),
                call: call.id,
                message: message.clone(),
                captured: subject.captured.clone().into(),
                repeats,
            });
            if message.is_some() {
                self.state().activity.effects.note(&call.author, seq);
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
            let first = open
                .is_guessed()
                .then(|| entries.first().copied())
                .flatten();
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
            let number = self.defer(open, &whom, entries, about);
            for one in &mut noted {
                one.open = Some(number);
            }
        }
        noted
    }

    /// The system may make a message of its own here.
    fn make(
        &self,
        call: &Call,
        stage: &StageName,
        subject: &Subject,
        parent: Option<&MessageName>,
    ) {
        let makes = self.0.manifest.stages.get(stage);
        let makes = makes.and_then(|stage| stage.makes.as_ref());
        let Some(job) = makes.and_then(|name| subject.captured.get(name)) else {
            return;
        };
        let mut known = self.state();
        if known.aliases.get(job).is_some() {
            return;
        }
        let message = known.model.read(|model| model.next_made(parent));
        self.0.history.append(Event::Made {
            message: message.clone(),
            parent: parent.cloned(),
            job: job.as_str().into(),
            stage: stage.clone(),
            call: call.id,
        });
        known.learn(job, &message);
        self.resolve(&mut known);
    }

    /// Who stopped consumption first, and why.
    pub(in crate::rehearsal) fn stop(&self) -> Option<String> {
        self.state()
            .model
            .read(|model| model.stop().map(str::to_owned))
    }

    /// Whether a part of a call names something that is certainly no message, and nothing that is
    /// or may turn out to be one.
    pub(super) fn is_nobodys(&self, subject: &Subject) -> bool {
        let state = self.state();
        let ids = || subject.ids.iter().chain(&*subject.inherited);
        !state.nobodys.is_empty()
            && ids().any(|id| state.nobodys.contains(id))
            && state.aliases.of_subject(subject).is_empty()
            && ids().all(|id| state.deferred.ids_of_copy(id).is_empty())
    }

    /// The parts of a call that pass a stage. What is certainly nobody's passes only a stage of
    /// the fleet.
    pub(super) fn subjects<'p>(&self, passage: &'p StageHit) -> Vec<&'p Subject> {
        let stage = self.0.manifest.stages.get(&passage.stage);
        let of_fleet = stage.is_some_and(Stage::is_nobodys);
        let all = passage.subjects.iter();
        let is_named = |subject: &Subject| !self.state().aliases.messages(&subject.ids).is_empty();
        all.filter(|subject| !subject.repeats_row || (!of_fleet && is_named(subject)))
            .filter(|subject| of_fleet || !self.is_nobodys(subject))
            .collect()
    }

    /// Whose passage it is.
    pub(super) fn passing(&self, call: &Call, stage: &StageName, subject: &Subject) -> Whom {
        let stage = self.0.manifest.stages.get(stage);
        if stage.is_some_and(Stage::is_nobodys) {
            return Whom::nobody();
        }
        self.whom(call, subject)
    }

    /// From now on this id means that message, whoever was told.
    pub(super) fn learn_alias(&self, id: &str, message: &MessageName) {
        let mut state = self.state();
        if state.learn(id, message) {
            self.0.history.append(Event::Alias {
                id: id.into(),
                message: message.clone(),
            });
            self.resolve(&mut state);
        }
    }
}

/// Whose one passage is.
#[derive(Debug)]
pub(super) struct Attributed {
    pub(super) message: Option<MessageName>,
    /// Whose it can only be.
    pub(super) presumed: Option<MessageName>,
    /// By which it is told later.
    pub(super) open: Option<u64>,
}

/// One passage for each message, or one of nobody.
pub(super) fn one_or_nobody(messages: BTreeSet<MessageName>) -> Vec<Option<MessageName>> {
    if messages.is_empty() {
        vec![None]
    } else {
        messages.into_iter().map(Some).collect()
    }
}
