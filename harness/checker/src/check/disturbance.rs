//! Tracks disturbances, which are faults, process exits and harness actions. A disturbance can
//! explain behavior that would otherwise violate a rule.

use std::collections::BTreeSet;

use rehearsal_core::ids::FaultId;

use crate::history::{Entry, Event, ExitCause};

/// The latest disturbance and the outages that are in progress.
#[derive(Debug, Default)]
pub(super) struct Disturbance {
    last: u64,
    outages: BTreeSet<FaultId>,
    active: BTreeSet<FaultId>,
}

impl Disturbance {
    pub(super) fn apply(&mut self, entry: &Entry) {
        match &entry.event {
            Event::Armed {
                fault,
                outage: Some(_),
                ..
            } => {
                self.outages.insert(*fault);
                return;
            }
            // An outage is in progress from its `Triggered` event until its `Disarmed` event.
            Event::Triggered { fault, .. } => {
                if self.outages.contains(fault) {
                    self.active.insert(*fault);
                }
            }
            Event::Disarmed { fault } => {
                self.active.remove(fault);
            }
            Event::Exited { cause, .. } if *cause == ExitCause::Shutdown => return,
            Event::Injected { .. }
            | Event::NotForwarded { .. }
            | Event::Confirmed { .. }
            | Event::Unconfirmed { .. }
            | Event::Signaled { .. }
            | Event::Exited { .. }
            | Event::LeftSuspended { .. }
            | Event::Partitioned { .. }
            | Event::PartitionHealed { .. }
            | Event::Expired { .. }
            | Event::Redriven { .. } => {}
            _ => return,
        }
        self.last = entry.seq;
    }

    /// Returns whether there was a disturbance after `seq`, or an outage is in progress.
    pub(super) fn has_occurred_since(&self, seq: u64) -> bool {
        self.last > seq || !self.active.is_empty()
    }
}
