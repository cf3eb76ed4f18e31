//! Finds jobs that were sent to several queues when the manifest does not say which terminal state
//! belongs to which queue.
//!
//! In that case a loss in one queue would go unnoticed, and the first consumer to finish would
//! appear to delete early.

use rehearsal_core::ids::{MessageName, RoleName};
use rehearsal_manifest::{Level, Manifest};

use crate::history::Event;
use crate::judge::hops::{Hops, Send};
use crate::judge::{Account, Deletion, Evidence, Finding, FindingKind, Ledger};

pub(super) fn doubts(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Finding> {
    let mut messages = ledger.accounts.keys();
    let unclear = messages.find_map(|message| unclear(evidence, ledger, message));
    unclear
        .into_iter()
        .chain(unnamed(evidence, ledger))
        .collect()
}

fn unclear(evidence: Evidence<'_>, ledger: &Ledger, message: &MessageName) -> Option<Finding> {
    let at = ledger.unclear(message)?;
    let text = match evidence.at(at)? {
        Event::Stage {
            stage, incarnation, ..
        } => format!(
            "cannot determine the subscriber for which {incarnation} reached stage `{stage}` \
             with {message}; give each subscriber its own stage under `terminal`, and set its \
             `subscriber`"
        ),
        Event::Sent { queue, .. } | Event::Delivered { queue, .. } => format!(
            "cannot determine the subscriber for which {message} was sent to `{}`, because the \
             sender held messages of several; add this queue to the right `subscriber` under \
             `terminal`",
            named(evidence.manifest, queue)
        ),
        _ => return None,
    };
    Some(Finding::new(
        FindingKind::AmbiguousSubscriber,
        text,
        vec![at],
    ))
}

/// Reports the first job that has a subscriber without a terminal state.
fn unnamed(evidence: Evidence<'_>, ledger: &Ledger) -> Option<Finding> {
    let manifest = evidence.manifest;
    let mut accounts = ledger.accounts.iter();
    if !may_have_forks(manifest) || accounts.all(|(_, it)| it.sent.len() < 2) {
        return None;
    }
    let hops = Hops::of(evidence, ledger);
    let (message, fork) = ledger.accounts.keys().find_map(|message| {
        let fork = Fork::of(evidence, ledger, &hops, message)?;
        // `early_delete: off` lets one terminal state cover all queues, but it does not allow
        // several.
        let is_meant = manifest.findings.early_delete == Level::Off
            && !fork.explains(ledger.shares_of(message).next()?.account);
        (!is_meant).then_some((message, fork))
    })?;
    let [own, other] = fork.sends.map(|send| named(manifest, send.queue));
    let text = format!(
        "{message} was sent to both `{own}` and `{other}` and deleted from `{own}`, which has \
         no terminal state; add one for each subscriber under `terminal`, such as `NAME: {{ \
         stage: STAGE, subscriber: {own} }}` (see docs/reference/queues.md)"
    );
    Some(Finding::new(
        FindingKind::UndeclaredSubscriber,
        text,
        fork.sends.map(|it| it.at).to_vec(),
    ))
}

fn named(manifest: &Manifest, at_server: &str) -> String {
    match manifest.queue_called(None, at_server) {
        Some((dependency, queue)) => format!("{dependency}/{queue}"),
        None => at_server.to_owned(),
    }
}

fn may_have_forks(manifest: &Manifest) -> bool {
    let mut queues = manifest
        .queues()
        .filter(|(of, queue)| !manifest.dependencies[*of].config.is_dead_letter(queue));
    !manifest.terminal.is_empty() && queues.nth(1).is_some()
}

/// A job that was sent to several queues in parallel, at least one of which has no declared
/// subscriber.
pub(in crate::judge) struct Fork<'h> {
    /// The deleted queue message without a subscriber, and one that was sent in parallel to it.
    sends: [&'h Send<'h>; 2],
    /// Whether the receivers of more than one of the queues can finish the job or have forwarded
    /// it.
    several_may_end: bool,
}

impl<'h> Fork<'h> {
    pub(in crate::judge) fn of(
        evidence: Evidence<'h>,
        ledger: &'h Ledger,
        hops: &'h Hops<'h>,
        message: &'h MessageName,
    ) -> Option<Self> {
        let sends = hops.sends(message);
        if sends.len() < 2 || !may_have_forks(evidence.manifest) {
            return None;
        }
        let job = Job {
            evidence,
            hops,
            message,
            whole: ledger.accounts.get(message)?,
            rest: ledger.shares_of(message).next()?.account,
        };
        let [own, other] = job.rest.deletions.iter().find_map(|deletion| {
            let copy = deletion.copy.as_deref()?;
            let place = sends.iter().position(|send| send.copy == copy)?;
            let own = &sends[place];
            let together = sends.iter().filter(|it| it.call == own.call);
            let before = sends[..place].iter().rfind(|it| it.by == own.by);
            let after = sends[place + 1..].iter().find(|it| it.by == own.by);
            let near = together.chain(before).chain(after);
            let mut beside = near.filter(|it| job.are_side_by_side(own, it));
            let other = beside.find(|other| job.lacks_an_end(own, deletion, other))?;
            Some([own, other])
        })?;
        let together = sends.iter().filter(|it| it.call == own.call);
        let several_may_end = together.filter(|send| job.may_end(send)).count() > 1;
        Some(Self {
            sends: [own, other],
            several_may_end,
        })
    }

    /// Returns whether several terminal states in one generation could be one per subscriber. Their
    /// exact number is not reliable, because a repeated write counts again if another write came in
    /// between.
    pub(in crate::judge) fn explains(&self, account: &Account) -> bool {
        let mut series = 0..account.series.len().max(1);
        self.several_may_end && series.any(|series| account.ends_in(series).len() > 1)
    }
}

struct Job<'h> {
    evidence: Evidence<'h>,
    hops: &'h Hops<'h>,
    message: &'h MessageName,
    whole: &'h Account,
    /// The part of the job that belongs to no subscriber.
    rest: &'h Account,
}

impl Job<'_> {
    /// Returns whether two sends are a fan-out. They must be in one call, or come from a process
    /// that did not receive the job in between.
    fn are_side_by_side(&self, one: &Send<'_>, other: &Send<'_>) -> bool {
        let in_a_row = || {
            let between = one.at.min(other.at)..one.at.max(other.at);
            let copies = self.whole.sent.keys();
            let mut receives = copies.flat_map(|copy| self.hops.receives(copy));
            one.by.is_some_and(|by| by.incarnation().is_some())
                && self.whole.series_at(one.at) == self.whole.series_at(other.at)
                && !receives.any(|it| Some(&it.receiver) == one.by && between.contains(&it.at))
        };
        let is_for_work = |send: &Send<'_>| {
            let manifest = self.evidence.manifest;
            let queue = manifest.queue_called(None, send.queue);
            queue.is_none_or(|(of, queue)| {
                let config = &manifest.dependencies[of].config;
                !config.is_dead_letter(queue) && !config.is_unconsumed(queue)
            })
        };
        one.queue != other.queue
            && (one.call == other.call || in_a_row())
            && is_for_work(one)
            && is_for_work(other)
    }

    /// Returns whether the deleted message `own` needs its own terminal state, given the parallel
    /// message `other`. Two separate calls could also be consecutive steps of a pipeline, so they
    /// need more evidence.
    fn lacks_an_end(&self, own: &Send<'_>, deletion: &Deletion, other: &Send<'_>) -> bool {
        if self.receivers(own).next().is_none() {
            return false;
        }
        let is_subscribed = self.rest.sent.get(other.copy).is_none();
        if own.call == other.call {
            let has_ended = self.rest.ends.iter().any(|(at, _)| *at < deletion.began);
            return is_subscribed
                || self.receivers(other).next().is_some()
                || !(has_ended || self.may_end(own));
        }
        let goes_on = self.rest.rests.is_some()
            || self.hops.carried_on(self.message, self.whole, deletion)
            || self
                .hops
                .carried_on_late(self.message, self.whole, deletion);
        if is_subscribed {
            return !goes_on || !self.rest.ends.is_empty();
        }
        let is_the_others = |(at, _): &(u64, String)| {
            matches!(self.evidence.at(*at), Some(Event::Stage { incarnation, .. })
                if *at > other.at && self.receivers(other).any(|by| *by == incarnation.role))
        };
        !goes_on && !self.may_end(own) && self.rest.ends.iter().any(is_the_others)
    }

    fn receivers(&self, send: &Send<'_>) -> impl Iterator<Item = &RoleName> {
        let receives = self.hops.receives(send.copy);
        receives.filter_map(|it| Some(&it.receiver.incarnation()?.role))
    }

    /// Returns whether a receiver of this message has a terminal stage or has forwarded the job.
    fn may_end(&self, send: &Send<'_>) -> bool {
        let manifest = self.evidence.manifest;
        self.receivers(send).any(|role| {
            let ends = manifest.terminal.values();
            let mut stages = ends.filter_map(|end| manifest.stages.get(&end.stage));
            let later = self.hops.sends(self.message).iter();
            let later = later.filter(|it| it.call != send.call && it.at > send.at);
            let mut senders = later.filter_map(|it| it.by?.incarnation());
            stages.any(|stage| stage.roles.contains(role)) || senders.any(|by| by.role == *role)
        })
    }
}
