//! An index for looking up deliveries, polls and failed calls in a history.
//!
//! When the system fails to become idle, the report explains every message that is still in flight.
//! There may be thousands, so the index avoids scanning the history once for each message.

use rehearsal_checker::history::{Entry, Event};
use rehearsal_core::ids::{CallId, Incarnation, RoleName};
use rehearsal_manifest::Manifest;
use rustc_hash::FxHashMap;

/// Lookup tables for a history. A position is an index into `entries`.
#[derive(Default)]
pub(super) struct HistoryIndex<'e> {
    pub(super) entries: &'e [Entry],
    /// The latest delivery for each receipt handle.
    delivery: FxHashMap<&'e str, IndexedDelivery>,
    /// The position of each process's latest poll.
    last_polls: FxHashMap<&'e Incarnation, usize>,
    /// The position at which each message last reached a terminal state. If the manifest has
    /// subscribers, each role finishes a message separately, so the key includes the role.
    finish_positions: FxHashMap<(&'e str, Option<&'e RoleName>), usize>,
    /// The failed calls of each process, in the order of their replies.
    failed_calls: FxHashMap<&'e Incarnation, Vec<FailedCall<'e>>>,
}

/// The latest delivery for a receipt handle.
#[derive(Clone, Copy)]
pub(super) struct IndexedDelivery {
    pub(super) position: usize,
    /// The start of the visibility timeout, in microseconds since the rehearsal began.
    pub(super) hidden_at_us: u64,
    /// The visibility timeout in seconds, if the consumer set one.
    pub(super) visibility_timeout: Option<u64>,
}

/// A call that failed.
pub(super) struct FailedCall<'e> {
    /// The position of the request.
    position: usize,
    /// The number of the history entry for the reply.
    pub(super) seq: u64,
    pub(super) request: &'e str,
    pub(super) reply: &'e str,
}

impl<'e> HistoryIndex<'e> {
    pub(super) fn new(manifest: &Manifest, entries: &'e [Entry]) -> Self {
        let mut index = Self {
            entries,
            failed_calls: failed_calls(entries),
            ..Self::default()
        };
        let mut timeouts: FxHashMap<CallId, u64> = FxHashMap::default();
        for (position, entry) in entries.iter().enumerate() {
            match &entry.event {
                Event::Receiving {
                    call,
                    incarnation,
                    visibility_timeout,
                    ..
                } => {
                    index.last_polls.insert(incarnation, position);
                    timeouts.extend(
                        visibility_timeout.map(|visibility_timeout| (*call, visibility_timeout)),
                    );
                }
                Event::Delivered { call, receipt, .. } => {
                    let visibility_timeout = timeouts.get(call).copied();
                    index.delivery.insert(
                        receipt,
                        IndexedDelivery {
                            position,
                            hidden_at_us: entry.at_us,
                            visibility_timeout,
                        },
                    );
                }
                Event::Released { receipt, .. } => {
                    if let Some(delivery) = index.delivery.get_mut(receipt.as_str()) {
                        delivery.hidden_at_us = entry.at_us;
                        delivery.visibility_timeout = Some(0);
                    }
                }
                Event::VisibilityChanged {
                    receipt, seconds, ..
                } => {
                    if let Some(delivery) = index.delivery.get_mut(receipt.as_str())
                        && let Ok(seconds) = u64::try_from(*seconds)
                    {
                        delivery.hidden_at_us = entry.at_us;
                        delivery.visibility_timeout = Some(seconds);
                    }
                }
                Event::Stage {
                    stage,
                    incarnation,
                    message: Some(message),
                    ..
                } if manifest.is_terminal(stage) => {
                    let role = (!manifest.subscribers.is_empty()).then_some(&incarnation.role);
                    index
                        .finish_positions
                        .insert((message.as_str(), role), position);
                }
                _ => {}
            }
        }
        index
    }

    pub(super) fn delivery(&self, receipt: &str) -> Option<IndexedDelivery> {
        self.delivery.get(receipt).copied()
    }

    pub(super) fn finish_position(&self, message: &str, owner: &Incarnation) -> Option<usize> {
        let lookup = |role| self.finish_positions.get(&(message, role)).copied();
        lookup(None).or_else(|| lookup(Some(&owner.role)))
    }

    /// Returns whether `owner` has polled at or after the position `since`.
    pub(super) fn has_polled_since(&self, owner: &Incarnation, since: usize) -> bool {
        self.last_polls
            .get(owner)
            .is_some_and(|last| *last >= since)
    }

    /// Returns the call of `owner` that failed last, among those that began at position `since` or later.
    pub(super) fn last_failed_call(
        &self,
        owner: &Incarnation,
        since: usize,
    ) -> Option<&FailedCall<'e>> {
        let all = self.failed_calls.get(owner)?;
        all[..all.partition_point(|failed| failed.position >= since)].last()
    }
}

fn failed_calls(entries: &[Entry]) -> FxHashMap<&Incarnation, Vec<FailedCall<'_>>> {
    let mut calls: FxHashMap<CallId, (usize, &Incarnation, &str)> = FxHashMap::default();
    let mut failed_calls: FxHashMap<&Incarnation, Vec<FailedCall<'_>>> = FxHashMap::default();
    for (position, entry) in entries.iter().enumerate() {
        let (call, reply) = match &entry.event {
            Event::Called {
                call,
                caller,
                summary,
                ..
            } => {
                if let Some(owner) = caller.incarnation() {
                    calls.insert(*call, (position, owner, summary));
                }
                continue;
            }
            Event::Replied {
                call,
                ok: false,
                summary,
                ..
            } => (call, &**summary),
            Event::Injected {
                call, description, ..
            } => (call, description.as_str()),
            _ => continue,
        };
        let Some(&(call_position, owner, request)) = calls.get(call) else {
            continue;
        };
        let all = failed_calls.entry(owner).or_default();
        // A call that has both begun and failed before this one can never be the answer. Without
        // such calls, the positions descend, which allows a binary search.
        all.truncate(all.partition_point(|failed| failed.position > call_position));
        all.push(FailedCall {
            position: call_position,
            seq: entry.seq,
            request,
            reply,
        });
    }
    failed_calls
}
