//! The state of one scenario, which Cucumber calls its `World`.
//!
//! The first steps of a scenario only record messages, settings and faults in a `Plan`. The first
//! step that needs a running system starts the system from that plan.

use std::any::Any;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use rehearsal_checker::check;
use rehearsal_checker::history;
use rehearsal_checker::history::Event;
use rehearsal_checker::timeline::Record;
use rehearsal_core::excerpt::TIMELINE_FILE;
use rehearsal_core::ids::{DependencyName, MessageName, RoleName, StageName};
use rehearsal_core::message_filter::MessageFilter;
use rehearsal_engine::fault::{Effect, Fault};
use rehearsal_engine::rehearsal::{
    Blame, ClientResponse, Environment, ExpectedExit, IdleError, LooseEnds, OperatorOutput, Plan,
    Rehearsal, RehearsalInfo, Snapshot,
};
use rehearsal_gherkin::{
    Arguments, CloseResult, Context, Evidence, Notes, ScenarioInfo, ScenarioOutcome, StepError,
    StepKind, StepText, Table, World,
};
use rehearsal_manifest::Manifest;
use rehearsal_run::Exit;

use super::allowance::{AssertedExits, asserts_stop};
use super::call_count::counted_dependencies;
use super::call_pattern::{parse_pattern, quoted_pattern, watched_stages};
use super::cause::{self, Cutoff};
use super::count::Count;
use super::excuse::{self, Failure};
use super::exploration::Explorer;
use super::findings::{collect_evidence, collect_warnings, conclusion, excerpt_lines};
use super::outage::STOPS_SERVER;
use super::waiting::needs_clock;

/// The state that the steps of one scenario share.
pub struct ScenarioWorld {
    environment: Arc<Environment>,
    info: RehearsalInfo,
    directory: PathBuf,
    notes: Notes,
    plan: Plan,
    rehearsal: Option<Rehearsal>,
    last_snapshot: Option<Snapshot>,
    last_command: Option<OperatorOutput>,
    client_responses: Vec<ClientResponse>,
    /// The dependencies whose call attempts are counted by a step.
    counted: BTreeSet<DependencyName>,
    /// The dependencies that refused connections during an outage. Those attempts never reached a
    /// proxy, so the history lacks them.
    refused_dependencies: BTreeSet<DependencyName>,
    /// Whether custom Rust code ran, in which case the scenario was not fully checked in advance.
    has_custom_code: bool,
    /// The user's `cucumber::World`, kept between custom steps.
    custom_state: Option<Box<dyn Any>>,
    /// The keyword of each step of the scenario.
    step_kinds: Vec<StepKind>,
    /// The messages that each step of the scenario names.
    step_messages: Vec<Vec<MessageName>>,
    asserted_exits: AssertedExits,
    /// The processes that a step has stopped, and that stay down until a step starts them.
    stopped: BTreeSet<RoleName>,
    /// Whether a step failed because the time that it states has passed.
    has_missed_deadline: bool,
    /// The `max_receives` that a step has given to every redrive policy.
    max_receives: Option<u64>,
    explorer: Explorer,
}

impl ScenarioWorld {
    pub(crate) fn manifest(&self) -> &Arc<Manifest> {
        self.environment.manifest()
    }

    /// Returns the plan for editing, or an error if the system has already started. `what` names
    /// the thing being changed, for the error message.
    pub(super) fn plan(&mut self, what: &str) -> Result<&mut Plan, StepError> {
        if self.rehearsal.is_some() {
            return Err(StepError::invalid(format!(
                "cannot change {what} after the system has started"
            ))
            .with_help(
                "move this step before the first step that submits a message or acts on the \
                     system",
            ));
        }
        Ok(&mut self.plan)
    }

    pub(super) fn set_max_receives(&mut self, receives: u64) -> Result<(), StepError> {
        self.plan("the limit on attempts")?
            .set_max_receives(receives);
        self.max_receives = Some(receives);
        Ok(())
    }

    pub(super) fn max_receives(&self) -> Option<u64> {
        self.max_receives
    }

    /// Returns the declared messages.
    pub(crate) fn declared(&self) -> Vec<MessageName> {
        self.plan
            .messages()
            .map(|message| message.name.clone())
            .collect()
    }

    /// Returns the messages that `target` treats separately, or `None` for `any message`.
    pub(super) fn selected(&self, target: &MessageFilter) -> Option<Vec<MessageName>> {
        match target {
            MessageFilter::Any => None,
            MessageFilter::Each => Some(self.declared()),
            MessageFilter::Only(messages) => Some(messages.clone()),
        }
    }

    pub(super) fn stopped(&mut self) -> &mut BTreeSet<RoleName> {
        &mut self.stopped
    }

    /// Registers a message that is put directly on a queue.
    pub(super) fn declare_enqueued(&mut self, message: &MessageName) -> Result<(), StepError> {
        if self.declared().contains(message) {
            return Err(StepError::invalid(format!(
                "{message} is already declared as a message that the client submits; use another \
                 name for the message that you put on the queue"
            )));
        }
        self.plan.declare_enqueued(message);
        Ok(())
    }

    pub(crate) fn check_declared<'m>(
        &self,
        messages: impl IntoIterator<Item = &'m MessageName>,
    ) -> Result<(), StepError> {
        for message in messages {
            self.plan
                .check_declared(message)
                .map_err(|error| StepError::invalid(error.to_string()))?;
        }
        Ok(())
    }

    /// Checks that an instance of a role, counted from 1, is part of this scenario.
    pub(crate) fn check_instance(&self, role: &RoleName, instance: u32) -> Result<(), StepError> {
        let process = self.manifest().processes.get(role);
        let count = process.map_or(0, |process| self.plan.instances(role, process));
        if (1..=count).contains(&instance) {
            return Ok(());
        }
        Err(StepError::invalid(format!(
            "there is no `{role}-{instance}`: the number of `{role}` instances is {count}"
        )))
    }

    /// Checks that every attempt to call these dependencies was recorded.
    ///
    /// Refused connections are not recorded, so the harness resets them instead if a later step
    /// counts calls. However, the harness cannot foresee steps that Rust code runs.
    pub(super) fn check_attempts_recorded(
        &self,
        counted: &[DependencyName],
    ) -> Result<(), StepError> {
        let Some(name) = counted
            .iter()
            .find(|name| self.refused_dependencies.contains(*name))
        else {
            return Ok(());
        };
        let message =
            format!("cannot count calls to `{name}`: refused connections are not recorded");
        Err(StepError::invalid(message).with_help("reset the connections instead of refusing them"))
    }

    /// Records the hits of the call patterns that a step uses in place of a stage.
    pub(super) fn watch_calls(
        &mut self,
        expression: &str,
        arguments: &Arguments,
        table: Option<&Table>,
    ) -> Result<(), StepError> {
        for stage in watched_stages(expression, arguments, table) {
            if self.plan.watched().contains_key(&stage) {
                continue;
            }
            let pattern =
                parse_pattern(self.manifest(), quoted_pattern(&stage).unwrap_or_default())?;
            if self.rehearsal.is_some() {
                let error =
                    format!("cannot use {stage} as a stage: its earlier calls were not recorded");
                return Err(StepError::invalid(error).with_help("define a stage in the manifest"));
            }
            self.plan.watch(stage, pattern);
        }
        Ok(())
    }

    pub(super) fn is_real_time(&self) -> bool {
        self.info.real_time
    }

    pub(super) fn record_missed_deadline(&mut self) {
        self.has_missed_deadline = true;
    }

    #[cfg(feature = "explore")]
    pub(super) fn explorer(&mut self) -> &mut Explorer {
        &mut self.explorer
    }

    /// Returns the loose ends that can explain why a step or the final wait has failed.
    ///
    /// A *loose end* is something that the scenario left undone: a fault that never fired, an
    /// outage that never ended, or a process that was never resumed. If one can explain the
    /// failure, the scenario is inconclusive instead of failed.
    fn excuses(&self, rehearsal: &Rehearsal, outcome: &ScenarioOutcome) -> LooseEnds {
        let Some(cause) = outcome
            .cause()
            .filter(|cause| cause.verdict == Exit::Failed)
        else {
            return LooseEnds::default();
        };
        let later = cause
            .step
            .map_or(&[][..], |index| &self.step_kinds[index + 1..]);
        // If a step other than `Then` follows the failed one, the scenario was not done acting.
        // Loose ends are normal at that time, so `Failure::Other` excuses nothing.
        let failure = if cause.timed_out {
            Failure::Timeout
        } else if later.iter().any(|kind| *kind != StepKind::Then) {
            Failure::Other
        } else if self.has_missed_deadline {
            Failure::Timeout
        } else if rehearsal.is_still_idle() {
            let has_unfinished = rehearsal
                .observer()
                .ledger(|ledger| !ledger.unsettled(None).is_empty());
            Failure::FinalState { has_unfinished }
        } else {
            Failure::Other
        };
        let submitted: BTreeSet<MessageName> = (rehearsal.history())
            .read(|entries| check::submitted(entries).into_iter().cloned().collect());
        failure.excuses(rehearsal.loose_ends(), &submitted)
    }

    /// Reports each call pattern that stands in for a stage, and that matched nothing because of a
    /// typo. An assertion that it was never reached could not fail.
    fn misspelled_patterns(&self, rehearsal: &Rehearsal) -> Vec<Evidence> {
        let observer = rehearsal.observer();
        let roles = || self.manifest().processes.keys();
        let misspelled = self.plan.watched().iter().filter_map(|(stage, pattern)| {
            let is_unused = roles().all(|role| observer.call_times(role, None, pattern).is_empty());
            let meant = roles().find_map(|role| observer.suggest_pattern(role, None, pattern));
            let message = format!("no call matched {stage}; did you mean \"{}\"?", meant?);
            is_unused.then(|| Evidence::new(Exit::Inconclusive, message))
        });
        misspelled.collect()
    }

    /// Records that custom Rust code runs in this scenario.
    pub(crate) fn mark_custom(&mut self) {
        self.has_custom_code = true;
    }

    /// Returns the state of the custom steps.
    #[cfg_attr(not(feature = "custom-steps"), allow(dead_code))]
    pub(crate) fn custom_state(&mut self) -> &mut Option<Box<dyn Any>> {
        &mut self.custom_state
    }

    /// Checks that the messages were submitted. Otherwise, an assertion that something never
    /// happened to them would pass trivially.
    pub(super) async fn check_submitted(
        &mut self,
        messages: &[MessageName],
    ) -> Result<(), StepError> {
        self.check_declared(messages)?;
        let history = std::sync::Arc::clone(self.running().await?.history());
        let unsubmitted = history.read(|entries| {
            let known = check::submitted(entries);
            messages
                .iter()
                .find(|message| !known.contains(*message))
                .cloned()
        });
        match unsubmitted {
            None => Ok(()),
            Some(message) => Err(StepError::inconclusive(format!(
                "{message} was not submitted before this step, so there is nothing to check"
            ))),
        }
    }

    /// Checks that the messages were declared. If `expected` includes zero, they must also be
    /// submitted, or the assertion would pass trivially.
    pub(super) async fn check_countable(
        &mut self,
        messages: &[MessageName],
        expected: Count,
    ) -> Result<(), StepError> {
        if expected.contains(0) {
            return self.check_submitted(messages).await;
        }
        self.check_declared(messages)
    }

    /// Checks that at least one queue has a proxy. Otherwise every queue count would be zero.
    pub(super) fn check_queues_observable(&self) -> Result<(), StepError> {
        if self.manifest().queues().next().is_some() {
            return Ok(());
        }
        Err(StepError::inconclusive(
            "cannot observe queue operations: the manifest defines no proxied queue",
        ))
    }

    /// Adds a fault. Works before and after the system starts.
    pub(crate) fn arm(&mut self, fault: Fault) -> Result<(), StepError> {
        self.check_declared(fault.scope.messages.named())?;
        match &mut self.rehearsal {
            Some(rehearsal) => {
                rehearsal.arm(fault);
                Ok(())
            }
            None => self
                .plan
                .arm(fault)
                .map_err(|error| StepError::invalid(error.to_string())),
        }
    }

    /// Allows a process to exit on its own. Works before and after the system starts.
    pub(super) fn expect_exit(&mut self, exit: ExpectedExit) {
        match &mut self.rehearsal {
            Some(rehearsal) => rehearsal.expect_exit(exit),
            None => self.plan.expect_exit(exit),
        }
    }

    /// Starts an outage. Works before and after the system starts.
    pub(crate) async fn start_outage(&mut self, mut outage: Fault) -> Result<(), StepError> {
        let Some(name) = outage.outage().map(|calls| calls.dependency.clone()) else {
            return self.arm(outage);
        };
        // A later step counts calls to this dependency, but the proxy never sees connections that
        // the kernel refuses. Reset the connections instead, so that they can be counted.
        if outage.effect == Effect::Refuse && self.counted.contains(&name) {
            outage.effect = Effect::Reset;
        }
        if outage.effect == Effect::Refuse {
            self.refused_dependencies.insert(name.clone());
        }
        self.check_declared(outage.scope.messages.named())?;
        let Some(rehearsal) = &mut self.rehearsal else {
            return self.arm(outage);
        };
        if outage.effect.needs_dedicated_server() && !rehearsal.has_dedicated_server(&name) {
            return Err(StepError::invalid(format!(
                "cannot stop the server of the {name}: other scenarios share it"
            ))
            .with_help(format!(
                "start the scenario with `Given the {name} has a dedicated server`"
            )));
        }
        rehearsal.inject(outage).await;
        Ok(())
    }

    /// Returns the running system, starting it on first use.
    pub(crate) async fn running(&mut self) -> Result<&mut Rehearsal, StepError> {
        if self.rehearsal.is_none() {
            self.notes.send("starting the system");
            let started = Rehearsal::start(
                &self.environment,
                &self.plan,
                &self.info,
                self.directory.clone(),
            );
            let rehearsal = started.await.map_err(StepError::harness_error)?;
            for warning in rehearsal.observer().warnings() {
                // The live display has room for only one line.
                let (problem, _) = rehearsal_core::warning::split(&warning);
                self.notes.send(format!("warning: {problem}"));
            }
            self.rehearsal = Some(rehearsal);
            self.notes.send("running");
        }
        let rehearsal = self
            .rehearsal
            .as_mut()
            .expect("the system was started above");
        if let Some(stop) = rehearsal.observer().unexpected_stop() {
            return Err(StepError::failed(stop));
        }
        Ok(rehearsal)
    }

    /// Waits until the system is idle and returns its totals.
    pub(crate) async fn snapshot(&mut self) -> Result<Snapshot, StepError> {
        self.notes.send("waiting until the system is idle");
        let snapshot = self
            .running()
            .await?
            .snapshot()
            .await
            .map_err(StepError::harness_error)?;
        self.notes.send("idle");
        let snapshot = snapshot.map_err(|pending| not_idle_error(&pending))?;
        self.last_snapshot = Some(snapshot.clone());
        Ok(snapshot)
    }

    /// Waits until the system is idle, takes a snapshot and returns the system.
    pub(crate) async fn wait_until_idle(&mut self) -> Result<&mut Rehearsal, StepError> {
        self.snapshot().await?;
        self.running().await
    }

    /// Returns how long a step may wait for an event. This is shorter than the step timeout, so
    /// that the step can report which event was missing before the runner cancels it.
    pub(super) fn wait_timeout(&self) -> Duration {
        let limits = &self.manifest().limits;
        limits.idle.min(limits.step.mul_f64(0.75))
    }

    /// Picks `count` distinct numbers from 1 to `max`, using the scenario's seed.
    pub(super) fn choose(&self, count: u64, max: u64) -> Result<BTreeSet<u32>, StepError> {
        let (Ok(count), Ok(max)) = (usize::try_from(count), u32::try_from(max)) else {
            return Err(StepError::invalid(format!("{max} is too large")));
        };
        if count == 0 || count > max as usize {
            return Err(StepError::invalid(format!(
                "cannot choose {count} out of {max} at random; use a count from 1 to {max}"
            )));
        }
        let mut random = StdRng::seed_from_u64(self.info.seed);
        let mut chosen = BTreeSet::new();
        while chosen.len() < count {
            chosen.insert(random.random_range(1..=max));
        }
        Ok(chosen)
    }

    pub(super) fn record_responses(&mut self, responses: Vec<ClientResponse>) {
        self.client_responses = responses;
    }

    /// Returns the responses to the last client step. Concurrent submissions produce several.
    pub(super) fn client_responses(&self) -> Result<&[ClientResponse], StepError> {
        if self.client_responses.is_empty() {
            return Err(StepError::invalid(
                "the client has not sent a request before this step",
            ));
        }
        Ok(&self.client_responses)
    }

    /// Returns the sequence numbers of the matching history entries.
    pub(super) fn find_entries(&self, predicate: impl Fn(&Event) -> bool) -> Vec<u64> {
        let Some(rehearsal) = &self.rehearsal else {
            return Vec::new();
        };
        rehearsal.history().read(|entries| {
            let predicate = entries.iter().filter(|entry| predicate(&entry.event));
            predicate.map(|entry| entry.seq).collect()
        })
    }

    /// Returns the sequence numbers of the history entries for the stage `target`. If `subject` is
    /// given, returns only the entries for that message.
    pub(super) fn stage_hits(&self, target: &StageName, subject: Option<&MessageName>) -> Vec<u64> {
        self.find_entries(|event| {
            matches!(event, Event::Stage { stage, message, .. }
                if stage == target && (subject.is_none() || message.as_ref() == subject))
        })
    }

    pub(super) fn report_progress(&self, text: &str) {
        self.notes.send(text);
    }

    pub(super) fn record_command(&mut self, result: OperatorOutput) {
        self.last_command = Some(result);
    }

    pub(super) fn last_command(&self) -> Result<&OperatorOutput, StepError> {
        self.last_command
            .as_ref()
            .ok_or_else(|| StepError::invalid("no operator command has run before this step"))
    }

    /// Takes a final snapshot, so that activity after the last step is also checked.
    async fn final_snapshot(&mut self, rehearsal: &mut Rehearsal) -> Option<Evidence> {
        self.notes.send("waiting until the system is idle");
        match rehearsal.snapshot().await {
            Ok(Ok(snapshot)) => {
                self.last_snapshot = Some(snapshot);
                None
            }
            Ok(Err(pending)) => Some(Evidence::from(not_idle_error(&pending))),
            Err(error) => Some(Evidence::from(StepError::harness_error(error))),
        }
    }

    /// Builds the result for a system that failed to start, using its partial history.
    fn startup_failure(&self, outcome: &ScenarioOutcome) -> CloseResult {
        let path = self.directory.join("history.jsonl");
        let Ok((entries, _)) = history::read_partial(&path) else {
            return CloseResult::empty();
        };
        let record = Record::new(check::Evidence {
            manifest: self.manifest(),
            entries: &entries,
        });
        // Ignore write errors, because `outcome` already explains why the system failed to start.
        let compressed = record.to_gzip();
        let _ = compressed
            .and_then(|compressed| std::fs::write(self.directory.join(TIMELINE_FILE), compressed));
        CloseResult::empty()
            .with_excerpt(excerpt_lines(&entries, outcome, &[]))
            .with_history(path)
    }

    /// Checks the history of a rehearsal that has ended, and writes its timeline. Returns the
    /// excuses, totals, evidence and warnings for the report.
    fn close_result(
        &self,
        rehearsal: &Rehearsal,
        outcome: &ScenarioOutcome,
        excuses: LooseEnds,
        cutoff: &Cutoff,
    ) -> CloseResult {
        let result = rehearsal.check();
        let mut close_result = CloseResult::empty().with_history(rehearsal.history().path());
        close_result.excuses = self.misspelled_patterns(rehearsal);
        close_result
            .excuses
            .extend(excuse::to_evidence(excuses, &result));
        for (name, values) in self
            .last_snapshot
            .iter()
            .flat_map(|snapshot| &snapshot.totals)
        {
            let definition = self.manifest().totals.get(name);
            let always = definition.and_then(|definition| definition.always);
            for (label, value) in values {
                // Omit a total that equals its `always` value, because it adds nothing to the
                // report.
                if always == Some(*value) {
                    continue;
                }
                let name = if label.is_empty() {
                    name.clone()
                } else {
                    format!("{name} ({label})")
                };
                close_result = close_result.with_total(name, value);
            }
        }
        for evidence in collect_evidence(&result, outcome) {
            close_result = close_result.with_evidence(evidence);
        }
        if !close_result.evidence.is_empty() || outcome.verdict != Exit::Passed {
            for message in rehearsal.observer().unreached_stages() {
                close_result =
                    close_result.with_evidence(Evidence::new(Exit::Inconclusive, message));
            }
        }
        let excerpt = rehearsal
            .history()
            .read(|entries| excerpt_lines(entries, outcome, &close_result.evidence));
        let passed = outcome.verdict == Exit::Passed
            && close_result.evidence.is_empty()
            && close_result.excuses.is_empty();
        self.environment.record_reached_stages(rehearsal.history());
        let all_evidence = outcome.evidence.iter().chain(&close_result.evidence);
        let all_evidence: Vec<&Evidence> = all_evidence.collect();
        let cited = all_evidence.iter().flat_map(|one| &one.entries);
        let cited: Vec<u64> = cited.copied().collect();
        if !passed {
            let step = outcome
                .cause()
                .and_then(|cause| self.step_messages.get(cause.step?));
            let named = step.map_or(&[][..], Vec::as_slice);
            close_result.context =
                cause::describe(rehearsal, cutoff, &result, &all_evidence, named);
        }
        if let Err(error) = rehearsal.write_timeline(!passed, &cited) {
            let message = format!("cannot write the timeline for the report: {error}");
            close_result = close_result.with_evidence(Evidence::new(Exit::HarnessError, message));
        }
        let files = rehearsal.file_access();
        let refusals = files.describe_refusals_if(|write| !write.is_from_startup);
        let has_failed = outcome.verdict != Exit::Passed || !close_result.evidence.is_empty();
        let mut warnings = [rehearsal.network_warnings(), files.warnings()].concat();
        if has_failed && !refusals.is_empty() {
            warnings.retain(|warning| !refusals.contains(warning));
            close_result = close_result.with_invalid_reason(Some(refusals.join("\n")));
        }
        close_result
            .with_warnings(collect_warnings(&result, warnings))
            .with_excerpt(excerpt)
            .ambiguous(!result.ambiguities.is_empty() || result.has_refusal())
    }
}

/// Returns the step error for a system that did not become idle.
///
/// The result is inconclusive if the scenario kept the system busy, for example by holding a call.
/// It is a harness error if the time limit was too short or the manifest seems to be wrong. It is a
/// failure if the system is stuck.
pub(super) fn not_idle_error(pending: &IdleError) -> StepError {
    match pending {
        IdleError::NotIdle(not_idle) => match not_idle.blame() {
            Blame::Scenario => StepError::inconclusive(pending.to_string()),
            Blame::Harness => StepError::harness_error(std::io::Error::other(pending.to_string())),
            Blame::System if not_idle.has_undeleted_finished_message() => {
                StepError::failed(pending.to_string())
            }
            Blame::System => StepError::timed_out(pending.to_string()),
        },
        IdleError::Stopped(_) => StepError::failed(pending.to_string()),
        // The checker decides who is to blame for the exits, and shows the process's output.
        IdleError::CrashLoop(_) => StepError::inconclusive(pending.to_string()),
    }
}

impl AsRef<Manifest> for ScenarioWorld {
    fn as_ref(&self) -> &Manifest {
        self.manifest()
    }
}

impl World for ScenarioWorld {
    type Shared = Arc<Environment>;

    async fn open(
        context: &Context<Self::Shared>,
        scenario: &ScenarioInfo,
    ) -> Result<Self, StepError> {
        let info = RehearsalInfo {
            run: context.run.id.to_string(),
            scenario: scenario.name.clone(),
            location: scenario.location(),
            seed: scenario.seed,
            real_time: context.run.real_time,
        };
        let mut plan = Plan::default();
        plan.keep_payloads();
        Ok(Self {
            environment: Arc::clone(&context.shared),
            info,
            directory: context.directory.clone(),
            notes: context.notes.clone(),
            plan,
            rehearsal: None,
            last_snapshot: None,
            last_command: None,
            client_responses: Vec::new(),
            counted: BTreeSet::new(),
            refused_dependencies: BTreeSet::new(),
            has_custom_code: false,
            custom_state: None,
            step_kinds: Vec::new(),
            step_messages: Vec::new(),
            asserted_exits: AssertedExits::default(),
            stopped: BTreeSet::new(),
            has_missed_deadline: false,
            max_receives: None,
            explorer: Explorer::new(context),
        })
    }

    fn preview_step(&mut self, expression: &str, arguments: &Arguments, step: &StepText) {
        let table = step.table.as_ref();
        self.step_kinds.push(step.kind);
        self.step_messages
            .push(arguments.messages().cloned().collect());
        let manifest = self.environment.manifest();
        if asserts_stop(manifest, expression, arguments) {
            self.plan.expect_stop();
        }
        if let Some(exit) = self.asserted_exits.read(manifest, expression, arguments) {
            self.plan.expect_exit(exit);
        }
        // An invalid pattern was reported before the run, or is reported by its own step.
        let _ = self.watch_calls(expression, arguments, table);
        let counted = counted_dependencies(self.manifest(), expression, arguments, table);
        self.counted.extend(counted);
        if needs_clock(self.manifest(), expression, arguments, table) && !self.info.real_time {
            self.plan.enable_clock();
        }
        if STOPS_SERVER.contains(&expression) {
            self.plan.dedicated(arguments.get(0));
        }
    }

    async fn run_final_checks(&mut self, outcome: &ScenarioOutcome) -> Vec<Evidence> {
        if outcome.verdict != Exit::Passed {
            return Vec::new();
        }
        let Some(mut rehearsal) = self.rehearsal.take() else {
            return Vec::new();
        };
        let mut problem = self.final_snapshot(&mut rehearsal).await;
        let history = rehearsal.history();
        if self.has_custom_code && history.read(|entries| check::submitted(entries).is_empty()) {
            let reason = "no message was submitted, so nothing was tested";
            problem.get_or_insert(Evidence::new(Exit::Inconclusive, reason));
        }
        if problem.is_none() && !rehearsal.manifest().limits.observe.is_zero() {
            rehearsal.history().append(Event::Observing);
            self.notes.send("observing for late activity");
        }
        self.rehearsal = Some(rehearsal);
        problem.into_iter().collect()
    }

    fn observation_period(&self, outcome: &ScenarioOutcome) -> Duration {
        match &self.rehearsal {
            Some(rehearsal) if outcome.verdict == Exit::Passed => {
                rehearsal.manifest().limits.observe
            }
            _ => Duration::ZERO,
        }
    }

    async fn close(&mut self, outcome: &ScenarioOutcome) -> CloseResult {
        self.explorer.finish().await;
        let Some(mut rehearsal) = self.rehearsal.take() else {
            if self.explorer.has_run() {
                return CloseResult::empty();
            }
            // The system never started, so a pass would be meaningless.
            let reason = "no step started the system, so nothing was tested";
            return if outcome.verdict == Exit::Passed {
                CloseResult::empty().with_evidence(Evidence::new(Exit::Inconclusive, reason))
            } else {
                self.startup_failure(outcome)
            };
        };
        let step_evidence = outcome.evidence.iter();
        let reasons = step_evidence
            .map(|evidence| evidence.message.clone())
            .collect();
        let harness_error = rehearsal.history().write_error();
        let excuses = self.excuses(&rehearsal, outcome);
        let concluded = match &harness_error {
            Some(_) => Exit::HarnessError,
            None if excuses != LooseEnds::default() => Exit::Inconclusive,
            None => outcome.verdict,
        };
        rehearsal.conclude(conclusion(concluded), reasons);
        let cutoff = Cutoff::now(&rehearsal);
        self.notes.send("shutting down");
        rehearsal.end().await;
        let harness_error = harness_error.or_else(|| rehearsal.history().write_error());
        let invalid_reason = harness_error.map(|error| {
            format!("cannot check the scenario because its history is incomplete: {error}")
        });
        self.close_result(&rehearsal, outcome, excuses, &cutoff)
            .with_invalid_reason(invalid_reason)
    }
}
