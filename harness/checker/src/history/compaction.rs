//! Compacts the in-memory copy of a long history. The file always keeps every entry.
//!
//! Compaction drops only *routine* calls. A call is routine if it succeeded and the caller got the
//! reply. A checkpoint request is routine once its `Stage` event was recorded. The
//! [`Tally`](super::Tally) still counts dropped calls. The following calls are kept even if they
//! are routine:
//!
//! - calls with a queue effect or a fault, because those entries refer to them;
//! - calls that name a receipt, or had no reply when a message was exhausted, because rules read them;
//! - each caller's first call with a given normalized form;
//! - the first call that shows that the system used a message's ID;
//! - writes for a message that reached no stage, because no other entry shows them;
//! - calls for a message that is in flight or was redelivered.
//!
//! A `Stage` or `Receiving` entry describes itself, so it stays without its call.
//!
//! Compaction also drops closed connections. It keeps each caller's first connection to each
//! dependency.

use rehearsal_core::call::CHECKPOINT;
use rehearsal_core::ids::{CallId, Caller, ConnectionId, DependencyName, MessageName};
use rehearsal_core::normalized::NormalizedCall;
use rustc_hash::{FxHashMap, FxHashSet};

use super::late_attribution::index_of;
use super::retention::{Retention, RetentionTracker};
use super::{Attribution, Entry, Event, List, Shared};

/// Drops entries that are no longer needed. It reads each entry once, however long the history
/// grows.
#[derive(Default)]
pub(crate) struct Compactor {
    /// The sequence number of the last entry that was read.
    last_read: u64,
    /// The sequence number of the latest `Exhausted` entry. Calls that had no reply at that point
    /// are kept, because the `wrong-exhaustion-record` rule needs them.
    last_exhausted: u64,
    /// The calls that may still be dropped. A call that is not in this map stays in the history.
    calls: FxHashMap<CallId, RoutineCall>,
    seen_calls: FxHashSet<(Caller, Option<Shared<NormalizedCall>>)>,
    /// The messages for which a kept entry already shows that the system used their ID.
    ids_used: FxHashSet<MessageName>,
    retention: RetentionTracker,
    /// The open connections that can be dropped once they close. Each value is the sequence number
    /// at which the connection opened.
    connections: FxHashMap<ConnectionId, u64>,
    seen_routes: FxHashSet<(Caller, DependencyName)>,
}

/// A call that can be dropped, unless a later entry shows that it is needed.
struct RoutineCall {
    at: u64,
    /// The sequence number of the reply.
    replied_at: Option<u64>,
    /// The sequence number of the call's `Stage` entry, if the call reached a stage.
    stage_hit: Option<u64>,
    is_checkpoint: bool,
    wrote: bool,
    /// The messages that the call belongs to. Empty for calls by the client.
    messages: List<MessageName>,
    attribution: Attribution,
}

impl RoutineCall {
    /// Returns the sequence number of the call's last entry, if the call is complete.
    fn completed_at(&self) -> Option<u64> {
        let checkpoint_hit = self.stage_hit.filter(|_| self.is_checkpoint);
        self.replied_at.or(checkpoint_hit)
    }

    /// Returns whether the call wrote data for a message but reached no stage.
    fn is_unstaged_write(&self) -> bool {
        self.wrote && !self.messages.is_empty() && self.stage_hit.is_none()
    }
}

impl Compactor {
    /// Drops the entries that are no longer needed. Keeps calls that completed after `until`,
    /// because new entries may still refer to them.
    pub(crate) fn compact(&mut self, entries: &mut Vec<Entry>, until: u64) {
        // The sequence number of the earliest entry to drop. Earlier entries are not scanned again.
        let mut earliest = u64::MAX;
        let mut closed = FxHashSet::default();
        for entry in &entries[index_of(entries, self.last_read + 1)..] {
            self.last_read = entry.seq;
            self.apply(entry);
            self.retention.apply(entry, entries);
            if let Some((connection, opened_at)) = self.track_connection(entry) {
                closed.insert(connection);
                earliest = earliest.min(opened_at);
            }
        }
        let mut droppable = FxHashSet::default();
        for (id, call) in self.take_decidable_calls(until) {
            if self.is_first_use_of_id(&call) {
                self.ids_used.extend(call.messages.iter().cloned());
            } else if !self.is_needed_by_rules(&call) {
                droppable.insert(id);
                earliest = earliest.min(call.at);
            }
        }
        let should_drop = |entry: &mut Entry| match &entry.event {
            Event::Called { call, .. } | Event::Replied { call, .. } => droppable.contains(call),
            Event::Connected { connection, .. } | Event::Disconnected { connection, .. } => {
                closed.contains(connection)
            }
            _ => false,
        };
        let start = index_of(entries, earliest);
        entries.extract_if(start.., should_drop).for_each(drop);
    }

    /// Removes and returns the calls that completed by `until`, oldest first. The calls of a message
    /// in flight wait, because it may yet be redelivered.
    fn take_decidable_calls(&mut self, until: u64) -> Vec<(CallId, RoutineCall)> {
        let is_decidable = |_: &CallId, call: &mut RoutineCall| {
            call.completed_at().is_some_and(|at| at <= until)
                && self.retention.strongest(&call.messages) != Retention::InFlight
        };
        let mut calls: Vec<_> = self.calls.extract_if(is_decidable).collect();
        self.calls.shrink_to_fit();
        calls.sort_unstable_by_key(|(_, call)| call.at);
        calls
    }

    fn is_first_use_of_id(&self, call: &RoutineCall) -> bool {
        let mut messages = call.messages.iter();
        call.attribution == Attribution::Id
            && messages.any(|message| !self.ids_used.contains(message))
    }

    fn is_needed_by_rules(&self, call: &RoutineCall) -> bool {
        call.is_unstaged_write() || self.retention.strongest(&call.messages) != Retention::None
    }

    /// Tracks connections. If `entry` closes a connection that can be dropped, returns the
    /// connection and the sequence number at which it opened.
    fn track_connection(&mut self, entry: &Entry) -> Option<(ConnectionId, u64)> {
        match &entry.event {
            Event::Connected {
                connection,
                caller,
                dependency,
            } => {
                let is_first = self
                    .seen_routes
                    .insert((caller.clone(), dependency.clone()));
                if !is_first {
                    self.connections.insert(*connection, entry.seq);
                }
                None
            }
            Event::Disconnected { connection, .. } => self.connections.remove_entry(connection),
            _ => None,
        }
    }

    fn apply(&mut self, entry: &Entry) {
        match &entry.event {
            Event::Called { .. } => self.on_call(entry),
            Event::Replied {
                call,
                wrote,
                deliverable,
                ok,
                ..
            } => {
                let Some(open) = self.calls.get_mut(call) else {
                    return;
                };
                let is_routine = *ok && *deliverable && open.replied_at.is_none();
                let spans_exhaustion = open.at <= self.last_exhausted;
                if is_routine && !spans_exhaustion {
                    open.replied_at = Some(entry.seq);
                    open.wrote = *wrote;
                } else {
                    self.calls.remove(call);
                }
            }
            Event::Exhausted { .. } => self.last_exhausted = entry.seq,
            Event::Stage { call, message, .. } => {
                self.ids_used.extend(message.clone());
                if let Some(open) = self.calls.get_mut(call) {
                    open.stage_hit = Some(entry.seq);
                }
            }
            Event::Alias { message, .. } => {
                self.ids_used.insert(message.clone());
            }
            Event::NotForwarded { call, .. }
            | Event::Injected { call, .. }
            | Event::Abandoned { call, .. }
            | Event::Sent { call, .. }
            | Event::Sequenced { call, .. }
            | Event::Delivered { call, .. }
            | Event::Deleted { call, .. }
            | Event::Released { call, .. }
            | Event::VisibilityChanged { call, .. }
            | Event::Streamed { call, .. }
            | Event::UnattributedStage { call, .. }
            | Event::Created { call, .. }
            | Event::Triggered {
                call: Some(call), ..
            } => {
                self.calls.remove(call);
            }
            _ => {}
        }
    }

    fn on_call(&mut self, entry: &Entry) {
        let Event::Called {
            call,
            caller,
            dependency,
            normalized,
            messages,
            attribution,
            receipts,
            ..
        } = &entry.event
        else {
            return;
        };
        let is_first_of_form = self.seen_calls.insert((caller.clone(), normalized.clone()));
        if is_first_of_form || !receipts.is_empty() {
            return;
        }
        let process_messages = caller.incarnation().map(|_| messages.clone());
        let routine = RoutineCall {
            at: entry.seq,
            replied_at: None,
            stage_hit: None,
            is_checkpoint: dependency.as_str() == CHECKPOINT,
            wrote: false,
            messages: process_messages.unwrap_or_default(),
            attribution: *attribution,
        };
        self.calls.insert(*call, routine);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::Rule;
    use crate::check::story::{HistoryBuilder, packer};
    use crate::history::Text;

    fn answered(history: HistoryBuilder, wrote: bool, ok: bool) -> HistoryBuilder {
        let call = history.last_call();
        history.then(Event::Replied {
            transaction: None,
            call,
            summary: Text::default(),
            status: None,
            wrote,
            deliverable: true,
            ok,
            content: None,
        })
    }

    fn sequence_numbers(entries: &[Entry]) -> Vec<u64> {
        entries.iter().map(|entry| entry.seq).collect()
    }

    /// Returns the sequence numbers that compaction keeps. Also asserts that compacting once gives
    /// the same result as compacting after every entry.
    fn kept(history: &HistoryBuilder) -> Vec<u64> {
        let mut once = history.entries();
        Compactor::default().compact(&mut once, u64::MAX);
        let mut compactor = Compactor::default();
        let mut grown = Vec::new();
        for entry in history.entries() {
            let until = entry.seq - 1;
            grown.push(entry);
            compactor.compact(&mut grown, until);
        }
        compactor.compact(&mut grown, u64::MAX);
        assert_eq!(sequence_numbers(&grown), sequence_numbers(&once));
        sequence_numbers(&once)
    }

    /// Rewrites the last call so that it belongs to M1, is made by `new_caller` and goes to
    /// `new_dependency`.
    fn with_last_call(
        history: &HistoryBuilder,
        new_caller: &Caller,
        new_dependency: &str,
    ) -> HistoryBuilder {
        let mut events = history.events().to_vec();
        if let Some(Event::Called {
            caller,
            dependency,
            messages,
            attribution,
            ..
        }) = events.last_mut()
        {
            *caller = new_caller.clone();
            *dependency = new_dependency.into();
            *messages = vec!["M1".into()].into();
            *attribution = Attribution::Id;
        }
        HistoryBuilder::from_events(events).with_last_call_id(history.last_call().0)
    }

    /// Makes the last call reach a stage for M1.
    fn with_stage_hit(history: HistoryBuilder) -> HistoryBuilder {
        let call = history.last_call();
        history.with_last_call_id(call.0 - 1).reached("tried", "M1")
    }

    fn called(history: HistoryBuilder) -> HistoryBuilder {
        history.called(&packer(1), "Look")
    }

    #[test]
    fn drops_answered_routine_call() {
        let first = answered(called(HistoryBuilder::new()), false, true);
        let history = answered(called(first), true, true);
        assert_eq!(kept(&history), [1, 2, 3]);
    }

    #[test]
    fn keeps_open_failed_and_referenced_calls() {
        let first = || called(HistoryBuilder::new());
        let open = called(first());
        assert_eq!(kept(&open).len(), 3);
        let failed = answered(called(first()), false, false);
        assert_eq!(kept(&failed).len(), 4);
        let history = called(first());
        let call = history.last_call();
        let referenced = answered(history, false, true).then(Event::Abandoned {
            call,
            side: rehearsal_core::call::Side::After,
        });
        assert_eq!(kept(&referenced).len(), 5);
    }

    #[test]
    fn keeps_calls_open_at_exhaustion_record() {
        let history = called(called(HistoryBuilder::new())).then(Event::Exhausted {
            message: "M1".into(),
            limit: 1,
            counted: None,
            content: None,
            last_stage: None,
        });
        assert_eq!(kept(&answered(history, false, true)).len(), 5);
    }

    #[test]
    fn keeps_first_and_open_connections() {
        let connected = |number| Event::Connected {
            connection: ConnectionId(number),
            caller: Caller::Process(packer(1)),
            dependency: "queue".into(),
        };
        let disconnected = |number| Event::Disconnected {
            connection: ConnectionId(number),
            reason: String::new(),
        };
        let history = HistoryBuilder::new()
            .then(connected(1))
            .then(disconnected(1));
        let history = history.then(connected(2)).then(connected(3));
        assert_eq!(kept(&history.then(disconnected(2))), [1, 2, 3, 5]);
    }

    #[test]
    fn keeps_first_call_of_each_form() {
        let other = called(HistoryBuilder::new()).called(&packer(1), "Other");
        assert_eq!(kept(&answered(other, false, true)).len(), 4);
    }

    #[test]
    fn keeps_sole_id_use_and_unstaged_writes() {
        let caller = Caller::Process(packer(1));
        let query = |history| with_last_call(&called(history), &caller, "database");
        let first = answered(query(called(HistoryBuilder::new())), false, true);
        assert_eq!(kept(&first).len(), 4);
        let again = |wrote| answered(query(first.clone()), wrote, true);
        assert_eq!(kept(&again(false)).len(), 4);
        assert_eq!(kept(&again(true)).len(), 6);
        let with_stage = with_stage_hit(answered(query(called(HistoryBuilder::new())), true, true));
        assert_eq!(kept(&with_stage), [1, 2, 5]);
    }

    /// Builds a history in which a process receives M1 and then runs a database query for M1.
    fn used_by_owner() -> HistoryBuilder {
        let history = HistoryBuilder::new()
            .sent("M1", "copy")
            .delivered("M1", "copy");
        let history = called(called(history.reached("tried", "M1")));
        let history = with_last_call(&history, &Caller::Process(packer(1)), "database");
        answered(history, false, true)
    }

    #[test]
    fn drops_calls_of_deleted_message_unless_redelivered() {
        let last_use = used_by_owner().entries().len() as u64 - 1;
        let is_kept = |history: HistoryBuilder| kept(&history).contains(&last_use);
        assert!(is_kept(used_by_owner()));
        assert!(!is_kept(used_by_owner().deleted("M1", "copy")));
        assert!(is_kept(
            used_by_owner()
                .delivered("M1", "copy")
                .deleted("M1", "copy")
        ));
        let forwarded = used_by_owner().delivered_from("parcels", "M1", "next");
        assert!(!is_kept(
            forwarded.deleted("M1", "next").deleted("M1", "copy")
        ));
    }

    #[test]
    fn redelivery_is_reported_after_compaction() {
        let mut events = used_by_owner().events().to_vec();
        let poll = Event::Receiving {
            call: CallId(99),
            incarnation: packer(1),
            max_messages: 1,
            visibility_timeout: None,
        };
        events.insert(events.len() - 2, poll);
        let other = rehearsal_core::ids::Incarnation {
            instance: 2,
            ..packer(1)
        };
        let again = HistoryBuilder::new()
            .with_last_call_id(100)
            .delivered("M1", "copy");
        let mut delivered = again.events().last().unwrap().clone();
        if let Event::Delivered { caller, .. } = &mut delivered {
            *caller = Caller::Process(other);
        }
        let full = HistoryBuilder::from_events(events).then(delivered);
        let mut compacted = full.entries();
        Compactor::default().compact(&mut compacted, u64::MAX);
        let compacted =
            HistoryBuilder::from_events(compacted.into_iter().map(|entry| entry.event).collect());
        let rule = Rule::Redelivery;
        let reports_rule = |history: &HistoryBuilder| {
            let result = history.check();
            let mut found = result.violations.iter().chain(&result.warnings);
            found.any(|violation| violation.rule == rule)
        };
        assert!(reports_rule(&full) && reports_rule(&compacted));
    }

    #[test]
    fn drops_checkpoint_after_its_stage_hit() {
        let caller = Caller::Process(packer(1));
        let query = |to| with_last_call(&called(called(HistoryBuilder::new())), &caller, to);
        assert_eq!(kept(&query(CHECKPOINT)), [1, 2, 3]);
        assert_eq!(kept(&with_stage_hit(query(CHECKPOINT))), [1, 2, 4]);
        assert_eq!(kept(&with_stage_hit(query("database"))), [1, 2, 3, 4]);
    }

    #[test]
    fn keeps_first_and_failed_client_calls() {
        let query = |history, ok| {
            answered(
                with_last_call(&called(history), &Caller::Client, "shop"),
                true,
                ok,
            )
        };
        let history = query(query(query(HistoryBuilder::new(), true), true), false);
        assert_eq!(kept(&history), [1, 2, 3, 6, 7]);
    }
}
