//! Finds *forks*. A job is a fork if it went to several queues that lack separate terminal states.
//!
//! The checker cannot give a verdict on a fork. If one consumer finished the job, the checker would
//! not notice that another queue had lost its copy. The checker could also wrongly report that a
//! consumer deleted its queue message before the job was finished.
//!
//! This module also reports the first stage or send that could belong to several subscribers.

use rehearsal_core::ids::{MessageName, RoleName};
use rehearsal_manifest::{Level, Manifest};

use crate::check::hops::{Hops, SendRecord};
use crate::check::{Account, Deletion, Evidence, Finding, FindingKind, Ledger};
use crate::history::Event;

pub(super) fn ambiguities(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Finding> {
    let mut messages = ledger.accounts.keys();
    let ambiguous = messages.find_map(|message| ambiguous_subscriber(evidence, ledger, message));
    ambiguous
        .into_iter()
        .chain(undeclared_subscriber(evidence, ledger))
        .collect()
}

fn ambiguous_subscriber(
    evidence: Evidence<'_>,
    ledger: &Ledger,
    message: &MessageName,
) -> Option<Finding> {
    let at = ledger.ambiguous_entry(message)?;
    let text = match evidence.at(at)? {
        Event::Stage {
            stage, incarnation, ..
        } => format!(
            "{incarnation} reached stage `{stage}` with {message}, but the subscriber is \
             ambiguous; give each subscriber its own stage under `terminal`, and set its \
             `subscriber`"
        ),
        Event::Sent { queue, .. } | Event::Delivered { queue, .. } => format!(
            "{message} was sent to `{}` by a process that held messages from several \
             subscribers; list this queue in the `subscriber` key of the terminal state that it \
             belongs to",
            queue_name(evidence.manifest, queue)
        ),
        _ => return None,
    };
    Some(Finding::new(
        FindingKind::AmbiguousSubscriber,
        text,
        vec![at],
    ))
}

/// Reports the first fork.
fn undeclared_subscriber(evidence: Evidence<'_>, ledger: &Ledger) -> Option<Finding> {
    let manifest = evidence.manifest;
    let mut accounts = ledger.accounts.iter();
    if !may_have_forks(manifest) || accounts.all(|(_, account)| account.sent.len() < 2) {
        return None;
    }
    let hops = Hops::new(evidence, ledger);
    let (message, fork) = ledger.accounts.keys().find_map(|message| {
        let fork = Fork::find(evidence, ledger, &hops, message)?;
        // With `early_delete: off`, all queues may share one terminal state. Still report a fork
        // that could have made the job finish twice.
        let is_allowed = manifest.findings.early_delete == Level::Off
            && !fork.explains(ledger.subscriber_accounts_of(message).next()?.account);
        (!is_allowed).then_some((message, fork))
    })?;
    let [own, other] = fork.sends.map(|send| queue_name(manifest, send.queue));
    let text = format!(
        "{message} was sent to both `{own}` and `{other}` and deleted from `{own}`, which has \
         no terminal state; add one for each subscriber under `terminal`, such as `NAME: {{ \
         stage: STAGE, subscriber: {own} }}` (see docs/reference/queues.md)"
    );
    Some(Finding::new(
        FindingKind::UndeclaredSubscriber,
        text,
        fork.sends.map(|send| send.at).to_vec(),
    ))
}

fn queue_name(manifest: &Manifest, server_name: &str) -> String {
    match manifest.find_queue(None, server_name) {
        Some((dependency, queue)) => format!("{dependency}/{queue}"),
        None => server_name.to_owned(),
    }
}

/// Returns whether the manifest has a terminal state and at least two queues that are not
/// dead-letter queues.
fn may_have_forks(manifest: &Manifest) -> bool {
    let mut queues = manifest
        .queues()
        .filter(|(owner, queue)| !manifest.dependencies[*owner].config.is_dead_letter(queue));
    !manifest.terminal.is_empty() && queues.nth(1).is_some()
}

/// A job that was sent to several queues in parallel. At least one queue is not listed in any
/// `subscriber` key.
pub(in crate::check) struct Fork<'h> {
    /// Two parallel sends (see [`Job::are_parallel`]). The first went to a queue that no
    /// `subscriber` key lists, and that copy was later deleted.
    sends: [&'h SendRecord<'h>; 2],
    /// Whether more than one of the queues has a consumer that could finish the job. See
    /// [`Job::can_finish`].
    several_can_finish: bool,
}

impl<'h> Fork<'h> {
    /// Returns the first fork of `message`, if it has one.
    ///
    /// Each deleted copy of the job that belongs to no subscriber is a candidate. Its send (`own`)
    /// is compared with the other sends of the same call, and with the sender's previous and next
    /// send. A fork is a pair that is parallel and needs separate terminal states.
    pub(in crate::check) fn find(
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
            account: ledger.accounts.get(message)?,
            shared: ledger.subscriber_accounts_of(message).next()?.account,
        };
        let [own, other] = job.shared.deletions.iter().find_map(|deletion| {
            let message_id = deletion.message_id.as_deref()?;
            let index = sends
                .iter()
                .position(|send| send.message_id == message_id)?;
            let own = &sends[index];
            let together = sends.iter().filter(|send| send.call == own.call);
            let before = sends[..index]
                .iter()
                .rfind(|send| send.sender == own.sender);
            let after = sends[index + 1..]
                .iter()
                .find(|send| send.sender == own.sender);
            let neighbors = together.chain(before).chain(after);
            let mut parallel = neighbors.filter(|neighbor| job.are_parallel(own, neighbor));
            let other = parallel.find(|other| job.needs_terminal_state(own, deletion, other))?;
            Some([own, other])
        })?;
        let together = sends.iter().filter(|send| send.call == own.call);
        let several_can_finish = together.filter(|send| job.can_finish(send)).count() > 1;
        Some(Self {
            sends: [own, other],
            several_can_finish,
        })
    }

    /// Returns whether the job finished more than once and this fork could be the reason. That is
    /// possible if the consumers of several queues can each finish the job.
    ///
    /// The job may even finish more times than there are queues. One consumer can count twice if it
    /// repeats its final write after another write.
    pub(in crate::check) fn explains(&self, account: &Account) -> bool {
        let mut generation = 0..account.generations.len().max(1);
        self.several_can_finish
            && generation.any(|generation| account.terminals_in(generation).len() > 1)
    }
}

struct Job<'h> {
    evidence: Evidence<'h>,
    hops: &'h Hops<'h>,
    message: &'h MessageName,
    account: &'h Account,
    /// The job's events that belong to no subscriber.
    shared: &'h Account,
}

impl Job<'_> {
    /// Returns whether two sends distribute the job to different queues in parallel. They do if one
    /// call made both sends. They also do if one process made both sends and did not receive the
    /// job in between.
    fn are_parallel(&self, one: &SendRecord<'_>, other: &SendRecord<'_>) -> bool {
        let is_consecutive = || {
            let between = one.at.min(other.at)..one.at.max(other.at);
            let message_ids = self.account.sent.keys();
            let mut receives = message_ids.flat_map(|message_id| self.hops.receives(message_id));
            one.sender
                .is_some_and(|process| process.incarnation().is_some())
                && self.account.generation_at(one.at) == self.account.generation_at(other.at)
                && !receives.any(|receive| {
                    Some(&receive.receiver) == one.sender && between.contains(&receive.at)
                })
        };
        let is_work_queue = |send: &SendRecord<'_>| {
            let manifest = self.evidence.manifest;
            let queue = manifest.find_queue(None, send.queue);
            queue.is_none_or(|(owner, queue)| {
                let config = &manifest.dependencies[owner].config;
                !config.is_dead_letter(queue) && !config.is_unconsumed(queue)
            })
        };
        one.queue != other.queue
            && (one.call == other.call || is_consecutive())
            && is_work_queue(one)
            && is_work_queue(other)
    }

    /// Returns whether the destination queues of `own` and `other` need separate terminal states.
    /// `deletion` deleted the copy that `own` sent.
    ///
    /// If different calls made the two sends, the queues could instead be consecutive steps of a
    /// pipeline. This method therefore requires more evidence in that case.
    fn needs_terminal_state(
        &self,
        own: &SendRecord<'_>,
        deletion: &Deletion,
        other: &SendRecord<'_>,
    ) -> bool {
        if self.receivers(own).next().is_none() {
            return false;
        }
        // The copy for a declared subscriber is in that subscriber's account, not in the shared one.
        let is_subscribed = self.shared.sent.get(other.message_id).is_none();
        if own.call == other.call {
            let has_finished = self
                .shared
                .terminals
                .iter()
                .any(|(at, _)| *at < deletion.started_at);
            // One call has fanned the job out. A single terminal state is enough only if nothing
            // reads the other copy, and the job is finished or a receiver of `own` can finish it.
            return is_subscribed
                || self.receivers(other).next().is_some()
                || !(has_finished || self.can_finish(own));
        }
        // A receiver that forwards the job is a step of a pipeline, and needs no terminal state.
        // A parked job does not need one either.
        let continues = self.shared.parked_at.is_some()
            || self.hops.is_forwarded(self.message, self.account, deletion)
            || self
                .hops
                .is_forwarded_late(self.message, self.account, deletion);
        if is_subscribed {
            return !continues || !self.shared.terminals.is_empty();
        }
        let is_by_other_receiver = |(at, _): &(u64, String)| {
            matches!(self.evidence.at(*at), Some(Event::Stage { incarnation, .. })
                if *at > other.at && self.receivers(other).any(|process| *process == incarnation.role))
        };
        // The receiver of `own` neither continues nor can finish the job, and a receiver of `other`
        // has finished it.
        !continues
            && !self.can_finish(own)
            && self.shared.terminals.iter().any(is_by_other_receiver)
    }

    fn receivers(&self, send: &SendRecord<'_>) -> impl Iterator<Item = &RoleName> {
        let receives = self.hops.receives(send.message_id);
        receives.filter_map(|receive| Some(&receive.receiver.incarnation()?.role))
    }

    /// Returns whether a receiver of `send` could finish the job. It could if its role has a
    /// terminal stage or later forwarded the job.
    fn can_finish(&self, send: &SendRecord<'_>) -> bool {
        let manifest = self.evidence.manifest;
        self.receivers(send).any(|role| {
            let terminals = manifest.terminal.values();
            let mut stages = terminals.filter_map(|terminal| manifest.stages.get(&terminal.stage));
            let later = self.hops.sends(self.message).iter();
            let later = later.filter(|other| other.call != send.call && other.at > send.at);
            let mut senders = later.filter_map(|other| other.sender?.incarnation());
            stages.any(|stage| stage.roles.contains(role))
                || senders.any(|process| process.role == *role)
        })
    }
}
