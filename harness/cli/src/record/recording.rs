//! Runs the system repeatedly and extends the manifest until nothing is missing. Each repetition is
//! a *round*, and consists of two rehearsals without faults.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rehearsal_core::ids::MessageName;
use rehearsal_engine::rehearsal::{Environment, RehearsalError, RehearsalInfo};
use rehearsal_gherkin::{Interrupt, RunInfo};
use rehearsal_manifest::{Editor, Manifest, ManifestError};

use super::edits;
use super::observed::ObservedRun;
use crate::explore::{Mark, Trial, TrialConfig, rehearse_both};

const MAX_ROUNDS: u32 = 8;
/// The idle timeout for the early rounds, when the manifest is still too incomplete to track all
/// messages.
const INITIAL_IDLE_TIMEOUT: Duration = Duration::from_secs(6);
/// The value at which database sequences start in each of the two rehearsals of a round.
const SEQUENCE_OFFSETS: [i64; 2] = [700_000, 810_000];

/// A recording in progress.
pub struct Recording {
    path: PathBuf,
    editor: Editor,
    /// Descriptions of the entries added so far.
    added: Vec<String>,
    rounds: u32,
    /// Whether all ID selectors have been added. Stages can only be proposed after that.
    is_correlated: bool,
    /// The manifest to restore if the system does not pass with the proposed terminal state.
    without_terminal: Option<Editor>,
}

/// The next step after a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Another round is needed.
    Again,
    /// The recording is complete.
    Done,
}

impl Recording {
    /// Starts a recording for the manifest with this text.
    pub fn new(path: &Path, text: &str) -> Self {
        Self {
            path: path.to_owned(),
            editor: Editor::new(text),
            added: Vec::new(),
            rounds: 0,
            is_correlated: false,
            without_terminal: None,
        }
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
    ///
    /// # Errors
    /// If the manifest is invalid for another reason.
    pub fn manifest(&self) -> Result<Manifest, ManifestError> {
        let text = edits::with_placeholders(&self.editor);
        let mut manifest = Manifest::parse(&self.path, text.text())?;
        if !self.is_correlated {
            manifest.limits.idle = manifest.limits.idle.min(INITIAL_IDLE_TIMEOUT);
        }
        Ok(manifest)
    }

    /// Returns the manifest text, including the additions.
    pub fn text(&self) -> &str {
        self.editor.text()
    }

    /// Returns descriptions of the additions.
    pub fn added(&self) -> &[String] {
        &self.added
    }

    /// Extends the manifest, based on the calls that were observed in one round.
    pub fn learn(&mut self, manifest: &Manifest, runs: &[ObservedRun]) -> Step {
        self.rounds += 1;
        if let Some(without_terminal) = self.without_terminal.take() {
            return self.confirm_terminal(manifest, runs, without_terminal);
        }
        let last_round = self.rounds >= MAX_ROUNDS;
        if !last_round {
            // Look for missing entries in every round, not just the first. On a slow machine, the
            // first round may time out before the system has made all its calls.
            let added = edits::add_correlation(&mut self.editor, manifest, runs);
            if !added.is_empty() {
                self.added.extend(added);
                return Step::Again;
            }
            let first = !std::mem::replace(&mut self.is_correlated, true);
            let has_failure = runs.iter().any(|run| run.mark != Mark::Survived);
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
        if runs.iter().all(|run| run.mark == Mark::Survived) {
            return Step::Done;
        }
        self.editor = without_terminal;
        self.added
            .retain(|line| !line.starts_with("terminal") && !line.starts_with("totals"));
        let added =
            edits::add_stages_with_suggestion(&mut self.editor, manifest, runs, &Self::messages());
        self.added.extend(added);
        Step::Done
    }

    /// Describes the remaining problems that would prevent `rehearse explore` from running.
    pub fn problems(&self, manifest: &Manifest, runs: &[ObservedRun]) -> Vec<String> {
        let mut problems = edits::problems(&self.editor, manifest, runs, &Self::messages());
        for run in runs {
            if run.mark != Mark::Survived && problems.is_empty() {
                let reasons = run.reasons.join("; ");
                problems.push(format!(
                    "even without faults, the system {}: {reasons}",
                    run.mark.describe_baseline()
                ));
            }
        }
        problems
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
    let config = |number: usize| TrialConfig {
        info: RehearsalInfo {
            run: run.id.to_string(),
            scenario: "baseline".to_owned(),
            location: format!("recording {}", number + 1),
            seed: run.seed,
            real_time: false,
        },
        messages: Recording::submitted(environment.manifest()),
        kinds: Recording::extra_messages(environment.manifest()),
        should_observe: Box::new(|_, _| false),
        faults: Vec::new(),
        sequence_offset: SEQUENCE_OFFSETS[number],
        directory: run.directory.join(format!("recording-{}", number + 1)),
        instances: Vec::new(),
        record_calls: true,
        idle_after: None,
    };
    let trials = rehearse_both(environment, [config(0), config(1)], interrupt)?;
    let observe = |trial: Trial| {
        let (mark, reasons) = Mark::classify(&trial, &[]);
        let (calls, known) = trial.recording;
        ObservedRun::new(calls, known, mark, reasons)
    };
    Ok(trials.map(|trials| trials.map(observe).into()))
}
