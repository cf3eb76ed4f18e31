//! Processes: stops, starts, deaths.

use nix::sys::signal::Signal;
use rehearsal_checker::history::{DeathCause, Event};
use rehearsal_core::ids::RoleName;
use rehearsal_engine::rehearsal::ExpectedDeath;
use rehearsal_gherkin::{Phrase, ProcessRef, StepError, StepKind};

use super::figure::Figure;
use super::instance::send;
use super::{ScenarioWorld, Step, StepResult, demand};

pub(super) fn control() -> Vec<Step> {
    vec![
        Phrase::when("the {process} is stopped")
            .also(StepKind::Given)
            .alias("the {process} is down/unavailable/offline")
            .alias("the {process} goes down/offline")
            .alias("the {process} becomes unavailable")
            .alias("the {process} is shut down")
            .a_fault()
            .alias("the {process} stops")
            .known_as("stops shutdown terminated shut sigterm")
            .doc("Every instance gets SIGTERM, SIGKILL after its grace, and stays down.")
            .example("When the worker is stopped")
            .run(async |world: &mut ScenarioWorld, role: RoleName| {
                world.running().await?.stop(&role).await.map_err(StepError::broken)
            }),
        Phrase::when("the {process} is started")
            .also(StepKind::Given)
            .alias("the {process} recovers")
            .alias("the {process} comes/is back( up)")
            .alias("the {process} is up/available( again)")
            .of_a_fault()
            .alias("the {process} starts")
            .known_as("starts boots")
            .doc("Starts every instance that is down and waits until it is ready.")
            .example("When the worker is started")
            .run(async |world: &mut ScenarioWorld, role: RoleName| {
                world.running().await?.start_role(&role).await.map_err(StepError::broken)
            }),
        Phrase::when("the {process} is restarted")
            .a_fault()
            .alias("the {process} restarts")
            .known_as("restarts restart redeployed deploy bounced")
            .doc("Stops every instance (SIGTERM), starts it again and waits until it is ready.")
            .example("When the worker is restarted")
            .run(async |world: &mut ScenarioWorld, role: RoleName| {
                let rehearsal = world.running().await?;
                rehearsal.stop(&role).await.map_err(StepError::broken)?;
                rehearsal.start_role(&role).await.map_err(StepError::broken)
            }),
        Phrase::when("the {process} is killed")
            .a_fault()
            .alias("the {process} crashes/dies")
            .known_as("crashes crash dies die sigkill oom kill")
            .doc("SIGKILL hits every instance now, or the one that is named (`worker-2`); it is started again.")
            .example("When the publisher is killed")
            .run(async |world: &mut ScenarioWorld, process: ProcessRef| {
                if process.instance.is_some() {
                    return send(world, process, Signal::SIGKILL).await;
                }
                world.running().await?.kill(&process.role).await.map_err(StepError::broken)
            }),
    ]
}

pub(super) fn deaths() -> Vec<Step> {
    vec![
        Phrase::given("the {process} is expected to crash")
            .of_a_fault()
            .alias("the {process} is expected to exit/die")
            .known_as("may allowed dies crashes exits exit itself unasked death crash anyway")
            .also(StepKind::When)
            .doc("From here on the process, or the one instance that is named, may die by itself, whatever the cause; it is started again, unless it died five times in a row before it was ready: then it stays down. It need not: `the worker crashed 1 time` demands it.")
            .example("Given the worker is expected to crash")
            .run(async |world: &mut ScenarioWorld, ProcessRef { role, instance }: ProcessRef| {
                world.expect_death(ExpectedDeath { role, instance });
                Ok(())
            }),
        Phrase::then("the {process} crashed {count} time(s)")
            .also(StepKind::When)
            .doc("Counts deaths that a message was announced to cause, or that the scenario said to expect. Each was a real death of a process.")
            .example("Then the worker crashed 3 times")
            .run(async |world: &mut ScenarioWorld, role: RoleName, expected: Figure| {
                died(world, &role, (DeathCause::Announced, "by itself"), expected).await
            }),
        Phrase::then("the {process} was killed {count} time(s)")
            .doc("Counts deaths by a signal that the scenario ordered, by a fault or a step. A process that was asked to stop and exits by itself is none of them.")
            .example("Then the worker was killed 3 times")
            .run(async |world: &mut ScenarioWorld, role: RoleName, expected: Figure| {
                died(world, &role, (DeathCause::Ordered, "by order"), expected).await
            }),
    ]
}

pub(super) fn lifecycle() -> Vec<Step> {
    vec![
        Phrase::then("the {process} exited with code {int}")
            .doc("The last incarnation of the process that ended, ended with this exit code.")
            .example("Then the worker exited with code 0")
            .run(exited),
        Phrase::then("the {process} was started {count} time(s)")
            .doc("Counts incarnations of the process, the first included.")
            .example("Then the worker was started 1 time")
            .run(async |world: &mut ScenarioWorld, role: RoleName, expected: Figure| {
                world.at_rest().await?;
                let starts = world.cite(|event| matches!(event, Event::Started { incarnation, .. } if incarnation.role == role));
                expected.judge(format!("starts of the {role}"), starts.len())
            }),
        Phrase::then("the {process} logged {string}")
            .doc("Some line that the process printed contains this text.")
            .example("Then the worker logged \"maxReceiveCount\"")
            .run(async |world: &mut ScenarioWorld, role: RoleName, wanted: String| {
                if wanted.trim().is_empty() {
                    return Err(StepError::invalid("every process has logged nothing: name a text"));
                }
                let logged = world.running().await?.has_logged(&role, &wanted);
                demand(logged, || format!("no {role} logged {wanted:?}"))
            }),
    ]
}

async fn died(
    world: &mut ScenarioWorld,
    role: &RoleName,
    (wanted, how): (DeathCause, &str),
    expected: Figure,
) -> StepResult {
    world.at_rest().await?;
    let seen = world.cite(|event| {
        matches!(event, Event::Exited { incarnation, cause, signal, .. }
            if incarnation.role == *role
                && *cause == wanted
                && (wanted != DeathCause::Ordered || signal.is_some()))
    });
    // Every death but those at the end explains a figure that differs.
    let is_death = |event: &Event| {
        matches!(event, Event::Exited { incarnation, cause, .. }
            if incarnation.role == *role && *cause != DeathCause::Shutdown)
    };
    let judged = expected.judge(format!("deaths of the {role} {how}"), seen.len());
    judged.map_err(|error| error.shown_by(world.cite(is_death)))
}

async fn exited(world: &mut ScenarioWorld, process: ProcessRef, expected: i64) -> StepResult {
    let ProcessRef { role, instance } = process;
    let last = world.running().await?.history().read(|entries| {
        entries.iter().rev().find_map(|entry| match &entry.event {
            Event::Exited {
                incarnation,
                code,
                signal,
                ..
            } if incarnation.role == role
                && instance.is_none_or(|one| one == incarnation.instance) =>
            {
                Some((*code, signal.clone()))
            }
            _ => None,
        })
    });
    match last {
        Some((Some(code), _)) => Figure::exactly(expected).judge("exit code".to_owned(), code),
        Some((None, signal)) => {
            let signal = signal.as_deref().unwrap_or("nobody knows what");
            Err(StepError::failed(format!("the {role} ended by {signal}")))
        }
        None => Err(StepError::failed(format!("no {role} ended"))),
    }
}
