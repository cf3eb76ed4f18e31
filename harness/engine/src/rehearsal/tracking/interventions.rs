//! Tracks the calls that faults are currently holding, delaying, duplicating or modifying.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::ids::{CallId, Caller, FaultId, RoleName};
use rehearsal_proxy::call::RefusedEntry;
use rehearsal_proxy::intercept::Call;

use crate::fault::Effect;

/// The per-call state of the faults that are in progress.
#[derive(Default)]
pub(crate) struct Interventions {
    /// The calls that are forwarded twice. Each value lists the faults that requested the
    /// duplicate, and counts the replies so far.
    duplicated: BTreeMap<CallId, (Vec<FaultId>, u32)>,
    /// The calls that were forwarded normally, but whose reply an outage will hold, drop or
    /// replace.
    reply_outages: BTreeMap<CallId, (FaultId, Effect)>,
    /// Calls that never get a reply.
    black_holed: BTreeSet<CallId>,
    /// Calls that are held in a proxy, with their caller and a description.
    held: BTreeMap<CallId, (Caller, String)>,
    /// The calls that a fault holds at a stage. Removing a call from this map lets the call
    /// continue.
    stage_holds: BTreeMap<CallId, Caller>,
    /// The calls that a fault is delaying. They reach their dependency even if the calling process
    /// disconnects.
    delayed: BTreeSet<CallId>,
    /// The entries that a fault removed from each batch request, and the error code to report for
    /// each entry.
    rejected_entries: BTreeMap<CallId, Vec<RefusedEntry>>,
}

impl Interventions {
    pub(crate) fn expect_two_replies(&mut self, call: CallId, fault: FaultId) {
        self.duplicated.entry(call).or_default().0.push(fault);
    }

    /// Counts a reply to a duplicated call. `broken` is true if the connection failed before a
    /// reply arrived. Once both replies have arrived or a connection has failed, returns the faults
    /// that duplicated the call.
    pub(crate) fn count_reply(&mut self, call: CallId, broken: bool) -> Option<Vec<FaultId>> {
        let (_, replies) = self.duplicated.get_mut(&call)?;
        *replies += 1;
        if !broken && *replies < 2 {
            return None;
        }
        self.duplicated.remove(&call).map(|(faults, _)| faults)
    }

    pub(crate) fn set_reply_outage(&mut self, call: CallId, outage: (FaultId, Effect)) {
        self.reply_outages.insert(call, outage);
    }

    pub(crate) fn take_reply_outage(&mut self, call: CallId) -> Option<(FaultId, Effect)> {
        self.reply_outages.remove(&call)
    }

    pub(crate) fn black_hole(&mut self, call: CallId) {
        self.black_holed.insert(call);
    }

    pub(crate) fn is_black_holed(&self, call: CallId) -> bool {
        self.black_holed.contains(&call)
    }

    pub(crate) fn mark_held(&mut self, call: &Call, description: String) {
        self.held
            .insert(call.id, (call.caller.clone(), description));
    }

    pub(crate) fn unmark_held(&mut self, call: CallId) {
        self.held.remove(&call);
    }

    /// Returns the calls that are held in a proxy, with their caller and a description.
    pub(crate) fn held_calls(&self) -> impl Iterator<Item = (CallId, &Caller, &str)> {
        self.held
            .iter()
            .map(|(call, (caller, description))| (*call, caller, description.as_str()))
    }

    pub(crate) fn hold_at_stage(&mut self, call: &Call) {
        self.stage_holds.insert(call.id, call.caller.clone());
    }

    pub(crate) fn release(&mut self, call: CallId) {
        self.stage_holds.remove(&call);
    }

    pub(crate) fn release_role(&mut self, role: &RoleName) {
        self.stage_holds.retain(|_, caller| !has_role(caller, role));
    }

    pub(crate) fn holds_call(&self, call: CallId) -> bool {
        self.stage_holds.contains_key(&call)
    }

    pub(crate) fn holds_role(&self, role: &RoleName) -> bool {
        self.held_at_stages().any(|caller| has_role(caller, role))
    }

    pub(crate) fn held_at_stages(&self) -> impl Iterator<Item = &Caller> {
        self.stage_holds.values()
    }

    pub(crate) fn begin_delay(&mut self, call: CallId) {
        self.delayed.insert(call);
    }

    pub(crate) fn end_delay(&mut self, call: CallId) {
        self.delayed.remove(&call);
    }

    pub(crate) fn is_delayed(&self, call: CallId) -> bool {
        self.delayed.contains(&call)
    }

    pub(crate) fn rejected_entries(&self, call: CallId) -> Vec<RefusedEntry> {
        self.rejected_entries
            .get(&call)
            .cloned()
            .unwrap_or_default()
    }

    pub(crate) fn set_rejected_entries(&mut self, call: CallId, entries: Vec<RefusedEntry>) {
        self.rejected_entries.insert(call, entries);
    }

    pub(crate) fn take_rejected_entries(&mut self, call: CallId) -> Option<Vec<RefusedEntry>> {
        self.rejected_entries.remove(&call)
    }
}

fn has_role(caller: &Caller, role: &RoleName) -> bool {
    caller
        .incarnation()
        .is_some_and(|incarnation| incarnation.role == *role)
}
