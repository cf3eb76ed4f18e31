//! The built-in step definitions. Each one parses its arguments and calls into
//! [`rehearsal_engine::rehearsal`].

mod ahead;
mod call;
mod calls;
mod checks;
mod client;
mod consumption;
mod durable;
mod fault;
mod figure;
mod findings;
mod foreign;
mod instance;
mod message;
mod observation;
mod operator;
mod outage;
mod parameters;
mod partition;
mod passage;
mod process;
mod receipt;
mod setting;
#[cfg(test)]
mod tests;
mod time;
mod total;
mod visibility;
mod waiting;
mod world;

use std::sync::Arc;

pub(crate) use fault::{point, suitable};
pub(crate) use message::{declare, submit_in_order};
pub(crate) use outage::{heal, unconditional_outage};
pub(crate) use total::total_when_idle;
pub(crate) use waiting::wait;
pub use world::ScenarioWorld;

use self::checks::{declared, instances, submitted, tags};
use self::foreign::PUTS;
use self::message::DECLARES;
use rehearsal_core::ids::MessageName;
use rehearsal_gherkin as gherkin;
use rehearsal_gherkin::{Deed, StepError, Vocabulary};
use rehearsal_manifest::Manifest;

pub(crate) type Step = gherkin::Step<ScenarioWorld>;
type StepResult = Result<(), StepError>;
type Messages = Vec<MessageName>;

/// Returns the built-in steps for this manifest, followed by the `custom` steps.
pub(crate) fn vocabulary(manifest: &Arc<Manifest>, custom: Vec<Step>) -> Vocabulary<ScenarioWorld> {
    let built_in = if custom.is_empty() {
        let names = parameters::of(manifest);
        Vocabulary::new(names).with(steps(manifest))
    } else {
        checked_at_run_time(manifest)
    };
    let submissions: Vec<String> = steps(manifest)
        .filter(|step| step.deed == Deed::Submission)
        .map(|step| step.phrase.expression)
        .collect();
    built_in
        .with(custom)
        .checked_by(declared::check)
        .checked_by(move |_, steps| submitted::check(&submissions, steps))
        .checked_by(|scenario, _| tags::check(scenario))
        .checked_by({
            let manifest = Arc::clone(manifest);
            move |scenario, steps| instances::check(&manifest, scenario, steps)
        })
}

/// Returns the built-in steps for use with custom Rust code. Static checks cannot see what that
/// code does, so each step is checked just before it runs.
pub(crate) fn checked_at_run_time(manifest: &Arc<Manifest>) -> Vocabulary<ScenarioWorld> {
    let steps = steps(manifest).map(|step| {
        step.preceded_by(|world, phrase, arguments, table| {
            declared::check_now(world, phrase, arguments, table)?;
            instances::check_now(world, arguments, table)?;
            world.check_attempts_seen(&calls::counted_at(
                world.manifest(),
                phrase,
                arguments,
                table,
            ))
        })
    });
    Vocabulary::new(parameters::of(manifest)).with(steps)
}

/// Returns the steps with their group headings, in display order.
fn steps(manifest: &Arc<Manifest>) -> impl Iterator<Item = Step> {
    const ORDER: &str = "order of events";
    let packs = [
        ("settings", setting::values(manifest)),
        ("messages", message::pack()),
        ("faults", faults(fault::effects(manifest))),
        ("faults", faults(fault::others(manifest))),
        ("faults", faults(call::at_a_side(manifest))),
        ("faults", faults(call::at_the_call(manifest))),
        ("faults", faults(call::of_a_child(manifest))),
        ("outages", faults(outage::at_the_tap(manifest))),
        ("outages", faults(outage::of_the_server(manifest))),
        ("consumption", consumption::modes(manifest)),
        ("consumption", consumption::counts()),
        ("consumption", consumption::in_hand()),
        ("client", client::faults(manifest)),
        ("client", client::submissions()),
        ("client", client::answers()),
        ("direct queue access", foreign::pack()),
        ("processes", process::control()),
        ("processes", process::deaths()),
        ("processes", faults(partition::pack())),
        ("processes", faults(instance::pack())),
        (ORDER, waiting::pack()),
        (ORDER, observation::in_passing()),
        (ORDER, waiting::in_passing()),
        (ORDER, visibility::pack(manifest)),
        (ORDER, ahead::pack()),
        (ORDER, passage::counts()),
        (ORDER, receipt::pack()),
        (ORDER, passage::captures(manifest)),
        ("settings", setting::preflight()),
        (ORDER, process::lifecycle()),
        (ORDER, time::pack()),
        ("totals", total::pack(manifest)),
        ("calls", calls::pack(manifest)),
        ("operator", operator::pack()),
        ("operator", observation::at_rest()),
        ("durability", durable::pack(manifest)),
    ];
    packs.into_iter().flat_map(|(heading, pack)| {
        pack.into_iter().map(move |mut step| {
            heading.clone_into(&mut step.phrase.group);
            if let Some(start) = step.expression.strip_suffix("{count} time(s)") {
                let alias = format!("{start}{{once_or_twice}}");
                step.phrase.aliases.push(alias);
            }
            step
        })
    })
}

/// Marks the steps as faults, except those that already have a category.
fn faults(mut pack: Vec<Step>) -> Vec<Step> {
    for step in &mut pack {
        if step.deed == Deed::Plain {
            step.phrase.deed = Deed::Fault;
        }
    }
    pack
}

/// Fails the step with the given message if the condition is false.
fn demand(holds: bool, failure: impl FnOnce() -> String) -> StepResult {
    if holds {
        return Ok(());
    }
    Err(StepError::failed(failure()))
}
