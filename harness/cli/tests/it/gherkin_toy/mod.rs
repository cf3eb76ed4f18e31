//! A toy project for testing the runner. Its steps can produce every scenario outcome.
#![allow(
    dead_code,
    unreachable_pub,
    clippy::unwrap_used,
    reason = "shared by several test targets, each of which uses only part of it"
)]

pub mod command;

use std::fs::OpenOptions;
use std::io::Write as _;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use nix::sys::signal::Signal;
use rehearsal_core::ids::{MessageName, RoleName, StageName};
use rehearsal_gherkin::{
    Closing, Complaint, Context, Evidence, Exit, Interrupt, Limits, Notes, Parameters, Phrase,
    Project, Row, RunInfo, ScenarioInfo, ScenarioOutcome, Step, StepError, Table, Vocabulary,
    World,
};

/// A log of lifecycle events, shared by the worlds of one run and optionally mirrored to a file.
#[derive(Default)]
pub struct Diary {
    pub lines: Mutex<Vec<String>>,
    pub file: Option<PathBuf>,
}

impl Diary {
    pub fn write(&self, line: String) {
        if let Some(file) = &self.file {
            let mut file = OpenOptions::new()
                .create(true)
                .append(true)
                .open(file)
                .unwrap();
            writeln!(file, "{line}").unwrap();
        }
        self.lines.lock().unwrap().push(line);
    }

    pub fn read(&self) -> Vec<String> {
        self.lines.lock().unwrap().clone()
    }
}

pub struct Toy {
    name: String,
    diary: Arc<Diary>,
    notes: Notes,
    handled: u64,
    at_close: Option<Evidence>,
    slow_close: Option<Duration>,
}

impl World for Toy {
    type Shared = Arc<Diary>;

    async fn open(
        context: &Context<Arc<Diary>>,
        scenario: &ScenarioInfo,
    ) -> Result<Self, StepError> {
        if scenario.tags.iter().any(|tag| tag == "unopenable") {
            return Err(StepError::broken("port 8081 is in use"));
        }
        let name = scenario.name.clone();
        context.shared.write(format!("open {name}"));
        Ok(Self {
            name,
            diary: Arc::clone(&context.shared),
            notes: context.notes.clone(),
            handled: 0,
            at_close: None,
            slow_close: None,
        })
    }

    async fn close(&mut self, outcome: &ScenarioOutcome) -> Closing {
        if let Some(pause) = self.slow_close {
            tokio::time::sleep(pause).await;
        }
        self.diary
            .write(format!("close {} {}", self.name, outcome.verdict));
        let mut closing = Closing::quiet()
            .with_figure("handled", self.handled)
            .with_figure("left", 0)
            .with_history("reports/run/toy/history.jsonl");
        closing.evidence.extend(self.at_close.take());
        closing
    }
}

pub struct ToyProject {
    pub diary: Arc<Diary>,
    pub limits: Limits,
    pub ill: bool,
}

impl Default for ToyProject {
    fn default() -> Self {
        Self {
            diary: Arc::default(),
            ill: false,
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

    fn profiles(&self) -> Vec<(String, Vec<(String, Vec<String>)>)> {
        let options = [("tags", "@fast"), ("repeat", "2"), ("quiet", "false")];
        let options = options.map(|(name, value)| (name.to_owned(), vec![value.to_owned()]));
        vec![("fast".to_owned(), options.to_vec())]
    }

    fn vocabulary(&self) -> Vocabulary<Toy> {
        let names = Parameters::new()
            .with("stage", ["attempt-recorded", "processing", "request sent"])
            .with("setting", ["attempt limit", "concurrency"])
            .with("process", ["api", "worker"]);
        Vocabulary::new(names)
            .with(steps())
            .with(ends())
            .checked_by(|_, steps| {
                let twice = steps.iter().enumerate().skip(1).filter(|(position, step)| {
                    step.0.starts_with("the {setting}") && steps[..*position].contains(step)
                });
                let complain = |(step, _)| Complaint {
                    step: Some(step),
                    row: None,
                    line: None,
                    message: "the setting is set twice".to_owned(),
                    help: Some("remove one of the steps".to_owned()),
                };
                twice.map(complain).collect()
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
    ) -> Result<Arc<Diary>, StepError> {
        notes.say("preparing the toy");
        if self.ill {
            return Err(StepError::broken("no database found"));
        }
        self.diary.write("prepare".to_owned());
        Ok(Arc::clone(&self.diary))
    }

    async fn finish(&self, shared: Arc<Arc<Diary>>) -> Result<(), StepError> {
        shared.write("finish".to_owned());
        Ok(())
    }
}

fn steps() -> Vec<Step<Toy>> {
    vec![
        Phrase::given("the {setting} is {int}")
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
        Phrase::when("{messages} is/are handled")
            .doc("Handles messages.")
            .example("When M1 to M5 are handled")
            .group("messages")
            .run(async |toy: &mut Toy, messages: Vec<MessageName>| {
                toy.notes.say("handling");
                toy.handled += messages.len() as u64;
                Ok(())
            }),
        Phrase::when("the {process} is killed with {signal} at {stage} of {message}")
            .doc("Kills a process at a stage.")
            .example("When the worker is killed with SIGKILL at processing of M3")
            .group("faults")
            .run(async |_: &mut Toy, _: RoleName, _: Signal, _: StageName, _: MessageName| Ok(())),
        Phrase::when("nothing happens for {duration}")
            .doc("Waits.")
            .example("When nothing happens for 2s")
            .group("time")
            .run(async |_: &mut Toy, time: Duration| {
                tokio::time::sleep(time).await;
                Ok(())
            }),
        Phrase::when("the thread is blocked for {duration}")
            .doc("Blocks the thread.")
            .example("When the thread is blocked for 2s")
            .group("time")
            .run(async |_: &mut Toy, time: Duration| {
                std::thread::sleep(time);
                Ok(())
            }),
        Phrase::when("closing takes {duration}")
            .doc("Delays closing the world.")
            .example("When closing takes 2s")
            .group("time")
            .run(async |toy: &mut Toy, time: Duration| {
                toy.slow_close = Some(time);
                Ok(())
            }),
    ]
}

fn ends() -> Vec<Step<Toy>> {
    vec![
        Phrase::when("the harness panics")
            .doc("Panics.")
            .example("When the harness panics")
            .group("outcomes")
            .run(async |_: &mut Toy| -> Result<(), StepError> { panic!("a bug in a step") }),
        Phrase::when("a task of the harness panics")
            .doc("Panics in a background task.")
            .example("When a task of the harness panics")
            .group("outcomes")
            .run(async |_: &mut Toy| {
                let _ = tokio::task::spawn_local(async { panic!("a bug in a task") }).await;
                Ok(())
            }),
        Phrase::when("the environment fails")
            .doc("Fails with a harness error.")
            .example("When the environment fails")
            .group("outcomes")
            .run(async |_: &mut Toy| {
                let error = std::io::Error::other("cannot start `worker`: port 8081 is in use");
                Err(StepError::broken(error))
            }),
        Phrase::then("the verdict is {word}")
            .doc("Sets the verdict reported on close: failed, inconclusive or error.")
            .example("Then the verdict is inconclusive")
            .group("outcomes")
            .run(async |toy: &mut Toy, end: String| {
                let verdict = Exit::ALL.into_iter().find(|exit| exit.to_string() == end);
                let verdict = verdict.ok_or_else(|| StepError::invalid("unknown verdict"))?;
                toy.at_close = Some(Evidence::new(verdict, "the fault was not confirmed"));
                Ok(())
            }),
        Phrase::then("the totals are")
            .doc("Compares totals.")
            .example("Then the totals are\n  | handled | 5 |")
            .group("totals")
            .run(async |toy: &mut Toy, table: Option<Table>| {
                let table = table.ok_or_else(|| StepError::invalid("this step needs a table"))?;
                let pairs = table.pairs().unwrap_or_default();
                let seen = |name: &str| match name {
                    "handled" => toy.handled.to_string(),
                    _ => "0".to_owned(),
                };
                let rows: Vec<Row> = pairs
                    .iter()
                    .map(|(name, value)| Row::new(*name, value, seen(name)))
                    .collect();
                if rows.iter().all(Row::agrees) {
                    Ok(())
                } else {
                    Err(StepError::differs("the totals differ", rows))
                }
            }),
        Phrase::then("it is the {word}")
            .also(rehearsal_gherkin::StepKind::When)
            .doc("Matches the same text as the next step.")
            .example("Then it is the end")
            .group("outcomes")
            .run(async |_: &mut Toy, _: String| Ok(())),
        Phrase::then("it is {word} same")
            .doc("Matches the same text as the previous step.")
            .example("Then it is quite same")
            .group("outcomes")
            .run(async |_: &mut Toy, _: String| Ok(())),
    ]
}
