//! Keeps running counts of a history's events, so that callers do not have to scan the history for
//! each query.

use std::collections::HashMap;
use std::num::NonZeroU32;

use indexmap::IndexMap;
use rehearsal_core::ids::{Incarnation, MessageName, RoleName, StageName};
use rehearsal_core::normalized::NormalizedCall;

use super::late_attribution::{CrashedRoles, index_of};
use super::{Entry, Event, Shared, Text, Timestamps};

/// The running counts for the entries that a history contains so far.
#[derive(Debug, Default)]
pub struct Tally {
    /// The sequence number at which each stage was last reached.
    stages: IndexMap<StageName, u64>,
    stage_hits: HashMap<MessageName, Vec<StageHits>>,
    extensions: HashMap<MessageName, usize>,
    calls: HashMap<RoleName, usize>,
    /// The calls of each process, grouped by the `kind` field of [`Event::Called`]. Repeats of a
    /// call have the same `kind`.
    call_groups: IndexMap<Incarnation, IndexMap<NonZeroU32, StoredCallGroup>>,
    jobs: HashMap<MessageName, Text>,
    aliases: HashMap<MessageName, Text>,
    /// The role that each message is expected to crash. If the harness learns only later that a
    /// crashed process held such a message, it reclassifies the crash as expected.
    pub(super) crashed_roles: CrashedRoles,
}

/// The times at which one process repeated the same call.
#[derive(Clone, Copy, Debug)]
pub struct CallGroup<'t> {
    /// The time of each call, in microseconds since the rehearsal started.
    pub at_us: &'t Timestamps,
    pub caller: &'t Incarnation,
    pub normalized: &'t NormalizedCall,
}

#[derive(Debug)]
struct StoredCallGroup {
    normalized: Shared<NormalizedCall>,
    at_us: Timestamps,
}

#[derive(Clone, Copy, Debug, Default)]
struct StageHits {
    /// An index into `stages`.
    stage: u32,
    times: u32,
    last: u64,
}

impl Tally {
    #[cfg(test)]
    pub(super) fn from_entries(entries: &[Entry]) -> Self {
        let mut tally = Self::default();
        for entry in entries {
            tally.apply(entry);
        }
        tally
    }

    /// Corrects the counts after entry `seq` has been reassigned from `old_message` to another
    /// message.
    pub(super) fn reattribute(&mut self, entries: &[Entry], seq: u64, old_message: &MessageName) {
        let (earlier, rest) = entries.split_at(index_of(entries, seq));
        let Some(entry) = rest.first() else { return };
        match &entry.event {
            Event::Stage { stage, .. } => self.remove_hit(earlier, seq, stage, old_message),
            Event::VisibilityChanged { .. } => {
                if let Some(extensions) = self.extensions.get_mut(old_message) {
                    *extensions = extensions.saturating_sub(1);
                }
            }
            _ => return,
        }
        self.apply(entry);
    }

    /// Undoes the count for the entry `seq`, which wrongly said that `owner` reached `hit_stage`.
    fn remove_hit(
        &mut self,
        earlier: &[Entry],
        seq: u64,
        hit_stage: &StageName,
        owner: &MessageName,
    ) {
        let index = self.stages.get_index_of(hit_stage);
        let mut message_hits = self.stage_hits.get_mut(owner).into_iter().flatten();
        let Some(hits) = message_hits.find(|hits| Some(hits.stage as usize) == index) else {
            return;
        };
        hits.times = hits.times.saturating_sub(1);
        if hits.times == 0 {
            hits.last = 0;
        } else if hits.last == seq {
            let last = earlier.iter().rfind(|entry| {
                matches!(&entry.event, Event::Stage { stage, message: Some(message), .. }
                    if stage == hit_stage && message == owner)
            });
            hits.last = last.map_or(0, |entry| entry.seq);
        }
    }

    /// Adds an entry to the counts. Entries normally arrive in order, but an entry arrives again if
    /// its message is identified later.
    pub(super) fn apply(&mut self, entry: &Entry) {
        match &entry.event {
            Event::Stage { stage, message, .. } => {
                self.record_hit(entry.seq, stage, message.as_ref());
            }
            Event::VisibilityChanged {
                message: Some(message),
                ..
            } => *self.extensions.entry(message.clone()).or_default() += 1,
            Event::Called {
                caller,
                kind,
                normalized,
                ..
            } => {
                if let Some(process) = caller.incarnation() {
                    *self.calls.entry(process.role.clone()).or_default() += 1;
                    if let (Some(kind), Some(normalized)) = (kind, normalized) {
                        let kinds = self.call_groups.entry(process.clone()).or_default();
                        let calls_of_kind = kinds.entry(*kind).or_insert_with(|| StoredCallGroup {
                            normalized: normalized.clone(),
                            at_us: Timestamps::default(),
                        });
                        calls_of_kind.at_us.push(entry.at_us);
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

    fn record_hit(&mut self, seq: u64, stage: &StageName, message: Option<&MessageName>) {
        let slot = self.stages.entry(stage.clone());
        let stage = u32::try_from(slot.index()).expect("the number of stages fits in a u32");
        let last = slot.or_default();
        *last = seq.max(*last);
        let Some(message) = message else { return };
        let message_hits = self.stage_hits.entry(message.clone()).or_default();
        if let Some(hits) = message_hits.iter_mut().find(|hits| hits.stage == stage) {
            hits.times = hits.times.saturating_add(1);
            hits.last = hits.last.max(seq);
        } else {
            message_hits.reserve_exact(1);
            message_hits.push(StageHits {
                stage,
                times: 1,
                last: seq,
            });
        }
    }

    /// Returns the calls of all processes. Repeats of the same call by the same process form one
    /// group.
    pub fn call_groups(&self) -> impl Iterator<Item = CallGroup<'_>> {
        self.call_groups.iter().flat_map(|(caller, kinds)| {
            kinds.values().map(move |calls_of_kind| CallGroup {
                at_us: &calls_of_kind.at_us,
                caller,
                normalized: &calls_of_kind.normalized,
            })
        })
    }

    pub fn has_called(&self, incarnation: &Incarnation) -> bool {
        self.call_groups.contains_key(incarnation)
    }

    /// Returns how often a message has reached a stage.
    pub fn hit_count(&self, message: &MessageName, stage: &StageName) -> usize {
        self.stage_hits(message, stage).times as usize
    }

    /// Returns the sequence number at which `message` last reached `stage`, or 0 if it never did.
    pub fn last_hit(&self, message: &MessageName, stage: &StageName) -> u64 {
        self.stage_hits(message, stage).last
    }

    /// Returns the stages that were reached.
    pub fn stages(&self) -> impl Iterator<Item = &StageName> {
        self.stages.keys()
    }

    fn stage_hits(&self, message: &MessageName, stage: &StageName) -> StageHits {
        let index = self.stages.get_index_of(stage);
        let mut message_hits = self.stage_hits.get(message).into_iter().flatten();
        let hits = message_hits.find(|hits| Some(hits.stage as usize) == index);
        hits.copied().unwrap_or_default()
    }

    /// Returns the sequence number at which any message last reached `stage`, or 0 if none did.
    pub fn last_hit_by_any(&self, stage: &StageName) -> u64 {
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

    /// Returns the job ID that the client received for `message`. If the client received none,
    /// returns the first ID that the harness learned for the message.
    pub fn job(&self, message: &MessageName) -> Option<&Text> {
        self.jobs.get(message).or_else(|| self.aliases.get(message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::story::HistoryBuilder;

    fn tally_of(history: &HistoryBuilder) -> Tally {
        Tally::from_entries(&history.entries())
    }

    #[test]
    fn counts_hits_per_message_and_stage() {
        let history = HistoryBuilder::new()
            .accepted("M1")
            .reached("tried", "M1")
            .reached("tried", "M1")
            .reached("shipped", "M2")
            .reached_unattributed("shipped");
        let tally = tally_of(&history);
        let at = |message: &str, stage: &str| {
            let message = message.into();
            let stage = stage.into();
            let last = tally.last_hit(&message, &stage);
            (tally.hit_count(&message, &stage), last)
        };
        assert_eq!(at("M1", "tried"), (2, 6));
        assert_eq!(at("M2", "shipped"), (1, 7));
        assert_eq!(at("M2", "tried"), (0, 0));
        assert_eq!(tally.last_hit_by_any(&"shipped".into()), 8);
        assert_eq!(tally.last_hit_by_any(&"removed".into()), 0);
    }

    #[test]
    fn accepted_job_id_overrides_aliases() {
        let alias = |id: &str| Event::Alias {
            id: id.into(),
            message: "M1".into(),
        };
        let seen = HistoryBuilder::new()
            .then(alias("first"))
            .then(alias("second"));
        let job = |history: &HistoryBuilder| tally_of(history).job(&"M1".into()).cloned();
        assert_eq!(job(&seen).as_deref(), Some("first"));
        assert_eq!(job(&seen.accepted("M1")).as_deref(), Some("job-of-M1"));
        assert_eq!(job(&HistoryBuilder::new()), None);
    }

    #[test]
    fn reattributed_hit_moves_to_new_message() {
        let one = "M1".into();
        let other = "M2".into();
        let stage = "tried".into();
        let history = |first, second| {
            HistoryBuilder::new()
                .reached("tried", first)
                .reached("tried", second)
        };
        let counts = |tally: &Tally| {
            [&one, &other].map(|message| {
                (
                    tally.hit_count(message, &stage),
                    tally.last_hit(message, &stage),
                )
            })
        };
        let mut tally = tally_of(&history("M1", "M1"));
        for (renamed, seq) in [(history("M1", "M2"), 3), (history("M2", "M2"), 2)] {
            tally.reattribute(&renamed.entries(), seq, &one);
            assert_eq!(counts(&tally), counts(&tally_of(&renamed)));
        }
    }
}
