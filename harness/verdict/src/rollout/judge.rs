//! Chooses the runs for one kind of message, and judges them. Later runs depend on what earlier ones show.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use indexmap::IndexSet;
use rehearsal_core::evidence::AnsweredCall;
use rehearsal_core::ids::RoleName;
use rehearsal_manifest::Manifest;
use rehearsal_manifest::Version::{self, New, Old};

use super::problem::{Exception, Normal, Problem, Symptom, combine};
use super::recording::{Failure, Form, Observation, Recording, Subject};
use super::run::{Call, Cut, Direction, Order, Prologue, Run, Script};
use super::work::Work;
use crate::behavior::baseline::uncompared;
use crate::compare::{Deviation, FileBookkeeping, Filter, References, State};
use crate::model::health::workers;
use crate::recording::control::FirstControls;

/// Bounds the runs for a job that enqueues many others, or that writes to many routes.
const MAX_CUTS: usize = 6;

/// A reason why a rollout has no answer. None says anything about the release.
#[derive(Debug, thiserror::Error)]
pub enum RolloutError {
    #[error("the old version fails by itself with the message `{kind}`: {reason}")]
    OldVersionFails { kind: String, reason: String },
    #[error("{0}")]
    Harness(String),
}

/// A reason to doubt the problems of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Doubt {
    /// Only a test is known to enqueue the message.
    TestMessage,
    /// One version has changed this file of its own, which the other one cannot see.
    UnsharedFile(String),
    /// A new worker has repeated a request with its old key, and then failed. A stub refuses that if the content
    /// has changed, but a real service may not.
    ReusedKey,
    /// The harness has failed.
    Harness,
}

/// The result of one mixed run.
#[derive(Clone, Debug)]
pub struct Outcome {
    pub run: Run,
    pub history: Option<PathBuf>,
    pub duration: Duration,
    /// The first order in which a deploy has what this run has. `None` stands for a rollback.
    pub(super) exposure: Option<Order>,
    pub(super) problems: Vec<Problem>,
    pub(super) exception: Option<Exception>,
    pub(super) doubt: Option<Doubt>,
    /// Whether its message changes nothing even with one version, so that it had no work to get wrong.
    pub(super) is_idle: bool,
    /// See [`Observation::keys`].
    pub(super) keys: IndexSet<String>,
}

impl Outcome {
    pub fn direction(&self) -> Direction {
        self.run.script.direction()
    }

    fn has_reused_key(&self, run: &Observation) -> bool {
        let Cut::LostReply(lost) = &self.run.cut else {
            return false;
        };
        let mut calls = run.calls.iter();
        let is_repeated =
            calls.any(|(version, one)| *version == New && *one.call.normalized == lost.call);
        let has_duplicate = self.problems.iter().any(Problem::is_duplicate);
        is_repeated && run.is_key_refused && self.keys.len() == 1 && !has_duplicate
    }

    pub(super) fn has_error(&self) -> bool {
        self.problems
            .iter()
            .any(|problem| problem.symptom.is_error())
    }
}

/// The results for one kind of message.
#[derive(Clone, Debug, Default)]
pub struct Judged {
    pub kind: String,
    /// The jobs that the message leads to, if the library names them.
    pub(super) jobs: Vec<String>,
    pub(super) is_unchanged: bool,
    /// Whether no worker of either version does anything for the message.
    pub(super) lacks_job: bool,
    pub outcomes: Vec<Outcome>,
    /// What was not checked, and why.
    pub(super) gaps: Vec<String>,
    /// The runs that the recording lacks. They can run at the same time.
    pub missing: Vec<Run>,
}

/// Judges the runs of `subject`. `manifests` has those of the old and the new version.
///
/// # Errors
/// If the references of an action allow no comparison.
pub fn judge(
    manifests: [&Manifest; 2],
    recording: &Recording,
    subject: &Subject,
) -> Result<Judged, RolloutError> {
    let judged = Judged {
        kind: subject.kind.clone(),
        jobs: Vec::from_iter(subject.job.clone()),
        is_unchanged: subject.is_unchanged,
        ..Judged::default()
    };
    let Some(idle) = recording.idle.as_ref().filter(|_| !subject.is_unchanged) else {
        return Ok(judged);
    };
    let is_warm = recording.migrates && subject.form == Form::Action;
    let mut judge = Judge {
        manifests,
        idle,
        subject,
        migrates: recording.migrates,
        order: recording.request.order,
        workers: manifests.into_iter().flat_map(workers).cloned().collect(),
        prologue: if is_warm {
            Prologue::Warm
        } else {
            Prologue::Cold
        },
        references: [None; 2],
        is_idle: false,
        states: None,
        judged,
    };
    judge.judge_prologue()?;
    // The first message may do work that leaves none for the later ones, as when it refreshes all that is due.
    if judge.prologue == Prologue::Warm && judge.has_spent_work() {
        // An idle run shows nothing, unless it has failed even so.
        let outcomes = &mut judge.judged.outcomes;
        outcomes.retain_mut(|one| !std::mem::take(&mut one.is_idle) || !one.problems.is_empty());
        judge.judged.gaps.clear();
        judge.judged.lacks_job = false;
        judge.prologue = Prologue::Cold;
        judge.references = [None; 2];
        judge.states = None;
        judge.judge_prologue()?;
    }
    Ok(judge.judged)
}

struct Judge<'a> {
    manifests: [&'a Manifest; 2],
    idle: &'a [FirstControls; 2],
    subject: &'a Subject,
    migrates: bool,
    order: Order,
    workers: Vec<RoleName>,
    prologue: Prologue,
    /// The reference of each version that can do the work by itself.
    references: [Option<&'a Observation>; 2],
    /// See [`Outcome::is_idle`].
    is_idle: bool,
    /// Set once it is known whether states can be compared.
    states: Option<States>,
    judged: Judged,
}

enum States {
    Comparable(Box<References>),
    /// Only one version has a reference, or a version does not always end in the same state.
    Incomparable,
}

impl<'a> Judge<'a> {
    /// Judges the references and the mixed runs with the current prologue.
    fn judge_prologue(&mut self) -> Result<(), RolloutError> {
        let Some(references) = self.find_references() else {
            return Ok(());
        };
        self.is_idle = false;
        self.accept(references)?;
        if self.has_no_work() {
            let gap = "its work, because the message changes nothing in either version";
            self.judged.gaps.push(gap.to_owned());
            // Like a sample that fails, it may only not fit the deployment.
            if self.subject.form != Form::Action {
                return Ok(());
            }
            self.is_idle = true;
        }
        self.judge_mixed_runs();
        Ok(())
    }

    /// Returns whether the message changes nothing in any version that accepts it, and is not meant to.
    fn has_no_work(&self) -> bool {
        let manifest = self.manifests[New as usize];
        let is_allowed = manifest.explore.may_do_nothing.contains(&self.subject.kind);
        // The rules tell whether a message with a terminal state is finished.
        let filter = self
            .filter()
            .filter(|_| !is_allowed && manifest.terminal.is_empty());
        filter.is_some_and(|filter| {
            let mut references = self.references.into_iter().flatten();
            references.all(|run| Work::of_message(run, &filter).is_some_and(|work| work.is_empty()))
        })
    }

    /// Returns whether the warm-up of the old version has done work that its message then does not.
    fn has_spent_work(&self) -> bool {
        let compare = || {
            let run = self.references[Old as usize]?;
            let filter = self.filter()?;
            Some(Work::of_message(run, &filter)?.includes(&Work::of_warm_up(run, &filter)?))
        };
        compare() == Some(false)
    }

    /// Returns the work that both versions do by themselves, and `run` does not.
    fn find_missing_work(&self, run: &Observation) -> Option<Vec<Deviation>> {
        let [old, new] = self.references;
        let filter = self.filter()?;
        let work = |run| Work::of_message(run, &filter);
        Some(work(run)?.find_missing(&[work(old?)?, work(new?)?]))
    }

    /// Returns what a run has shown, or else asks for that run.
    fn observe(&mut self, script: Script, cut: &Cut) -> Option<&'a Observation> {
        let run = self.run(script, cut);
        let found = self.subject.runs.iter().find(|(known, _)| *known == run);
        if found.is_none() && !self.judged.missing.contains(&run) {
            self.judged.missing.push(run);
        }
        found.map(|(_, observation)| observation)
    }

    fn run(&self, script: Script, cut: &Cut) -> Run {
        Run {
            script,
            cut: cut.clone(),
            prologue: self.prologue,
        }
    }

    /// Finds a prologue that works, and returns the references with it.
    fn find_references(&mut self) -> Option<[&'a Observation; 2]> {
        let [old, new] =
            Version::BOTH.map(|version| self.observe(Script::Reference(version), &Cut::None));
        let old = old?;
        self.prologue = match (self.prologue, &old.failure) {
            (_, Some(Failure::Migration(_))) => return Some([old, new?]),
            // The fixtures may allow only one message.
            (Prologue::Warm, _) if self.find_flaw(old).is_some() => {
                self.prologue = Prologue::Cold;
                return self.find_references();
            }
            (Prologue::Cold, Some(Failure::Rows(_))) if self.migrates => Prologue::LateRows,
            _ => return Some([old, new?]),
        };
        Some([old, self.observe(Script::Reference(New), &Cut::None)?])
    }

    fn normal(&self, references: Vec<&'a Observation>, cut: &Cut) -> Normal<'_> {
        Normal {
            references,
            idle: self
                .idle
                .iter()
                .flat_map(|idle| &idle.idle_exceptions)
                .collect(),
            workers: &self.workers,
            disturbed: matches!(cut, Cut::LostReply(_)).then_some(Old),
        }
    }

    /// Returns how a version fails by itself.
    fn find_problems_alone(&self, reference: &Observation) -> (Vec<Problem>, Option<Exception>) {
        let (mut problems, exception) = self
            .normal(Vec::new(), &Cut::None)
            .find_unfinished(reference);
        let may_fail = self.manifests[New as usize]
            .explore
            .may_fail
            .contains(&self.subject.kind);
        // A job that is not due yet can stay, as can the next run of a recurring one.
        problems.retain(|problem| {
            reference.failure.is_some() || !may_fail && problem.symptom != Symptom::Stranded
        });
        (problems, exception)
    }

    fn find_flaw(&self, reference: &Observation) -> Option<String> {
        let (problems, exception) = self.find_problems_alone(reference);
        let problem = problems.into_iter().next()?;
        Some(exception.map_or(problem.text, |exception| exception.error))
    }

    /// Decides which of the `references` show how their version does the work.
    fn accept(&mut self, references: [&'a Observation; 2]) -> Result<(), RolloutError> {
        let Subject {
            kind,
            form,
            declared,
            ..
        } = self.subject;
        let jobs: IndexSet<&String> = references.iter().flat_map(|run| run.jobs()).collect();
        if !jobs.is_empty() {
            self.judged.jobs = jobs.into_iter().cloned().collect();
        }
        let flaws = references.map(|run| self.find_flaw(run));
        let mut usable = [None; 2];
        for version in Version::BOTH {
            let reference = references[version as usize];
            let Some(reason) = flaws[version as usize].clone() else {
                usable[version as usize] = Some(reference);
                continue;
            };
            let is_refused = matches!(
                reference.failure,
                Some(Failure::Refused(_) | Failure::Rows(_))
            );
            // Only one version has an action that was added or removed.
            let must_work = match form {
                Form::Action => declared.contains(&version) || !is_refused && version == Old,
                Form::Request => !is_refused && version == New && usable[Old as usize].is_some(),
                Form::Message | Form::TestMessage => false,
            };
            match (&reference.failure, version) {
                (Some(Failure::Harness(reason)), _) if *form == Form::Action => {
                    return Err(RolloutError::Harness(reason.clone()));
                }
                (Some(Failure::Harness(_)), _) => {}
                (Some(Failure::Migration(_)), _) => {
                    self.fail_upgrade(version, reference);
                    return Ok(());
                }
                (_, New) if must_work => {
                    self.fail_upgrade(version, reference);
                    return Ok(());
                }
                (_, Old) if must_work => {
                    let kind = kind.clone();
                    return Err(RolloutError::OldVersionFails { kind, reason });
                }
                _ => {}
            }
            let reason = reason.lines().next().unwrap_or_default();
            let gap =
                format!("as a message of the {version} version, with which it fails: {reason}");
            self.judged.gaps.push(gap);
        }
        self.references = usable;
        let mut calls = usable.iter().flatten().flat_map(|run| &run.calls);
        let is_by_worker =
            |(_, call): &(_, AnsweredCall)| self.workers.contains(&call.call.incarnation.role);
        if !self.workers.is_empty()
            && usable.iter().any(Option::is_some)
            && !calls.any(is_by_worker)
        {
            self.judged.lacks_job = true;
            let gap = "any job, because no worker does anything for it";
            self.judged.gaps.push(gap.to_owned());
        }
        if self.is_message() && usable.iter().any(Option::is_some) {
            let gap = "its producer, because the sample is a queue message; only that its work finishes is checked";
            self.judged.gaps.push(gap.to_owned());
        }
        Ok(())
    }

    fn fail_upgrade(&mut self, version: Version, reference: &Observation) {
        let (problems, exception) = self.find_problems_alone(reference);
        let outcome = self.outcome(Script::Reference(version), &Cut::None, reference);
        self.judged.outcomes.push(Outcome {
            problems,
            exception,
            ..outcome
        });
    }

    fn is_message(&self) -> bool {
        matches!(self.subject.form, Form::Message | Form::TestMessage)
    }

    fn judge_mixed_runs(&mut self) {
        let [old, new] = self.references;
        if let Some(old) = old {
            let mut cuts = self.handovers(old);
            // Only the state shows a repeated request.
            cuts.extend(new.map_or_default(|_| self.lost_replies(old)));
            self.judge_with_cuts(Script::OldMessage, &cuts);
        }
        if old.is_some() && self.migrates {
            let connected = self.judge_run(Script::NewSchema, &Cut::None);
            if connected
                .as_ref()
                .is_some_and(|outcome| !outcome.problems.is_empty())
            {
                self.judge_with_cuts(Script::OldRestarted, &[]);
            }
            self.judged.outcomes.extend(connected);
            self.judge_old_server();
        }
        if let Some(new) = new {
            let cuts = self.handovers(new);
            self.judge_with_cuts(Script::NewMessage, &cuts);
            self.judge_with_cuts(Script::Rollback, &cuts);
        }
        // Nearly every release that uses its migration fails this way, so it runs only on request.
        let has_rows = self.prologue != Prologue::LateRows;
        if new.is_some() && self.migrates && has_rows && self.order == Order::Unordered {
            self.judge_with_cuts(Script::OldSchema, &[]);
        }
    }

    /// Judges [`Script::OldServer`] for what neither the old message nor the new schema shows by itself.
    fn judge_old_server(&mut self) {
        // A message that has no producer is the same before and after the migration.
        if self.is_message() {
            return;
        }
        let Some(mut outcome) = self.judge_run(Script::OldServer, &Cut::None) else {
            return;
        };
        let known = self
            .judged
            .outcomes
            .iter()
            .filter(|known| known.run.cut == Cut::None);
        let known: Vec<Problem> = known.flat_map(|known| known.problems.clone()).collect();
        let is_fine = outcome.problems.is_empty();
        outcome.problems.retain(|problem| !problem.is_among(&known));
        if is_fine || !outcome.problems.is_empty() {
            self.judged.outcomes.push(outcome);
        }
    }

    /// Judges the runs with `cuts` only for what the run without one does not show.
    fn judge_with_cuts(&mut self, script: Script, cuts: &[Cut]) {
        let plain = self.judge_run(script, &Cut::None);
        let mut others: Vec<_> = cuts
            .iter()
            .filter_map(|cut| self.judge_run(script, cut))
            .collect();
        let Some(plain) = plain else {
            return;
        };
        others.retain_mut(|outcome| {
            let is_fine = outcome.problems.is_empty();
            outcome
                .problems
                .retain(|problem| !problem.is_among(&plain.problems));
            is_fine || self.excuse(outcome).is_some()
        });
        self.judged.outcomes.push(plain);
        self.judged.outcomes.extend(others);
    }

    /// Removes the problems that one version has too if it is interrupted in the same way. Returns `None` if
    /// the outcome says nothing new, or not yet.
    fn excuse(&mut self, outcome: &mut Outcome) -> Option<()> {
        if outcome.problems.is_empty() {
            return None;
        }
        let submitter = outcome.run.script.submitter();
        let other = if submitter == Old { New } else { Old };
        for version in [submitter, other] {
            let is_settled = outcome.problems.is_empty() || outcome.doubt == Some(Doubt::Harness);
            if is_settled || self.references[version as usize].is_none() {
                continue;
            }
            let script = Script::Reference(version);
            let reference = self.observe(script, &outcome.run.cut)?;
            let (usual, _) = self.find_problems(script, &outcome.run.cut, reference)?;
            outcome.problems.retain(|problem| !problem.is_among(&usual));
        }
        Some(())
    }

    fn judge_run(&mut self, script: Script, cut: &Cut) -> Option<Outcome> {
        if let Some(reference) = self.equal_reference(script, cut) {
            return Some(self.outcome(script, cut, reference));
        }
        let mut observed = script;
        if script == Script::Rollback && !self.has_left_work(cut)? {
            observed = Script::NewMessage;
        }
        let run = self.observe(observed, cut);
        // This asks for the second references at the same time.
        self.find_states();
        let run = run?;
        let (problems, exception) = self.find_problems(script, cut, run)?;
        if run.lacks_clock {
            let gap = "the whole overlap, because time cannot be skipped in this system".to_owned();
            self.judged.gaps.retain(|known| *known != gap);
            self.judged.gaps.push(gap);
        }
        let mut outcome = Outcome {
            problems,
            exception,
            ..self.outcome(script, cut, run)
        };
        if outcome.doubt.is_none() && outcome.has_reused_key(run) {
            outcome.doubt = Some(Doubt::ReusedKey);
        }
        Some(outcome)
    }

    /// Returns the reference that would have the same steps as a run, because its message has no version.
    fn equal_reference(&self, script: Script, cut: &Cut) -> Option<&'a Observation> {
        let worker = match script {
            _ if !self.is_message() || *cut != Cut::None => return None,
            Script::OldMessage => New,
            Script::NewMessage | Script::Rollback if !self.migrates => Old,
            _ => return None,
        };
        self.references[worker as usize]
    }

    /// Returns whether the old workers may have left a new message to the new ones. If not, a rollback adds
    /// nothing.
    fn has_left_work(&mut self, cut: &Cut) -> Option<bool> {
        let run = self.observe(Script::NewMessage, cut)?;
        let last = run.deliveries().last().map(|(version, _)| version);
        Some(last != Some(Old) || !run.waiting.is_empty())
    }

    fn find_problems(
        &mut self,
        script: Script,
        cut: &Cut,
        run: &Observation,
    ) -> Option<(Vec<Problem>, Option<Exception>)> {
        self.find_states();
        let mut references = self.references;
        references.rotate_left(script.submitter() as usize);
        let mut normal = self.normal(references.into_iter().flatten().collect(), cut);
        if let Script::Reference(version) = script {
            normal.disturbed = normal.disturbed.and(Some(version));
        }
        let (problems, exception) = normal.find_unfinished(run);
        let deviations = match (self.states.as_ref()?, &run.state) {
            (States::Comparable(references), Some(state)) => references.compare(state),
            _ => self.find_missing_work(run).unwrap_or_default(),
        };
        Some((combine(problems, deviations), exception))
    }

    fn outcome(&self, script: Script, cut: &Cut, run: &Observation) -> Outcome {
        let is_between_workers = matches!(cut, Cut::Enqueue(_)) || self.subject.is_combined;
        let direction = script.direction();
        let crosses = matches!(
            script,
            Script::OldMessage | Script::OldServer | Script::NewMessage | Script::Rollback
        );
        let unshared_file = || {
            let filter = self.filter()?;
            run.unshared_files
                .iter()
                .find(|file| filter.compares_file(file))
                .cloned()
        };
        let doubt = match run.failure {
            Some(Failure::Harness(_)) => Some(Doubt::Harness),
            _ if crosses && self.subject.form == Form::TestMessage && *cut == Cut::None => {
                Some(Doubt::TestMessage)
            }
            _ if crosses && !run.unshared_files.is_empty() => {
                unshared_file().map(Doubt::UnsharedFile)
            }
            _ => None,
        };
        Outcome {
            run: self.run(script, cut),
            history: run.history.clone(),
            duration: run.duration,
            exposure: match direction {
                _ if script == Script::OldServer => Some(Order::WorkersFirst),
                Direction::Upgrade | Direction::OldMessage => Some(Order::Stop),
                Direction::NewSchema => Some(Order::WorkersFirst),
                Direction::NewMessage if is_between_workers => Some(Order::WorkersFirst),
                Direction::NewMessage => Some(Order::Rolling),
                Direction::OldSchema => Some(Order::Unordered),
                Direction::Rollback => None,
            },
            problems: Vec::new(),
            exception: None,
            doubt,
            is_idle: self.is_idle,
            keys: run.keys.iter().cloned().collect(),
        }
    }

    /// Sets [`Self::states`], unless the second references are still missing.
    fn find_states(&mut self) {
        if self.states.is_some() {
            return;
        }
        let [Some(old), Some(new)] = self.references else {
            self.states = Some(States::Incomparable);
            return;
        };
        let seconds =
            Version::BOTH.map(|version| self.observe(Script::SecondReference(version), &Cut::None));
        let [Some(second_old), Some(second_new)] = seconds else {
            return;
        };
        let compare = || {
            let [one, two, three, four] =
                [old, second_old, new, second_new].map(|run| run.state.as_ref());
            let runs = [[one?, two?], [three?, four?]];
            Some(References::new(self.filter()?, self.output_queues(), runs))
        };
        let reason = match compare() {
            Some(Ok(references)) => {
                self.states = Some(States::Comparable(Box::new(references)));
                return;
            }
            Some(Err(differences)) => format!(
                "two runs of one version differ in `{}`; add it to `explore.ignore` if that is harmless",
                differences[0].address
            ),
            None => "the second run of one version has failed".to_owned(),
        };
        self.judged
            .gaps
            .push(format!("its state, because {reason}"));
        self.states = Some(States::Incomparable);
    }

    /// Returns `None` without any reference. All states are read after the migration, as the new idle ones are.
    fn filter(&self) -> Option<Filter> {
        let references = || self.references.into_iter().flatten();
        let worked: Vec<&State> = references().filter_map(|run| run.state.as_ref()).collect();
        worked.first()?;
        let calls = references().flat_map(|run| &run.calls);
        let calls: Vec<AnsweredCall> = calls.map(|(_, call)| call.clone()).collect();
        let ignore = self
            .manifests
            .map(|manifest| uncompared(manifest, &calls))
            .concat();
        let without_work = self
            .idle
            .iter()
            .flat_map(|one| one.idle.iter().chain(&one.restarted));
        let stable = worked
            .iter()
            .map(|state| state.files())
            .reduce(|one, other| &one & &other);
        let files = FileBookkeeping::new(
            &self.manifests[New as usize].explore.compare,
            &without_work.collect::<Vec<_>>(),
            stable.unwrap_or_default(),
        );
        let [old, mut new] = self
            .idle
            .each_ref()
            .map(|one| Filter::new(&ignore, files.clone(), &one.idle, &one.restarted, &worked));
        new.include(old, worked[0]);
        Some(new)
    }

    fn output_queues(&self) -> BTreeSet<String> {
        let queues = self.manifests.into_iter().flat_map(|manifest| {
            let queues = manifest.queues();
            queues.filter(|(dependency, queue)| manifest.is_output_queue(dependency, queue))
        });
        queues
            .map(|(dependency, queue)| format!("{dependency}/{queue}"))
            .collect()
    }

    /// Returns the calls that workers make before the first pause of a `reference`, each with its job.
    fn prompt_calls(
        &self,
        reference: &'a Observation,
    ) -> Vec<(Option<&'a String>, &'a AnsweredCall, Call)> {
        let mut found: Vec<(_, _, Call)> = Vec::new();
        let mut job = None;
        for (_, answered) in &reference.calls {
            let process = &answered.call.incarnation.role;
            let is_late = reference
                .paused
                .is_some_and(|paused| answered.answered > paused);
            if is_late || !self.workers.contains(process) {
                continue;
            }
            job = answered.job.as_ref().or(job);
            let earlier = found.iter().rfind(|(.., call)| {
                call.process == *process && call.call == *answered.call.normalized
            });
            let call = Call {
                process: process.clone(),
                call: (*answered.call.normalized).clone(),
                reply: answered.kind,
                nth: earlier.map_or(1, |(.., call)| call.nth + 1),
            };
            found.push((job, answered, call));
        }
        found
    }

    /// Returns the later points at which the work of `reference` waits in a queue.
    fn handovers(&self, reference: &'a Observation) -> Vec<Cut> {
        let mut seen = BTreeSet::new();
        // Before the first delivery, a process that also serves requests enqueues the message itself.
        let mut has_begun = !self.subject.is_combined;
        let mut cuts = Vec::new();
        for (job, answered, call) in self.prompt_calls(reference) {
            if has_begun && answered.sent > 0 && seen.insert((job, &answered.call.normalized)) {
                cuts.push(Cut::Enqueue(call));
            }
            has_begun |= answered.received > 0;
        }
        cuts.truncate(MAX_CUTS);
        cuts.extend(reference.paused.map(|_| Cut::Delayed));
        cuts
    }

    /// Returns a cut for each kind of request with which a worker changes a service.
    fn lost_replies(&self, reference: &'a Observation) -> Vec<Cut> {
        let calls = self.prompt_calls(reference).into_iter();
        let writes = calls.filter(|(_, answered, call)| {
            let protocol = self.manifests[Old as usize].protocol_of(&call.call.dependency);
            call.nth == 1 && answered.is_durable && protocol.is_service()
        });
        writes
            .map(|(.., call)| Cut::LostReply(call))
            .take(MAX_CUTS)
            .collect()
    }
}
