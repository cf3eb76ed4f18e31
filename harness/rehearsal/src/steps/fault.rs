//! Faults at stages: signals to the process, and interference with the very call that
//! the stage is bound to.

use std::sync::Arc;
use std::time::Duration;

use nix::sys::signal::Signal;
use rehearsal_core::boundary::Side;
use rehearsal_core::ids::{DependencyName, MessageName, RoleName, StageName};
use rehearsal_core::whose::Whose;
use rehearsal_engine::fault::{Effect, Fault, Point, Times, Until};
use rehearsal_gherkin::{Phrase, ProcessRef, StepError, StepKind};
use rehearsal_manifest::protocol::{Ability, Objection, Protocol};
use rehearsal_manifest::{Binding, Manifest, Pattern, nearest};

use super::parameters::HowOften;
use super::{ScenarioWorld, Step, StepResult};

/// Whom a phrase begins with.
pub(super) const PROCESS: &str = "the {process}";
pub(super) const CHILD: &str = "a child of the {process}";

/// What stands after the effect in every phrase about a stage.
const WHERE: &str = "at {stage} of {target}";

const KILLED: &str = "is killed";

pub(super) const KILL: Effect = Effect::Signal(Signal::SIGKILL);

/// One phrase for each thing that can be done to a process at a stage.
pub(super) fn effects(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        phrase(PROCESS, KILLED)
            .alias("the {process} is killed while {stage} {target}")
            .alias("the {process} crashes while {stage} {target}")
            .known_as("crashes crash dies die sigkill kill oom after before while during when")
            .doc("SIGKILL hits the process that passes the stage with the message. It is started again.")
            .example("Given the worker is killed at processing of M3 every time")
            .read_and_run(manifest, at_stage(|()| KILL), arm),
        phrase(PROCESS, "gets/receives {signal}")
            .known_as("receives receive sent while during when after before")
            .doc("The process that passes the stage gets a signal there. After SIGSTOP it stands until it continues.")
            .example("Given the worker gets SIGTERM at processing of M3 once")
            .read_and_run(manifest, at_stage(Effect::Signal), arm),
        phrase(PROCESS, "is held")
            .known_as("pauses waits stands blocked stuck")
            .doc("The process waits at the stage until a step lets it go on.")
            .example("Given the worker is held at processing of M1 once")
            .read_and_run(manifest, at_stage(|()| Effect::Hold(None)), arm),
        phrase(PROCESS, "loses its request")
            .known_as("dropped drop lost")
            .doc("The call that the stage is bound to never reaches its dependency; the process loses the connection.")
            .example("Given the worker loses its request at deleted of M1 the first 3 times")
            .read_and_run(manifest, at_stage(|()| Effect::LoseRequest), arm),
        phrase(PROCESS, "loses the reply")
            .known_as("dropped drop lost response answer")
            .doc("The call that the stage is bound to takes effect; the process loses the connection and never learns of it.")
            .example("Given the worker loses the reply at committed of M1 once")
            .read_and_run(manifest, at_stage(|()| Effect::LoseReply), arm),
        phrase(PROCESS, "gets error {word}")
            .doc("The call never reaches its dependency; the process gets an error: a status code, an error of SQS by name, or an SQLSTATE.")
            .example("Given the worker gets error InternalError at deleted of any message every time")
            .read_and_run(manifest, at_stage(Effect::Answer), arm),
        phrase(PROCESS, "is delayed by {duration}")
            .known_as("slow slower late latency")
            .doc("The call that the stage is bound to reaches its dependency so much later.")
            .example("Given the api is delayed by 2s at submitted of M1 once")
            .read_and_run(manifest, at_stage(Effect::Delay), arm),
        phrase(PROCESS, "sends a duplicate request")
            .doc("The network repeats the call: its dependency gets it twice. Not for databases.")
            .example("Given the publisher sends a duplicate request at accepted of each message once")
            .read_and_run(manifest, at_stage(|()| Effect::Duplicate), arm),
        phrase(PROCESS, "has its batch entry rejected with {word}")
            .doc("One entry of a batch never reaches the queue and is reported as failed; the others are taken.")
            .example("Given the publisher has its batch entry rejected with InternalError at accepted of M3 once")
            .read_and_run(manifest, at_stage(Effect::RefuseEntry), arm),
    ]
}

pub(super) fn others(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        Phrase::given("the {process} is held at {stage} of {message} until {message} has reached {stage}")
            .also(StepKind::When)
            .doc("A barrier: the process waits at the stage until another message (or the same, by another process) got that far. Where it did so already, nobody waits; of the same message at a stage of the same process only what comes later counts.")
            .example("Given the worker-1 is held at processing of M1 until M2 has reached committed")
            .read_and_run(manifest, held, async |world: &mut ScenarioWorld, (fault, awaited)| {
                world.check_declared([&awaited])?;
                world.arm(fault)
            }),
        Phrase::given("the visibility timeout of {target} expires at {stage} {times}")
            .alias("the visibility timeout of {target} expires {times} at {stage}")
            .alias("the visibility timeout of {target} expires at {stage}")
            .also(StepKind::When)
            .doc("The queue hands the message out again although its receiver has it in hand, as standard queues may.")
            .example("Given the visibility timeout of M1 expires at processing once")
            .read_and_run(manifest, reappears, arm),
        Phrase::given("the {process} is killed at {int} of its first {int} stages")
            .doc("SIGKILL hits the process at so many passages of any of its stages, chosen by the scenario's seed.")
            .example("Given the publisher is killed at 10 of its first 100 stages")
            .run(async |world: &mut ScenarioWorld, role: RoleName, count: u64, among: u64| {
                let numbers = world.choose(count, among)?;
                check_passes(world.manifest(), &role)?;
                world.arm(Fault::new(KILL, Point::AnyStage { role }, Whose::Any, Times::Among(numbers)))
            })
            .checked(manifest, |manifest: &Manifest, role: RoleName, _: u64, _: u64| check_passes(manifest, &role)),
        Phrase::when("the held {process} resumes")
            .alias("the held {process} is released")
            .of_a_fault()
            .doc("Waits until some process of the role is held at a stage, and lets every one that is go on. If none ever is, the scenario is unproven.")
            .example("When the held worker resumes")
            .run(async |world: &mut ScenarioWorld, role: RoleName| {
                let within = world.patience();
                let rehearsal = world.running().await?;
                if tokio::time::timeout(within, rehearsal.somebody_held(&role)).await.is_err() {
                    return Err(StepError::unproven(format!("no {role} was held at a stage within {within:?}")));
                }
                rehearsal.let_go(&role);
                Ok(())
            }),
        Phrase::when("all faults are cleared")
            .of_a_fault()
            .doc("Takes back every fault that was armed.")
            .example("When all faults are cleared")
            .run(async |world: &mut ScenarioWorld| {
                world.running().await?.disarm_all();
                Ok(())
            }),
        phrase(CHILD, KILLED)
            .known_as("prefork fork subprocess")
            .doc("SIGKILL hits only the child process that passes the stage, as an out-of-memory kill hits a prefork pool. If the main process passes it, the scenario is unproven.")
            .example("Given a child of the worker is killed at processing of M3 once")
            .read_and_run(manifest, at_stage(|()| Effect::KillChild), arm),
    ]
}

#[track_caller]
fn phrase(who: &str, effect: &str) -> Phrase {
    fault_step(who, effect, WHERE)
}

/// Starts the definition of a fault. `{times}` can follow the location, precede it or be omitted.
#[track_caller]
pub(super) fn fault_step(subject: &str, effect: &str, location: &str) -> Phrase {
    let spellings = |effect: &str| {
        [
            format!("{subject} {effect} {location} {{times}}"),
            format!("{subject} {effect} {{times}} {location}"),
            format!("{subject} {effect} {location}"),
        ]
    };
    let [main, aliases @ ..] = spellings(effect);
    let synonyms = (effect == KILLED).then(|| spellings("crashes/dies"));
    let aliases = aliases.into_iter().chain(synonyms.into_iter().flatten());
    aliases.fold(Phrase::given(main).also(StepKind::When), Phrase::alias)
}

pub(super) async fn arm(world: &mut ScenarioWorld, fault: Fault) -> StepResult {
    world.arm(fault)
}

/// Reads a [`phrase`] whose effect is made of its `Own` value.
fn at_stage<Own>(
    effect: fn(Own) -> Effect,
) -> impl Fn(&Manifest, ProcessRef, Own, StageName, Whose, HowOften) -> Result<Fault, StepError> + Clone
{
    move |manifest, process, own, stage, whose, often| {
        let effect = effect(own);
        if effect == Effect::Delay(Duration::ZERO) {
            return Err(StepError::invalid("a delay of nothing delays nothing"));
        }
        let point = point(manifest, process, stage)?;
        suitable(manifest, often.fault(effect, point, whose))
    }
}

/// The hold, and the message that it waits for.
fn held(
    manifest: &Manifest,
    process: ProcessRef,
    at: StageName,
    of: MessageName,
    awaited: MessageName,
    stage: StageName,
) -> Result<(Fault, MessageName), StepError> {
    // Who is held may have got so far with the same message itself, on its way here: another
    // process has to.
    let own = awaited == of && manifest.stages[&stage].roles.contains(&process.role);
    let effect = Effect::Hold(Some(Until {
        message: awaited.clone(),
        stage,
        ever: !own,
    }));
    let point = point(manifest, process, at)?;
    let fault = HowOften::ONCE.fault(effect, point, Whose::These(vec![of]));
    Ok((suitable(manifest, fault)?, awaited))
}

fn reappears(
    manifest: &Manifest,
    whose: Whose,
    stage: StageName,
    often: HowOften,
) -> Result<Fault, StepError> {
    suitable(
        manifest,
        often.fault(Effect::Reappear, Point::stage(stage), whose),
    )
}

/// The stage, passed by this process.
pub(crate) fn point(
    manifest: &Manifest,
    process: ProcessRef,
    stage: StageName,
) -> Result<Point, StepError> {
    let ProcessRef { role, instance } = process;
    let owners = &manifest.stages[&stage].roles;
    if !owners.contains(&role) {
        let owners: Vec<&str> = owners.iter().map(RoleName::as_str).collect();
        let own = manifest
            .stages
            .iter()
            .filter(|(_, stage)| stage.roles.contains(&role))
            .map(|(name, _)| name.as_str());
        let help = match nearest(stage.as_str(), own) {
            Some(nearest) => format!(
                "did you mean `{nearest}`, or the {}?",
                owners.join(" or the ")
            ),
            None => format!("did you mean the {}?", owners.join(" or the ")),
        };
        return Err(StepError::invalid(format!(
            "`{stage}` is a stage of the {}, not of the {}",
            owners.join(" and the "),
            role
        ))
        .with_help(help));
    }
    Ok(Point::Stage { stage, instance })
}

fn check_passes(manifest: &Manifest, role: &RoleName) -> StepResult {
    let passes = manifest
        .stages
        .values()
        .any(|stage| stage.roles.contains(role));
    if passes {
        return Ok(());
    }
    Err(StepError::invalid(format!("the {role} passes no stage")))
}

/// A fault that suits the call that its stage is bound to.
pub(crate) fn suitable(manifest: &Manifest, fault: Fault) -> Result<Fault, StepError> {
    if let Point::Stage { stage, .. } = &fault.scope.point {
        check_effect(manifest, stage, &fault.effect)?;
        check_reach(manifest, stage, &fault)?;
    }
    if let Effect::Delay(delay) = fault.effect {
        let step = manifest.limits.step;
        if delay >= step {
            return Err(StepError::invalid(format!(
                "a delay of {delay:?} outlasts every step, each of which may take {step:?} (`limits.step`)"
            ))
            .with_help("for a call that never arrives: `loses its request`, or an outage"));
        }
    }
    Ok(fault)
}

/// A fault that could never land where it is declared is refused.
fn check_reach(manifest: &Manifest, name: &StageName, fault: &Fault) -> StepResult {
    let stage = &manifest.stages[name];
    if stage.is_nobodys() && fault.scope.whose != Whose::Any {
        return Err(of_nobody(name));
    }
    let too_early = matches!(
        fault.effect,
        Effect::LoseRequest | Effect::Answer(_) | Effect::Duplicate | Effect::RefuseEntry(_)
    );
    if too_early && stage.is_at_receive(Side::After) {
        return Err(StepError::invalid(format!(
            "a {} can never be at `{name}`: what is received is known with the reply only",
            fault.effect
        ))
        .with_help(
            "write `loses the reply`, or for every receive an outage of the queue with | only | ReceiveMessage |",
        ));
    }
    Ok(())
}

/// A stage that is passed with no message is none of a message.
pub(super) fn of_nobody(stage: &StageName) -> StepError {
    StepError::invalid(format!("`{stage}` is passed with no message"))
        .with_help("write `of any message`, or name a stage that a message passes")
}

/// What can be done to a call depends on what it is.
fn check_effect(manifest: &Manifest, stage: &StageName, effect: &Effect) -> StepResult {
    if effect.side().is_none() {
        return Ok(());
    }
    let Binding::Boundary {
        dependency,
        pattern,
        ..
    } = &manifest.stages[stage].binding
    else {
        return Err(StepError::invalid(format!(
            "`{stage}` is announced by the process; there is no call that could be interfered with"
        )));
    };
    if *effect == Effect::Duplicate {
        let action = match pattern {
            Pattern::Action { action, .. } => Some(action.as_str()),
            _ => None,
        };
        let protocol = manifest.protocol_of(dependency);
        return protocol.check_repetition(action).map_err(objected);
    }
    check_call(manifest, dependency, effect)
}

pub(super) fn objected(objection: Objection) -> StepError {
    let error = StepError::invalid(objection.reason);
    match objection.help {
        Some(help) => error.with_help(help),
        None => error,
    }
}

fn check_call(manifest: &Manifest, dependency: &DependencyName, effect: &Effect) -> StepResult {
    let protocol = manifest.protocol_of(dependency);
    match effect {
        Effect::RefuseEntry(_) if !protocol.can(Ability::RefuseEntry) => {
            Err(StepError::invalid("only calls to a queue have entries"))
        }
        Effect::Answer(code) | Effect::RefuseEntry(code) => check_code(protocol, code),
        _ => Ok(()),
    }
}

/// Whether a dependency of this protocol knows such an error.
pub(super) fn check_code(protocol: &'static dyn Protocol, code: &str) -> StepResult {
    let checked = protocol.check_error(code);
    checked.map_err(|what| StepError::invalid(format!("`{code}` is {what}")))
}
