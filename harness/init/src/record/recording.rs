//! Runs the system repeatedly and extends the manifest until nothing is missing. Each repetition is
//! a *round*, and consists of two rehearsals without faults.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, io};

use rehearsal_checker::history::Conclusion;
use rehearsal_core::call::ReplyKind;
use rehearsal_core::evidence::AnsweredCall;
use rehearsal_core::ids::MessageName;
use rehearsal_core::text::short_list;
use rehearsal_engine::rehearsal::{
    Environment, IdleError, Plan, RecordedCall, Rehearsal, RehearsalError, RehearsalInfo, Sighting,
    Submission, read_sightings,
};
use rehearsal_gherkin::{RunInfo, new_run_id};
use rehearsal_manifest::{Editor, Manifest, ManifestError};
use rehearsal_run::{Interrupt, Scheduler, Slot};
use tokio::sync::watch;

use super::late_work::LateWork;
use super::observed::ObservedRun;
use super::packages::Packages;
use super::{addresses, edits, explorable, presets, queues, startup, tables, tracebacks};

/// A process often exits at the first address that it cannot use, so each one can take a round.
const MAX_ROUNDS: u32 = 16;
/// One round shows the library, one its consumers, and one checks the result.
const USUAL_ROUNDS: u32 = 3;
/// How long to wait for a worker that keeps the CPU busy after a submission.
const MAX_BUSY: Duration = Duration::from_secs(20);
/// Most libraries poll a table every one to five seconds, and `MediaWiki` every fifteen. A longer wait
/// would slow each round in which no worker has anything to do.
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(15);
/// The idle timeout for the early rounds, when the manifest is still too incomplete to track all
/// messages.
const INITIAL_IDLE_TIMEOUT: Duration = Duration::from_secs(6);
/// The value at which database sequences start in each of the two rehearsals of a round.
const SEQUENCE_OFFSETS: [i64; 2] = [700_000, 810_000];
/// A process gets this long to listen on a port that the submit command has called in vain.
const MAX_LISTEN_DELAY: Duration = Duration::from_mins(1);
/// A start that fails after this long has waited out the `ready_within` that `init` writes.
const MIN_SLOW_FAILURE: Duration = Duration::from_mins(1);
/// How often a round that is still running says what it is waiting for.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(20);

const WRITE_A_PRESET: &str = "write a preset (docs/reference/presets.md#write-your-own-preset)";
const EMPTY_REPLIES: &str = "the new routes reply with `{}`; if a job reads a reply, give its route \
    a `reply` like the real one and run `init` again, or the job fails before it does its work";

/// A recording in progress.
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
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
    /// Whether stages have been proposed. If a round fails after that, they are only dropped.
    tries_stages: bool,
    is_explorable: bool,
    /// The latest manifest with which a round passed, or else the original, and its additions.
    verified: (Editor, Vec<String>),
    /// The additions that were dropped, because no round passed with them.
    rejected: Vec<String>,
    /// The manifest to restore if the system does not pass with the proposed terminal state.
    without_terminal: Option<Editor>,
    table: TableQueue,
    /// The connections that the latest round could not declare.
    unsupported: Vec<String>,
    shared_ports: Vec<String>,
    has_new_routes: bool,
    /// Whether the last round lacked another server, and so could not use the offered ones.
    repeats_offer: bool,
    /// Says which queue is missing from the manifest, and why.
    missing_queue: Option<String>,
    /// Says which declared queues have seen no traffic.
    unused_queues: Option<String>,
}

/// The attempt to declare a table as a queue. Its conditions are inferred, so they may be wrong.
enum TableQueue {
    Untried,
    /// Holds the manifest and the number of additions before the attempt.
    Added(Editor, usize),
    Settled,
}

/// The description of a round that is about to run.
#[derive(Clone, Copy, Debug)]
pub struct Round<'a> {
    /// Starts at 1.
    pub number: u32,
    /// The additions that are new in this round.
    pub additions: &'a [String],
    tries_stages: bool,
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
            tries_stages: false,
            is_explorable: false,
            verified: (Editor::new(text), Vec::new()),
            rejected: Vec::new(),
            without_terminal: None,
            table: TableQueue::Untried,
            unsupported: Vec::new(),
            shared_ports: Vec::new(),
            has_new_routes: false,
            repeats_offer: false,
            missing_queue: None,
            unused_queues: None,
        }
    }

    /// Runs rounds and extends the manifest until there is nothing more to add. Returns the manifest
    /// and the runs of the last round.
    ///
    /// `run_round` gets the round and its part of `run`. It should start the manifest's servers and
    /// call [`record_round`].
    ///
    /// # Errors
    /// If the manifest is invalid, or `run_round` fails. The addresses and routes that were observed
    /// until then stay in the recording.
    pub fn complete<E>(
        &mut self,
        run: &RunInfo,
        mut run_round: impl FnMut(Round<'_>, &Manifest, RunInfo) -> Result<Vec<ObservedRun>, E>,
    ) -> Result<(Manifest, Vec<ObservedRun>), RecordError<E>> {
        let mut earlier = Vec::new();
        loop {
            let (manifest, offered) = self.next_manifest().map_err(RecordError::Manifest)?;
            self.rounds += 1;
            let round = round_info(run, self.rounds);
            let mut new = self.added.clone();
            new.retain(|fact| !earlier.contains(fact));
            earlier.clone_from(&self.added);
            let description = Round {
                number: self.rounds,
                additions: &new,
                tries_stages: self.tries_stages,
            };
            let started = Instant::now();
            let result = run_round(description, &manifest, round.clone());
            let has_failed_slowly = result.is_err() && started.elapsed() >= MIN_SLOW_FAILURE;
            let mut sightings = read_sightings(&round.directory);
            let path = self.path.clone();
            // A round that ends early may not have made its connections yet.
            if result.is_ok() || !sightings.is_empty() {
                self.unsupported = addresses::describe_unsupported(&sightings);
                self.shared_ports = addresses::describe_shared_ports(&manifest, &sightings);
            }
            let runs = result.as_deref().unwrap_or_default();
            let used = offered
                .iter()
                .filter(|offer| was_used(offer, &manifest, runs));
            sightings.extend(used.cloned());
            let has_addresses = self.add_facts(|editor| addresses::add(editor, &path, &sightings));
            let has_routes = self.add_facts(|editor| edits::add_routes(editor, &manifest, runs));
            self.has_new_routes |= has_routes;
            self.repeats_offer = !offered.is_empty() && result.is_err() && has_addresses;
            // A round with offered servers says nothing about the manifest without them. But a process that
            // has not become ready with them would only be awaited again.
            let tries_without_offer = !offered.is_empty() && !has_failed_slowly;
            if (has_addresses || has_routes || tries_without_offer) && self.rounds < MAX_ROUNDS {
                // A library and its consumers show even if the jobs fail. Each saves a round.
                let has_new_preset = self.add_facts(|editor| presets::add(editor, &manifest, runs));
                if !has_new_preset && has_preset(&manifest) {
                    let added = self.add_essentials(&manifest, runs);
                    self.added.extend(added);
                }
                continue;
            }
            // The database may have rejected an inferred condition.
            if result.is_err()
                && let TableQueue::Added(before, count) =
                    std::mem::replace(&mut self.table, TableQueue::Settled)
            {
                self.drop_table(before, count, "the system did not start");
                continue;
            }
            let runs = result.map_err(|error| {
                self.is_explorable &= self.tries_stages;
                self.keep_verified();
                RecordError::Round(error)
            })?;
            if self.learn(&manifest, &runs) == Step::Done {
                if self.missing_queue.is_none() {
                    self.missing_queue =
                        queues::describe_unknown(&manifest, &runs).map(|problem| {
                            format!("{problem}; declare it under `queues`, or {WRITE_A_PRESET}")
                        });
                }
                if let Some(advice) = queues::describe_unknown_keys(&manifest, &runs) {
                    self.missing_queue = Some(format!("{advice}, or {WRITE_A_PRESET}"));
                }
                self.unused_queues = queues::describe_unused(&manifest, &runs);
                return Ok((manifest, runs));
            }
        }
    }

    /// Declares the addresses that the run in `directory` has used, and the routes of its `requests`.
    /// Returns whether any were new.
    pub fn add_stubs(
        &mut self,
        manifest: &Manifest,
        directory: &Path,
        requests: Vec<RecordedCall>,
    ) -> bool {
        let sightings = read_sightings(directory);
        let path = self.path.clone();
        let runs = [ObservedRun {
            calls: requests,
            ..ObservedRun::default()
        }];
        self.unsupported = addresses::describe_unsupported(&sightings);
        let has_addresses = self.add_facts(|editor| addresses::add(editor, &path, &sightings));
        let has_routes = self.add_facts(|editor| edits::add_routes(editor, manifest, &runs));
        self.has_new_routes |= has_routes;
        has_addresses || has_routes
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

    /// Returns the manifest for the next round, and the connections to the servers that it *offers*.
    ///
    /// A process exits at the first server that is missing, so each would take a round. If none is
    /// declared, the first round therefore offers those that the project has clients for.
    fn next_manifest(&self) -> Result<(Manifest, BTreeSet<Sighting>), ManifestError> {
        let mut manifest = Manifest::parse(&self.path, self.editor.text())?;
        let mut offered = BTreeSet::new();
        if self.repeats_offer || self.rounds == 0 && manifest.dependencies.is_empty() {
            let declared = manifest.dependencies.values();
            let mut known: Vec<&str> = declared.map(|server| server.protocol.key()).collect();
            // A migration shows its database before any process starts. With an offered one, it
            // would leave no sign of having used it.
            if !manifest.prepare.is_empty() {
                known.push("postgres");
            }
            offered = Packages::read(&manifest.root).likely_connections(&known);
            let mut editor = self.editor.clone();
            addresses::add(&mut editor, &self.path, &offered);
            manifest = Manifest::parse(&self.path, editor.text())?;
        }
        manifest.network.is_observing = true;
        // A queue table gets only one attempt, and its worker may sleep for longer than the short limit.
        if !self.is_complete && matches!(self.table, TableQueue::Untried) {
            manifest.limits.idle = manifest.limits.idle.min(INITIAL_IDLE_TIMEOUT);
        }
        Ok((manifest, offered))
    }

    /// Returns whether `explore` can use the manifest that [`Self::save`] writes.
    pub fn is_explorable(&self) -> bool {
        self.is_explorable
    }

    /// Describes the exceptions that the processes have printed in the last round of `run`.
    pub fn tracebacks(&self, run: &RunInfo) -> Vec<String> {
        tracebacks::describe(&round_info(run, self.rounds).directory)
    }

    /// Returns descriptions of the additions.
    pub fn added(&self) -> &[String] {
        &self.added
    }

    /// Returns the additions that were dropped, because the system did not pass with them.
    pub fn rejected(&self) -> &[String] {
        &self.rejected
    }

    /// Explains the connections that no dependency can take, the ports that processes share, and
    /// the replies that are made up.
    pub fn warnings(&self) -> impl Iterator<Item = &str> {
        let network = self
            .unsupported
            .iter()
            .chain(&self.shared_ports)
            .chain(&self.missing_queue)
            .chain(&self.unused_queues);
        network
            .map(String::as_str)
            .chain(self.has_new_routes.then_some(EMPTY_REPLIES))
    }

    /// Applies an edit that only writes down what was seen, so that it needs no passing round.
    /// Returns whether it has added anything.
    fn add_facts(&mut self, edit: impl Fn(&mut Editor) -> Vec<String>) -> bool {
        let added = edit(&mut self.editor);
        if !added.is_empty() {
            self.verified.1.extend(edit(&mut self.verified.0));
        }
        self.added.extend_from_slice(&added);
        !added.is_empty()
    }

    /// Adds the presets, queues and consumers, and returns their descriptions. They stay even if no
    /// round passes, because without them the harness would only overlook the failure.
    fn add_essentials(&mut self, manifest: &Manifest, runs: &[ObservedRun]) -> Vec<String> {
        let mut kept = self.verified.0.clone();
        let lines = edits::add_essentials(&mut kept, manifest, runs);
        // A consumer may refer to a queue table that no round has confirmed yet.
        if Manifest::parse(&self.path, kept.text()).is_ok() {
            self.verified.0 = kept;
            self.verified.1.extend(lines);
        }
        edits::add_essentials(&mut self.editor, manifest, runs)
    }

    /// Extends the manifest, based on the calls that were observed in one round.
    fn learn(&mut self, manifest: &Manifest, runs: &[ObservedRun]) -> Step {
        let has_passed = runs.iter().all(|run| run.problems.is_empty());
        // Stages come last and serve only scenarios, so they must pass as a scenario would.
        let is_explorable = !self.tries_stages && runs.iter().all(|run| run.is_explorable);
        if has_passed || !self.tries_stages {
            self.is_explorable = has_passed || is_explorable;
        }
        if has_passed || is_explorable {
            self.verified = (self.editor.clone(), self.added.clone());
        }
        let step = self.extend(manifest, runs);
        if step == Step::Done && !has_passed {
            self.keep_verified();
        }
        step
    }

    /// Drops the additions with which no round has passed.
    fn keep_verified(&mut self) {
        let (editor, added) = self.verified.clone();
        self.rejected = std::mem::replace(&mut self.added, added);
        self.rejected.retain(|line| !self.added.contains(line));
        self.editor = editor;
    }

    /// Adds the first of these that is missing, so that the next round can check it:
    ///
    /// 1. Presets, queues and consumers.
    /// 2. A table that serves as a queue.
    /// 3. Background polls.
    /// 4. Stages and a terminal state.
    ///
    /// Returns `Step::Done` if nothing is missing, or if no addition could make the system pass.
    fn extend(&mut self, manifest: &Manifest, whole_runs: &[ObservedRun]) -> Step {
        // Scenarios wait for polls and stages in real time, so a late call must not become one.
        let timely: Vec<ObservedRun> = whole_runs
            .iter()
            .map(ObservedRun::without_late_calls)
            .collect();
        let runs = timely.as_slice();
        if let Some(without_terminal) = self.without_terminal.take() {
            return self.confirm_terminal(manifest, runs, without_terminal);
        }
        // No entry that could be added makes such a run pass, so more rounds would only take time.
        let is_blocked = |run: &ObservedRun| {
            run.is_rejected || !self.unsupported.is_empty() && !run.problems.is_empty()
        };
        let is_blocked = runs.iter().all(is_blocked);
        let last_round = self.rounds >= MAX_ROUNDS;
        if !last_round {
            // Look for missing entries in every round, not just the first. On a slow machine, the
            // first round may time out before the system has made all its calls.
            let mut added = self.add_essentials(manifest, whole_runs);
            if added.is_empty() && is_blocked {
                return Step::Done;
            }
            if added.is_empty() && self.try_table(manifest, runs) {
                return Step::Again;
            }
            if added.is_empty() {
                added = edits::add_background(&mut self.editor, manifest, runs);
            }
            if !added.is_empty() {
                self.added.extend(added);
                return Step::Again;
            }
            if self.leaves_stages_out(manifest) {
                return Step::Done;
            }
            let first = !std::mem::replace(&mut self.is_complete, true);
            let has_failure = runs.iter().any(|run| !run.problems.is_empty());
            // The short timeout of the early rounds may have caused the failure. Now that
            // `is_complete` is set, the next round gets the full timeout.
            if first && has_failure && self.has_reduced_timeout(manifest) {
                return Step::Again;
            }
            // Stages can explain a process's checkpoints, but they cannot make it finish its work.
            if runs.iter().all(|run| !run.is_idle) {
                return Step::Done;
            }
        }
        let before = self.editor.clone();
        let (added, added_terminal) =
            edits::add_stages(&mut self.editor, manifest, runs, &Self::messages());
        if added.is_empty() {
            return Step::Done;
        }
        self.added.extend(added);
        self.tries_stages = true;
        if added_terminal {
            self.without_terminal = Some(before);
        }
        Step::Again
    }

    /// Returns whether to stop at a manifest that serves `explore`. A preset tells when a job is
    /// finished, so stages would only serve scenarios, and a later recording can add them.
    fn leaves_stages_out(&self, manifest: &Manifest) -> bool {
        has_preset(manifest) && self.is_explorable && self.rounds >= USUAL_ROUNDS
    }

    /// Declares a table as a queue, or takes that back if the system has not passed with it. Returns
    /// whether the manifest has changed.
    fn try_table(&mut self, manifest: &Manifest, runs: &[ObservedRun]) -> bool {
        match std::mem::replace(&mut self.table, TableQueue::Settled) {
            TableQueue::Untried => {
                let before = self.editor.clone();
                let count = self.added.len();
                let messages = Self::submitted(manifest).len();
                self.added
                    .extend(tables::add(&mut self.editor, manifest, runs, messages));
                // A slow worker may not have touched the table yet, so the next round looks again.
                self.table = if self.added.len() > count {
                    TableQueue::Added(before, count)
                } else {
                    TableQueue::Untried
                };
                self.added.len() > count
            }
            TableQueue::Added(before, count)
                if !runs.iter().all(|run| run.confirms_queue(manifest)) =>
            {
                let problem = runs.iter().flat_map(|run| &run.problems).next();
                self.drop_table(before, count, problem.map_or("", String::as_str));
                true
            }
            _ => false,
        }
    }

    /// Takes back a queue table, which is the addition with the index `count`.
    fn drop_table(&mut self, before: Editor, count: usize, problem: &str) {
        self.missing_queue = Some(format!(
            "a table looks like the queue of a library that has no preset, but the run failed with this guess: \
             `{}` ({problem}); correct its conditions and add it, or {WRITE_A_PRESET}",
            self.added[count]
        ));
        self.editor = before;
        self.added.truncate(count);
    }

    /// Returns whether the idle timeout in `manifest` was reduced to `INITIAL_IDLE_TIMEOUT`.
    fn has_reduced_timeout(&self, manifest: &Manifest) -> bool {
        Manifest::parse(&self.path, self.editor.text())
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

/// Returns whether a process has called the server that was offered for `connection`.
fn was_used(connection: &Sighting, manifest: &Manifest, runs: &[ObservedRun]) -> bool {
    let Sighting::Connect { protocol, .. } = connection else {
        return false;
    };
    manifest.dependencies.iter().any(|(name, dependency)| {
        protocol.as_deref() == Some(dependency.protocol.key())
            && runs.iter().any(|run| run.calls_to(name).next().is_some())
    })
}

fn has_preset(manifest: &Manifest) -> bool {
    let mut dependencies = manifest.dependencies.values();
    dependencies.any(|dependency| dependency.preset.is_some())
}

/// Returns the run for one round of the recording `recording`.
fn round_info(recording: &RunInfo, round: u32) -> RunInfo {
    RunInfo {
        // Each round starts its own servers, so it needs its own run ID.
        id: new_run_id(),
        directory: recording.directory.join(format!("round-{round}")),
        ..recording.clone()
    }
}

/// Runs two rehearsals without faults. Returns `None` if they are interrupted. If they take long, `on_wait`
/// gets a line that says what they are waiting for.
///
/// # Errors
/// If the system cannot be started.
pub fn record_round(
    environment: &Arc<Environment>,
    run: &RunInfo,
    round: Round<'_>,
    interrupt: &Interrupt,
    on_wait: impl Fn(&str),
) -> Result<Option<Vec<ObservedRun>>, RehearsalError> {
    let tries_stages = round.tries_stages;
    let processes = environment.manifest().processes.keys();
    let names = short_list(processes.map(|role| format!("`{role}`")));
    let (phase, awaited) = watch::channel(format!("the start of {names}"));
    let jobs = [0, 1].map(|number| {
        let environment = Arc::clone(environment);
        let run = run.clone();
        let phase = phase.clone();
        move |slot: &Slot| {
            slot.block_on(record_run(&environment, &run, number, tries_stages, &phase))
        }
    });
    let reported = Cell::new(Instant::now());
    let on_tick = || {
        if reported.get().elapsed() >= PROGRESS_INTERVAL {
            reported.set(Instant::now());
            let logs = run.directory.display();
            on_wait(&format!(
                "still waiting for {}; the logs are in {logs}",
                *awaited.borrow()
            ));
        }
        interrupt.is_raised()
    };
    let scheduler = Scheduler::new(NonZeroUsize::MIN.saturating_add(1), 0);
    let results = scheduler.run(jobs.into_iter().enumerate(), on_tick);
    let results = results.collect::<BTreeMap<_, _>>().into_values();
    let runs = results.map(|run| run.flatten().map_err(RehearsalError::Thread)?);
    let runs = runs.collect::<Result<Vec<_>, _>>()?;
    Ok((runs.len() == 2).then_some(runs))
}

/// Runs one rehearsal of a round, and returns its calls and its problems. `number` is 0 or 1.
/// `phase` gets what the rehearsal is waiting for.
async fn record_run(
    environment: &Arc<Environment>,
    run: &RunInfo,
    number: usize,
    tries_stages: bool,
    phase: &watch::Sender<String>,
) -> Result<ObservedRun, RehearsalError> {
    let manifest = environment.manifest();
    let messages = if manifest.messages.can_be_submitted() {
        Recording::submitted(manifest)
    } else {
        Vec::new()
    };
    let kinds = Recording::extra_messages(manifest);
    let first_kind = manifest.messages.kinds.keys().next();
    let mut plan = Plan::default();
    for message in &messages {
        let kind = kinds.get(message).or(first_kind);
        plan.declare(message, kind.map_or("plain", String::as_str));
    }
    plan.enable_survey(SEQUENCE_OFFSETS[number]);
    plan.enable_recording();
    plan.enable_clock();
    let info = RehearsalInfo {
        run: run.id.to_string(),
        scenario: "recording".to_owned(),
        location: format!("recording {}", number + 1),
        seed: run.seed,
        real_time: false,
    };
    let directory = run.directory.join(format!("recording-{}", number + 1));
    let mut rehearsal = Rehearsal::start(environment, &plan, &info, directory).await?;
    let mut processes = manifest.processes.values();
    // Whether a process may be a worker for which no queue or poll shows when it is idle. The
    // harness then waits until the processes stop using the CPU.
    let is_unknown = processes.any(|process| !process.listens && process.consumes.is_empty())
        && manifest.background.is_empty();
    let limit = if is_unknown { MAX_BUSY } else { Duration::ZERO };
    if is_unknown {
        phase.send_replace("the workers to stop using the CPU, or to poll a queue".to_owned());
        startup::wait_for_workers(&rehearsal).await;
    }
    let last_call_before_work = rehearsal
        .answered_calls(0)
        .iter()
        .map(|answered| answered.call.id)
        .max();
    let mut late_work = LateWork::new(&rehearsal, tries_stages).await;
    let problem = submit_and_wait(&mut rehearsal, &messages, limit, &mut late_work, phase).await;
    match &problem {
        Ok(None) => rehearsal.conclude(Conclusion::Passed, Vec::new()),
        Ok(Some(problem)) => rehearsal.conclude(Conclusion::Failed, vec![problem.to_string()]),
        Err(error) => rehearsal.conclude(Conclusion::Error, vec![error.to_string()]),
    }
    let is_idle = matches!(&problem, Ok(None));
    let is_finished = matches!(&problem, Ok(None | Some(Problem::NeverIdle(_))));
    let is_rejected = matches!(&problem, Ok(Some(Problem::Rejected(..))));
    let problem = problem.map(|problem| problem.as_ref().map(Problem::to_string));
    let undeclared_queues = rehearsal.undeclared_queues();
    rehearsal.end().await;
    let check = rehearsal.check();
    let findings = check.errors.iter().chain(&check.inconclusive);
    let mut problems: Vec<String> = findings.map(ToString::to_string).collect();
    let violations = check.violations.iter();
    problems.extend(violations.map(|violation| format!("{}: {}", violation.rule, violation.text)));
    // Without a message, the checker can only report what follows from that.
    if is_rejected {
        problems.clear();
    }
    // The checker's findings mostly follow from this problem.
    problems.splice(
        ..0,
        problem.map_err(|error| {
            error.after(
                &[
                    rehearsal.refusals(),
                    rehearsal.file_access().describe_refusals(),
                ]
                .concat(),
            )
        })?,
    );
    let has_messages = rehearsal.manifest().messages.can_be_submitted();
    let is_explorable = is_finished && explorable::is_tolerated(&check, has_messages);
    let (calls, known_ids) = rehearsal.recording();
    Ok(ObservedRun {
        known_ids,
        calls,
        first_late_call: late_work.first_call(),
        last_call_before_work,
        undeclared_queues,
        is_rejected,
        is_idle,
        problems,
        is_explorable,
    })
}

/// The reason why the messages of a rehearsal were not processed.
#[derive(Debug, thiserror::Error)]
enum Problem {
    #[error("the system did not accept {0}: {1}")]
    Rejected(MessageName, String),
    #[error("{0}")]
    Unfinished(String),
    /// A scenario would keep waiting, but `explore` counts the work as finished.
    #[error("{0}")]
    NeverIdle(String),
}

/// Submits all messages and waits until the system is idle. Returns the reason if that fails.
/// `limit` is how long to wait for processes that keep the CPU busy.
async fn submit_and_wait(
    rehearsal: &mut Rehearsal,
    messages: &[MessageName],
    limit: Duration,
    late_work: &mut LateWork,
    phase: &watch::Sender<String>,
) -> Result<Option<Problem>, RehearsalError> {
    let earlier = rehearsal.answered_calls(0).len();
    for message in messages {
        phase.send_replace(format!("the system to accept the message {message}"));
        if let Submission::Rejected { reason, .. } = rehearsal.client().submit(message).await? {
            // Otherwise the port of a process that is slow to listen would get a stub.
            rehearsal.wait_for_called_ports(MAX_LISTEN_DELAY).await;
            return Ok(Some(Problem::Rejected(message.clone(), reason)));
        }
    }
    phase.send_replace("the system to finish its work".to_owned());
    if !messages.is_empty() && !limit.is_zero() {
        wait_for_a_worker(rehearsal, earlier).await;
    }
    tokio::select! {
        () = rehearsal.wait_until_quiet(limit) => {}
        () = rehearsal.wait_for_unknown_server() => {}
    }
    let error = rehearsal.snapshot().await?.err();
    let is_waiting = matches!(error, Some(IdleError::NotIdle(_)));
    // A periodic job may be running when the skipping ends, so this is also asked before it.
    let was_finished = is_waiting && explorable::is_finished(rehearsal).await?;
    // Without a dependency, a worker would only keep trying to connect.
    let has_work = !messages.is_empty() && !rehearsal.manifest().dependencies.is_empty();
    if has_work && (is_waiting || error.is_none()) {
        late_work.skip(rehearsal).await?;
    }
    let Some(error) = error else {
        if late_work.first_call().is_some() {
            // The checker needs totals that include the late work.
            rehearsal.record_idle().await?;
        }
        return Ok(None);
    };
    if was_finished || (is_waiting && explorable::is_finished(rehearsal).await?) {
        return Ok(Some(Problem::NeverIdle(error.to_string())));
    }
    Ok(Some(Problem::Unfinished(error.to_string())))
}

/// Lets time pass until a worker has changed something after the first `earlier` calls. A worker that
/// polls a table can sleep for seconds, and nothing shows that work is waiting for it.
async fn wait_for_a_worker(rehearsal: &Rehearsal, earlier: usize) {
    let is_work = |answered: &AnsweredCall| {
        let process = rehearsal
            .manifest()
            .processes
            .get(&answered.call.incarnation.role);
        answered.is_durable
            && answered.kind != ReplyKind::Empty
            && process.is_some_and(|process| !process.listens)
    };
    for _ in 0..MAX_POLL_INTERVAL.as_secs() {
        if rehearsal.answered_calls(earlier).iter().any(is_work) {
            return;
        }
        rehearsal.timekeeper().pass(Duration::from_secs(1)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_offered_once_and_is_not_written_down_unless_it_is_used() {
        let root = tempfile::tempdir().unwrap();
        fs::write(root.path().join("package.json"), "bullmq").unwrap();
        let text = "version: 1\nname: s\ndependencies: {}\nprocesses: { worker: { command: sh } }\n\
            messages: { submit: { command: sh } }\n";
        let mut recording = Recording::new(&root.path().join("rehearsal.yaml"), text);
        let (manifest, offered) = recording.next_manifest().unwrap();
        assert_eq!(manifest.dependencies.len(), 1);
        assert!(!was_used(
            offered.first().unwrap(),
            &manifest,
            &[ObservedRun::default()]
        ));

        recording.rounds += 1;
        let (manifest, offered) = recording.next_manifest().unwrap();
        assert!(manifest.dependencies.is_empty() && offered.is_empty());
    }
}
