//! Drives a recording: runs the system and extends the manifest until nothing is missing.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rehearsal_core::ids::MessageName;
use rehearsal_engine::rehearsal::{Environment, RehearsalError, Title};
use rehearsal_gherkin::{Interrupt, RunInfo};
use rehearsal_manifest::{Editor, Manifest, ManifestError};

use super::seen::Seen;
use super::writing;
use crate::explore::{Mark, Order, Trial, rehearse_both};

const MOST_ROUNDS: u32 = 8;
/// The idle timeout while the manifest is too incomplete to track all messages.
const PATIENCE: Duration = Duration::from_secs(6);
/// The starting values of database sequences in the two runs.
const OFFSETS: [i64; 2] = [700_000, 810_000];

/// A recording in progress.
pub struct Recording {
    path: PathBuf,
    editor: Editor,
    /// Descriptions of the entries added so far.
    added: Vec<String>,
    rounds: u32,
    /// Whether all IDs can be correlated, so that stages can be named.
    understood: bool,
    /// The manifest to restore if the proposed terminal state fails its trial run.
    without_ends: Option<Editor>,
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
            understood: false,
            without_ends: None,
        }
    }

    /// Returns one extra message for each other message kind, except kinds that crash a process.
    fn of_other_kinds(manifest: &Manifest) -> BTreeMap<MessageName, String> {
        let others = manifest.messages.kinds.iter().skip(1);
        let others = others.filter(|(_, kind)| kind.kills.is_none());
        let names =
            (Self::messages().len() + 1..).map(|number| MessageName::new(format!("M{number}")));
        names.zip(others.map(|(name, _)| name.clone())).collect()
    }

    /// Returns all messages that a round submits.
    pub fn submitted(manifest: &Manifest) -> Vec<MessageName> {
        let others = Self::of_other_kinds(manifest).into_keys();
        Self::messages().into_iter().chain(others).collect()
    }

    /// Returns the messages of the default kind. A call that is made for both of them becomes a
    /// stage.
    fn messages() -> Vec<MessageName> {
        vec!["M1".into(), "M2".into()]
    }

    /// Parses the current manifest, with placeholders for required entries that are still missing.
    ///
    /// # Errors
    /// If the manifest is invalid for another reason.
    pub fn manifest(&self) -> Result<Manifest, ManifestError> {
        let text = writing::runnable(&self.editor);
        let mut manifest = Manifest::parse(&self.path, text.text())?;
        if !self.understood {
            manifest.limits.quiet = manifest.limits.quiet.min(PATIENCE);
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

    /// Extends the manifest with the observations of one round.
    pub fn learn(&mut self, manifest: &Manifest, runs: &[Seen]) -> Step {
        self.rounds += 1;
        if let Some(without) = self.without_ends.take() {
            return self.tried(manifest, runs, without);
        }
        let last_round = self.rounds >= MOST_ROUNDS;
        if !last_round {
            // Repeat this in each round, because a slow machine may have shown nothing in the
            // first.
            let added = writing::put_places(&mut self.editor, manifest, runs);
            if !added.is_empty() {
                self.added.extend(added);
                return Step::Again;
            }
            let first = !std::mem::replace(&mut self.understood, true);
            let unsound = runs.iter().any(|run| run.mark != Mark::Survived);
            if first && unsound && self.is_cut_short(manifest) {
                return Step::Again;
            }
        }
        let before = self.editor.clone();
        let (added, ends) =
            writing::put_stages(&mut self.editor, manifest, runs, &Self::messages());
        if added.is_empty() {
            return Step::Done;
        }
        self.added.extend(added);
        if ends {
            self.without_ends = Some(before);
        }
        Step::Again
    }

    /// Returns whether the round ran with a shorter idle timeout than the manifest allows.
    fn is_cut_short(&self, manifest: &Manifest) -> bool {
        let text = writing::runnable(&self.editor);
        Manifest::parse(&self.path, text.text())
            .is_ok_and(|whole| whole.limits.quiet > manifest.limits.quiet)
    }

    /// Keeps the proposed terminal state if its trial run passed, or else turns it into a comment.
    fn tried(&mut self, manifest: &Manifest, runs: &[Seen], without: Editor) -> Step {
        if runs.iter().all(|run| run.mark == Mark::Survived) {
            return Step::Done;
        }
        self.editor = without;
        self.added
            .retain(|line| !line.starts_with("terminal") && !line.starts_with("totals"));
        let added = writing::put_candidates(&mut self.editor, manifest, runs, &Self::messages());
        self.added.extend(added);
        Step::Done
    }

    /// Describes the remaining problems that would prevent an exploration.
    pub fn doubts(&self, manifest: &Manifest, runs: &[Seen]) -> Vec<String> {
        let mut doubts = writing::doubts(&self.editor, manifest, runs, &Self::messages());
        for run in runs {
            if run.mark != Mark::Survived && doubts.is_empty() {
                let reasons = run.reasons.join("; ");
                doubts.push(format!(
                    "even without faults, the system {}: {reasons}",
                    run.mark.without_faults()
                ));
            }
        }
        doubts
    }
}

/// Runs two rehearsals without faults. Returns `None` if they are interrupted.
///
/// # Errors
/// If the system cannot be started.
pub fn watch(
    environment: &Arc<Environment>,
    run: &RunInfo,
    interrupt: &Interrupt,
) -> Result<Option<Vec<Seen>>, RehearsalError> {
    let order = |number: usize| Order {
        title: Title {
            run: run.id.to_string(),
            scenario: "baseline".to_owned(),
            place: format!("recording {}", number + 1),
            seed: run.seed,
            real_time: false,
        },
        messages: Recording::submitted(environment.manifest()),
        kinds: Recording::of_other_kinds(environment.manifest()),
        lingers: Box::new(|_, _| false),
        faults: Vec::new(),
        offset: OFFSETS[number],
        directory: run.directory.join(format!("recording-{}", number + 1)),
        instances: Vec::new(),
        recorded: true,
        rest: None,
    };
    let trials = rehearse_both(environment, [order(0), order(1)], interrupt)?;
    let seen = |trial: Trial| {
        let (mark, reasons) = Mark::of(&trial, &[]);
        let (calls, known) = trial.recording;
        Seen::new(calls, known, mark, reasons)
    };
    Ok(trials.map(|trials| trials.map(seen).into()))
}
