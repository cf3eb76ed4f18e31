//! Assertions on the number and rate of calls that a process made.
//!
//! This module also finds the dependencies whose call attempts a step or a total counts.

use std::sync::Arc;

use rehearsal_core::call::Side;
use rehearsal_core::ids::{DependencyName, StageName};
use rehearsal_gherkin::{Arguments, ProcessRef, Row, StepDefinition, StepError, Table};
use rehearsal_manifest::protocol::CallPattern;
use rehearsal_manifest::protocol::sqs::SQS;
use rehearsal_manifest::{Manifest, StageTrigger};

use super::count::Count;
use super::parameters::CallText;
use super::{ScenarioWorld, Step, StepResult, call_pattern, request, total};

const COUNT: &str = "the {process} made {count} call(s) of/to {call}";
const RATE: &str = "the {process} made at most {int} call(s) of/to {call} in any second";
const SECOND_US: u64 = 1_000_000;

pub(super) fn definitions(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        StepDefinition::then(COUNT)
            .doc(
                "Counts matching calls, including failed ones. The pattern is an SQS action with \
                 an optional queue (`SendMessage of jobs`), an HTTP method and path, or part of a \
                 SQL statement. If no call matched and the expected range includes 0, the \
                 scenario is inconclusive.",
            )
            .example("Then the worker made 2 to 40 calls of ReceiveMessage")
            .run(
                async |world: &mut ScenarioWorld,
                       process: ProcessRef,
                       expected: Count,
                       CallText(call): CallText| {
                    let (pattern, timestamps) = matching_calls(world, &process, &call).await?;
                    // A range such as `at most 5` would also pass with a mistyped pattern.
                    if timestamps.is_empty() && expected.contains(0) && !expected.is_exactly(0) {
                        return no_matching_call(world, &process, &pattern).await;
                    }
                    expected.check(format!("calls matching {pattern}"), timestamps.len())
                },
            )
            .with_check(
                manifest,
                |manifest: &Manifest, _: ProcessRef, _: Count, call: CallText| {
                    parse_pattern(manifest, &call.0)
                },
            ),
        StepDefinition::then(RATE)
            .doc(
                "Checks the highest number of matching calls that started within one second. If \
                 no call matched, the scenario is inconclusive.",
            )
            .example("Then the worker made at most 10 calls of \"POST /charges\" in any second")
            .run(
                async |world: &mut ScenarioWorld,
                       process: ProcessRef,
                       limit: usize,
                       CallText(call): CallText| {
                    let (pattern, timestamps) = matching_calls(world, &process, &call).await?;
                    if timestamps.is_empty() {
                        return no_matching_call(world, &process, &pattern).await;
                    }
                    let peak = peak_rate(&timestamps);
                    if peak <= limit {
                        return Ok(());
                    }
                    let name = format!("calls matching {pattern} in one second");
                    let text = format!("{name}: expected at most {limit}, got {peak}");
                    Err(StepError::mismatch(
                        text,
                        vec![Row::new(name, format!("at most {limit}"), peak)],
                    ))
                },
            )
            .with_check(
                manifest,
                |manifest: &Manifest, _: ProcessRef, _: usize, call: CallText| {
                    parse_pattern(manifest, &call.0)
                },
            ),
    ]
}

/// Returns the dependencies whose call attempts, including failed ones, a step counts. The harness
/// uses them to check that those attempts are recorded.
///
/// `expression` is the text of the step's definition, with its placeholders. A step counts attempts
/// directly, or through a stage or a total (see `attempted_dependencies`).
pub(super) fn counted_dependencies(
    manifest: &Manifest,
    expression: &str,
    arguments: &Arguments,
    table: Option<&Table>,
) -> Vec<DependencyName> {
    let total_stages = |name: &str| stages_of_total(manifest, name);
    // Finds the argument for a placeholder such as `{stage}` by counting the placeholders before
    // it.
    let argument = |parameter: &str| {
        let (before, _) = expression.split_once(parameter)?;
        Some(arguments.get::<String>(before.matches('{').count()))
    };
    let stages = match expression {
        COUNT | RATE => {
            let call = parse_pattern(manifest, &arguments.get::<CallText>(2).0);
            let all = manifest.dependencies.keys();
            return all
                .filter(|name| {
                    call.as_ref()
                        .is_ok_and(|pattern| pattern.applies_to(manifest.protocol_of(name)))
                })
                .cloned()
                .collect();
        }
        request::RECEIVED | request::AWAITED => return vec![arguments.get(0)],
        total::TOTALS => total::total_names(manifest, table)
            .iter()
            .flat_map(|name| total_stages(name))
            .collect(),
        _ if expression.contains("{count}") => match argument("{stage}") {
            Some(stage) => vec![StageName::new(stage)],
            None => argument("{total}").map_or_default(|name| total_stages(&name)),
        },
        _ => Vec::new(),
    };
    attempted_dependencies(manifest, &stages)
}

/// Returns the target dependencies if `total` counts call attempts, including failed ones.
pub(super) fn total_dependencies(manifest: &Manifest, total: &str) -> Vec<DependencyName> {
    attempted_dependencies(manifest, &stages_of_total(manifest, total))
}

fn stages_of_total(manifest: &Manifest, name: &str) -> Vec<StageName> {
    let total = manifest.totals.get(name);
    let observed = total.and_then(|total| total.observed.as_ref());
    observed.map_or_else(Vec::new, |observed| observed.add.clone())
}

/// Returns the dependencies of the stages that are reached before a call. Such a stage counts
/// attempts, because it is reached whether or not the call succeeds.
fn attempted_dependencies(manifest: &Manifest, stages: &[StageName]) -> Vec<DependencyName> {
    let dependency_of = |stage: &StageName| match &manifest.stages.get(stage)?.trigger {
        StageTrigger::Call {
            side: Side::Before,
            dependency,
            ..
        } => Some(dependency.clone()),
        _ => None,
    };
    stages.iter().filter_map(dependency_of).collect()
}

/// Parses and validates the call pattern of a step.
fn parse_pattern(manifest: &Manifest, text: &str) -> Result<CallPattern, StepError> {
    let text = match text.split_once(" of ") {
        Some((action, queue)) if SQS.actions().contains(&action) => format!("{action} {queue}"),
        _ => text.to_owned(),
    };
    call_pattern::parse_pattern(manifest, &text)
}

/// Waits until the system is idle, and returns the parsed pattern and the times of the matching
/// calls in microseconds. Fails with a suggestion if no call matches but a similar one was made.
async fn matching_calls(
    world: &mut ScenarioWorld,
    process: &ProcessRef,
    call: &str,
) -> Result<(CallPattern, Vec<u64>), StepError> {
    let pattern = parse_pattern(world.manifest(), call)?;
    world.snapshot().await?;
    let rehearsal = world.running().await?;
    let timestamps = rehearsal
        .observer()
        .call_times(&process.role, process.instance, &pattern);
    if timestamps.is_empty()
        && let Some(suggestion) =
            rehearsal
                .observer()
                .suggest_pattern(&process.role, process.instance, &pattern)
    {
        let role = &process.role;
        let text =
            format!("the {role} never called \"{pattern}\", but it did call \"{suggestion}\"");
        return Err(StepError::invalid(text).with_help(format!(
            "did you mean \"{suggestion}\"? If these are different calls, use a more specific \
             pattern"
        )));
    }
    Ok((pattern, timestamps))
}

/// Returns the inconclusive result for a pattern that matched no call.
async fn no_matching_call(
    world: &mut ScenarioWorld,
    process: &ProcessRef,
    pattern: &CallPattern,
) -> StepResult {
    let rehearsal = world.running().await?;
    let message =
        rehearsal
            .observer()
            .describe_missing_call(&process.role, process.instance, pattern);
    Err(StepError::inconclusive(message))
}

/// Returns the highest number of timestamps in any one-second window. `timestamps` must be sorted
/// and in microseconds.
fn peak_rate(timestamps: &[u64]) -> usize {
    let mut first = 0;
    let windows = timestamps.iter().enumerate().map(|(last, now)| {
        while timestamps[first] + SECOND_US <= *now {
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
    fn peak_rate_uses_sliding_window() {
        assert_eq!(peak_rate(&[]), 0);
        assert_eq!(peak_rate(&[0, 400_000, 900_000, 1_000_000, 1_300_000]), 4);
        assert_eq!(peak_rate(&[0, 1_000_000, 2_000_000]), 1);
    }
}
