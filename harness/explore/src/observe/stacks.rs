//! The fault-free runs whose processes record the stack of each call.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::evidence::AnsweredCall;
use rehearsal_core::ids::Incarnation;
use rehearsal_run::Slot;
use rehearsal_verdict::behavior::Behavior;
use rehearsal_verdict::judge::warm::has_usual_effects;
use rehearsal_verdict::recording::control::{FaultFree, Serial};

use crate::observe::serial::Setup;
use crate::observe::shared::{SharedProcesses, Task};
use crate::source::{Programs, TracedCall};
use crate::system::deployment::{Context, Deployment};
use crate::system::timings::Part;

/// Returns the calls of each of `runs`. One is `None` if anything goes wrong, because the hooks may be the cause.
pub(super) fn record(
    context: &Context,
    behavior: &Behavior,
    runs: &[Serial],
    slot: &Slot,
) -> Vec<Option<Vec<TracedCall>>> {
    let shared = (runs.len() > 1 && context.shares_processes()).then(SharedProcesses::default);
    let context = &context.careful();
    // Only the first run sees the calls at startup, which show the loops of the libraries.
    let mut startup = Vec::new();
    let record_one = |run: &Serial| {
        let mut setup = Setup::of(run);
        setup.name = setup.name.replace("fault-free", "source-lines");
        setup.has_stacks = true;
        let task = Task {
            context,
            part: Part::SourceLines,
            setup,
            run,
            inspect: |deployment, run, _| trace(deployment, run),
        };
        let on_shared = shared.as_ref().and_then(|shared| {
            let made = shared.run(&task, slot);
            let mut calls = made.inspected??;
            if made.is_warm {
                calls.splice(..0, startup.clone());
            } else {
                startup = calls.iter().filter(|call| !call.is_work).cloned().collect();
            }
            has_usual_effects(behavior, run, &made.run.ok()?).then_some(calls)
        });
        on_shared.or_else(|| task.run_alone(slot).inspected?)
    };
    runs.iter().map(record_one).collect()
}

/// Returns the calls up to the end of the work of `run`, each with its stacks.
fn trace(deployment: &Deployment, run: Option<&FaultFree>) -> Option<Vec<TracedCall>> {
    let work = &run?.calls;
    let mut answered = deployment.calls().answered.clone();
    answered.sort_by_key(|answered| answered.call.id);
    let mut by_process: BTreeMap<&Incarnation, Vec<_>> = BTreeMap::new();
    for AnsweredCall { call, .. } in &answered {
        by_process
            .entry(&call.incarnation)
            .or_default()
            .push(call.id);
    }
    let stacks = by_process
        .iter()
        .flat_map(|(process, calls)| deployment.rehearsal().stacks(process, calls));
    let mut stacks: BTreeMap<_, _> = stacks.collect();
    let mut programs = Programs::default();
    for stack in stacks.values_mut().flatten() {
        programs.resolve(stack);
    }
    let work: BTreeSet<_> = work.iter().map(|answered| answered.call.id).collect();
    let traced = answered
        .iter()
        .filter(|answered| Some(&answered.call.id) <= work.last())
        .map(|answered| TracedCall {
            process: answered.call.incarnation.role.clone(),
            call: (*answered.call.normalized).clone(),
            reply: answered.kind,
            stacks: stacks.remove(&answered.call.id).unwrap_or_default(),
            is_work: work.contains(&answered.call.id),
            receives: answered.received > 0,
            settles: answered.settled > 0,
        });
    Some(traced.collect())
}
