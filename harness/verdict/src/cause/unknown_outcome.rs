//! Adds the advice for a request that may or may not have taken effect.

use rehearsal_core::state::StoreKind;

use crate::compare::DifferenceKind;
use crate::judge::damage::Window;
use crate::model::flow::Flow;
use crate::model::outcome::ReasonId;

/// Completes a `fix` that would repeat such a request. If the job seems to have been set aside already, says how to
/// declare that instead.
pub(super) fn offer_setting_aside(
    flow: &Flow,
    window: &Window<'_>,
    fix: Option<String>,
) -> Option<String> {
    // A job that cannot succeed is not repeated by its fix.
    let mut tests = window
        .tests
        .iter()
        .filter(|outcome| !outcome.test.fault.dooms_job());
    let Some(unknown) = tests.find(|outcome| flow.has_unknown_outcome(&outcome.test)) else {
        return fix;
    };
    let record = unknown.differences.iter().find(|record| {
        record.kind == DifferenceKind::Unexpected
            && matches!(record.store_kind, StoreKind::Table | StoreKind::Queue)
            && !flow.calls.iter().any(|call| call.writes(record))
    });
    // A message that still waits in its own queue is stuck.
    match record.filter(|_| !unknown.has_reason(ReasonId::UnfinishedWork)) {
        Some(record) => {
            let store = &record.store;
            let line = format!(
                "if `{store}` keeps the jobs that you set aside, add `explore: {{ set_aside: [{store}] }}` to the manifest"
            );
            Some(
                fix.into_iter()
                    .fold(line, |line, fix| format!("{line}; otherwise {fix}")),
            )
        }
        None => fix.map(|fix| {
            format!("{fix}; if a request may have arrived, you can also set its job aside")
        }),
    }
}
