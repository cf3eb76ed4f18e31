//! Running counts over a history, so that waits and queries do not have to scan it again.

use std::collections::HashMap;
use std::num::NonZeroU32;

use indexmap::IndexMap;
use rehearsal_core::ids::{Incarnation, MessageName, RoleName, StageName};
use rehearsal_core::shape::Shape;

use super::naming::{Kills, place};
use super::{Entry, Event, Shared, Text, Times};

/// Counts over all entries of a history so far.
#[derive(Debug, Default)]
pub struct Tally {
    /// The sequence number of the latest hit of each stage.
    stages: IndexMap<StageName, u64>,
    passed: HashMap<MessageName, Vec<Passed>>,
    extensions: HashMap<MessageName, usize>,
    calls: HashMap<RoleName, usize>,
    /// The calls of each process, by kind.
    made: IndexMap<Incarnation, IndexMap<NonZeroU32, OfKind>>,
    jobs: HashMap<MessageName, Text>,
    aliases: HashMap<MessageName, Text>,
    /// Needed to reclassify an exit when its message is attributed late.
    pub(super) kills: Kills,
}

/// All calls of one kind by one process.
#[derive(Clone, Copy, Debug)]
pub struct Made<'t> {
    /// The time of each call, in microseconds since the rehearsal started.
    pub at_us: &'t Times,
    pub by: &'t Incarnation,
    pub shape: &'t Shape,
}

#[derive(Debug)]
struct OfKind {
    shape: Shared<Shape>,
    at_us: Times,
}

#[derive(Clone, Copy, Debug, Default)]
struct Passed {
    /// An index into `stages`.
    stage: u32,
    times: u32,
    last: u64,
}

impl Tally {
    #[cfg(test)]
    pub(super) fn of(entries: &[Entry]) -> Self {
        let mut tally = Self::default();
        for entry in entries {
            tally.feed(entry);
        }
        tally
    }

    /// Moves an entry's counts from the message `before` to the message that the entry names now.
    pub(super) fn rename(&mut self, entries: &[Entry], seq: u64, before: &MessageName) {
        let (earlier, rest) = entries.split_at(place(entries, seq));
        let Some(entry) = rest.first() else { return };
        match &entry.event {
            Event::Stage { stage, .. } => self.take_back(earlier, seq, stage, before),
            Event::VisibilityChanged { seconds, .. } if *seconds > 0 => {
                if let Some(extensions) = self.extensions.get_mut(before) {
                    *extensions = extensions.saturating_sub(1);
                }
            }
            _ => return,
        }
        self.feed(entry);
    }

    /// Removes a stage hit that was attributed to the wrong message.
    fn take_back(&mut self, earlier: &[Entry], seq: u64, at: &StageName, of: &MessageName) {
        let place = self.stages.get_index_of(at);
        let mut all = self.passed.get_mut(of).into_iter().flatten();
        let Some(passed) = all.find(|passed| Some(passed.stage as usize) == place) else {
            return;
        };
        passed.times = passed.times.saturating_sub(1);
        if passed.times == 0 {
            passed.last = 0;
        } else if passed.last == seq {
            let last = earlier.iter().rfind(|entry| {
                matches!(&entry.event, Event::Stage { stage, message: Some(message), .. }
                    if stage == at && message == of)
            });
            passed.last = last.map_or(0, |entry| entry.seq);
        }
    }

    /// Counts an entry. Entries arrive in order, except for those that are attributed late.
    pub(super) fn feed(&mut self, entry: &Entry) {
        match &entry.event {
            Event::Stage { stage, message, .. } => self.pass(entry.seq, stage, message.as_ref()),
            Event::VisibilityChanged {
                message: Some(message),
                seconds,
                ..
            } if *seconds > 0 => *self.extensions.entry(message.clone()).or_default() += 1,
            Event::Called {
                author,
                kind,
                shape,
                ..
            } => {
                if let Some(by) = author.incarnation() {
                    *self.calls.entry(by.role.clone()).or_default() += 1;
                    if let (Some(kind), Some(shape)) = (kind, shape) {
                        let kinds = self.made.entry(by.clone()).or_default();
                        let of_kind = kinds.entry(*kind).or_insert_with(|| OfKind {
                            shape: shape.clone(),
                            at_us: Times::default(),
                        });
                        of_kind.at_us.push(entry.at_us);
                    }
                }
            }
            Event::Accepted { message, job } => {
                self.jobs.insert(message.clone(), job.clone());
            }
            Event::Alias { id, message } => {
                let first = self.aliases.entry(message.clone());
                first.or_insert_with(|| id.clone());
            }
            _ => {}
        }
    }

    fn pass(&mut self, seq: u64, stage: &StageName, message: Option<&MessageName>) {
        let of_stage = self.stages.entry(stage.clone());
        let stage = u32::try_from(of_stage.index()).expect("the number of stages fits in a u32");
        let last = of_stage.or_default();
        *last = seq.max(*last);
        let Some(message) = message else { return };
        let all = self.passed.entry(message.clone()).or_default();
        if let Some(passed) = all.iter_mut().find(|passed| passed.stage == stage) {
            passed.times = passed.times.saturating_add(1);
            passed.last = passed.last.max(seq);
        } else {
            all.reserve_exact(1);
            all.push(Passed {
                stage,
                times: 1,
                last: seq,
            });
        }
    }

    /// Returns the calls of all processes, grouped by process and kind.
    pub fn made(&self) -> impl Iterator<Item = Made<'_>> {
        self.made.iter().flat_map(|(by, kinds)| {
            kinds.values().map(move |of_kind| Made {
                at_us: &of_kind.at_us,
                by,
                shape: &of_kind.shape,
            })
        })
    }

    pub fn has_called(&self, incarnation: &Incarnation) -> bool {
        self.made.contains_key(incarnation)
    }

    /// Returns how often a message has reached a stage.
    pub fn passages(&self, message: &MessageName, stage: &StageName) -> usize {
        self.passed(message, stage).times as usize
    }

    /// Returns the sequence number of a message's latest hit of a stage, or 0 if there is none.
    pub fn last_passage(&self, message: &MessageName, stage: &StageName) -> u64 {
        self.passed(message, stage).last
    }

    /// Returns the stages that were reached.
    pub fn stages(&self) -> impl Iterator<Item = &StageName> {
        self.stages.keys()
    }

    fn passed(&self, message: &MessageName, stage: &StageName) -> Passed {
        let place = self.stages.get_index_of(stage);
        let mut all = self.passed.get(message).into_iter().flatten();
        let passed = all.find(|passed| Some(passed.stage as usize) == place);
        passed.copied().unwrap_or_default()
    }

    /// Returns the sequence number of the latest hit of a stage by any message, or 0 if there is
    /// none.
    pub fn last_passage_of_any(&self, stage: &StageName) -> u64 {
        self.stages.get(stage).copied().unwrap_or_default()
    }

    /// Returns how often the visibility timeout of a message was extended.
    pub fn extensions(&self, message: &MessageName) -> usize {
        self.extensions.get(message).copied().unwrap_or_default()
    }

    /// Returns the number of calls that the processes of a role have made.
    pub fn calls(&self, role: &RoleName) -> usize {
        self.calls.get(role).copied().unwrap_or_default()
    }

    /// Returns the job ID that the client received, or else the first ID that was seen for the
    /// message.
    pub fn job(&self, message: &MessageName) -> Option<&Text> {
        self.jobs.get(message).or_else(|| self.aliases.get(message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::judge::story::Story;

    fn tallied(story: &Story) -> Tally {
        Tally::of(&story.entries())
    }

    #[test]
    fn passages_are_counted_for_each_message_and_stage() {
        let story = Story::new()
            .accepted("M1")
            .passed("tried", "M1")
            .passed("tried", "M1")
            .passed("shipped", "M2")
            .passed_by_nobody("shipped");
        let tally = tallied(&story);
        let at = |message: &str, stage: &str| {
            let (message, stage) = (message.into(), stage.into());
            let last = tally.last_passage(&message, &stage);
            (tally.passages(&message, &stage), last)
        };
        assert_eq!(at("M1", "tried"), (2, 6));
        assert_eq!(at("M2", "shipped"), (1, 7));
        assert_eq!(at("M2", "tried"), (0, 0));
        assert_eq!(tally.last_passage_of_any(&"shipped".into()), 8);
        assert_eq!(tally.last_passage_of_any(&"removed".into()), 0);
    }

    #[test]
    fn what_the_client_was_told_goes_before_what_was_seen() {
        let alias = |id: &str| Event::Alias {
            id: id.into(),
            message: "M1".into(),
        };
        let seen = Story::new().then(alias("first")).then(alias("second"));
        let job = |story: &Story| tallied(story).job(&"M1".into()).cloned();
        assert_eq!(job(&seen).as_deref(), Some("first"));
        assert_eq!(job(&seen.accepted("M1")).as_deref(), Some("job-of-M1"));
        assert_eq!(job(&Story::new()), None);
    }

    #[test]
    fn a_passage_that_is_named_anew_counts_for_the_other_message_alone() {
        let (one, other, stage) = ("M1".into(), "M2".into(), "tried".into());
        let story = |first, second| Story::new().passed("tried", first).passed("tried", second);
        let of = |tally: &Tally| {
            [&one, &other].map(|it| (tally.passages(it, &stage), tally.last_passage(it, &stage)))
        };
        let mut tally = tallied(&story("M1", "M1"));
        for (renamed, seq) in [(story("M1", "M2"), 3), (story("M2", "M2"), 2)] {
            tally.rename(&renamed.entries(), seq, &one);
            assert_eq!(of(&tally), of(&tallied(&renamed)));
        }
    }
}
