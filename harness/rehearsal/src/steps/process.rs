//! Steps that stop, start and kill processes, and assertions on their exits.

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
            .doc(
                "Sends SIGTERM to every instance, then SIGKILL after the grace period. The process \
             stays down until a step starts it.",
            )
            .example("When the worker is stopped")
            .run(async |world: &mut ScenarioWorld, role: RoleName| {
                world
                    .running()
                    .await?
                    .stop(&role)
                    .await
                    .map_err(StepError::broken)
            }),
        Phrase::when("the {process} is started")
            .also(StepKind::Given)
            .alias("the {process} recovers")
            .alias("the {process} comes/is back( up)")
            .alias("the {process} is up/available( again)")
            .of_a_fault()
            .alias("the {process} starts")
            .known_as("starts boots")
            .doc("Starts every stopped instance and waits until it is ready.")
            .example("When the worker is started")
            .run(async |world: &mut ScenarioWorld, role: RoleName| {
                world
                    .running()
                    .await?
                    .start_role(&role)
                    .await
                    .map_err(StepError::broken)
            }),
        Phrase::when("the {process} is restarted")
            .a_fault()
            .alias("the {process} restarts")
            .known_as("restarts restart redeployed deploy bounced")
            .doc("Stops every instance with SIGTERM, starts it again and waits until it is ready.")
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
            .doc(
                "Sends SIGKILL to one instance (`worker-2`), or to all instances of the process. \
             The harness restarts them.",
            )
            .example("When the publisher is killed")
            .run(async |world: &mut ScenarioWorld, process: ProcessRef| {
                if process.instance.is_some() {
                    return send(world, process, Signal::SIGKILL).await;
                }
                world
                    .running()
                    .await?
                    .kill(&process.role)
                    .await
                    .map_err(StepError::broken)
            }),
    ]
}

pub(super) fn deaths() -> Vec<Step> {
    vec![
        Phrase::given("the {process} is expected to crash")
            .of_a_fault()
            .alias("the {process} is expected to exit/die")
            .known_as("may allowed dies crashes exits exit itself unexpected death crash")
            .also(StepKind::When)
            .doc(
                "Allows the process, or one instance of it, to exit on its own from this step on. \
             The harness restarts it, unless it exits five times in a row before becoming \
             ready. To require a crash, add `the worker crashed 1 time`.",
            )
            .example("Given the worker is expected to crash")
            .run(
                async |world: &mut ScenarioWorld, ProcessRef { role, instance }: ProcessRef| {
                    world.expect_death(ExpectedDeath { role, instance });
                    Ok(())
                },
            ),
        Phrase::then("the {process} crashed {count} time(s)")
            .also(StepKind::When)
            .doc(
                "Counts expected crashes: those caused by a message that is declared to crash the \
             process, and those allowed by `is expected to crash`.",
            )
            .example("Then the worker crashed 3 times")
            .run(
                async |world: &mut ScenarioWorld, role: RoleName, expected: Figure| {
                    died(world, &role, (DeathCause::Announced, "crashes"), expected).await
                },
            ),
        Phrase::then("the {process} was killed {count} time(s)")
            .doc(
                "Counts how often a fault or a step terminated the process with a signal. A \
             graceful exit after a stop request does not count.",
            )
            .example("Then the worker was killed 3 times")
            .run(
                async |world: &mut ScenarioWorld, role: RoleName, expected: Figure| {
                    died(world, &role, (DeathCause::Ordered, "kills"), expected).await
                },
            ),
    ]
}

pub(super) fn lifecycle() -> Vec<Step> {
    vec![
        Phrase::then("the {process} exited with code {int}")
            .doc("Checks the exit code of the most recent exit of the process.")
            .example("Then the worker exited with code 0")
            .run(exited),
        Phrase::then("the {process} was started {count} time(s)")
            .doc("Counts how often the process was started, including the first start.")
            .example("Then the worker was started 1 time")
            .run(async |world: &mut ScenarioWorld, role: RoleName, expected: Figure| {
                world.at_rest().await?;
                let starts = world.cite(|event| matches!(event, Event::Started { incarnation, .. } if incarnation.role == role));
                expected.judge(format!("starts of the {role}"), starts.len())
            }),
        Phrase::then("the {process} logged {string}")
            .doc("Checks that a line of the process's output contains this text.")
            .example("Then the worker logged \"maxReceiveCount\"")
            .run(async |world: &mut ScenarioWorld, role: RoleName, wanted: String| {
                if wanted.trim().is_empty() {
                    return Err(StepError::invalid("the expected log text must not be empty"));
                }
                let logged = world.running().await?.has_logged(&role, &wanted);
                demand(logged, || format!("the {role} did not log {wanted:?}"))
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
    // Any exit before the final shutdown may explain a wrong count, so cite them all.
    let is_death = |event: &Event| {
        matches!(event, Event::Exited { incarnation, cause, .. }
            if incarnation.role == *role && *cause != DeathCause::Shutdown)
    };
    let judged = expected.judge(format!("{how} of the {role}"), seen.len());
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
            let signal = signal.as_deref().unwrap_or("an unknown signal");
            Err(StepError::failed(format!(
                "the {role} was terminated by {signal} and has no exit code"
            )))
        }
        None => Err(StepError::failed(format!("the {role} has not exited"))),
    }
}
