//! Decides whether a system that is not idle is still making progress.
//!
//! Progress is any event that has not happened before. Receiving the same message again is not
//! progress.

use std::collections::{BTreeMap, HashSet};
use std::hash::BuildHasher as _;
use std::time::{Duration, Instant};

use rehearsal_checker::history::{Entry, Event};
use rehearsal_core::ids::{Incarnation, MessageName, RoleName};
use rehearsal_manifest::Manifest;
use rehearsal_process::readiness::at_most;

use super::unrest::Pace;

/// The system is never considered stuck within this time of making progress, however short the
/// limit.
const BREATH: Duration = Duration::from_secs(2);

/// Tracks progress by reading the history incrementally.
#[derive(Debug)]
pub(super) struct Progress {
    /// The sequence number of the last entry that was read.
    read: u64,
    /// The hashes of all progress events. There are about twenty per message.
    seen: HashSet<u64>,
    backlogs: BTreeMap<RoleName, i64>,
    /// The time of the latest progress. `seq` is its history entry.
    mark: Instant,
    seq: u64,
    /// The number of deliveries since the latest progress, by message or queue message ID.
    round: BTreeMap<String, usize>,
    /// The processes that are not ready yet, with the history entry and time of their start.
    starts: BTreeMap<Incarnation, (u64, Instant)>,
}

/// After this many starts of one instance, another start no longer counts as progress.
const STARTS: u32 = 5;

/// An event that counts as progress the first time it happens.
#[derive(Hash)]
enum New<'e> {
    Accepted(&'e str),
    Sent { queue: &'e str, whose: &'e str },
    Delivered { queue: &'e str, whose: &'e str },
    Deleted(&'e str),
    Performed(&'e str),
    Passed { stage: &'e str, whose: &'e str },
}

impl Progress {
    pub(super) fn new() -> Self {
        Self {
            read: 0,
            seen: HashSet::new(),
            backlogs: BTreeMap::new(),
            mark: Instant::now(),
            seq: 0,
            round: BTreeMap::new(),
            starts: BTreeMap::new(),
        }
    }

    /// Reads the entries that were appended since the last call.
    pub(super) fn read(&mut self, entries: &[Entry]) {
        let later = entries.partition_point(|entry| entry.seq <= self.read);
        for entry in &entries[later..] {
            if let Event::Delivered {
                message,
                message_id,
                ..
            } = &entry.event
            {
                let whose = message.as_ref().map_or(message_id.as_str(), |m| m.as_str());
                *self.round.entry(whose.to_owned()).or_default() += 1;
            }
            match &entry.event {
                Event::Started { incarnation, .. } => {
                    let start = (entry.seq, Instant::now());
                    self.starts.insert(incarnation.clone(), start);
                }
                Event::Ready { incarnation } | Event::Exited { incarnation, .. } => {
                    self.starts.remove(incarnation);
                }
                _ => {}
            }
            let hash = progress_key(&entry.event).map(|key| self.seen.hasher().hash_one(key));
            if hash.is_some_and(|hash| self.seen.insert(hash)) {
                self.note(entry.seq);
            }
        }
        self.read = entries.last().map_or(self.read, |last| last.seq);
    }

    /// Records the size of a backlog. A shrinking backlog counts as progress.
    pub(super) fn waits(&mut self, role: &RoleName, waiting: i64) {
        let before = self.backlogs.insert(role.clone(), waiting);
        if before.is_some_and(|before| waiting < before) {
            self.note(self.seq);
        }
    }

    /// Returns the history entry of the latest start that is still within its readiness timeout.
    pub(super) fn start_under_way(&self, manifest: &Manifest) -> Option<u64> {
        let under_way = |(by, (_, since)): &(&Incarnation, &(u64, Instant))| {
            let process = manifest.processes.get(&by.role);
            by.start <= STARTS
                && process.is_some_and(|it| since.elapsed() < at_most(it.ready_within))
        };
        let latest = self.starts.iter().filter(under_way);
        latest.map(|(_, (seq, _))| *seq).max()
    }

    fn note(&mut self, seq: u64) {
        self.mark = Instant::now();
        self.seq = seq;
        self.round.clear();
    }

    /// Returns whether the system made progress in the second half of the time limit.
    pub(super) fn pace(&self, within: Duration) -> Pace {
        let since = self.mark.elapsed();
        if since < BREATH.max(within / 2) {
            return Pace::GetsOn { seq: self.seq };
        }
        let most = self.round.iter().max_by_key(|(_, times)| **times);
        let round = most.filter(|(_, times)| **times > 1);
        Pace::Stands {
            since,
            seq: self.seq,
            round: round.map(|(whose, times)| (whose.clone(), *times)),
        }
    }
}

/// Returns the key that identifies an event for tracking progress. Queue messages are keyed by
/// their message, so re-enqueuing a message is not progress.
fn progress_key(event: &Event) -> Option<New<'_>> {
    fn whose<'e>(message: Option<&'e MessageName>, copy: &'e str) -> &'e str {
        message.map_or(copy, MessageName::as_str)
    }
    Some(match event {
        Event::Accepted { message, .. } => New::Accepted(message.as_str()),
        Event::Sent {
            message,
            message_id,
            queue,
            ..
        } => New::Sent {
            queue,
            whose: whose(message.as_ref(), message_id),
        },
        Event::Delivered {
            message,
            message_id,
            queue,
            ..
        } => New::Delivered {
            queue,
            whose: whose(message.as_ref(), message_id),
        },
        Event::Deleted {
            message,
            message_id: Some(copy),
            ..
        } => New::Deleted(whose(message.as_ref(), copy)),
        Event::Performed {
            message: Some(message),
            write: true,
            ..
        } => New::Performed(message.as_str()),
        Event::Stage {
            stage,
            message: Some(message),
            ..
        } => New::Passed {
            stage: stage.as_str(),
            whose: message.as_str(),
        },
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use rehearsal_checker::judge::story::Story;

    fn read(story: &Story) -> Progress {
        let mut progress = Progress::new();
        progress.read(&story.entries());
        progress
    }

    #[test]
    fn what_was_never_seen_before_is_progress_and_its_repetition_is_not() {
        let story = Story::new().accepted("M1").sent("M1", "copy");
        let once = story.clone().delivered("M1", "copy").passed("tried", "M1");
        let at = once.entries().len() as u64;
        assert_eq!(read(&once).seq, at);
        let again = once.delivered("M1", "copy").passed("tried", "M1");
        assert_eq!(read(&again).seq, at);
        let copied = again.sent("M1", "second").delivered("M1", "second");
        assert_eq!(
            read(&copied).seq,
            at,
            "another queue message for the same job is not progress"
        );
        let shipped = copied.passed("shipped", "M1");
        assert_eq!(read(&shipped).seq, shipped.entries().len() as u64);
    }

    #[test]
    fn a_message_that_goes_round_is_named() {
        let mut story = Story::new().accepted("M1").sent("M1", "copy");
        for _ in 0..5 {
            story = story.delivered("M1", "copy").passed("tried", "M1");
        }
        let mut progress = read(&story);
        progress.mark = Instant::now()
            .checked_sub(Duration::from_secs(40))
            .expect("the machine has been up long enough");
        let Pace::Stands { round, .. } = progress.pace(Duration::from_secs(30)) else {
            panic!("expected the system to be stuck");
        };
        assert_eq!(round, Some(("M1".to_owned(), 4)));
    }

    #[test]
    fn a_limit_that_is_too_short_to_tell_convicts_nobody() {
        let progress = read(&Story::new());
        let pace = progress.pace(Duration::from_millis(200));
        assert!(matches!(pace, Pace::GetsOn { .. }));
    }

    #[test]
    fn a_backlog_is_progress_only_while_it_shrinks() {
        let mut progress = Progress::new();
        let publisher = RoleName::from("publisher");
        progress.waits(&publisher, 3);
        let mark = progress.mark;
        progress.waits(&publisher, 3);
        progress.waits(&publisher, 4);
        assert_eq!(progress.mark, mark);
        progress.waits(&publisher, 2);
        assert_ne!(progress.mark, mark);
    }

    #[test]
    fn whoever_is_starting_is_given_its_time_and_not_for_ever() {
        use rehearsal_checker::judge::story::{MANIFEST, packer};
        let started = |start| {
            Story::new().then(Event::Started {
                incarnation: packer(start),
                pid: 1,
            })
        };
        let under_way = |story: &Story| read(story).start_under_way(&MANIFEST);
        assert_eq!(under_way(&started(2)), Some(2));
        let ready = started(2).then(Event::Ready {
            incarnation: packer(2),
        });
        assert_eq!(under_way(&ready), None);
        let died = started(2).exited(rehearsal_checker::history::DeathCause::Ordered, &[]);
        assert_eq!(
            under_way(&died.then(Event::Quiet)),
            Some(2),
            "a different process exited"
        );
        assert_eq!(under_way(&started(STARTS + 1)), None);
        let mut late = read(&started(2));
        let within = at_most(MANIFEST.processes[&RoleName::from("packer")].ready_within);
        let long_ago = Instant::now().checked_sub(within);
        for (_, since) in late.starts.values_mut() {
            *since = long_ago.expect("the machine has been up long enough");
        }
        assert_eq!(late.start_under_way(&MANIFEST), None);
    }
}
