//! The state of one scenario. It collects a plan until a step needs the system, and then runs it.

use std::any::Any;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use rehearsal_checker::history;
use rehearsal_checker::history::Event;
use rehearsal_checker::judge;
use rehearsal_checker::timeline::Record;
use rehearsal_core::excerpt::RECORD;
use rehearsal_core::ids::{DependencyName, MessageName, RoleName, StageName};
use rehearsal_engine::fault::{Effect, Fault};
use rehearsal_engine::rehearsal::{
    Blame, ClientAnswer, Environment, ExpectedDeath, OperatorAnswer, Plan, Rehearsal, Snapshot,
    Title, Unrest,
};
use rehearsal_gherkin::{
    Arguments, Closing, Context, Evidence, Exit, Notes, ScenarioInfo, ScenarioOutcome, StepError,
    Table, World,
};
use rehearsal_manifest::Manifest;
use rehearsal_process::flush_log;

use super::calls::counted_at;
use super::figure::Figure;
use super::findings::{conclusion, convicting, evidence_of, warnings_of};
use super::outage::STOPS_SERVER;

/// The state that the steps of one scenario share.
pub struct ScenarioWorld {
    environment: Arc<Environment>,
    title: Title,
    directory: PathBuf,
    notes: Notes,
    plan: Plan,
    rehearsal: Option<Rehearsal>,
    last_snapshot: Option<Snapshot>,
    last_answer: Option<OperatorAnswer>,
    client_answers: Vec<ClientAnswer>,
    /// Dependencies for which a step counts attempted calls.
    counted: BTreeSet<DependencyName>,
    /// Dependencies that refused connections. No proxy saw those attempts.
    refused: BTreeSet<DependencyName>,
    /// Whether custom Rust code ran, in which case the scenario was not fully checked in advance.
    custom: bool,
    /// The user's `cucumber::World`, kept between custom steps.
    custom_state: Option<Box<dyn Any>>,
}

impl ScenarioWorld {
    pub(crate) fn manifest(&self) -> &Arc<Manifest> {
        self.environment.manifest()
    }

    /// Returns the plan, or an error about `what` if the system has already started.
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

    /// Returns the declared messages.
    pub(crate) fn declared(&self) -> Vec<MessageName> {
        self.plan
            .messages()
            .map(|message| message.name.clone())
            .collect()
    }

    /// Registers a message that is put directly on a queue.
    pub(super) fn introduce(&mut self, message: &MessageName) -> Result<(), StepError> {
        if self.declared().contains(message) {
            return Err(StepError::invalid(format!(
                "{message} is already declared as a client message; use another name for this \
                 queue message"
            )));
        }
        self.plan.introduce(message);
        Ok(())
    }

    pub(crate) fn check_declared<'m>(
        &self,
        messages: impl IntoIterator<Item = &'m MessageName>,
    ) -> Result<(), StepError> {
        for message in messages {
            self.plan
                .knows(message)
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

    /// Checks that every attempt to call these dependencies was recorded. Steps that run from Rust
    /// code are not known in advance, so an earlier outage may have refused connections.
    pub(super) fn check_attempts_seen(&self, counted: &[DependencyName]) -> Result<(), StepError> {
        let Some(name) = counted.iter().find(|name| self.refused.contains(*name)) else {
            return Ok(());
        };
        let message =
            format!("cannot count calls to `{name}`: refused connections are not recorded");
        Err(StepError::invalid(message).with_help("reset the connections instead of refusing them"))
    }

    /// Records that custom Rust code runs in this scenario.
    pub(crate) fn mark_custom(&mut self) {
        self.custom = true;
    }

    /// Returns the state of the custom steps.
    pub(crate) fn custom_state(&mut self) -> &mut Option<Box<dyn Any>> {
        &mut self.custom_state
    }

    /// Checks that the messages were submitted. Otherwise, an assertion that something never
    /// happened to them would pass trivially.
    pub(super) async fn check_known(&mut self, messages: &[MessageName]) -> Result<(), StepError> {
        self.check_declared(messages)?;
        let history = std::sync::Arc::clone(self.running().await?.history());
        let stranger = history.read(|entries| {
            let known = judge::submitted(entries);
            messages
                .iter()
                .find(|message| !known.contains(*message))
                .cloned()
        });
        match stranger {
            None => Ok(()),
            Some(message) => Err(StepError::unproven(format!(
                "{message} was not submitted before this step, so there is nothing to check"
            ))),
        }
    }

    /// Checks that a per-message count is meaningful. If zero is accepted, the messages must have
    /// been submitted.
    pub(super) async fn check_countable(
        &mut self,
        messages: &[MessageName],
        expected: Figure,
    ) -> Result<(), StepError> {
        if expected.includes(0) {
            return self.check_known(messages).await;
        }
        self.check_declared(messages)
    }

    /// Checks that a queue has a proxy. Without one, every queue count would be zero.
    pub(super) fn check_queues_are_seen(&self) -> Result<(), StepError> {
        if self.manifest().queues().next().is_some() {
            return Ok(());
        }
        Err(StepError::unproven(
            "cannot observe queue operations: the manifest defines no proxied queue",
        ))
    }

    /// Arms a fault, before or while the system runs.
    pub(crate) fn arm(&mut self, fault: Fault) -> Result<(), StepError> {
        self.check_declared(fault.scope.whose.named())?;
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
    pub(super) fn expect_death(&mut self, death: ExpectedDeath) {
        match &mut self.rehearsal {
            Some(rehearsal) => rehearsal.expect_death(death),
            None => self.plan.expect_death(death),
        }
    }

    /// Arms an outage, before or while the system runs.
    pub(crate) async fn strike(&mut self, mut outage: Fault) -> Result<(), StepError> {
        let Some(name) = outage.outage().map(|calls| calls.dependency.clone()) else {
            return self.arm(outage);
        };
        // The proxy cannot count connections that the kernel refuses, so reset them instead.
        if outage.effect == Effect::Refuse && self.counted.contains(&name) {
            outage.effect = Effect::Reset;
        }
        if outage.effect == Effect::Refuse {
            self.refused.insert(name.clone());
        }
        self.check_declared(outage.scope.whose.named())?;
        let Some(rehearsal) = &mut self.rehearsal else {
            return self.arm(outage);
        };
        if outage.effect.is_real() && !rehearsal.owns(&name) {
            return Err(StepError::invalid(format!(
                "cannot stop the server of the {name}: other scenarios share it"
            ))
            .with_help(format!(
                "start the scenario with `Given the {name} has a dedicated server`"
            )));
        }
        rehearsal.strike(outage).await;
        Ok(())
    }

    /// Returns the running system, starting it on first use.
    pub(crate) async fn running(&mut self) -> Result<&mut Rehearsal, StepError> {
        if self.rehearsal.is_none() {
            self.notes.say("starting the system");
            let started = Rehearsal::start(
                &self.environment,
                &self.plan,
                &self.title,
                self.directory.clone(),
            );
            let rehearsal = started.await.map_err(StepError::broken)?;
            for warning in rehearsal.warnings() {
                self.notes.say(format!("warning: {warning}"));
            }
            self.rehearsal = Some(rehearsal);
            self.notes.say("running");
        }
        let rehearsal = self
            .rehearsal
            .as_mut()
            .expect("the system was started above");
        if let Some(stop) = rehearsal.unexpected_stop() {
            return Err(StepError::failed(stop));
        }
        Ok(rehearsal)
    }

    /// Waits until the system is idle and returns its totals.
    pub(crate) async fn snapshot(&mut self) -> Result<Snapshot, StepError> {
        self.notes.say("waiting until the system is idle");
        let snapshot = self
            .running()
            .await?
            .snapshot()
            .await
            .map_err(StepError::broken)?;
        self.notes.say("idle");
        let snapshot = snapshot.map_err(|unrest| restless(&unrest))?;
        self.last_snapshot = Some(snapshot.clone());
        Ok(snapshot)
    }

    /// Waits until the system is idle, takes a snapshot and returns the system.
    pub(crate) async fn at_rest(&mut self) -> Result<&mut Rehearsal, StepError> {
        self.snapshot().await?;
        self.running().await
    }

    /// Returns the timeout for waiting on an event. It is shorter than the step timeout, so that
    /// the error can name the missing event.
    pub(super) fn patience(&self) -> Duration {
        let limits = &self.manifest().limits;
        limits.quiet.min(limits.step.mul_f64(0.75))
    }

    /// Picks `count` distinct numbers from 1 to `among`, using the scenario's seed.
    pub(super) fn choose(&self, count: u64, among: u64) -> Result<BTreeSet<u32>, StepError> {
        let (Ok(count), Ok(among)) = (usize::try_from(count), u32::try_from(among)) else {
            return Err(StepError::invalid(format!("{among} is too large")));
        };
        if count == 0 || count > among as usize {
            return Err(StepError::invalid(format!(
                "cannot choose {count} of {among}; use a number from 1 to {among}"
            )));
        }
        let mut random = StdRng::seed_from_u64(self.title.seed);
        let mut chosen = BTreeSet::new();
        while chosen.len() < count {
            chosen.insert(random.random_range(1..=among));
        }
        Ok(chosen)
    }

    pub(super) fn keep_answers(&mut self, answers: Vec<ClientAnswer>) {
        self.client_answers = answers;
    }

    /// Returns the responses to the last client step. Concurrent submissions produce several.
    pub(super) fn client_answers(&self) -> Result<&[ClientAnswer], StepError> {
        if self.client_answers.is_empty() {
            return Err(StepError::invalid(
                "the client has not sent a request before this step",
            ));
        }
        Ok(&self.client_answers)
    }

    /// Returns the sequence numbers of the matching history entries.
    pub(super) fn cite(&self, wanted: impl Fn(&Event) -> bool) -> Vec<u64> {
        let Some(rehearsal) = &self.rehearsal else {
            return Vec::new();
        };
        rehearsal.history().read(|entries| {
            let wanted = entries.iter().filter(|entry| wanted(&entry.event));
            wanted.map(|entry| entry.seq).collect()
        })
    }

    /// Returns the sequence numbers of the hits of a stage, optionally for one message only.
    pub(super) fn passages(&self, wanted: &StageName, with: Option<&MessageName>) -> Vec<u64> {
        self.cite(|event| {
            matches!(event, Event::Stage { stage, message, .. }
                if stage == wanted && (with.is_none() || message.as_ref() == with))
        })
    }

    pub(super) fn say(&self, text: &str) {
        self.notes.say(text);
    }

    pub(super) fn keep_answer(&mut self, answer: OperatorAnswer) {
        self.last_answer = Some(answer);
    }

    pub(super) fn answer(&self) -> Result<&OperatorAnswer, StepError> {
        self.last_answer
            .as_ref()
            .ok_or_else(|| StepError::invalid("no operator command has run before this step"))
    }

    /// Takes a final snapshot, so that activity after the last step is also checked.
    async fn count_once_more(&mut self, rehearsal: &mut Rehearsal) -> Option<Evidence> {
        self.notes.say("waiting until the system is idle");
        match rehearsal.snapshot().await {
            Ok(Ok(snapshot)) => {
                self.last_snapshot = Some(snapshot);
                None
            }
            Ok(Err(unrest)) => Some(Evidence::from(restless(&unrest))),
            Err(error) => Some(Evidence::from(StepError::broken(error))),
        }
    }

    /// Writes the timeline data for the HTML report next to the history.
    fn keep_record(
        &self,
        rehearsal: &Rehearsal,
        passed: bool,
        cited: &[u64],
    ) -> std::io::Result<()> {
        let mut record = rehearsal.with_ledger(|evidence, ledger| {
            if passed {
                Record::without_calls(evidence, ledger)
            } else {
                Record::with_calls(evidence, ledger, cited)
            }
        });
        if !passed {
            let processes = self.directory.join("processes");
            let logs = std::fs::read_dir(&processes)
                .into_iter()
                .flatten()
                .flatten();
            logs.for_each(|log| flush_log(&log.path()));
            record = record.with_output(&processes);
        }
        std::fs::write(self.directory.join(RECORD), record.compressed()?)
    }

    /// Builds the result for a system that failed to start, using its partial history.
    fn unstarted(&self, outcome: &ScenarioOutcome) -> Closing {
        let path = self.directory.join("history.jsonl");
        let Ok((entries, _)) = history::read_as_far(&path) else {
            return Closing::quiet();
        };
        let record = Record::of(judge::Evidence {
            manifest: self.manifest(),
            entries: &entries,
        });
        // The outcome already has the reason, so failing to write the timeline is harmless.
        let packed = record.compressed();
        let _ = packed.and_then(|packed| std::fs::write(self.directory.join(RECORD), packed));
        Closing::quiet()
            .with_excerpt(convicting(&entries, outcome, &[]))
            .with_history(path)
    }

    fn closing(&self, rehearsal: &Rehearsal, outcome: &ScenarioOutcome) -> Closing {
        let judgement = rehearsal.judgement();
        let mut closing = Closing::quiet().with_history(rehearsal.history().path());
        for (name, figure) in self
            .last_snapshot
            .iter()
            .flat_map(|snapshot| &snapshot.totals)
        {
            let fixed = self.manifest().totals.get(name);
            let always = fixed.and_then(|fixed| fixed.always);
            for (label, value) in figure {
                // Omit totals that have their usual `always` value.
                if always == Some(*value) {
                    continue;
                }
                let name = if label.is_empty() {
                    name.clone()
                } else {
                    format!("{name} ({label})")
                };
                closing = closing.with_figure(name, value);
            }
        }
        for evidence in evidence_of(&judgement, outcome) {
            closing = closing.with_evidence(evidence);
        }
        if !closing.evidence.is_empty() || outcome.verdict != Exit::Passed {
            for told in rehearsal.unpassed() {
                closing = closing.with_evidence(Evidence::new(Exit::Unproven, told));
            }
        }
        let excerpt = rehearsal
            .history()
            .read(|entries| convicting(entries, outcome, &closing.evidence));
        let passed = outcome.verdict == Exit::Passed && closing.evidence.is_empty();
        self.environment.note_passed(rehearsal.history());
        let found = outcome.evidence.iter().chain(&closing.evidence);
        let cited: Vec<u64> = found.flat_map(|one| &one.entries).copied().collect();
        if let Err(error) = self.keep_record(rehearsal, passed, &cited) {
            let told = format!("cannot write the timeline for the report: {error}");
            closing = closing.with_evidence(Evidence::new(Exit::Broken, told));
        }
        closing
            .with_warnings(warnings_of(&judgement))
            .with_excerpt(excerpt)
            .doubted(!judgement.doubts.is_empty())
    }
}

/// Converts a failure to become idle into a step error.
///
/// The result is inconclusive if the scenario caused it, for example by holding a call. It is a
/// harness error if the system was still making progress, and a failure if the system is stuck.
fn restless(unrest: &Unrest) -> StepError {
    match unrest {
        Unrest::NotQuiet(not_quiet) => match not_quiet.blame() {
            Blame::Scenario => StepError::unproven(unrest.to_string()),
            Blame::Harness => StepError::broken(std::io::Error::other(unrest.to_string())),
            Blame::System if not_quiet.is_more_than_late() => StepError::failed(unrest.to_string()),
            Blame::System => StepError::late(unrest.to_string()),
        },
        Unrest::Stopped(_) => StepError::failed(unrest.to_string()),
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
        let title = Title {
            run: context.run.id.to_string(),
            scenario: scenario.name.clone(),
            place: scenario.selector(),
            seed: scenario.seed,
            real_time: context.run.real_time,
        };
        Ok(Self {
            environment: Arc::clone(&context.shared),
            title,
            directory: context.directory.clone(),
            notes: context.notes.clone(),
            plan: Plan::default(),
            rehearsal: None,
            last_snapshot: None,
            last_answer: None,
            client_answers: Vec::new(),
            counted: BTreeSet::new(),
            refused: BTreeSet::new(),
            custom: false,
            custom_state: None,
        })
    }

    fn foresee(&mut self, phrase: &str, arguments: &Arguments, table: Option<&Table>) {
        let counted = counted_at(self.manifest(), phrase, arguments, table);
        self.counted.extend(counted);
        if STOPS_SERVER.contains(&phrase) {
            self.plan.own(arguments.get(0));
        }
    }

    async fn settle(&mut self, outcome: &ScenarioOutcome) -> Vec<Evidence> {
        if outcome.verdict != Exit::Passed {
            return Vec::new();
        }
        let Some(mut rehearsal) = self.rehearsal.take() else {
            return Vec::new();
        };
        let mut unsettled = self.count_once_more(&mut rehearsal).await;
        let history = rehearsal.history();
        if self.custom && history.read(|entries| judge::submitted(entries).is_empty()) {
            let nothing = "no message was submitted, so nothing was tested";
            unsettled.get_or_insert(Evidence::new(Exit::Unproven, nothing));
        }
        if unsettled.is_none() && !rehearsal.manifest().limits.linger.is_zero() {
            rehearsal.history().append(Event::Lingers);
            self.notes.say("observing for late activity");
        }
        self.rehearsal = Some(rehearsal);
        unsettled.into_iter().collect()
    }

    fn lingers(&self, outcome: &ScenarioOutcome) -> Duration {
        match &self.rehearsal {
            Some(rehearsal) if outcome.verdict == Exit::Passed => {
                rehearsal.manifest().limits.linger
            }
            _ => Duration::ZERO,
        }
    }

    async fn close(&mut self, outcome: &ScenarioOutcome) -> Closing {
        let Some(mut rehearsal) = self.rehearsal.take() else {
            // The system never started, so a pass would be meaningless.
            let nothing = "no step started the system, so nothing was tested";
            return if outcome.verdict == Exit::Passed {
                Closing::quiet().with_evidence(Evidence::new(Exit::Unproven, nothing))
            } else {
                self.unstarted(outcome)
            };
        };
        let found = outcome.evidence.iter();
        let reasons = found.map(|evidence| evidence.message.clone()).collect();
        let trouble = rehearsal.history().trouble();
        let concluded = match &trouble {
            Some(_) => Exit::Broken,
            None => outcome.verdict,
        };
        rehearsal.conclude(conclusion(concluded), reasons);
        self.notes.say("shutting down");
        rehearsal.end().await;
        let trouble = trouble.or_else(|| rehearsal.history().trouble());
        let void = trouble.map(|why| {
            format!("cannot check the scenario because its history is incomplete: {why}")
        });
        self.closing(&rehearsal, outcome).voided(void)
    }
}
