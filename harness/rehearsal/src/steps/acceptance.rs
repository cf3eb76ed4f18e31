//! The steps of the acceptance tests. They name nothing from the manifest, so one feature file fits any worker.
//!
//! Each step looks for what it needs when it runs, and is inconclusive if the manifest lacks that. A check
//! before the run would reject the whole file, including the tests that do apply.

use std::sync::Arc;

use nix::sys::signal::Signal;
use rehearsal_core::call::Side;
use rehearsal_core::ids::{DependencyName, MessageName, RoleName, StageName};
use rehearsal_core::message_filter::MessageFilter;
use rehearsal_engine::fault::{Effect, Point};
use rehearsal_engine::rehearsal::message_placeholders;
use rehearsal_gherkin::{Row, StepDefinition, StepError, StepIssue, StepKind, Table};
use rehearsal_manifest::protocol::CallPattern;
use rehearsal_manifest::protocol::http::is_read_only;
use rehearsal_manifest::{Manifest, Pattern, Stage, StageTrigger, built_in_totals};

use super::call_pattern::parse_pattern;
use super::count::Count;
use super::operator::run_command;
use super::outage::{end_outage, unconditional_outage};
use super::parameters::{Frequency, call_of};
use super::queue::{Place, check_holds};
use super::{Parsed, ScenarioWorld, Step, StepResult, ensure};

// The names in a manifest that these steps look for.
const WORK_STAGE: &str = "processing";
const LIMIT_SETTING: &str = "attempt limit";
const DONE_STATES: [&str; 2] = ["done", "completed"];
const LIST_COMMAND: &str = "list";
const CAUSE_COMMAND: &str = "cause";
const REPLAY_COMMAND: &str = "replay";

const KILL: Effect = Effect::Signal(Signal::SIGKILL);

pub(super) fn faults() -> Vec<Step> {
    vec![
        StepDefinition::given("{message} kills its worker {times}")
            .fault()
            .doc(
                "Sends SIGKILL when the work on the message begins. That is at the stage \
                 `processing`. Without one, it is before the call of the worker's first stage at a \
                 service, or else before the call that finishes the message.",
            )
            .example("Given M3 kills its worker every time")
            .run(
                async |world: &mut ScenarioWorld, message: MessageName, frequency: Frequency| {
                    let point = Work::of(world.manifest())?.into_point();
                    world.arm(frequency.fault(KILL, point, MessageFilter::Only(vec![message])))
                },
            ),
        StepDefinition::given("{message} kills its worker after its request")
            .fault()
            .doc(
                "Sends SIGKILL once, at the worker's first stage after a request that writes to a \
                 service. The request has taken effect, but the worker has not seen the reply.",
            )
            .example("Given M3 kills its worker after its request")
            .run(async |world: &mut ScenarioWorld, message: MessageName| {
                let point = Point::stage(write_stage(world.manifest())?);
                world.arm(Frequency::ONCE.fault(KILL, point, MessageFilter::Only(vec![message])))
            }),
        StepDefinition::given("every outside system is offline")
            .fault()
            .also(StepKind::When)
            .doc("Makes each HTTP or SMTP dependency refuse connections.")
            .example("Given every outside system is offline")
            .run(async |world: &mut ScenarioWorld| {
                for service in services(world.manifest())? {
                    let outage =
                        unconditional_outage(world.manifest(), service, Effect::Refuse, false)?;
                    world.start_outage(outage).await?;
                }
                Ok(())
            }),
        StepDefinition::when("every outside system recovers")
            .fault_follow_up()
            .doc("Ends the outages of the previous step.")
            .example("When every outside system recovers")
            .run(async |world: &mut ScenarioWorld| {
                for service in services(world.manifest())? {
                    end_outage(world, service).await?;
                }
                Ok(())
            }),
    ]
}

pub(super) fn definitions(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        StepDefinition::given("the limit on attempts is raised to {int}")
            .doc(
                "Overrides the setting `attempt limit`. Without that setting and a quarantine, \
                 overrides `max_receives` of the SQS queues.",
            )
            .example("Given the limit on attempts is raised to 5")
            .run(raise_limit),
        StepDefinition::then("the traffic shows")
            .doc(
                "Compares a table with counts that need no query. `attempts` counts how often the \
                 work on a message began. `done` counts the terminal state `done` or `completed`. \
                 `set aside` counts the dead letters and the states in `explore.allowed`. The last \
                 count is `left in queue`.",
            )
            .example("Then the traffic shows")
            .read_and_run(
                manifest,
                |_: &Manifest, table: Option<Table>| read_counts(table.as_ref()),
                compare,
            ),
        StepDefinition::then("an operator can find {message}")
            .doc(
                "Checks that the operator command `list` prints the message's key or job ID. \
                 Without that command, a dead-letter queue must hold the message.",
            )
            .example("Then an operator can find M3")
            .run(check_listed),
        StepDefinition::when("an operator replays {message}")
            .doc(
                "Runs the operator command `replay`, after `cause` if the manifest has that. \
                 Without `replay`, redrives the dead-letter queues of SQS.",
            )
            .example("When an operator replays M3")
            .run(replay),
    ]
}

/// Returns the result of a test that cannot apply, because the manifest lacks `what`.
fn lacks(what: &str) -> StepError {
    StepError::inconclusive(format!(
        "this test does not apply: the manifest lacks {what}"
    ))
}

async fn raise_limit(world: &mut ScenarioWorld, limit: u64) -> StepResult {
    if world.manifest().settings.contains_key(LIMIT_SETTING) {
        let plan = world.plan("the limit on attempts")?;
        plan.set(LIMIT_SETTING, limit.to_string());
        return Ok(());
    }
    if redrive_targets(world.manifest()).is_empty() {
        return Err(lacks_limit("the worker or its queue"));
    }
    world.set_max_receives(limit)
}

fn lacks_limit(recipient: &str) -> StepError {
    lacks(&format!(
        "the setting `{LIMIT_SETTING}`; add it under `settings`, and pass \
         `${{setting.{LIMIT_SETTING}}}` to {recipient}"
    ))
}

/// Checks that no process can have replaced the redrive policy that a step has raised.
async fn check_limit_was_kept(world: &mut ScenarioWorld) -> StepResult {
    if world.max_receives().is_none() {
        return Ok(());
    }
    let manifest = Arc::clone(world.manifest());
    let pattern = parse_pattern(&manifest, "SetQueueAttributes")?;
    let observer = world.running().await?.observer();
    let mut roles = manifest.processes.keys();
    match roles.find(|role| !observer.call_times(role, None, &pattern).is_empty()) {
        Some(role) => Err(lacks_limit(&format!(
            "`{role}`, which configures its queue itself"
        ))),
        None => Ok(()),
    }
}

/// Returns the dead-letter queues of the redrive policies, unless the worker has a quarantine of its own.
fn redrive_targets(manifest: &Manifest) -> Vec<&str> {
    let policies = manifest.queues().filter_map(|(dependency, queue)| {
        manifest.dependencies[dependency]
            .config
            .redrive_policy(queue)
    });
    let policies = policies.filter(|_| manifest.explore.allowed.is_empty());
    policies.map(|policy| policy.queue.as_str()).collect()
}

/// The place at which an attempt begins its work. A careful worker has counted the attempt by then.
enum Work {
    Stage(StageName),
    BeforeCall(RoleName, CallPattern),
}

impl Work {
    fn of(manifest: &Manifest) -> Result<Self, StepError> {
        let declared = StageName::new(WORK_STAGE);
        if manifest.stages.contains_key(&declared) {
            return Ok(Self::Stage(declared));
        }
        let done = done_state(manifest).map(|state| &manifest.terminal[state].stage);
        let last = done.ok().map(|stage| &manifest.stages[stage]);
        let requests = manifest
            .stages
            .values()
            .filter(|stage| method_of(stage).is_some());
        let found = requests.chain(last).find_map(|stage| {
            let call = match &stage.trigger {
                StageTrigger::Call {
                    pattern: Pattern::Request { method, path },
                    ..
                } => {
                    format!("{method} {path}")
                }
                StageTrigger::Call { pattern, .. } => call_of(pattern)?,
                StageTrigger::Checkpoint(_) => return None,
            };
            let role = consumer_of(manifest, stage)?.clone();
            Some(Self::BeforeCall(role, parse_pattern(manifest, &call).ok()?))
        });
        found.ok_or_else(|| {
            lacks(&format!(
                "a stage `{WORK_STAGE}`; add one that a process with `consumes` reaches after it \
                 has counted the attempt"
            ))
        })
    }

    fn into_point(self) -> Point {
        match self {
            Self::Stage(stage) => Point::stage(stage),
            Self::BeforeCall(role, pattern) => Point::Call {
                role,
                instance: None,
                side: Side::Before,
                pattern,
            },
        }
    }
}

/// Returns a process that reaches `stage` and consumes a queue.
fn consumer_of<'m>(manifest: &Manifest, stage: &'m Stage) -> Option<&'m RoleName> {
    stage.roles.iter().find(|role| {
        let process = manifest.processes.get(*role);
        process.is_some_and(|process| !process.consumes.is_empty())
    })
}

/// Returns the HTTP method of the request that defines `stage`.
fn method_of(stage: &Stage) -> Option<&str> {
    match &stage.trigger {
        StageTrigger::Call {
            pattern: Pattern::Request { method, .. },
            ..
        } => Some(method.as_str()),
        _ => None,
    }
}

/// Returns the first stage that a consumer reaches after a request that writes.
fn write_stage(manifest: &Manifest) -> Result<StageName, StepError> {
    let found = manifest.stages.iter().find(|(_, stage)| {
        matches!(
            stage.trigger,
            StageTrigger::Call {
                side: Side::After,
                ..
            }
        ) && method_of(stage).is_some_and(|method| !is_read_only(method))
            && consumer_of(manifest, stage).is_some()
    });
    let stage = found.map(|(name, _)| name.clone());
    stage.ok_or_else(|| lacks("a stage of the worker that is `after` a `request` that writes"))
}

fn services(manifest: &Manifest) -> Result<Vec<DependencyName>, StepError> {
    let names = manifest.dependencies.keys();
    let services = names.filter(|name| manifest.protocol_of(name).is_service());
    let services: Vec<_> = services.cloned().collect();
    if services.is_empty() {
        return Err(lacks("a dependency with the protocol `http` or `smtp`"));
    }
    Ok(services)
}

/// Returns the terminal state of a message whose work is complete.
fn done_state(manifest: &Manifest) -> Result<&str, StepError> {
    let states = manifest.terminal.keys();
    let states = states.filter(|state| !manifest.explore.allowed.contains(state));
    let states: Vec<&str> = states.map(String::as_str).collect();
    let named = states.iter().find(|state| DONE_STATES.contains(state));
    let found = named.or(states.first().filter(|_| states.len() == 1));
    found.copied().ok_or_else(|| {
        lacks("a state `done` under `terminal`; `rehearse init` may have left one in a comment")
    })
}

/// Checks that the harness would see it if the system set a message aside.
fn check_sees_set_aside(manifest: &Manifest) -> StepResult {
    let explore = &manifest.explore;
    // A message that is deleted without a terminal state would count as lost.
    if explore.allowed.is_empty() && !explore.set_aside.is_empty() {
        return Err(lacks(
            "a terminal state for the messages in `explore.set_aside`; add one, and list it under \
             `explore.allowed`",
        ));
    }
    Ok(())
}

/// A row of the table under `the traffic shows`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Measure {
    Attempts,
    Done,
    SetAside,
    Left,
}

const MEASURES: [(&str, Measure); 4] = [
    ("attempts", Measure::Attempts),
    ("done", Measure::Done),
    ("set aside", Measure::SetAside),
    (built_in_totals::LEFT_IN_QUEUE, Measure::Left),
];

type Expected = Vec<(&'static str, Measure, Count)>;

fn read_counts(table: Option<&Table>) -> Parsed<Expected> {
    let invalid = || {
        let names = MEASURES.map(|(name, _)| name).join("`, `");
        let error = StepError::invalid("expected rows such as `| done | 4 |`");
        StepIssue::from(error.with_help(format!("give a number or a range for any of `{names}`")))
    };
    let rows = table
        .and_then(Table::pairs)
        .ok_or_else(|| vec![invalid()])?;
    let read = |(row, (name, value)): (usize, (&str, &str))| {
        let known = MEASURES.into_iter().find(|(known, _)| *known == name);
        let both = known.zip(value.parse().ok());
        let expected = both.map(|((name, measure), count)| (name, measure, count));
        expected.ok_or_else(|| vec![invalid().at_row(row)])
    };
    rows.into_iter().enumerate().map(read).collect()
}

async fn compare(world: &mut ScenarioWorld, expected: Expected) -> StepResult {
    let mut rows = Vec::new();
    for (name, measure, count) in expected {
        rows.push(count.row(name, take(world, measure).await?));
    }
    if rows.iter().all(Row::is_match) {
        return Ok(());
    }
    check_limit_was_kept(world).await?;
    let error = StepError::mismatch("the traffic shows other counts", rows);
    let manifest = world.manifest();
    if manifest.explore.allowed.is_empty() && dead_letter_place().queues(manifest).is_err() {
        return Err(error.with_help(
            "the manifest has no place to set a message aside; if your system has one, give its queue \
             a `dead_letter`, or list a terminal state under `explore.allowed`",
        ));
    }
    Err(error)
}

/// Waits until the system is idle, and returns the value of `measure`.
async fn take(world: &mut ScenarioWorld, measure: Measure) -> Result<i64, StepError> {
    let manifest = Arc::clone(world.manifest());
    world.check_queues_observable()?;
    check_sees_set_aside(&manifest)?;
    let snapshot = world.snapshot().await?;
    let observer = Arc::clone(world.running().await?.observer());
    let number = |count: usize| i64::try_from(count).unwrap_or(i64::MAX);
    let in_state = |state: &str| number(observer.ledger(|ledger| ledger.finished_as(state).len()));
    Ok(match measure {
        Measure::Attempts => number(match Work::of(&manifest)? {
            Work::Stage(stage) => world.stage_hits(&stage, None).len(),
            Work::BeforeCall(role, pattern) => observer.call_times(&role, None, &pattern).len(),
        }),
        Measure::Done => in_state(done_state(&manifest)?),
        Measure::SetAside => {
            let in_states = manifest.explore.allowed.iter().map(|state| in_state(state));
            in_states.sum::<i64>() + snapshot.total(built_in_totals::DEAD_LETTERS, None)
        }
        Measure::Left => snapshot.total(built_in_totals::LEFT_IN_QUEUE, None),
    })
}

fn dead_letter_place() -> Place {
    Place::new("dead-letter")
}

fn lacks_command(command: &str) -> StepError {
    lacks(&format!("the command `{command}` under `operator`"))
}

async fn check_listed(world: &mut ScenarioWorld, message: MessageName) -> StepResult {
    let manifest = Arc::clone(world.manifest());
    if !manifest.operator.contains_key(LIST_COMMAND) {
        let is_elsewhere = !manifest.explore.allowed.is_empty();
        if is_elsewhere || dead_letter_place().queues(&manifest).is_err() {
            return Err(lacks_command(LIST_COMMAND));
        }
        return check_holds(world, dead_letter_place(), message).await;
    }
    let job = world.wait_until_idle().await?.observer().job_of(&message);
    run_command(world, LIST_COMMAND, None, None).await?;
    let listed = world.last_command()?;
    let printed = String::from_utf8_lossy(&listed.output);
    let values = message_placeholders(&message).into_iter();
    let keys = values.filter(|(name, _)| ["message.key", "message.uuid"].contains(name));
    let mut ids = keys.map(|(_, value)| value).chain(job);
    ensure(ids.any(|id| printed.contains(&id)), || {
        format!(
            "`{}` does not list {message}; stdout: {printed:?}",
            listed.command
        )
    })
}

async fn replay(world: &mut ScenarioWorld, message: MessageName) -> StepResult {
    let manifest = Arc::clone(world.manifest());
    world.wait_until_idle().await?;
    if manifest.operator.contains_key(REPLAY_COMMAND) {
        if manifest.operator.contains_key(CAUSE_COMMAND) {
            let cause = Some("a test killed the worker");
            run_command(world, CAUSE_COMMAND, Some(&message), cause).await?;
        }
        return run_command(world, REPLAY_COMMAND, Some(&message), None).await;
    }
    let queues = redrive_targets(&manifest);
    if queues.is_empty() {
        return Err(lacks_command(REPLAY_COMMAND));
    }
    let admin = world.running().await?.queues();
    for queue in queues {
        admin
            .redrive(queue)
            .await
            .map_err(StepError::harness_error)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_only_known_counts() {
        let read = |row: [&str; 2]| {
            read_counts(Some(&Table {
                rows: vec![row.map(str::to_owned).into()],
                lines: Vec::new(),
            }))
        };
        let expected = ("set aside", Measure::SetAside, Count::exactly(1));
        assert_eq!(read(["set aside", "1"]).unwrap(), [expected]);
        for row in [["quarantined", "1"], ["done", "many"]] {
            assert_eq!(read(row).unwrap_err()[0].row, Some(0));
        }
        assert!(read_counts(None).is_err());
    }
}
