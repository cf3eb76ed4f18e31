//! Compacts the in-memory copy of a long history. The file always keeps every entry.
//!
//! Compaction drops only routine calls: those whose successful reply reached the caller, and
//! checkpoints whose stage was recorded. The [`Tally`](super::Tally) still counts them. It keeps:
//!
//! - calls that another entry refers to;
//! - the first call of each normalized form by each caller;
//! - a call that is the only evidence that the system used a message's ID;
//! - calls for a message that is in flight or was redelivered.
//!
//! It also drops closed connections, except the first one from each caller to each dependency.

use rehearsal_core::boundary::CHECKPOINT;
use rehearsal_core::ids::{Author, CallId, ConnectionId, DependencyName, MessageName};
use rehearsal_core::shape::Shape;
use rustc_hash::{FxHashMap, FxHashSet};

use super::contest::{Contest, Contests};
use super::naming::place;
use super::{Attribution, Entry, Event, List, Shared};

/// Drops entries that are no longer needed. It reads each entry once, however long the history
/// grows.
#[derive(Default)]
pub(crate) struct Thinning {
    /// The sequence number of the last entry that was read.
    read: u64,
    /// The sequence number of the latest `Exhausted` entry. Its rule needs the calls that were open
    /// at that point.
    record_read: u64,
    calls: FxHashMap<CallId, Ordinary>,
    shapes: FxHashSet<(Author, Option<Shared<Shape>>)>,
    /// The messages for which a retained entry shows that the system used their ID.
    named: FxHashSet<MessageName>,
    contests: Contests,
    /// The open connections that can be dropped later, with the sequence number of their start.
    connections: FxHashMap<ConnectionId, u64>,
    lines: FxHashSet<(Author, DependencyName)>,
}

/// A call that is routine so far.
struct Ordinary {
    at: u64,
    /// The sequence number of its reply.
    answered: Option<u64>,
    /// The sequence number of its stage hit.
    passed: Option<u64>,
    is_announcement: bool,
    wrote: bool,
    /// The messages that the call belongs to. Empty for calls by the client.
    messages: List<MessageName>,
    attribution: Attribution,
}

impl Ordinary {
    /// Returns the sequence number of the call's last entry, if the call is complete.
    fn ended(&self) -> Option<u64> {
        let announced = self.passed.filter(|_| self.is_announcement);
        self.answered.or(announced)
    }

    /// Returns whether the call wrote for a message without reaching a stage.
    fn is_nameless(&self) -> bool {
        self.wrote && !self.messages.is_empty() && self.passed.is_none()
    }
}

impl Thinning {
    /// Drops the entries that are no longer needed. A call that completed after `until` is left for
    /// the next pass, because entries that refer to it may still follow.
    pub(crate) fn thin(&mut self, entries: &mut Vec<Entry>, until: u64) {
        let mut first = u64::MAX;
        let mut ended = FxHashSet::default();
        for entry in &entries[place(entries, self.read + 1)..] {
            self.read = entry.seq;
            self.feed(entry);
            self.contests.feed(entry, entries);
            if let Some((connection, at)) = self.ends_connection(entry) {
                ended.insert(connection);
                first = first.min(at);
            }
        }
        let mut over = FxHashSet::default();
        let is_over = |_: &CallId, call: &mut Ordinary| {
            call.ended().is_some_and(|at| at <= until)
                && self.contests.among(&call.messages) != Contest::Open
        };
        let mut calls: Vec<_> = self.calls.extract_if(is_over).collect();
        calls.sort_unstable_by_key(|(_, call)| call.at);
        for (id, call) in calls {
            let by_id = call.attribution == Attribution::Id;
            let mut names = call.messages.iter();
            if by_id && names.any(|message| !self.named.contains(message)) {
                self.named.extend(call.messages.iter().cloned());
            } else if !call.is_nameless() && self.contests.among(&call.messages) == Contest::None {
                over.insert(id);
                first = first.min(call.at);
            }
        }
        self.calls.shrink_to_fit();
        let goes = |entry: &mut Entry| match &entry.event {
            Event::Called { call, .. } | Event::Replied { call, .. } => over.contains(call),
            Event::Connected { connection, .. } | Event::Disconnected { connection, .. } => {
                ended.contains(connection)
            }
            _ => false,
        };
        let first = place(entries, first);
        entries.extract_if(first.., goes).for_each(drop);
    }

    /// Tracks connections. If `entry` closes one that can be dropped, returns it with the sequence
    /// number of its start.
    fn ends_connection(&mut self, entry: &Entry) -> Option<(ConnectionId, u64)> {
        match &entry.event {
            Event::Connected {
                connection,
                author,
                dependency,
            } if !self.lines.insert((author.clone(), dependency.clone())) => {
                self.connections.insert(*connection, entry.seq);
                None
            }
            Event::Disconnected { connection, .. } => self.connections.remove_entry(connection),
            _ => None,
        }
    }

    fn feed(&mut self, entry: &Entry) {
        match &entry.event {
            Event::Called { .. } => self.called(entry),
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
                if *ok && *deliverable && open.at > self.record_read && open.answered.is_none() {
                    (open.answered, open.wrote) = (Some(entry.seq), *wrote);
                } else {
                    self.calls.remove(call);
                }
            }
            Event::Exhausted { .. } => self.record_read = entry.seq,
            Event::Stage { call, message, .. } => {
                self.named.extend(message.clone());
                if let Some(open) = self.calls.get_mut(call) {
                    open.passed = Some(entry.seq);
                }
            }
            Event::Alias { message, .. } => {
                self.named.insert(message.clone());
            }
            Event::NotForwarded { call, .. }
            | Event::Injected { call, .. }
            | Event::Abandoned { call, .. }
            | Event::Sent { call, .. }
            | Event::Placed { call, .. }
            | Event::Delivered { call, .. }
            | Event::Deleted { call, .. }
            | Event::VisibilityChanged { call, .. }
            | Event::Streamed { call, .. }
            | Event::Unclear { call, .. }
            | Event::Made { call, .. }
            | Event::Triggered {
                call: Some(call), ..
            } => {
                self.calls.remove(call);
            }
            _ => {}
        }
    }

    fn called(&mut self, entry: &Entry) {
        let Event::Called {
            call,
            author,
            dependency,
            shape,
            messages,
            attribution,
            receipts,
            ..
        } = &entry.event
        else {
            return;
        };
        if self.shapes.insert((author.clone(), shape.clone())) || !receipts.is_empty() {
            return;
        }
        let of_process = author.incarnation().map(|_| messages.clone());
        let ordinary = Ordinary {
            at: entry.seq,
            answered: None,
            passed: None,
            is_announcement: dependency.as_str() == CHECKPOINT,
            wrote: false,
            messages: of_process.unwrap_or_default(),
            attribution: *attribution,
        };
        self.calls.insert(*call, ordinary);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Text;
    use crate::judge::Rule;
    use crate::judge::story::{Story, packer};

    fn answered(story: Story, wrote: bool, ok: bool) -> Story {
        let call = story.last_call();
        story.then(Event::Replied {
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

    fn places(entries: &[Entry]) -> Vec<u64> {
        entries.iter().map(|entry| entry.seq).collect()
    }

    /// Returns the retained sequence numbers. Asserts that they are the same for one pass and for a
    /// pass after each entry.
    fn kept(story: &Story) -> Vec<u64> {
        let mut once = story.entries();
        Thinning::default().thin(&mut once, u64::MAX);
        let (mut thinning, mut grown) = (Thinning::default(), Vec::new());
        for entry in story.entries() {
            let until = entry.seq - 1;
            grown.push(entry);
            thinning.thin(&mut grown, until);
        }
        thinning.thin(&mut grown, u64::MAX);
        assert_eq!(places(&grown), places(&once));
        places(&once)
    }

    /// Rewrites the last call so that it is about M1 and has this caller and dependency.
    fn about(story: &Story, by: &Author, to: &str) -> Story {
        let mut events = story.events().to_vec();
        if let Some(Event::Called {
            author,
            dependency,
            messages,
            attribution,
            ..
        }) = events.last_mut()
        {
            (*author, *dependency) = (by.clone(), to.into());
            (*messages, *attribution) = (vec!["M1".into()].into(), Attribution::Id);
        }
        Story::of(events).calling_from(story.last_call().0)
    }

    /// Makes the last call reach a stage for M1.
    fn passes(story: Story) -> Story {
        let call = story.last_call();
        story.calling_from(call.0 - 1).passed("tried", "M1")
    }

    fn called(story: Story) -> Story {
        story.called(&packer(1), "Look")
    }

    #[test]
    fn an_ordinary_call_that_was_answered_is_over() {
        let first = answered(called(Story::new()), false, true);
        let story = answered(called(first), true, true);
        assert_eq!(kept(&story), [1, 2, 3]);
    }

    #[test]
    fn what_is_open_failed_or_told_of_stays() {
        let first = || called(Story::new());
        let open = called(first());
        assert_eq!(kept(&open).len(), 3);
        let failed = answered(called(first()), false, false);
        assert_eq!(kept(&failed).len(), 4);
        let story = called(first());
        let call = story.last_call();
        let told_of = answered(story, false, true).then(Event::Abandoned {
            call,
            side: rehearsal_core::boundary::Side::After,
        });
        assert_eq!(kept(&told_of).len(), 5);
    }

    #[test]
    fn what_was_open_when_a_record_was_read_stays() {
        let story = called(called(Story::new())).then(Event::Exhausted {
            message: "M1".into(),
            limit: 1,
            counted: None,
            content: None,
            last_stage: None,
        });
        assert_eq!(kept(&answered(story, false, true)).len(), 5);
    }

    #[test]
    fn of_connections_the_first_and_the_open_ones_stay() {
        let connected = |number| Event::Connected {
            connection: ConnectionId(number),
            author: Author::Process(packer(1)),
            dependency: "queue".into(),
        };
        let disconnected = |number| Event::Disconnected {
            connection: ConnectionId(number),
            reason: String::new(),
        };
        let story = Story::new().then(connected(1)).then(disconnected(1));
        let story = story.then(connected(2)).then(connected(3));
        assert_eq!(kept(&story.then(disconnected(2))), [1, 2, 3, 5]);
    }

    #[test]
    fn the_first_call_of_each_shape_stays() {
        let other = called(Story::new()).called(&packer(1), "Other");
        assert_eq!(kept(&answered(other, false, true)).len(), 4);
    }

    #[test]
    fn what_alone_names_a_message_or_writes_for_it_without_a_stage_stays() {
        let by = Author::Process(packer(1));
        let asks = |story| about(&called(story), &by, "database");
        let first = answered(asks(called(Story::new())), false, true);
        assert_eq!(kept(&first).len(), 4);
        let again = |wrote| answered(asks(first.clone()), wrote, true);
        assert_eq!(kept(&again(false)).len(), 4);
        assert_eq!(kept(&again(true)).len(), 6);
        let passed = passes(answered(asks(called(Story::new())), true, true));
        assert_eq!(kept(&passed), [1, 2, 5]);
    }

    /// Builds a history that ends with the owner of M1 querying the database about it.
    fn touched() -> Story {
        let story = Story::new().sent("M1", "copy").delivered("M1", "copy");
        let story = called(called(story.passed("tried", "M1")));
        let story = about(&story, &Author::Process(packer(1)), "database");
        answered(story, false, true)
    }

    #[test]
    fn calls_about_a_message_go_once_it_is_deleted_unless_it_came_again() {
        let touch = touched().entries().len() as u64 - 1;
        let stays = |story: Story| kept(&story).contains(&touch);
        assert!(stays(touched()));
        assert!(!stays(touched().deleted("M1", "copy")));
        assert!(stays(
            touched().delivered("M1", "copy").deleted("M1", "copy")
        ));
        let handed_on = touched().delivered_from("parcels", "M1", "next");
        assert!(!stays(
            handed_on.deleted("M1", "next").deleted("M1", "copy")
        ));
    }

    #[test]
    fn an_owner_whose_last_touch_was_an_ordinary_call_has_not_let_go() {
        let mut events = touched().events().to_vec();
        let asks_for_more = Event::Receiving {
            call: CallId(99),
            incarnation: packer(1),
            at_most: 1,
            hides: None,
        };
        events.insert(events.len() - 2, asks_for_more);
        let other = rehearsal_core::ids::Incarnation {
            instance: 2,
            ..packer(1)
        };
        let again = Story::new().calling_from(100).delivered("M1", "copy");
        let mut delivered = again.events().last().unwrap().clone();
        if let Event::Delivered { author, .. } = &mut delivered {
            *author = Author::Process(other);
        }
        let whole = Story::of(events).then(delivered);
        let mut few = whole.entries();
        Thinning::default().thin(&mut few, u64::MAX);
        let few = Story::of(few.into_iter().map(|entry| entry.event).collect());
        let rule = Rule::Redelivery;
        let tells = |story: &Story| {
            let judged = story.judged();
            let mut told = judged.violations.iter().chain(&judged.warnings);
            told.any(|it| it.rule == rule)
        };
        assert!(tells(&whole) && tells(&few));
    }

    #[test]
    fn an_announcement_is_over_once_its_stage_is_passed() {
        let by = Author::Process(packer(1));
        let asks = |to| about(&called(called(Story::new())), &by, to);
        assert_eq!(kept(&asks(CHECKPOINT)), [1, 2, 3]);
        assert_eq!(kept(&passes(asks(CHECKPOINT))), [1, 2, 4]);
        assert_eq!(kept(&passes(asks("database"))), [1, 2, 3, 4]);
    }

    #[test]
    fn of_the_client_the_first_call_and_those_that_failed_stay() {
        let asks = |story, ok| answered(about(&called(story), &Author::Client, "shop"), true, ok);
        let story = asks(asks(asks(Story::new(), true), true), false);
        assert_eq!(kept(&story), [1, 2, 3, 6, 7]);
    }
}
