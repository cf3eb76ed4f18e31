//! An index of the deliveries in a history and of their consumers.
//!
//! It is built in advance because thousands of messages may be in flight when the idle wait times
//! out.

use rehearsal_checker::history::{Entry, Event};
use rehearsal_core::ids::{CallId, Incarnation, RoleName};
use rehearsal_manifest::Manifest;
use rustc_hash::FxHashMap;

/// Lookup tables for a history. A position is an index into `entries`.
#[derive(Default)]
pub(super) struct Index<'e> {
    pub(super) entries: &'e [Entry],
    /// The latest delivery for each receipt.
    taken: FxHashMap<&'e str, Taken>,
    /// The position of each process's latest poll.
    asked: FxHashMap<&'e Incarnation, usize>,
    /// The position at which each message last finished, per role if there are subscribers.
    ends: FxHashMap<(&'e str, Option<&'e RoleName>), usize>,
    /// The failed calls of each process, latest call first. An entry is dropped once a later call
    /// fails afterward, so a binary search finds the last failure since any position.
    refusals: FxHashMap<&'e Incarnation, Vec<Refused<'e>>>,
}

/// The latest delivery for a receipt.
#[derive(Clone, Copy)]
pub(super) struct Taken {
    pub(super) place: usize,
    /// The start of the visibility timeout, in microseconds.
    pub(super) since: u64,
    /// The visibility timeout in seconds, if the consumer set one.
    pub(super) hides: Option<u64>,
}

/// A call that failed.
pub(super) struct Refused<'e> {
    /// The position of the request.
    called: usize,
    /// The sequence number of the reply.
    pub(super) seq: u64,
    pub(super) asked: &'e str,
    pub(super) answer: &'e str,
}

impl<'e> Index<'e> {
    pub(super) fn of(manifest: &Manifest, entries: &'e [Entry]) -> Self {
        let mut index = Self {
            entries,
            refusals: refusals(entries),
            ..Self::default()
        };
        let mut said: FxHashMap<CallId, u64> = FxHashMap::default();
        for (place, entry) in entries.iter().enumerate() {
            match &entry.event {
                Event::Receiving {
                    call,
                    incarnation,
                    hides,
                    ..
                } => {
                    index.asked.insert(incarnation, place);
                    said.extend(hides.map(|hides| (*call, hides)));
                }
                Event::Delivered { call, receipt, .. } => {
                    let (since, hides) = (entry.at_us, said.get(call).copied());
                    index.taken.insert(
                        receipt,
                        Taken {
                            place,
                            since,
                            hides,
                        },
                    );
                }
                Event::VisibilityChanged {
                    receipt, seconds, ..
                } => {
                    if let Some(taken) = index.taken.get_mut(receipt.as_str())
                        && let Ok(seconds) = u64::try_from(*seconds)
                    {
                        (taken.since, taken.hides) = (entry.at_us, Some(seconds));
                    }
                }
                Event::Stage {
                    stage,
                    incarnation,
                    message: Some(message),
                    ..
                } if manifest.is_end(stage) => {
                    let role = (!manifest.subscribers.is_empty()).then_some(&incarnation.role);
                    index.ends.insert((message.as_str(), role), place);
                }
                _ => {}
            }
        }
        index
    }

    pub(super) fn taken(&self, receipt: &str) -> Option<Taken> {
        self.taken.get(receipt).copied()
    }

    pub(super) fn end(&self, message: &str, owner: &Incarnation) -> Option<usize> {
        let of = |role| self.ends.get(&(message, role)).copied();
        of(None).or_else(|| of(Some(&owner.role)))
    }

    /// Returns whether a process has polled since a position.
    pub(super) fn has_asked(&self, owner: &Incarnation, since: usize) -> bool {
        self.asked.get(owner).is_some_and(|last| *last >= since)
    }

    /// Returns the most recent failure among the calls that a process made since a position.
    pub(super) fn refused(&self, owner: &Incarnation, since: usize) -> Option<&Refused<'e>> {
        let all = self.refusals.get(owner)?;
        all[..all.partition_point(|one| one.called >= since)].last()
    }
}

fn refusals(entries: &[Entry]) -> FxHashMap<&Incarnation, Vec<Refused<'_>>> {
    let mut calls: FxHashMap<CallId, (usize, &Incarnation, &str)> = FxHashMap::default();
    let mut refusals: FxHashMap<&Incarnation, Vec<Refused<'_>>> = FxHashMap::default();
    for (place, entry) in entries.iter().enumerate() {
        let (call, answer) = match &entry.event {
            Event::Called {
                call,
                author,
                summary,
                ..
            } => {
                if let Some(owner) = author.incarnation() {
                    calls.insert(*call, (place, owner, summary));
                }
                continue;
            }
            Event::Replied {
                call,
                ok: false,
                summary,
                ..
            } => (call, &**summary),
            Event::Injected { call, what, .. } => (call, what.as_str()),
            _ => continue,
        };
        let Some(&(called, owner, asked)) = calls.get(call) else {
            continue;
        };
        let all = refusals.entry(owner).or_default();
        all.truncate(all.partition_point(|one| one.called > called));
        all.push(Refused {
            called,
            seq: entry.seq,
            asked,
            answer,
        });
    }
    refusals
}
