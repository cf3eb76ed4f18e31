//! Ends the leases of messages that a running process has abandoned.

use rehearsal_checker::model::Delivery;
use rehearsal_core::ids::FaultId;
use rehearsal_manifest::protocol::ReceiveMode;

use crate::system::deployment::Deployment;

/// Makes the messages that running processes have abandoned visible again. A real queue does the
/// same later. `failing` has the faults that can fail a job. Returns whether there were any messages.
pub(super) async fn skip_visibility_timeouts(deployment: &Deployment, failing: &[FaultId]) -> bool {
    // Ending a timeout early would make the recovery look faster than it is.
    if deployment.manifest().limits.recovery.is_some() && deployment.is_skipping() {
        return false;
    }
    let hits = failing
        .iter()
        .flat_map(|fault| deployment.rehearsal().hits(*fault));
    let last_hit = hits.map(|hit| hit.call).max();
    // A library can acknowledge a finished job much later, as apalis does with its next poll. So a
    // delivery that met no fault is left to the library's own timers, if time can be skipped.
    let is_abandoned = |delivery: &Delivery| {
        let has_library = deployment.manifest().dependencies[&delivery.dependency]
            .preset
            .is_some();
        let met_fault = last_hit.is_some_and(|hit| delivery.call <= hit);
        met_fault || !has_library || !deployment.is_skipping()
    };
    let mut has_expired = false;
    for process in deployment.rehearsal().incarnations() {
        let consumes = &deployment.manifest().processes[&process.role].consumes;
        let times_out = consumes.iter().any(|(dependency, _)| {
            let mode = deployment.manifest().protocol_of(dependency).receive_mode();
            !mode.is_some_and(ReceiveMode::is_subscription)
        });
        // Expiring such a lease would hide a job that a live worker never gives up.
        let renews = consumes.iter().any(|(dependency, queue)| {
            deployment.manifest().dependencies[dependency]
                .config
                .renews_leases(queue)
        });
        if times_out
            && !renews
            && deployment
                .rehearsal()
                .expire_deliveries(&process, is_abandoned)
                .await
                > 0
        {
            deployment.disturb();
            has_expired = true;
        }
    }
    has_expired
}
