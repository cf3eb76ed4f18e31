//! Runs the system repeatedly and extends the manifest until nothing is missing. Each repetition is
//! a *round*, and consists of two rehearsals without faults.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use rehearsal_checker::history::Conclusion;
use rehearsal_core::ids::MessageName;
use rehearsal_engine::rehearsal::{
    Environment, Plan, Rehearsal, RehearsalError, RehearsalInfo, Submission,
};
use rehearsal_gherkin::{RunInfo, new_run_id};
use rehearsal_manifest::{Editor, Manifest, ManifestError};
use rehearsal_run::{Interrupt, Scheduler, Slot};

use super::edits;
use super::observed::ObservedRun;

const MAX_ROUNDS: u32 = 8;
/// The idle timeout for the early rounds, when the manifest is still too incomplete to track all
/// messages.
const INITIAL_IDLE_TIMEOUT: Duration = Duration::from_secs(6);
/// The value at which database sequences start in each of the two rehearsals of a round.
const SEQUENCE_OFFSETS: [i64; 2] = [700_000, 810_000];

/// A recording in progress.
pub struct Recording {
    path: PathBuf,
    /// The text of the file when the recording began.
    original: String,
    editor: Editor,
    /// Descriptions of the entries added so far.
    added: Vec<String>,
    rounds: u32,
    /// Whether everything that the system needs to pass has been added. Stages come after that.
    is_complete: bool,
    /// The latest manifest with which a round passed, or else the original, and its additions.
    verified: (Editor, Vec<String>),
    /// The additions that were dropped, because no round passed with them.
    rejected: Vec<String>,
    /// The manifest to restore if the system does not pass with the proposed terminal state.
    without_terminal: Option<Editor>,
}

/// The next step after a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// Another round is needed.
    Again,
    /// The recording is complete.
    Done,
}

/// The reason that a recording ended early. `E` is the error of the caller's rounds.
#[derive(Debug)]
pub enum RecordError<E> {
    Manifest(ManifestError),
    Round(E),
}

/// A failure to save the additions.
#[derive(Debug, thiserror::Error)]
pub enum SaveError {
    #[error("cannot update {}: the file changed during the recording", .0.display())]
    Changed(PathBuf),
    #[error("cannot write {}: {error}", path.display())]
    Write { path: PathBuf, error: io::Error },
}

impl Recording {
    /// Starts a recording for the manifest with this text.
    pub fn new(path: &Path, text: &str) -> Self {
        Self {
            path: path.to_owned(),
            original: text.to_owned(),
            editor: Editor::new(text),
            added: Vec::new(),
            rounds: 0,
            is_complete: false,
            verified: (Editor::new(text), Vec::new()),
            rejected: Vec::new(),
            without_terminal: None,
        }
    }

    /// Runs rounds and extends the manifest until there is nothing more to add. Returns the manifest
    /// and the runs of the last round.
    ///
    /// `run_round` gets the round's number, which starts at 1. It should start the manifest's
    /// servers and call [`record_round`].
    ///
    /// # Errors
    /// If the manifest is invalid, or `run_round` fails.
    pub fn complete<E>(
        &mut self,
        mut run_round: impl FnMut(u32, &Manifest) -> Result<Vec<ObservedRun>, E>,
    ) -> Result<(Manifest, Vec<ObservedRun>), RecordError<E>> {
        loop {
            let manifest = self.manifest().map_err(RecordError::Manifest)?;
            let runs = run_round(self.rounds + 1, &manifest).map_err(RecordError::Round)?;
            if self.learn(&manifest, &runs) == Step::Done {
                return Ok((manifest, runs));
            }
        }
    }

    /// Writes the manifest with the additions to its file.
    ///
    /// # Errors
    /// If the file was edited during the recording, or cannot be written.
    pub fn save(&self) -> Result<(), SaveError> {
        if fs::read_to_string(&self.path).unwrap_or_default() != self.original {
            return Err(SaveError::Changed(self.path.clone()));
        }
        fs::write(&self.path, self.editor.text()).map_err(|error| SaveError::Write {
            path: self.path.clone(),
            error,
        })
    }

    /// Returns one extra message for each entry of `messages.kinds` except the first. Skips entries
    /// that set `kills`, because their content is expected to crash a process.
    fn extra_messages(manifest: &Manifest) -> BTreeMap<MessageName, String> {
        let others = manifest.messages.kinds.iter().skip(1);
        let others = others.filter(|(_, kind)| kind.kills.is_none());
        let names =
            (Self::messages().len() + 1..).map(|number| MessageName::new(format!("M{number}")));
        names.zip(others.map(|(name, _)| name.clone())).collect()
    }

    /// Returns all messages that a round submits.
    pub fn submitted(manifest: &Manifest) -> Vec<MessageName> {
        let others = Self::extra_messages(manifest).into_keys();
        Self::messages().into_iter().chain(others).collect()
    }

    /// Returns the two messages that use the default content. A stage is proposed for a call only
    /// if the system makes that call for both messages.
    fn messages() -> Vec<MessageName> {
        vec!["M1".into(), "M2".into()]
    }

    /// Parses the current manifest, with placeholders for required entries that are still missing.
    fn manifest(&self) -> Result<Manifest, ManifestError> {
        let text = edits::with_placeholders(&self.editor);
        let mut manifest = Manifest::parse(&self.path, text.text())?;
        if !self.is_complete {
            manifest.limits.idle = manifest.limits.idle.min(INITIAL_IDLE_TIMEOUT);
        }
        Ok(manifest)
    }

    /// Returns descriptions of the additions.
    pub fn added(&self) -> &[String] {
        &self.added
    }

    /// Returns the additions that were dropped, because the system did not pass with them.
    pub fn rejected(&self) -> &[String] {
        &self.rejected
    }

    /// Extends the manifest, based on the calls that were observed in one round.
    fn learn(&mut self, manifest: &Manifest, runs: &[ObservedRun]) -> Step {
        let has_passed = runs.iter().all(|run| run.problems.is_empty());
        if has_passed {
            self.verified = (self.editor.clone(), self.added.clone());
        }
        let step = self.extend(manifest, runs);
        if step == Step::Done && !has_passed {
            let (editor, added) = self.verified.clone();
            self.rejected = std::mem::replace(&mut self.added, added);
            self.rejected.retain(|line| !self.added.contains(line));
            self.editor = editor;
        }
        step
    }

    fn extend(&mut self, manifest: &Manifest, runs: &[ObservedRun]) -> Step {
        self.rounds += 1;
        if let Some(without_terminal) = self.without_terminal.take() {
            return self.confirm_terminal(manifest, runs, without_terminal);
        }
        let last_round = self.rounds >= MAX_ROUNDS;
        if !last_round {
            // Look for missing entries in every round, not just the first. On a slow machine, the
            // first round may time out before the system has made all its calls.
            let added = edits::add_essentials(&mut self.editor, manifest, runs);
            if !added.is_empty() {
                self.added.extend(added);
                return Step::Again;
            }
            let first = !std::mem::replace(&mut self.is_complete, true);
            let has_failure = runs.iter().any(|run| !run.problems.is_empty());
            if first && has_failure && self.has_reduced_timeout(manifest) {
                return Step::Again;
            }
        }
        let before = self.editor.clone();
        let (added, added_terminal) =
            edits::add_stages(&mut self.editor, manifest, runs, &Self::messages());
        if added.is_empty() {
            return Step::Done;
        }
        self.added.extend(added);
        if added_terminal {
            self.without_terminal = Some(before);
        }
        Step::Again
    }

    /// Returns whether the idle timeout in `manifest` was reduced to `INITIAL_IDLE_TIMEOUT`.
    fn has_reduced_timeout(&self, manifest: &Manifest) -> bool {
        let text = edits::with_placeholders(&self.editor);
        Manifest::parse(&self.path, text.text())
            .is_ok_and(|original| original.limits.idle > manifest.limits.idle)
    }

    /// Keeps the proposed terminal state if the system passed both rehearsals. Otherwise, turns the
    /// `terminal` entry into a YAML comment.
    fn confirm_terminal(
        &mut self,
        manifest: &Manifest,
        runs: &[ObservedRun],
        without_terminal: Editor,
    ) -> Step {
        if runs.iter().all(|run| run.problems.is_empty()) {
            return Step::Done;
        }
        self.editor = without_terminal;
        self.added
            .retain(|line| !line.starts_with("terminal") && !line.starts_with("totals"));
        let added =
            edits::add_stages_with_suggestion(&mut self.editor, manifest, runs, &Self::messages());
        self.added.extend(added);
        Step::Again
    }
}

/// Returns the run for one round of the recording `recording`.
pub fn round_info(recording: &RunInfo, round: u32) -> RunInfo {
    RunInfo {
        // Each round starts its own servers, so it needs its own run ID.
        id: new_run_id(),
        directory: recording.directory.join(format!("round-{round}")),
        ..recording.clone()
    }
}

/// Runs two rehearsals without faults. Returns `None` if they are interrupted.
///
/// # Errors
/// If the system cannot be started.
pub fn record_round(
    environment: &Arc<Environment>,
    run: &RunInfo,
    interrupt: &Interrupt,
) -> Result<Option<Vec<ObservedRun>>, RehearsalError> {
    let jobs = [0, 1].map(|number| {
        let (environment, run) = (Arc::clone(environment), run.clone());
        move |slot: &Slot| slot.block_on(record_run(&environment, &run, number))
    });
    let scheduler = Scheduler::new(NonZeroUsize::MIN.saturating_add(1), 0);
    let results = scheduler.run(jobs.into_iter().enumerate(), || interrupt.is_raised());
    let results = results.collect::<BTreeMap<_, _>>().into_values();
    let runs = results.map(|run| run.flatten().map_err(RehearsalError::Thread)?);
    let runs = runs.collect::<Result<Vec<_>, _>>()?;
    Ok((runs.len() == 2).then_some(runs))
}

async fn record_run(
    environment: &Arc<Environment>,
    run: &RunInfo,
    number: usize,
) -> Result<ObservedRun, RehearsalError> {
    let manifest = environment.manifest();
    let (messages, kinds) = (
        Recording::submitted(manifest),
        Recording::extra_messages(manifest),
    );
    let first_kind = manifest.messages.kinds.keys().next();
    let mut plan = Plan::default();
    for message in &messages {
        let kind = kinds.get(message).or(first_kind);
        plan.declare(message, kind.map_or("plain", String::as_str));
    }
    plan.enable_survey(SEQUENCE_OFFSETS[number]);
    plan.enable_recording();
    let info = RehearsalInfo {
        run: run.id.to_string(),
        scenario: "recording".to_owned(),
        location: format!("recording {}", number + 1),
        seed: run.seed,
        real_time: false,
    };
    let directory = run.directory.join(format!("recording-{}", number + 1));
    let mut rehearsal = Rehearsal::start(environment, &plan, &info, directory).await?;
    let problem = submit_and_wait(&mut rehearsal, &messages).await;
    match &problem {
        Ok(None) => rehearsal.conclude(Conclusion::Passed, Vec::new()),
        Ok(Some(problem)) => rehearsal.conclude(Conclusion::Failed, vec![problem.clone()]),
        Err(error) => rehearsal.conclude(Conclusion::Error, vec![error.to_string()]),
    }
    rehearsal.end().await;
    let check = rehearsal.check();
    let findings = check.errors.iter().chain(&check.inconclusive);
    let mut problems: Vec<String> = findings.map(ToString::to_string).collect();
    let violations = check.violations.iter();
    problems.extend(violations.map(|it| format!("{}: {}", it.rule, it.text)));
    problems.extend(problem?);
    let (calls, known_ids) = rehearsal.recording();
    Ok(ObservedRun {
        known_ids,
        calls,
        problems,
    })
}

/// Submits all messages and waits until the system is idle. Returns the reason if that fails.
async fn submit_and_wait(
    rehearsal: &mut Rehearsal,
    messages: &[MessageName],
) -> Result<Option<String>, RehearsalError> {
    for message in messages {
        if let Submission::Rejected { reason, .. } = rehearsal.client().submit(message).await? {
            return Ok(Some(format!(
                "the system did not accept {message}: {reason}"
            )));
        }
    }
    Ok(rehearsal.snapshot().await?.err().map(|it| it.to_string()))
}
