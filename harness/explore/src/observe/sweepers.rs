//! The control run that shows whether a system has a [sweeper](rehearsal_verdict::behavior::sweepers).

use std::sync::Arc;
use std::time::Duration;

use rehearsal_checker::history::Conclusion;
use rehearsal_core::evidence::AnsweredCall;
use rehearsal_engine::rehearsal::{Housekeeping, Stride};
use rehearsal_verdict::behavior::sweepers::{housekeeping_among, longest_sleep, may_sweep};
use rehearsal_verdict::behavior::workload::Workload;
use rehearsal_verdict::model::flow::Flow;
use rehearsal_verdict::recording::control::Variant;
use rehearsal_verdict::timing::horizon::{LATE, horizon};

use crate::observe::serial::{Setup, start_all, submit_all};
use crate::system::deployment::Context;
use crate::system::timings::Part;

/// Returns the [`longest_sleep`] of a fault-free run, if it reaches the horizon without a call that could be a
/// sweeper's.
pub(crate) async fn rule_out(
    context: &Context,
    workload: &Workload,
    flow: &Flow,
) -> Option<Duration> {
    let _timer = context.timings.begin(Part::CarefulHorizon);
    let context = Context {
        stride: Stride::Careful,
        ..context.clone()
    };
    // A process may start its periodic tasks only with its first job.
    let run = workload.serial(&[1], Variant::FIRST);
    let mut setup = Setup::of(&run);
    "sweepers".clone_into(&mut setup.name);
    let started = start_all(&context, Part::CarefulHorizon, std::iter::once(setup)).await;
    let mut deployments = started.ok()?;
    let has_worked = submit_all(&deployments, &[run]).await.is_ok();
    let deployment = deployments.remove(0);
    let began = deployment.now();
    let has_swept = || may_sweep(&deployment.calls().answered, began, flow);
    let length = horizon(context.manifest()) + LATE;
    let is_ruled_out = has_worked
        && deployment
            .skip_until(length, workload.pace, has_swept)
            .await
        && !has_swept();
    let sleep = longest_sleep(&deployment.calls().answered, began, flow);
    deployment.end(Conclusion::Passed, Vec::new()).await;
    sleep.filter(|_| is_ruled_out)
}

/// Returns the library's own calls among those that a system has made without any work.
pub(crate) fn housekeeping(idle: &[AnsweredCall], flow: &Flow) -> Housekeeping {
    let is_housekeeping = housekeeping_among(idle, flow);
    idle.iter()
        .filter(|answered| is_housekeeping(answered))
        .map(|answered| (Arc::clone(&answered.call.normalized), answered.kind))
        .collect()
}
