//! The course of a recording: what is missing is put in until nothing is.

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

/// How often it is watched at most.
const MOST_ROUNDS: u32 = 8;
/// How long a system that is not understood yet is given to come to rest.
const PATIENCE: Duration = Duration::from_secs(6);
/// Where ids of databases begin, in one run and the other.
const OFFSETS: [i64; 2] = [700_000, 810_000];

/// A recording that is under way.
pub struct Recording {
    path: PathBuf,
    editor: Editor,
    /// What was put in, in words.
    added: Vec<String>,
    rounds: u32,
    /// Whether all ids can be followed: what they pass may be named.
    understood: bool,
    /// The text without names of ends, while they are rehearsed.
    without_ends: Option<Editor>,
}

/// What comes next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// It has to be watched again.
    Again,
    /// Nothing more is missing.
    Done,
}

impl Recording {
    /// Of a manifest with this text.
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

    /// One message more for each further kind of content. A kind that kills is a fault.
    fn of_other_kinds(manifest: &Manifest) -> BTreeMap<MessageName, String> {
        let others = manifest.messages.kinds.iter().skip(1);
        let others = others.filter(|(_, kind)| kind.kills.is_none());
        let names =
            (Self::messages().len() + 1..).map(|number| MessageName::new(format!("M{number}")));
        names.zip(others.map(|(name, _)| name.clone())).collect()
    }

    /// All messages that are submitted.
    pub fn submitted(manifest: &Manifest) -> Vec<MessageName> {
        let others = Self::of_other_kinds(manifest).into_keys();
        Self::messages().into_iter().chain(others).collect()
    }

    /// The messages of the first kind: what both pass is a stage.
    fn messages() -> Vec<MessageName> {
        vec!["M1".into(), "M2".into()]
    }

    /// The manifest as it is by now, made to run where something is missing that a manifest
    /// must have.
    ///
    /// # Errors
    /// What else is wrong with it.
    pub fn manifest(&self) -> Result<Manifest, ManifestError> {
        let text = writing::runnable(&self.editor);
        let mut manifest = Manifest::parse(&self.path, text.text())?;
        if !self.understood {
            manifest.limits.quiet = manifest.limits.quiet.min(PATIENCE);
        }
        Ok(manifest)
    }

    /// The text with all that was put in.
    pub fn text(&self) -> &str {
        self.editor.text()
    }

    /// What was put in, in words.
    pub fn added(&self) -> &[String] {
        &self.added
    }

    /// Learns from what was seen.
    pub fn learn(&mut self, manifest: &Manifest, runs: &[Seen]) -> Step {
        self.rounds += 1;
        if let Some(without) = self.without_ends.take() {
            return self.tried(manifest, runs, without);
        }
        let last_round = self.rounds >= MOST_ROUNDS;
        if !last_round {
            // A slow machine may show so late what passes that the first watch saw nothing.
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

    /// Whether it had less time than its manifest gives it.
    fn is_cut_short(&self, manifest: &Manifest) -> bool {
        let text = writing::runnable(&self.editor);
        Manifest::parse(&self.path, text.text())
            .is_ok_and(|whole| whole.limits.quiet > manifest.limits.quiet)
    }

    /// Ends were rehearsed: they stay if all is right with them, and are candidates else.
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

    /// What is still in the way of a manifest that can be explored, in words.
    pub fn doubts(&self, manifest: &Manifest, runs: &[Seen]) -> Vec<String> {
        let mut doubts = writing::doubts(&self.editor, manifest, runs, &Self::messages());
        for run in runs {
            if run.mark != Mark::Survived && doubts.is_empty() {
                let reasons = run.reasons.join("; ");
                doubts.push(format!(
                    "without any fault the system {}: {reasons}",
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
/// When the system cannot be run at all.
pub fn watch(
    environment: &Arc<Environment>,
    run: &RunInfo,
    interrupt: &Interrupt,
) -> Result<Option<Vec<Seen>>, RehearsalError> {
    let order = |number: usize| Order {
        title: Title {
            run: run.id.to_string(),
            scenario: "no fault".to_owned(),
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
