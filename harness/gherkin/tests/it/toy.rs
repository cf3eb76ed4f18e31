//! A toy project for testing the runner. Its steps can produce every scenario outcome.
#![allow(
    dead_code,
    unreachable_pub,
    reason = "the tests of `rehearsal` use only part of this module"
)]

use std::sync::{Arc, Mutex};
use std::time::Duration;

use nix::sys::signal::Signal;
use rehearsal_core::ids::{MessageName, RoleName, StageName};
use rehearsal_gherkin::{
    CloseResult, Context, Evidence, Limits, Notes, Parameters, Project, Row, RunInfo, ScenarioInfo,
    ScenarioIssue, ScenarioOutcome, Step, StepDefinition, StepError, StepLibrary, Table, World,
};
use rehearsal_run::{Exit, Interrupt};

/// A log of events such as opening and closing a scenario. All scenarios in a run share one log.
#[derive(Default)]
pub struct EventLog {
    pub lines: Mutex<Vec<String>>,
}

impl EventLog {
    pub fn write(&self, line: String) {
        self.lines.lock().unwrap().push(line);
    }

    pub fn read(&self) -> Vec<String> {
        self.lines.lock().unwrap().clone()
    }
}

pub struct Toy {
    name: String,
    log: Arc<EventLog>,
    notes: Notes,
    handled: u64,
    close_evidence: Option<Evidence>,
    close_delay: Option<Duration>,
}

impl World for Toy {
    type Shared = Arc<EventLog>;

    async fn open(
        context: &Context<Arc<EventLog>>,
        scenario: &ScenarioInfo,
    ) -> Result<Self, StepError> {
        if scenario.tags.iter().any(|tag| tag == "unopenable") {
            return Err(StepError::harness_error("port 8081 is in use"));
        }
        let name = scenario.name.clone();
        context.shared.write(format!("open {name}"));
        Ok(Self {
            name,
            log: Arc::clone(&context.shared),
            notes: context.notes.clone(),
            handled: 0,
            close_evidence: None,
            close_delay: None,
        })
    }

    async fn close(&mut self, outcome: &ScenarioOutcome) -> CloseResult {
        if let Some(delay) = self.close_delay {
            tokio::time::sleep(delay).await;
        }
        self.log
            .write(format!("close {} {}", self.name, outcome.verdict));
        let mut result = CloseResult::empty()
            .with_total("handled", self.handled)
            .with_total("left", 0)
            .with_history("reports/run/toy/history.jsonl");
        result.evidence.extend(self.close_evidence.take());
        result
    }
}

pub struct ToyProject {
    pub log: Arc<EventLog>,
    pub limits: Limits,
    pub fail_prepare: bool,
}

impl Default for ToyProject {
    fn default() -> Self {
        Self {
            log: Arc::default(),
            fail_prepare: false,
            limits: Limits {
                step: Duration::from_millis(300),
                scenario: Duration::from_secs(5),
                close: Duration::from_secs(5),
                grace: Duration::from_millis(300),
            },
        }
    }
}

impl Project for ToyProject {
    type World = Toy;

    fn step_library(&self) -> StepLibrary<Toy> {
        let names = Parameters::new()
            .with("stage", ["attempt-recorded", "processing", "request sent"])
            .with("setting", ["attempt limit", "concurrency"])
            .with("process", ["api", "worker"]);
        StepLibrary::new(names)
            .with(steps())
            .with(outcome_steps())
            .with_check(|_, steps| {
                let duplicates = steps.iter().enumerate().skip(1).filter(|(position, step)| {
                    step.0.starts_with("the {setting}") && steps[..*position].contains(step)
                });
                let to_error = |(step, _)| ScenarioIssue {
                    step: Some(step),
                    row: None,
                    line: None,
                    message: "the setting is set twice".to_owned(),
                    help: Some("remove one of the steps".to_owned()),
                };
                duplicates.map(to_error).collect()
            })
    }

    fn limits(&self) -> Limits {
        self.limits
    }

    async fn prepare(
        &self,
        _run: &Arc<RunInfo>,
        notes: &Notes,
        _interrupt: &Interrupt,
    ) -> Result<Arc<EventLog>, StepError> {
        notes.send("preparing the toy");
        if self.fail_prepare {
            return Err(StepError::harness_error("no database found"));
        }
        self.log.write("prepare".to_owned());
        Ok(Arc::clone(&self.log))
    }

    async fn finish(&self, shared: Arc<Arc<EventLog>>) -> Result<(), StepError> {
        shared.write("finish".to_owned());
        Ok(())
    }
}

fn steps() -> Vec<Step<Toy>> {
    vec![
        StepDefinition::given("the {setting} is {int}")
            .doc("Sets a value for this scenario.")
            .example("Given the attempt limit is 3")
            .group("settings")
            .run(
                async |_: &mut Toy, setting: String, value: i64| match value {
                    0 => Err(StepError::invalid(format!("the {setting} cannot be 0"))
                        .with_help("use a value of 1 or more")),
                    _ => Ok(()),
                },
            ),
        StepDefinition::when("{messages} is/are handled")
            .doc("Handles messages.")
            .example("When M1 to M5 are handled")
            .group("messages")
            .run(async |toy: &mut Toy, messages: Vec<MessageName>| {
                toy.notes.send("handling");
                toy.handled += messages.len() as u64;
                Ok(())
            }),
        StepDefinition::when("the {process} is killed with {signal} at {stage} of {message}")
            .doc("Kills a process at a stage.")
            .example("When the worker is killed with SIGKILL at processing of M3")
            .group("faults")
            .run(async |_: &mut Toy, _: RoleName, _: Signal, _: StageName, _: MessageName| Ok(())),
        StepDefinition::when("nothing happens for {duration}")
            .doc("Waits.")
            .example("When nothing happens for 2s")
            .group("time")
            .run(async |_: &mut Toy, time: Duration| {
                tokio::time::sleep(time).await;
                Ok(())
            }),
        StepDefinition::when("the thread is blocked for {duration}")
            .doc("Blocks the thread.")
            .example("When the thread is blocked for 2s")
            .group("time")
            .run(async |_: &mut Toy, time: Duration| {
                std::thread::sleep(time);
                Ok(())
            }),
        StepDefinition::when("closing takes {duration}")
            .doc("Delays closing the world.")
            .example("When closing takes 2s")
            .group("time")
            .run(async |toy: &mut Toy, time: Duration| {
                toy.close_delay = Some(time);
                Ok(())
            }),
    ]
}

fn outcome_steps() -> Vec<Step<Toy>> {
    vec![
        StepDefinition::when("the harness panics")
            .doc("Panics.")
            .example("When the harness panics")
            .group("outcomes")
            .run(async |_: &mut Toy| -> Result<(), StepError> { panic!("a bug in a step") }),
        StepDefinition::when("a task of the harness panics")
            .doc("Panics in a background task.")
            .example("When a task of the harness panics")
            .group("outcomes")
            .run(async |_: &mut Toy| {
                let _ = tokio::task::spawn_local(async { panic!("a bug in a task") }).await;
                Ok(())
            }),
        StepDefinition::when("the environment fails")
            .doc("Fails with a harness error.")
            .example("When the environment fails")
            .group("outcomes")
            .run(async |_: &mut Toy| {
                let error = std::io::Error::other("cannot start `worker`: port 8081 is in use");
                Err(StepError::harness_error(error))
            }),
        StepDefinition::then("the verdict is {word}")
            .doc("Sets the verdict reported on close: failed, inconclusive or error.")
            .example("Then the verdict is inconclusive")
            .group("outcomes")
            .run(async |toy: &mut Toy, verdict_name: String| {
                let verdict = Exit::ALL
                    .into_iter()
                    .find(|exit| exit.to_string() == verdict_name);
                let verdict = verdict.ok_or_else(|| StepError::invalid("unknown verdict"))?;
                toy.close_evidence = Some(Evidence::new(verdict, "the fault was not confirmed"));
                Ok(())
            }),
        StepDefinition::then("the totals are")
            .doc("Compares totals.")
            .example("Then the totals are\n  | handled | 5 |")
            .group("totals")
            .run(async |toy: &mut Toy, table: Option<Table>| {
                let table = table.ok_or_else(|| StepError::invalid("this step needs a table"))?;
                let pairs = table.pairs().unwrap_or_default();
                let actual = |name: &str| match name {
                    "handled" => toy.handled.to_string(),
                    _ => "0".to_owned(),
                };
                let rows: Vec<Row> = pairs
                    .iter()
                    .map(|(name, value)| Row::new(*name, value, actual(name)))
                    .collect();
                if rows.iter().all(Row::is_match) {
                    Ok(())
                } else {
                    Err(StepError::mismatch("the totals differ", rows))
                }
            }),
        StepDefinition::then("it is the {word}")
            .also(rehearsal_gherkin::StepKind::When)
            .doc("Matches the same text as the next step.")
            .example("Then it is the end")
            .group("outcomes")
            .run(async |_: &mut Toy, _: String| Ok(())),
        StepDefinition::then("it is {word} same")
            .doc("Matches the same text as the previous step.")
            .example("Then it is quite same")
            .group("outcomes")
            .run(async |_: &mut Toy, _: String| Ok(())),
    ]
}
