//! Decides whether a system that is not idle is still making progress.
//!
//! An event counts as progress only the first time that it happens to a message. For example,
//! receiving the same message again is not progress.

use std::collections::{BTreeMap, HashSet};
use std::hash::BuildHasher as _;
use std::time::{Duration, Instant};

use rehearsal_checker::history::{Entry, Event};
use rehearsal_core::ids::{Incarnation, MessageName, RoleName};
use rehearsal_manifest::Manifest;
use rehearsal_process::readiness::max_timeout;

use super::not_idle::ProgressStatus;

/// The minimum time without progress before the system counts as stuck, even if `limits.idle` is
/// shorter.
const MIN_STUCK_TIME: Duration = Duration::from_secs(2);

/// Tracks progress by reading the history incrementally.
#[derive(Debug)]
pub(super) struct Progress {
    /// The sequence number of the last entry that was read.
    read: u64,
    /// The hashes of the events that have counted as progress. Each message causes about twenty
    /// such events.
    seen: HashSet<u64>,
    backlogs: BTreeMap<RoleName, i64>,
    /// The time of the latest progress. `seq` is the number of the corresponding history entry.
    advanced_at: Instant,
    seq: u64,
    /// How often each message has been delivered since the latest progress. The key is the
    /// message's name, or the queue message ID if the name is unknown.
    redeliveries: BTreeMap<String, usize>,
    /// The live processes. Each value is the number of the `Started` history entry and the time of
    /// the start.
    starts: BTreeMap<Incarnation, (u64, Instant)>,
    /// The live processes that have met their `ready` condition.
    ready: HashSet<Incarnation>,
}

/// After this many starts of one instance, another start no longer counts as progress.
const MAX_STARTS: u32 = 5;

/// An event that counts as progress the first time it happens.
#[derive(Hash)]
enum ProgressKey<'e> {
    Accepted(&'e str),
    Sent { queue: &'e str, subject: &'e str },
    Delivered { queue: &'e str, subject: &'e str },
    Deleted(&'e str),
    Performed(&'e str),
    StageHit { stage: &'e str, subject: &'e str },
}

impl Progress {
    pub(super) fn new() -> Self {
        Self {
            read: 0,
            seen: HashSet::new(),
            backlogs: BTreeMap::new(),
            advanced_at: Instant::now(),
            seq: 0,
            redeliveries: BTreeMap::new(),
            starts: BTreeMap::new(),
            ready: HashSet::new(),
        }
    }

    /// Reads the history entries that were appended since this method last ran.
    pub(super) fn read(&mut self, entries: &[Entry]) {
        let later = entries.partition_point(|entry| entry.seq <= self.read);
        for entry in &entries[later..] {
            if let Event::Delivered {
                message,
                message_id,
                ..
            } = &entry.event
            {
                let subject = message.as_ref().map_or(message_id.as_str(), |m| m.as_str());
                *self.redeliveries.entry(subject.to_owned()).or_default() += 1;
            }
            match &entry.event {
                Event::Started { incarnation, .. } => {
                    let start = (entry.seq, Instant::now());
                    self.starts.insert(incarnation.clone(), start);
                }
                Event::Ready { incarnation } => _ = self.ready.insert(incarnation.clone()),
                Event::Exited { incarnation, .. } => {
                    self.starts.remove(incarnation);
                    self.ready.remove(incarnation);
                }
                _ => {}
            }
            let hash = progress_key(&entry.event).map(|key| self.seen.hasher().hash_one(key));
            if hash.is_some_and(|hash| self.seen.insert(hash)) {
                self.mark_progress(entry.seq);
            }
        }
        self.read = entries.last().map_or(self.read, |last| last.seq);
    }

    /// Records how many items a background task has yet to process. A decrease counts as progress.
    pub(super) fn record_backlog(&mut self, role: &RoleName, waiting: i64) {
        let before = self.backlogs.insert(role.clone(), waiting);
        if before.is_some_and(|before| waiting < before) {
            self.mark_progress(self.seq);
        }
    }

    /// Finds the newest process that is still starting and has not timed out. Returns the number of
    /// its `Started` history entry. The processes in `starting` count even if they are ready.
    pub(super) fn pending_start(
        &self,
        manifest: &Manifest,
        starting: &[&Incarnation],
    ) -> Option<u64> {
        let is_pending = |(incarnation, (_, since)): &(&Incarnation, &(u64, Instant))| {
            let process = manifest.processes.get(&incarnation.role);
            incarnation.start <= MAX_STARTS
                && (!self.ready.contains(*incarnation) || starting.contains(incarnation))
                && process
                    .is_some_and(|process| since.elapsed() < max_timeout(process.ready_within))
        };
        let latest = self.starts.iter().filter(is_pending);
        latest.map(|(_, (seq, _))| *seq).max()
    }

    fn mark_progress(&mut self, seq: u64) {
        self.advanced_at = Instant::now();
        self.seq = seq;
        self.redeliveries.clear();
    }

    /// Reports the system as progressing if it made progress during the last half of `timeout`, and
    /// as stuck otherwise.
    pub(super) fn status(&self, timeout: Duration) -> ProgressStatus {
        let since = self.advanced_at.elapsed();
        if since < MIN_STUCK_TIME.max(timeout / 2) {
            return ProgressStatus::Progressing { seq: self.seq };
        }
        let most_delivered = self.redeliveries.iter().max_by_key(|(_, times)| **times);
        let looping = most_delivered.filter(|(_, times)| **times > 1);
        ProgressStatus::Stuck {
            since,
            seq: self.seq,
            looping: looping.map(|(subject, times)| (subject.clone(), *times)),
        }
    }
}

/// Returns a key that is equal for repetitions of the same event. The key uses the message's name
/// instead of the queue message ID, so enqueuing the same message again does not count as progress.
fn progress_key(event: &Event) -> Option<ProgressKey<'_>> {
    fn subject<'e>(message: Option<&'e MessageName>, id: &'e str) -> &'e str {
        message.map_or(id, MessageName::as_str)
    }
    Some(match event {
        Event::Accepted { message, .. } => ProgressKey::Accepted(message.as_str()),
        Event::Sent {
            message,
            message_id,
            queue,
            ..
        } => ProgressKey::Sent {
            queue,
            subject: subject(message.as_ref(), message_id),
        },
        Event::Delivered {
            message,
            message_id,
            queue,
            ..
        } => ProgressKey::Delivered {
            queue,
            subject: subject(message.as_ref(), message_id),
        },
        Event::Deleted {
            message,
            message_id: Some(id),
            ..
        } => ProgressKey::Deleted(subject(message.as_ref(), id)),
        Event::Performed {
            message: Some(message),
            write: true,
            ..
        } => ProgressKey::Performed(message.as_str()),
        Event::Stage {
            stage,
            message: Some(message),
            ..
        } => ProgressKey::StageHit {
            stage: stage.as_str(),
            subject: message.as_str(),
        },
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use rehearsal_checker::check::story::HistoryBuilder;

    fn read(story: &HistoryBuilder) -> Progress {
        let mut progress = Progress::new();
        progress.read(&story.entries());
        progress
    }

    #[test]
    fn repeated_events_are_not_progress() {
        let story = HistoryBuilder::new().accepted("M1").sent("M1", "copy");
        let once = story.clone().delivered("M1", "copy").reached("tried", "M1");
        let at = once.entries().len() as u64;
        assert_eq!(read(&once).seq, at);
        let again = once.delivered("M1", "copy").reached("tried", "M1");
        assert_eq!(read(&again).seq, at);
        let duplicated = again.sent("M1", "second").delivered("M1", "second");
        assert_eq!(
            read(&duplicated).seq,
            at,
            "another queue message for the same job is not progress"
        );
        let shipped = duplicated.reached("shipped", "M1");
        assert_eq!(read(&shipped).seq, shipped.entries().len() as u64);
    }

    #[test]
    fn reports_looping_message() {
        let mut story = HistoryBuilder::new().accepted("M1").sent("M1", "copy");
        for _ in 0..5 {
            story = story.delivered("M1", "copy").reached("tried", "M1");
        }
        let mut progress = read(&story);
        progress.advanced_at = Instant::now()
            .checked_sub(Duration::from_secs(40))
            .expect("the machine has been up long enough");
        let ProgressStatus::Stuck {
            looping: redeliveries,
            ..
        } = progress.status(Duration::from_secs(30))
        else {
            panic!("expected the system to be stuck");
        };
        assert_eq!(redeliveries, Some(("M1".to_owned(), 4)));
    }

    #[test]
    fn short_limit_is_never_stuck() {
        let progress = read(&HistoryBuilder::new());
        let status = progress.status(Duration::from_millis(200));
        assert!(matches!(status, ProgressStatus::Progressing { .. }));
    }

    #[test]
    fn only_shrinking_backlog_is_progress() {
        let mut progress = Progress::new();
        let publisher = RoleName::from("publisher");
        progress.record_backlog(&publisher, 3);
        let advanced_at = progress.advanced_at;
        progress.record_backlog(&publisher, 3);
        progress.record_backlog(&publisher, 4);
        assert_eq!(progress.advanced_at, advanced_at);
        progress.record_backlog(&publisher, 2);
        assert_ne!(progress.advanced_at, advanced_at);
    }

    #[test]
    fn start_is_pending_until_ready_or_timeout() {
        use rehearsal_checker::check::story::{MANIFEST, packer};
        let started = |start| {
            HistoryBuilder::new().then(Event::Started {
                incarnation: packer(start),
                pid: 1,
            })
        };
        let is_pending = |story: &HistoryBuilder| read(story).pending_start(&MANIFEST, &[]);
        assert_eq!(is_pending(&started(2)), Some(2));
        let ready = started(2).then(Event::Ready {
            incarnation: packer(2),
        });
        assert_eq!(is_pending(&ready), None);
        assert_eq!(
            read(&ready).pending_start(&MANIFEST, &[&packer(2)]),
            Some(2)
        );
        let other_exited = started(2).exited(rehearsal_checker::history::ExitCause::Requested, &[]);
        assert_eq!(
            is_pending(&other_exited.then(Event::Idle)),
            Some(2),
            "a different process exited"
        );
        assert_eq!(is_pending(&started(MAX_STARTS + 1)), None);
        let mut late = read(&started(2));
        let timeout = max_timeout(MANIFEST.processes[&RoleName::from("packer")].ready_within);
        let long_ago = Instant::now().checked_sub(timeout);
        for (_, since) in late.starts.values_mut() {
            *since = long_ago.expect("the machine has been up long enough");
        }
        assert_eq!(late.pending_start(&MANIFEST, &[]), None);
    }
}
