//! Finds a job that outlasts its lease in a run without faults.

use std::collections::HashMap;
use std::time::Duration;

use rehearsal_checker::history::Event;
use rehearsal_core::evidence::Moment;
use rehearsal_core::ids::{CallId, Caller, DependencyName};
use rehearsal_manifest::protocol::ReceiveMode;
use rehearsal_verdict::model::health::{Overrun, Symptoms};

use crate::system::deployment::Deployment;

/// A control run delays a delivery by up to two seconds, which must not count against the job.
const MARGIN: Duration = Duration::from_secs(3);

/// One delivery that is not acknowledged yet.
struct Lease<'e> {
    dependency: &'e DependencyName,
    message_id: &'e str,
    holder: &'e Caller,
    began: Moment,
    /// When its visibility timeout ends, or when its message was delivered again.
    ends: Option<Moment>,
}

/// Removes the lease that `caller` acknowledges. If an acknowledgment names only the message, as in a Redis
/// stream, `receipt` is that of the latest delivery, which may have gone to another process.
fn end<'e>(
    leases: &mut HashMap<&str, Lease<'e>>,
    receipt: &str,
    caller: &Caller,
) -> Option<Lease<'e>> {
    let named = leases.get(receipt)?;
    let own = leases
        .iter()
        .filter(|(_, lease)| named.holder != caller && lease.holder == caller)
        .filter(|(_, lease)| lease.message_id == named.message_id)
        .max_by_key(|(_, lease)| lease.began);
    let receipt = own.map_or(receipt, |(receipt, _)| receipt).to_owned();
    leases.remove(receipt.as_str())
}

/// Adds the longest job to `symptoms`, and the first that has acknowledged its message after its lease had ended.
pub(super) fn measure(deployment: &Deployment, symptoms: &mut Symptoms) {
    let rehearsal = deployment.rehearsal();
    let calls = deployment.calls();
    let times: HashMap<CallId, Moment> = calls
        .answered
        .iter()
        .map(|answered| (answered.call.id, answered.answered))
        .collect();
    let entries = rehearsal.history().entries();
    let mut requested = HashMap::new();
    let mut leases: HashMap<&str, Lease<'_>> = HashMap::new();
    for entry in &entries {
        match &entry.event {
            Event::Receiving {
                call,
                visibility_timeout: Some(seconds),
                ..
            } => {
                requested.insert(call, Duration::from_secs(*seconds));
            }
            Event::Delivered {
                call,
                via: (_, dependency),
                caller,
                queue,
                message_id,
                receipt,
                ..
            } if let Some(&began) = times.get(call) => {
                let mode = deployment.manifest().protocol_of(dependency).receive_mode();
                // A subscriber may fetch a message again, and has no lease that could end.
                if mode.is_some_and(ReceiveMode::is_subscription) {
                    continue;
                }
                for earlier in leases
                    .values_mut()
                    .filter(|lease| lease.message_id == message_id.as_str())
                {
                    earlier.ends = Some(earlier.ends.map_or(began, |ends| ends.min(began)));
                }
                let default = || rehearsal.queues().visibility_timeout(dependency, queue);
                let length = requested.get(call).copied().or_else(default);
                let ends = length.map(|length| began + length);
                leases.insert(
                    receipt,
                    Lease {
                        dependency,
                        message_id,
                        holder: caller,
                        began,
                        ends,
                    },
                );
            }
            Event::VisibilityChanged {
                call,
                receipt,
                seconds,
                ..
            } => {
                if let Some((lease, now)) = leases.get_mut(receipt.as_str()).zip(times.get(call)) {
                    lease.ends = Some(*now + Duration::from_secs(seconds.unsigned_abs()));
                }
            }
            Event::Released { receipt, .. } => _ = leases.remove(receipt.as_str()),
            Event::Deleted {
                call,
                caller,
                receipt,
                ..
            } => {
                if let Some((lease, now)) = end(&mut leases, receipt, caller).zip(times.get(call)) {
                    let work = *now - lease.began;
                    symptoms.longest_job = symptoms.longest_job.max(Some(work));
                    symptoms.has_unknown_lease |= lease.ends.is_none() && work > MARGIN;
                    if let Some(ends) = lease.ends.filter(|ends| *now > *ends + MARGIN) {
                        symptoms.overrun.get_or_insert(Overrun {
                            dependency: lease.dependency.to_string(),
                            lease: ends - lease.began,
                            work,
                        });
                    }
                }
            }
            _ => {}
        }
    }
}
