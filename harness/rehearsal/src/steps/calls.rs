//! Assertions on the number and rate of calls that a process made.

use std::sync::Arc;

use rehearsal_core::boundary::Side;
use rehearsal_core::ids::{DependencyName, StageName};
use rehearsal_gherkin::{Arguments, Phrase, ProcessRef, Row, StepError, Table};
use rehearsal_manifest::protocol::Wanted;
use rehearsal_manifest::protocol::sqs::SQS;
use rehearsal_manifest::{Binding, Manifest};

use super::call::check_spoken;
use super::figure::Figure;
use super::parameters::CallText;
use super::{ScenarioWorld, Step, StepResult, total};

const COUNT: &str = "the {process} made {count} call(s) of/to {call}";
const RATE: &str = "the {process} made at most {int} call(s) of/to {call} in any second";
const SECOND_US: u64 = 1_000_000;

pub(super) fn pack(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        Phrase::then(COUNT)
            .doc("Counts matching calls, including failed ones. The pattern is an SQS action with an \
             optional queue (`SendMessage of jobs`), an HTTP method and path, or part of a SQL \
             statement. If a range includes 0 and no call matched, the scenario is \
             inconclusive.")
            .example("Then the worker made 2 to 40 calls of ReceiveMessage")
            .run(async |world: &mut ScenarioWorld, process: ProcessRef, figure: Figure, CallText(call): CallText| {
                let (shape, at) = made(world, &process, &call).await?;
                if at.is_empty() && figure.includes(0) && !figure.includes_only(0) {
                    return none(world, &process, &shape).await;
                }
                figure.judge(format!("calls matching {shape}"), at.len())
            })
            .checked(manifest, |manifest: &Manifest, _: ProcessRef, _: Figure, call: CallText| wanted(manifest, &call.0)),
        Phrase::then(RATE)
            .doc("Checks the highest number of matching calls that started within one second. If no \
             call matched, the scenario is inconclusive.")
            .example("Then the worker made at most 10 calls of \"POST /charges\" in any second")
            .run(async |world: &mut ScenarioWorld, process: ProcessRef, most: usize, CallText(call): CallText| {
                let (shape, at) = made(world, &process, &call).await?;
                if at.is_empty() {
                    return none(world, &process, &shape).await;
                }
                let seen = busiest(&at);
                if seen <= most {
                    return Ok(());
                }
                let name = format!("calls matching {shape} in one second");
                let text = format!("{name}: expected at most {most}, got {seen}");
                Err(StepError::differs(text, vec![Row::new(name, format!("at most {most}"), seen)]))
            })
            .checked(manifest, |manifest: &Manifest, _: ProcessRef, _: usize, call: CallText| wanted(manifest, &call.0)),
    ]
}

/// Returns the dependencies for which a step counts attempted calls.
pub(super) fn counted_at(
    manifest: &Manifest,
    phrase: &str,
    arguments: &Arguments,
    table: Option<&Table>,
) -> Vec<DependencyName> {
    let of_total = |name: &str| stages_of_total(manifest, name);
    let argument = |parameter: &str| {
        let (before, _) = phrase.split_once(parameter)?;
        Some(arguments.get::<String>(before.matches('{').count()))
    };
    let stages = match phrase {
        COUNT | RATE => {
            let spoken = wanted(manifest, &arguments.get::<CallText>(2).0)
                .ok()
                .map(|call| call.protocol());
            let all = manifest.dependencies.keys();
            return all
                .filter(|name| Some(manifest.protocol_of(name)) == spoken)
                .cloned()
                .collect();
        }
        total::TOTALS => total::named_in(manifest, table)
            .iter()
            .flat_map(|name| of_total(name))
            .collect(),
        _ if phrase.contains("{count}") => match argument("{stage}") {
            Some(stage) => vec![StageName::new(stage)],
            None => argument("{total}")
                .map(|name| of_total(&name))
                .unwrap_or_default(),
        },
        _ => Vec::new(),
    };
    tried_at(manifest, &stages)
}

/// Returns the dependencies for which a total counts attempted calls.
pub(super) fn counted_by_total(manifest: &Manifest, total: &str) -> Vec<DependencyName> {
    tried_at(manifest, &stages_of_total(manifest, total))
}

fn stages_of_total(manifest: &Manifest, name: &str) -> Vec<StageName> {
    let total = manifest.totals.get(name);
    let witness = total.and_then(|total| total.witness.as_ref());
    witness.map_or_else(Vec::new, |witness| witness.add.clone())
}

fn tried_at(manifest: &Manifest, stages: &[StageName]) -> Vec<DependencyName> {
    let tried = |stage: &StageName| match &manifest.stages.get(stage)?.binding {
        Binding::Boundary {
            side: Side::Before,
            dependency,
            ..
        } => Some(dependency.clone()),
        _ => None,
    };
    stages.iter().filter_map(tried).collect()
}

/// Parses and validates the call pattern of a step.
fn wanted(manifest: &Manifest, text: &str) -> Result<Wanted, StepError> {
    let text = match text.split_once(" of ") {
        Some((action, queue)) if SQS.actions().contains(&action) => format!("{action} {queue}"),
        _ => text.to_owned(),
    };
    let wanted = Wanted::parse(&text).map_err(|error| StepError::invalid(error.to_string()))?;
    check_spoken(manifest, &wanted)?;
    Ok(wanted)
}

async fn made(
    world: &mut ScenarioWorld,
    process: &ProcessRef,
    call: &str,
) -> Result<(Wanted, Vec<u64>), StepError> {
    let wanted = wanted(world.manifest(), call)?;
    world.snapshot().await?;
    let rehearsal = world.running().await?;
    let at = rehearsal.calls(&process.role, process.instance, &wanted);
    if at.is_empty()
        && let Some(meant) = rehearsal.respelt(&process.role, process.instance, &wanted)
    {
        let role = &process.role;
        let text = format!("the {role} never called \"{wanted}\", but it did call \"{meant}\"");
        return Err(StepError::invalid(text).with_help(format!(
            "did you mean \"{meant}\"? If these are different calls, use a more specific pattern"
        )));
    }
    Ok((wanted, at))
}

/// Returns the inconclusive result for a pattern that matched no call.
async fn none(world: &mut ScenarioWorld, process: &ProcessRef, shape: &Wanted) -> StepResult {
    let rehearsal = world.running().await?;
    let told = rehearsal.no_call_like(&process.role, process.instance, shape);
    Err(StepError::unproven(told))
}

/// Returns the most timestamps in any one-second window. `at` is sorted and in microseconds.
fn busiest(at: &[u64]) -> usize {
    let mut first = 0;
    let windows = at.iter().enumerate().map(|(last, now)| {
        while at[first] + SECOND_US <= *now {
            first += 1;
        }
        last + 1 - first
    });
    windows.max().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_busiest_second_slides() {
        assert_eq!(busiest(&[]), 0);
        assert_eq!(busiest(&[0, 400_000, 900_000, 1_000_000, 1_300_000]), 4);
        assert_eq!(busiest(&[0, 1_000_000, 2_000_000]), 1);
    }
}
