//! Ends the leases of messages that a running process has abandoned.

use rehearsal_checker::model::Delivery;
use rehearsal_core::ids::FaultId;
use rehearsal_manifest::protocol::ReceiveMode;

use crate::system::deployment::Deployment;

/// Makes the messages of running processes visible again, in a deployment that cannot skip to the end of their
/// leases. Returns whether there were any messages.
pub(super) async fn skip_visibility_timeouts(deployment: &Deployment) -> bool {
    expire(deployment, |_| true).await
}

/// Ends the leases that began before the first hit of one of the `faults`, and have outlasted the horizon. Returns
/// whether there were any.
pub(super) async fn end_stale_leases(deployment: &Deployment, faults: &[FaultId]) -> bool {
    // That would make the recovery look faster than it is.
    if deployment.manifest().limits.recovery.is_some() {
        return false;
    }
    let first_hit = |fault: &FaultId| Some(deployment.rehearsal().hits(*fault).first()?.call);
    let hit = faults.iter().filter_map(first_hit).max();
    expire(deployment, |delivery| {
        hit.is_some_and(|hit| delivery.call <= hit)
    })
    .await
}

async fn expire(deployment: &Deployment, is_abandoned: impl Fn(&Delivery) -> bool + Copy) -> bool {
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
