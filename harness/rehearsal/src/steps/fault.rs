//! Steps that inject a fault at a stage. A fault either sends a signal to the process or changes
//! the call that defines the stage.

use std::sync::Arc;
use std::time::Duration;

use nix::sys::signal::Signal;
use rehearsal_core::call::Side;
use rehearsal_core::ids::{DependencyName, MessageName, RoleName, StageName};
use rehearsal_core::message_filter::MessageFilter;
use rehearsal_engine::fault::{Effect, Fault, HoldCondition, Point, Times};
use rehearsal_gherkin::{ProcessRef, StepDefinition, StepError, StepKind};
use rehearsal_manifest::protocol::{Capability, Protocol, Unsupported};
use rehearsal_manifest::{Manifest, Pattern, StageTrigger, nearest};

use super::parameters::Frequency;
use super::parameters::call_of;
use super::{ScenarioWorld, Step, StepResult, call_pattern};

/// The words that a fault step can start with.
const PROCESS: &str = "the {process}";
const CHILD: &str = "a child of the {process}";

const KILLED: &str = "is killed";

const KILL: Effect = Effect::Signal(Signal::SIGKILL);

/// Returns one step for each type of fault that can be injected at a stage.
pub(super) fn effects(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        definition(PROCESS, KILLED)
            .with_synonyms("crashes crash dies die sigkill kill oom while during when")
            .doc(
                "Sends SIGKILL to the process when it reaches the stage with the message. The \
                 harness then restarts the process. In place of a stage, each fault can name a \
                 call, as in `before \"update parcels\"` or `after \"POST /charges\"`. After a \
                 call, its effect has happened, but the process has not seen the reply.",
            )
            .example("Given the worker is killed at processing of M3 every time")
            .read_and_run(manifest, at_stage(|()| KILL), arm),
        definition(PROCESS, "gets/receives {signal}")
            .with_synonyms("receives receive sent while during when")
            .doc(
                "Sends the signal to the process when it reaches the stage. After SIGSTOP, the \
                 process stays suspended until a step resumes it.",
            )
            .example("Given the worker gets SIGTERM at processing of M3 once")
            .read_and_run(manifest, at_stage(Effect::Signal), arm),
        definition(PROCESS, "is held")
            .with_synonyms("pauses waits blocked stuck")
            .doc("Blocks the process at the stage until a step releases it.")
            .example("Given the worker is held at processing of M1 once")
            .read_and_run(manifest, at_stage(|()| Effect::Hold(None)), arm),
        definition(PROCESS, "is paused for {duration}")
            .with_synonyms("hangs freezes stalls sleeps while during")
            .doc("Suspends the process (SIGSTOP) at the stage, and resumes it after the duration.")
            .example("Given the worker is paused for 2s at processing of M1 once")
            .read_and_run(manifest, at_stage(Effect::Pause), arm),
        definition(PROCESS, "exceeds the visibility timeout")
            .doc("Makes the queue redeliver the message while the process goes on working on it.")
            .example(
                "Given the worker exceeds the visibility timeout before \"update parcels\" of M1 \
                 once",
            )
            .read_and_run(manifest, at_stage(|()| Effect::Redeliver), arm),
        definition(PROCESS, "loses its request")
            .with_synonyms("dropped drop lost")
            .doc(
                "Drops the stage's call before it reaches the dependency, then closes the \
                 connection.",
            )
            .example("Given the worker loses its request at deleted of M1 the first 3 times")
            .read_and_run(manifest, at_stage(|()| Effect::LoseRequest), arm),
        definition(PROCESS, "loses the reply")
            .with_synonyms("dropped drop lost response answer")
            .doc("Lets the stage's call take effect, then closes the connection without a reply.")
            .example("Given the worker loses the reply at committed of M1 once")
            .read_and_run(manifest, at_stage(|()| Effect::LoseReply), arm),
        definition(PROCESS, "gets error {word}")
            .with_synonyms("fails failure rejected statement query request")
            .doc(
                "Replies with an error instead of forwarding the stage's call. The error is an \
                 HTTP status, an SQS error name or an SQLSTATE.",
            )
            .example(
                "Given the worker gets error InternalError at deleted of any message every time",
            )
            .read_and_run(manifest, at_stage(Effect::ErrorReply), arm),
        definition(PROCESS, "is delayed by {duration}")
            .with_synonyms("slow slower late latency")
            .doc("Delays the stage's call by the duration.")
            .example("Given the api is delayed by 2s at submitted of M1 once")
            .read_and_run(manifest, at_stage(Effect::Delay), arm),
        definition(PROCESS, "sends a duplicate request")
            .doc("Delivers the stage's call to the dependency twice. Not supported for databases.")
            .example(
                "Given the publisher sends a duplicate request at accepted of each message once",
            )
            .read_and_run(manifest, at_stage(|()| Effect::Duplicate), arm),
        definition(PROCESS, "has its batch entry rejected with {word}")
            .doc(
                "Removes the message's entry from a batch and reports it as failed. The other \
                 entries reach the queue.",
            )
            .example(
                "Given the publisher has its batch entry rejected with InternalError at accepted \
                 of M3 once",
            )
            .read_and_run(manifest, at_stage(Effect::RejectEntry), arm),
    ]
}

/// Returns the steps that hold a process until another message has got somewhere.
pub(super) fn holds(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        StepDefinition::given(
            "the {process} is held at {stage} of {message} until {message} has reached {stage}",
        )
        .also(StepKind::When)
        .doc(
            "Blocks the process at the first stage until the second message has reached the \
             second stage. Normally, the process continues at once if that has already happened. \
             The exception is a process that waits for its own message at one of its own stages. \
             It always waits until that stage is reached again.",
        )
        .example("Given the worker-1 is held at processing of M1 until M2 has reached committed")
        .read_and_run(
            manifest,
            parse_hold,
            async |world: &mut ScenarioWorld, (fault, awaited)| {
                world.check_declared([&awaited])?;
                world.arm(fault)
            },
        ),
        StepDefinition::given(
            "the {process} is held at {stage} of {message} until {message} has finished or is \
             blocked",
        )
        .also(StepKind::When)
        .with_synonyms("race overtakes concurrently waits lock")
        .doc(
            "Blocks the process until the job of the second message has reached a terminal state, \
             waits for a database lock, or has done nothing for `limits.observe`. That job needs \
             another instance or thread.",
        )
        .example("Given the worker is held at processing of M1 until M2 has finished or is blocked")
        .read_and_run(
            manifest,
            |manifest: &Manifest,
             process: ProcessRef,
             at: StageName,
             held: MessageName,
             other: MessageName| {
                let fault = Frequency::ONCE.fault(
                    Effect::HoldForJob(other),
                    point(manifest, process, at)?,
                    MessageFilter::Only(vec![held]),
                );
                validate(manifest, fault)
            },
            arm,
        ),
    ]
}

pub(super) fn other_faults(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        StepDefinition::given("the visibility timeout of {target} expires at {stage} {times}")
            .with_synonyms("redelivered again")
            .alias("the visibility timeout of {target} expires {times} at {stage}")
            .alias("the visibility timeout of {target} expires at {stage}")
            .alias("the visibility timeout of {target} expires at {stage}, {times}")
            .also(StepKind::When)
            .doc(
                "Makes the queue redeliver the message while it is still in flight, as a standard \
                 queue may.",
            )
            .example("Given the visibility timeout of M1 expires at processing once")
            .read_and_run(manifest, parse_redelivery, arm),
        StepDefinition::given("the queue delivers {message} twice")
            .alias("{message} is delivered twice")
            .with_synonyms("redelivers again duplicate")
            .doc(
                "Holds the consumer when it first reaches a stage with the message, and delivers \
                 the message to a second instance. The first goes on when that one has finished \
                 or is blocked.",
            )
            .example("Given the queue delivers M1 twice")
            .run(deliver_twice)
            .with_check(manifest, |manifest: &Manifest, _: MessageName| {
                consumer(manifest).map(drop)
            }),
        StepDefinition::given("the {process} is killed at {int} of its first {int} stages")
            .doc(
                "Sends SIGKILL on N of the first M times that the process reaches any stage. The \
                 scenario's seed determines which times are chosen.",
            )
            .example("Given the publisher is killed at 10 of its first 100 stages")
            .run(
                async |world: &mut ScenarioWorld, role: RoleName, count: u64, total: u64| {
                    let numbers = world.choose(count, total)?;
                    check_has_stages(world.manifest(), &role)?;
                    world.arm(Fault::new(
                        KILL,
                        Point::AnyStage { role },
                        MessageFilter::Any,
                        Times::Among(numbers),
                    ))
                },
            )
            .with_check(
                manifest,
                |manifest: &Manifest, role: RoleName, _: u64, _: u64| {
                    check_has_stages(manifest, &role)
                },
            ),
        definition(CHILD, KILLED)
            .with_synonyms("prefork fork subprocess")
            .doc(
                "Sends SIGKILL only to the child process that reaches the stage, like an \
                 out-of-memory kill in a prefork pool. If the main process reaches the stage \
                 instead, the scenario is inconclusive.",
            )
            .example("Given a child of the worker is killed at processing of M3 once")
            .read_and_run(manifest, at_stage(|()| Effect::KillChild), arm),
    ]
}

/// Returns the steps that end a fault.
pub(super) fn recoveries() -> Vec<Step> {
    vec![
        StepDefinition::when("the held {process} resumes")
            .fault_follow_up()
            .doc(
                "Waits until an instance of the process is held at a stage, then releases all \
                 held instances. If none is ever held, the scenario is inconclusive.",
            )
            .example("When the held worker resumes")
            .run(async |world: &mut ScenarioWorld, role: RoleName| {
                let timeout = world.wait_timeout();
                let rehearsal = world.running().await?;
                if tokio::time::timeout(timeout, rehearsal.wait_until_held(&role))
                    .await
                    .is_err()
                {
                    return Err(StepError::inconclusive(format!(
                        "no {role} was held at a stage within {timeout:?}"
                    )));
                }
                rehearsal.release(&role);
                Ok(())
            }),
        StepDefinition::when("all faults are cleared")
            .fault_follow_up()
            .doc("Disables all faults except outages and partitions.")
            .example("When all faults are cleared")
            .run(async |world: &mut ScenarioWorld| {
                world.running().await?.end_call_faults();
                Ok(())
            }),
    ]
}

#[track_caller]
fn definition(subject: &str, effect: &str) -> StepDefinition {
    fault_step(subject, effect, "{side} {stage} of {target}")
}

/// Creates a fault step that can be written with `{times}` after the location, with `{times}` before
/// the location, or without `{times}`. The form with a comma accepts `, if reached` without a count.
#[track_caller]
pub(super) fn fault_step(subject: &str, effect: &str, location: &str) -> StepDefinition {
    let main = format!("{subject} {effect} {location} {{times}}");
    let aliases = [
        format!("{subject} {effect} {{times}} {location}"),
        format!("{subject} {effect} {location}"),
        format!("{subject} {effect} {location}, {{times}}"),
    ];
    aliases.into_iter().fold(
        StepDefinition::given(main).also(StepKind::When),
        StepDefinition::alias,
    )
}

pub(super) async fn arm(world: &mut ScenarioWorld, fault: Fault) -> StepResult {
    world.arm(fault)
}

/// Returns the argument parser for a step created by [`definition`]. `effect` builds the effect
/// from the step's extra parameter, such as a signal or a duration.
fn at_stage<Param>(
    effect: fn(Param) -> Effect,
) -> impl Fn(
    &Manifest,
    ProcessRef,
    Param,
    String,
    StageName,
    MessageFilter,
    Frequency,
) -> Result<Fault, StepError>
+ Clone {
    move |manifest, process, param, side, stage, target, frequency| {
        let effect = effect(param);
        if let Effect::Delay(Duration::ZERO) | Effect::Pause(Duration::ZERO) = effect {
            return Err(StepError::invalid("the delay must be greater than zero"));
        }
        let mut point = point(manifest, process, stage)?;
        match side.as_str() {
            "before" => set_side(manifest, &mut point, &effect, Side::Before)?,
            "after" => set_side(manifest, &mut point, &effect, Side::After)?,
            _ => {}
        }
        validate(manifest, frequency.fault(effect, point, target))
    }
}

/// Moves `point` to the `wanted` side of its call. Fails if the effect or the stage has another side,
/// because the step would then test something else than it says.
fn set_side(manifest: &Manifest, point: &mut Point, effect: &Effect, wanted: Side) -> StepResult {
    if effect.side().is_some_and(|side| side != wanted) {
        return Err(
            StepError::invalid("this fault happens on the other side of a call")
                .with_help("use `at`"),
        );
    }
    match point {
        Point::Call { side, .. } => *side = wanted,
        Point::Stage { stage, .. } => {
            let trigger = &manifest.stages[&*stage].trigger;
            if !matches!(trigger, StageTrigger::Call { side, .. } if *side == wanted) {
                let help = advise_on_side(stage, trigger, wanted);
                return Err(StepError::invalid(format!(
                    "stage `{stage}` is not on that side of a call"
                ))
                .with_help(help));
            }
        }
        _ => {}
    }
    Ok(())
}

/// Says how to reach the `wanted` side of a stage's call. `at` is not a fix, because a crash on the other
/// side of a write tests something else.
fn advise_on_side(stage: &StageName, trigger: &StageTrigger, wanted: Side) -> String {
    let StageTrigger::Call { pattern, .. } = trigger else {
        return format!("it is a checkpoint, which has no sides; use `at {stage}`");
    };
    let [wanted, other] = match wanted {
        Side::Before => ["before", "after"],
        Side::After => ["after", "before"],
    };
    let fix = match call_of(pattern) {
        Some(call) => format!("write `{wanted} \"{call}\"`"),
        None => format!("add a stage with `{wanted}` for {}", pattern.describe()),
    };
    format!("`at {stage}` is {other} its call; to inject the fault {wanted} that call, {fix}")
}

/// Returns the fault that blocks the process, and the message that the process waits for.
fn parse_hold(
    manifest: &Manifest,
    process: ProcessRef,
    at: StageName,
    held_message: MessageName,
    awaited: MessageName,
    stage: StageName,
) -> Result<(Fault, MessageName), StepError> {
    // The held process may already have reached the awaited stage with this message. Count only
    // future hits then, or the hold would end immediately.
    let defined = manifest.stages.get(&stage);
    let is_same_process = awaited == held_message
        && defined.is_none_or(|defined| defined.roles.contains(&process.role));
    let effect = Effect::Hold(Some(HoldCondition {
        message: awaited.clone(),
        stage,
        include_past: !is_same_process,
    }));
    let point = point(manifest, process, at)?;
    let fault = Frequency::ONCE.fault(effect, point, MessageFilter::Only(vec![held_message]));
    Ok((validate(manifest, fault)?, awaited))
}

fn parse_redelivery(
    manifest: &Manifest,
    target: MessageFilter,
    stage: StageName,
    frequency: Frequency,
) -> Result<Fault, StepError> {
    validate(
        manifest,
        frequency.fault(Effect::Redeliver, Point::stage(stage), target),
    )
}

fn consumer(manifest: &Manifest) -> Result<RoleName, StepError> {
    let mut processes = manifest.processes.iter();
    let Some((role, _)) =
        processes.find(|(_, process)| !process.consumes.is_empty() && process.instances > 0)
    else {
        return Err(
            StepError::invalid("no process of the manifest consumes a queue")
                .with_help("add `consumes` to the process that runs the jobs"),
        );
    };
    check_has_stages(manifest, role)?;
    Ok(role.clone())
}

/// Ending the visibility timeout is not enough. A single consumer would delete the message before
/// it could be delivered again, and the scenario would pass without a duplicate.
async fn deliver_twice(world: &mut ScenarioWorld, message: MessageName) -> StepResult {
    let role = consumer(world.manifest())?;
    let process = world.manifest().processes[&role].clone();
    let plan = world.plan("the number of instances")?;
    plan.set_instances(role.clone(), plan.instances(&role, &process).max(2));
    for effect in [Effect::Redeliver, Effect::HoldForJob(message.clone())] {
        let point = Point::AnyStage { role: role.clone() };
        let target = MessageFilter::Only(vec![message.clone()]);
        world.arm(Frequency::ONCE.fault(effect, point, target))?;
    }
    Ok(())
}

/// Returns the fault location for a stage, after checking that the process has that stage.
pub(crate) fn point(
    manifest: &Manifest,
    process: ProcessRef,
    stage: StageName,
) -> Result<Point, StepError> {
    let ProcessRef { role, instance } = process;
    if let Some(pattern) = call_pattern::quoted_pattern(&stage) {
        // `validate` moves a fault that changes the request to the other side of the call.
        let side = Side::After;
        let pattern = call_pattern::parse_pattern(manifest, pattern)?;
        return Ok(Point::Call {
            role,
            instance,
            side,
            pattern,
        });
    }
    let owners = &manifest.stages[&stage].roles;
    if !owners.contains(&role) {
        let owners: Vec<&str> = owners.iter().map(RoleName::as_str).collect();
        let own_stages = manifest
            .stages
            .iter()
            .filter(|(_, stage)| stage.roles.contains(&role))
            .map(|(name, _)| name.as_str());
        let help = match nearest(stage.as_str(), own_stages) {
            Some(nearest) => format!(
                "did you mean `{nearest}`, or the {}?",
                owners.join(" or the ")
            ),
            None => format!("did you mean the {}?", owners.join(" or the ")),
        };
        return Err(StepError::invalid(format!(
            "stage `{stage}` belongs to the {}, not the {}",
            owners.join(" and the "),
            role
        ))
        .with_help(help));
    }
    Ok(Point::Stage { stage, instance })
}

fn check_has_stages(manifest: &Manifest, role: &RoleName) -> StepResult {
    let has_stages = manifest
        .stages
        .values()
        .any(|stage| stage.roles.contains(role));
    if has_stages {
        return Ok(());
    }
    Err(StepError::invalid(format!("the {role} has no stages")))
}

/// Checks that the fault can be injected at its stage, and returns the fault.
pub(crate) fn validate(manifest: &Manifest, mut fault: Fault) -> Result<Fault, StepError> {
    match &mut fault.scope.point {
        Point::Call { side, pattern, .. } => {
            call_pattern::check(manifest, pattern, &fault.effect)?;
            *side = fault.effect.side().unwrap_or(*side);
        }
        Point::Stage { stage, .. } if call_pattern::quoted_pattern(stage).is_none() => {
            let stage = stage.clone();
            check_effect(manifest, &stage, &fault.effect)?;
            check_reachable(manifest, &stage, &fault)?;
        }
        _ => {}
    }
    if let Effect::Delay(delay) = fault.effect {
        let step = manifest.limits.step;
        if delay >= step {
            return Err(StepError::invalid(format!(
                "a delay of {delay:?} exceeds the step timeout of {step:?} (`limits.step`)"
            ))
            .with_help(
                "to simulate a call that never arrives, use `loses its request` or an outage",
            ));
        }
    }
    Ok(fault)
}

/// Rejects a fault that could never trigger at its stage.
fn check_reachable(manifest: &Manifest, name: &StageName, fault: &Fault) -> StepResult {
    let stage = &manifest.stages[name];
    if stage.is_global() && fault.scope.messages != MessageFilter::Any {
        return Err(global_stage_error(name));
    }
    let too_early = matches!(
        fault.effect,
        Effect::LoseRequest | Effect::ErrorReply(_) | Effect::Duplicate | Effect::RejectEntry(_)
    );
    if too_early && stage.is_at_receive(Side::After) {
        return Err(StepError::invalid(format!(
            "cannot inject `{}` at `{name}`: the message is not known until the receive call \
             returns",
            fault.effect
        ))
        .with_help(
            "use `loses the reply`, or affect all receives with a queue outage and `| only | \
             ReceiveMessage |`",
        ));
    }
    Ok(())
}

/// Returns the error for a step that names a message at a `global` stage. Such a stage never
/// belongs to a message.
pub(super) fn global_stage_error(stage: &StageName) -> StepError {
    StepError::invalid(format!("stage `{stage}` is not associated with a message"))
        .with_help("use `of any message`, or choose a stage that messages reach")
}

/// Checks that `effect` can be applied to the call that defines `stage`.
fn check_effect(manifest: &Manifest, stage: &StageName, effect: &Effect) -> StepResult {
    if effect.side().is_none() {
        return Ok(());
    }
    let StageTrigger::Call {
        dependency,
        pattern,
        ..
    } = &manifest.stages[stage].trigger
    else {
        return Err(StepError::invalid(format!(
            "this fault requires a network call, but stage `{stage}` is a checkpoint"
        )));
    };
    if *effect == Effect::Duplicate {
        let action = match pattern {
            Pattern::Action { action, .. } => Some(action.as_str()),
            _ => None,
        };
        let protocol = manifest.protocol_of(dependency);
        return protocol.check_duplication(action).map_err(to_step_error);
    }
    check_call(manifest, dependency, effect)
}

pub(super) fn to_step_error(unsupported: Unsupported) -> StepError {
    let error = StepError::invalid(unsupported.reason);
    match unsupported.help {
        Some(help) => error.with_help(help),
        None => error,
    }
}

fn check_call(manifest: &Manifest, dependency: &DependencyName, effect: &Effect) -> StepResult {
    let protocol = manifest.protocol_of(dependency);
    match effect {
        Effect::RejectEntry(_) if !protocol.supports(Capability::RejectEntry) => Err(
            StepError::invalid("only calls to a queue have batch entries"),
        ),
        Effect::ErrorReply(code) | Effect::RejectEntry(code) => check_code(protocol, code),
        _ => Ok(()),
    }
}

/// Checks that `code` is a valid error in the protocol.
pub(super) fn check_code(protocol: &'static dyn Protocol, code: &str) -> StepResult {
    let result = protocol.check_error(code);
    result.map_err(|reason| StepError::invalid(format!("`{code}` is {reason}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_for_a_side_keeps_that_side() {
        let trigger = StageTrigger::Call {
            side: Side::After,
            dependency: "database".into(),
            pattern: rehearsal_manifest::Pattern::Statement("insert into payments".into()),
        };
        let advice = advise_on_side(&"recorded".into(), &trigger, Side::Before);
        assert!(
            advice.ends_with(r#"`before "insert into payments"`"#),
            "{advice}"
        );
    }
}
