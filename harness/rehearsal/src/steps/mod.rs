//! The built-in step definitions. Each one parses its arguments and calls into
//! [`rehearsal_engine::rehearsal`].

mod acceptance;
mod allowance;
mod call_count;
mod call_pattern;
mod cause;
mod checks;
mod client;
mod consumption;
mod content;
mod count;
mod enqueue;
mod equivalents;
mod excuse;
mod expiry;
#[cfg_attr(not(feature = "explore"), path = "no_exploration.rs")]
mod exploration;
mod fault;
mod findings;
mod instance;
mod message;
mod observation;
mod operator;
mod outage;
mod outcome;
mod parameters;
mod partition;
mod phrase;
mod process;
mod queue;
mod receipt;
mod release;
mod reply;
mod request;
mod sequence;
mod setting;
mod stage_hit;
#[cfg(test)]
mod tests;
mod time;
mod total;
mod visibility;
mod waiting;
mod world;

use std::sync::Arc;

#[cfg(feature = "explore")]
pub use exploration::finding_as_scenario;
pub(crate) use fault::{point, validate};
pub(crate) use message::{declare, submit_in_order};
pub(crate) use outage::{end_outage, unconditional_outage};
pub(crate) use release::ROLLOUT_TAG;
pub(crate) use total::total_when_idle;
pub(crate) use waiting::wait_for_stage;
pub use world::ScenarioWorld;

use self::checks::{declared, instances, order, submitted, tags};
use self::enqueue::ENQUEUE_PREFIX;
use self::message::DECLARE_MESSAGES;
use rehearsal_core::ids::MessageName;
use rehearsal_gherkin as gherkin;
use rehearsal_gherkin::{StepCategory, StepError, StepKind, StepLibrary};
use rehearsal_manifest::Manifest;

pub(crate) type Step = gherkin::Step<ScenarioWorld>;
type StepResult = Result<(), StepError>;
/// The arguments of a step, or every error in them.
type Parsed<T> = Result<T, Vec<gherkin::StepIssue>>;
type Messages = Vec<MessageName>;

const TOTALS_GROUP: &str = "totals";
const QUEUES_GROUP: &str = "queues";

/// Returns the built-in steps for this manifest.
pub fn built_in_library(manifest: &Arc<Manifest>) -> StepLibrary<ScenarioWorld> {
    step_library(manifest, Vec::new())
}

/// Returns the built-in steps for this manifest, followed by the `custom` steps.
pub(crate) fn step_library(
    manifest: &Arc<Manifest>,
    custom: Vec<Step>,
) -> StepLibrary<ScenarioWorld> {
    let built_in = if custom.is_empty() {
        empty_library(manifest).with(steps(manifest))
    } else {
        checked_at_run_time(manifest)
    };
    let submissions: Vec<String> = steps(manifest)
        .filter(|step| step.category == StepCategory::Submission)
        .map(|step| step.definition.expression)
        .collect();
    let definitions: Vec<_> = steps(manifest).map(|step| step.definition).collect();
    built_in
        .with(custom)
        .with_check(move |scenario, steps| order::check(&definitions, scenario, steps))
        .with_check({
            let manifest = Arc::clone(manifest);
            move |_, steps| call_pattern::check_patterns(&manifest, steps)
        })
        .with_check(|_, steps| checks::exploration::check(steps))
        .with_check(|_, steps| {
            checks::release::check(steps.iter().map(|(expression, _)| *expression))
        })
        .with_check(declared::check)
        .with_check(move |_, steps| submitted::check(&submissions, steps))
        .with_check(|scenario, _| tags::check(scenario))
        .with_check({
            let manifest = Arc::clone(manifest);
            move |scenario, steps| instances::check(&manifest, scenario, steps)
        })
}

/// Returns the built-in steps for scenarios that also run custom Rust code. That code may declare
/// messages or add instances, so the scenario cannot be validated in advance. Instead, each step is
/// validated just before it runs.
pub(crate) fn checked_at_run_time(manifest: &Arc<Manifest>) -> StepLibrary<ScenarioWorld> {
    let steps = steps(manifest).map(|step| {
        step.with_precondition(|world, expression, arguments, table| {
            declared::check_now(world, expression, arguments, table)?;
            instances::check_now(world, arguments, table)?;
            world.watch_calls(expression, arguments, table)?;
            world.check_attempts_recorded(&call_count::counted_dependencies(
                world.manifest(),
                expression,
                arguments,
                table,
            ))
        })
    });
    empty_library(manifest).with(steps)
}

fn empty_library(manifest: &Manifest) -> StepLibrary<ScenarioWorld> {
    StepLibrary::new(parameters::from_manifest(manifest))
        .with_equivalents(equivalents::groups(manifest))
}

/// Returns the steps with their group headings, in display order.
fn steps(manifest: &Arc<Manifest>) -> impl Iterator<Item = Step> {
    const ORDER: &str = "order of events";
    let groups = [
        ("settings", setting::values(manifest)),
        ("settings", setting::processes(manifest)),
        ("messages", message::definitions()),
        ("faults", faults(fault::effects(manifest))),
        ("faults", faults(fault::holds(manifest))),
        ("faults", faults(fault::other_faults(manifest))),
        ("faults", faults(fault::recoveries())),
        ("outages", faults(outage::proxy_outages(manifest))),
        ("outages", faults(reply::definitions(manifest))),
        ("outages", faults(outage::reply_outages(manifest))),
        ("outages", faults(outage::server_outages(manifest))),
        ("consumption", consumption::modes(manifest)),
        ("consumption", consumption::counts()),
        ("consumption", consumption::in_flight()),
        ("client", client::faults(manifest)),
        ("client", client::submissions()),
        ("client", client::repeats()),
        ("client", client::responses()),
        ("direct queue access", enqueue::new_messages()),
        ("direct queue access", enqueue::resends()),
        ("processes", process::control()),
        ("processes", process::crashes()),
        ("processes", faults(partition::definitions())),
        ("processes", faults(instance::definitions())),
        ("releases", release::definitions()),
        (ORDER, waiting::definitions()),
        (ORDER, outcome::conditions()),
        (ORDER, queue::conditions(manifest)),
        (ORDER, observation::live_steps()),
        (ORDER, waiting::live_steps()),
        (ORDER, visibility::definitions(manifest)),
        (ORDER, expiry::definitions()),
        (ORDER, stage_hit::counts()),
        (ORDER, sequence::definitions(manifest)),
        (ORDER, receipt::definitions()),
        (ORDER, stage_hit::captures(manifest)),
        ("settings", setting::preflight()),
        (ORDER, process::lifecycle()),
        (ORDER, time::definitions()),
        (TOTALS_GROUP, total::definitions(manifest)),
        (TOTALS_GROUP, total::single_totals(manifest)),
        (TOTALS_GROUP, outcome::definitions(manifest)),
        (QUEUES_GROUP, queue::definitions(manifest)),
        ("calls", call_count::definitions(manifest)),
        ("calls", request::counts(manifest)),
        ("calls", request::writes(manifest)),
        ("calls", request::contents(manifest)),
        ("operator", operator::definitions()),
        ("operator", observation::idle_steps()),
        ("acceptance tests", acceptance::faults()),
        ("acceptance tests", acceptance::definitions(manifest)),
        ("exploration", exploration::definitions(manifest)),
    ];
    groups.into_iter().flat_map(|(heading, definitions)| {
        definitions.into_iter().map(move |mut step| {
            heading.clone_into(&mut step.definition.group);
            // `Given M1 is submitted` is a common way to set the scene.
            if step.category == StepCategory::Submission && !step.allows(StepKind::Given) {
                step.definition.also.push(StepKind::Given);
            }
            let aliases: Vec<String> = std::iter::once(&step.expression)
                .chain(&step.aliases)
                .filter_map(|expression| once_or_twice_alias(expression))
                .collect();
            step.definition.aliases.extend(aliases);
            step
        })
    })
}

/// Returns the expression with `once` or `twice` in place of `N times`, if it contains that phrase.
fn once_or_twice_alias(expression: &str) -> Option<String> {
    [
        ("{count} time(s)", "{once_or_twice}"),
        ("{int} time(s)", "{times_word}"),
        ("{int} times", "{times_word}"),
    ]
    .into_iter()
    .find(|(number, _)| expression.contains(*number))
    .map(|(number, word)| expression.replace(number, word))
}

/// Marks the steps as faults, except those that already have a category.
fn faults(mut definitions: Vec<Step>) -> Vec<Step> {
    for step in &mut definitions {
        if step.category == StepCategory::Plain {
            step.definition.category = StepCategory::Fault;
        }
    }
    definitions
}

/// Fails the step with the given message if the condition is false.
fn ensure(condition: bool, failure: impl FnOnce() -> String) -> StepResult {
    if condition {
        return Ok(());
    }
    Err(StepError::failed(failure()))
}
