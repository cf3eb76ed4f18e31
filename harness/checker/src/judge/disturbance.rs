//! Tracks whether a fault, an exit or the harness itself could explain an event.

use std::collections::BTreeSet;

use rehearsal_core::ids::FaultId;

use crate::history::{DeathCause, Entry, Event};

/// The latest disturbance and the outages that are in progress.
#[derive(Debug, Default)]
pub(super) struct Disturbance {
    last: u64,
    outages: BTreeSet<FaultId>,
    at_work: BTreeSet<FaultId>,
}

impl Disturbance {
    pub(super) fn feed(&mut self, entry: &Entry) {
        match &entry.event {
            Event::Armed {
                fault,
                outage: Some(_),
                ..
            } => {
                self.outages.insert(*fault);
                return;
            }
            // An outage stays active until it is disarmed.
            Event::Triggered { fault, .. } => {
                if self.outages.contains(fault) {
                    self.at_work.insert(*fault);
                }
            }
            Event::Disarmed { fault } => {
                self.at_work.remove(fault);
            }
            Event::Exited { cause, .. } if *cause == DeathCause::Shutdown => return,
            Event::Injected { .. }
            | Event::NotForwarded { .. }
            | Event::Landed { .. }
            | Event::Missed { .. }
            | Event::Signalled { .. }
            | Event::Exited { .. }
            | Event::LeftStanding { .. }
            | Event::CutOff { .. }
            | Event::Reached { .. }
            | Event::Expired { .. }
            | Event::Redriven { .. } => {}
            _ => return,
        }
        self.last = entry.seq;
    }

    /// Returns whether there was a disturbance after `seq`, or an outage is in progress.
    pub(super) fn is_since(&self, seq: u64) -> bool {
        self.last > seq || !self.at_work.is_empty()
    }
}
