//! Tracks each queue element, based on the traffic of all proxies in a rehearsal.
//!
//! Redis has no receipts. The view infers whether an element is waiting, in flight, returned or
//! finished from the keys that contain it.
//!
//! ```text
//! pushed ──▶ waiting ──popped, read, claimed──▶ in flight / processing ──removed──▶ done
//!               ▲                                      │
//!               └──────────── pushed back ◀────────────┘
//! ```
//!
//! Pushes and moves are recorded before they are forwarded, because their replies can be overtaken.
//! For example, a blocked pop in another process returns as soon as the element arrives, possibly
//! before the proxy sees the reply to the push.

mod copies;
mod copy;
mod removed;
mod scripts;
#[cfg(test)]
mod tests;
mod texts;

use std::cell::LazyCell;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use indexmap::IndexMap;
use rehearsal_core::ids::{Author, CallId, ConnectionId};
use rehearsal_manifest::protocol::redis::{KeyKind, KeyPattern, RedisQueue};
use tokio::sync::OwnedMutexGuard;

use self::copies::{Copies, Mark};
use self::copy::{ElementAt, ElementCopy};
use self::removed::Removed;
use self::scripts::{Steps, addition, is_popped, lacking, removal};
use self::texts::{Texts, stands_in};
use super::call::{RedisReply, RedisRequest};
use super::command::Command;
use super::elements::Element;
use super::script::{Member, Readings};
use super::subject::entry_id;
use super::value::RespValue;

pub(crate) use self::copy::Orphan;
pub use rehearsal_proxy::call::{Item, QueueEffect};

/// The state of every queue element in one rehearsal.
#[derive(Debug, Default)]
pub(crate) struct View {
    queues: IndexMap<String, RedisQueue>,
    state: Mutex<ViewState>,
    /// Held while a script is running.
    scripts: Arc<tokio::sync::Mutex<()>>,
}

impl View {
    pub(crate) fn new(queues: IndexMap<String, RedisQueue>) -> Self {
        Self {
            queues,
            state: Mutex::default(),
            scripts: Arc::default(),
        }
    }

    fn state(&self) -> MutexGuard<'_, ViewState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the pushes and moves of a call that is about to be forwarded.
    pub(super) fn sending(&self, author: &Author, call: CallId, request: &RedisRequest) {
        if self.queues.is_empty() {
            return;
        }
        let mut removed = None;
        let mut state = self.state();
        for command in &request.commands {
            for (queue, text) in self.pushed(command) {
                let removed = removed.get_or_insert_with(|| {
                    Removed::by(request, self.queues.values(), &state.copies)
                });
                state.push(queue, text, (author, call), removed);
            }
            state.moves(call, command);
        }
    }

    /// Rolls back a call that never reached the dependency or had no effect.
    pub(super) fn unsent(&self, call: CallId) {
        self.state().undo(call);
    }

    /// Applies a call's reply and returns the resulting queue effects.
    pub(super) fn answered(
        &self,
        author: &Author,
        (call, connection): (CallId, ConnectionId),
        request: &RedisRequest,
        reply: &RedisReply,
    ) -> Vec<QueueEffect> {
        if self.queues.is_empty() {
            return Vec::new();
        }
        let mut state = self.state();
        let mut effects = self.let_go(&mut state, (author, connection), request);
        effects.extend(self.apply(&mut state, (author, call, connection), request, reply));
        state.undo(call);
        effects
    }

    /// Records an element that the harness adds to a queue, and returns its ID.
    pub(crate) fn put(&self, queue: &RedisQueue, text: &Bytes) -> String {
        let mut state = self.state();
        let copy = state.new_copy(queue, text.clone());
        let id = copy.id.clone();
        state.copies.add(copy);
        id
    }

    /// Records an entry that the harness added to a stream, and returns its ID.
    pub(crate) fn put_entry(&self, queue: &RedisQueue, entry: &Bytes) -> String {
        let mut state = self.state();
        for group in self.queues_at(queue.key().as_bytes()) {
            state.added(group, entry, Vec::new());
        }
        entry_id(&queue.name(), entry)
    }

    /// Returns the queue name and message ID of the same stream entry in each other consumer group.
    pub(crate) fn copies_beside(&self, queue: &RedisQueue, copy: &str) -> Vec<(String, String)> {
        let (KeyKind::Stream { key, .. }, Some((_, entry))) = (&queue.kind, copy.rsplit_once('/'))
        else {
            return Vec::new();
        };
        let names = self.queues_at(key.as_bytes()).map(RedisQueue::name);
        let others = names.filter(|name| *name != queue.name());
        others
            .map(|name| (name.clone(), entry_id(&name, entry.as_bytes())))
            .collect()
    }

    /// Returns the number of waiting elements. A popped element counts until the pop's reply is
    /// seen.
    pub(crate) fn waiting(&self, queue: &RedisQueue) -> i64 {
        let count = self.state().copies.with(&Mark::Ready(queue.name())).len();
        i64::try_from(count).unwrap_or(i64::MAX)
    }

    /// Decides what to do with an element whose owner is gone.
    pub(crate) fn orphaned(&self, receipt: &str) -> Orphan {
        self.state().orphan(receipt)
    }

    /// Finishes the elements that a caller popped earlier when it receives again on the same
    /// connection without having stored them.
    fn let_go(
        &self,
        state: &mut ViewState,
        (author, connection): (&Author, ConnectionId),
        request: &RedisRequest,
    ) -> Vec<QueueEffect> {
        let mut effects = Vec::new();
        let asked: BTreeSet<String> = request
            .commands
            .iter()
            .filter(|command| command.is_receive())
            .flat_map(Command::keys)
            .filter_map(|key| self.queue_at(key))
            .map(RedisQueue::name)
            .collect();
        let popped = |queue| {
            state
                .copies
                .with(&Mark::Popped(author.clone(), connection, queue))
        };
        let left: BTreeSet<u64> = asked.into_iter().flat_map(popped).copied().collect();
        for number in left {
            state.done(number, &mut effects);
        }
        effects
    }

    fn queue_at(&self, key: &[u8]) -> Option<&RedisQueue> {
        self.queues_at(key).next()
    }

    /// Returns the queues at a key. A stream has one queue per consumer group.
    fn queues_at(&self, key: &[u8]) -> impl Iterator<Item = &RedisQueue> {
        let all = self.queues.values();
        all.filter(move |queue| queue.key().as_bytes() == key)
    }

    /// Returns the queues that use `key` as a processing key.
    fn processed_at(&self, key: &[u8]) -> Vec<&RedisQueue> {
        let key = String::from_utf8_lossy(key);
        let is = |queue: &&RedisQueue| {
            let mut keys = queue.processing.iter();
            keys.any(|pattern| pattern.matches(&key).is_some())
        };
        self.queues.values().filter(is).collect()
    }

    /// Returns the queue that uses `key` as a claim, and the ID in the key.
    fn claimed_by(&self, key: &[u8]) -> Option<(&RedisQueue, String)> {
        let key = String::from_utf8_lossy(key);
        self.queues.values().find_map(|queue| match &queue.kind {
            KeyKind::Sorted {
                claim: Some(pattern),
                ..
            } => Some((queue, pattern.matches(&key)?.unwrap_or_default())),
            _ => None,
        })
    }

    /// Returns the elements that a command pushes to queues.
    fn pushed(&self, command: &Command) -> Vec<(&RedisQueue, Bytes)> {
        let key = command.keys().first().map(|key| (*key).clone());
        let Some(queue) = key.and_then(|key| self.queue_at(&key)) else {
            return Vec::new();
        };
        let elements: Vec<Bytes> = match (command.name.as_str(), &queue.kind) {
            ("LPUSH" | "RPUSH" | "LPUSHX" | "RPUSHX", KeyKind::List { .. }) => {
                command.values().into_iter().cloned().collect()
            }
            ("LINSERT", KeyKind::List { .. }) => {
                command.arguments.last().cloned().into_iter().collect()
            }
            ("ZADD", KeyKind::Sorted { .. }) => command
                .scored()
                .into_iter()
                .map(|(member, _)| member)
                .collect(),
            _ => Vec::new(),
        };
        elements
            .into_iter()
            .map(|element| (queue, element))
            .collect()
    }

    /// Returns the effects of a move that was already applied because another reply overtook it.
    fn outrun(state: &mut ViewState, call: CallId, text: &Bytes) -> Option<Vec<QueueEffect>> {
        let is = |one: &Outrun| one.call == call && one.text == *text;
        let place = state.outrun.iter().position(is)?;
        Some(match state.outrun.remove(place).did {
            Did::Returned => Vec::new(),
            Did::PassedOn(item) => vec![QueueEffect::Sent(item)],
            Did::HandedOver(item, receipt) => vec![
                QueueEffect::Delivered(item, receipt.clone()),
                QueueEffect::Released(receipt),
            ],
        })
    }

    /// Infers the element that a pending move must have put in this processing key, given that
    /// another call has taken it from there. The element now counts as waiting.
    fn handed_over(&self, state: &mut ViewState, key: &Bytes, text: &Bytes) -> Option<u64> {
        let (at, copy, queue) = state.moving.iter().enumerate().find_map(|(at, moving)| {
            let queue = self.queue_at(&moving.from).filter(|_| moving.to == *key)?;
            let waits = Mark::Waiting(queue.name(), text.clone());
            Some((at, state.copies.first([waits])?, queue))
        })?;
        let moving = state.moving.remove(at);
        let did = state.copies.change(copy, |copied| {
            copied.queue = queue.name();
            copied.deliveries += 1;
            Did::HandedOver(copied.item(), copied.receipt())
        });
        state.outrun(moving.call, text, did);
        Some(copy)
    }

    /// Records the scores that a command sets in a queue's sorted sets.
    fn scored(&self, state: &mut ViewState, command: &Command, answer: &RespValue) {
        if !matches!(command.name.as_str(), "ZADD" | "ZINCRBY") {
            return;
        }
        let Some(key) = command.arguments.first() else {
            return;
        };
        if self.queue_at(key).is_none() && self.processed_at(key).is_empty() {
            return;
        }
        let scores = state.scores.entry(key.clone()).or_default();
        if command.name == "ZINCRBY" {
            let score = answer.text().and_then(|text| number(text));
            if let (Some(member), Some(score)) = (command.arguments.get(2), score) {
                scores.insert(member.clone(), score);
            }
            return;
        }
        let only_known = command.option("XX").is_some();
        for (member, score) in command.scored() {
            if !only_known || scores.of.contains_key(&member) {
                scores.insert(member, score);
            }
        }
    }

    /// Returns the glob patterns of the keys to snapshot around a script.
    pub(super) fn globs(&self) -> Vec<String> {
        let mut globs = Vec::new();
        for queue in self.queues.values() {
            match &queue.kind {
                KeyKind::Stream { .. } => continue,
                KeyKind::Sorted { claim, .. } => globs.extend(claim.iter().map(KeyPattern::glob)),
                KeyKind::List { .. } => {}
            }
            globs.push(KeyPattern::escaped(queue.key()));
            globs.extend(queue.processing.iter().map(KeyPattern::glob));
        }
        globs
    }

    /// Waits until no script is running, and takes the script lock.
    pub(super) async fn turn(&self) -> OwnedMutexGuard<()> {
        Arc::clone(&self.scripts).lock_owned().await
    }

    /// Takes the script lock before a reply is applied, unless there are no queues.
    ///
    /// A script's pushes are only known from its reply, and the reply to a pop of those elements
    /// may arrive first.
    pub(super) async fn turn_of_answer(&self) -> Option<tokio::sync::MutexGuard<'_, ()>> {
        if self.queues.is_empty() {
            return None;
        }
        Some(self.scripts.lock().await)
    }

    /// Applies the effects of a script. A script that fails keeps the changes that it made before
    /// the error.
    pub(super) fn scripted(
        &self,
        author: &Author,
        at: (CallId, ConnectionId),
        (script, answer): (&Command, &RespValue),
        readings: Option<&Readings>,
    ) -> Vec<QueueEffect> {
        let unseen = |queue: &String| QueueEffect::Unseen {
            queue: queue.clone(),
            command: script.name.clone(),
        };
        let Some(steps) = readings.and_then(|readings| self.steps(author, readings, answer)) else {
            return self.queues.keys().map(unseen).collect();
        };
        let (commands, answers) = steps.into_iter().unzip();
        let request = RedisRequest {
            commands,
            transaction: true,
        };
        self.sending(author, at.0, &request);
        self.note_bodies(at.0, script);
        let reply = RedisReply {
            answers,
            ..RedisReply::default()
        };
        let mut effects = self.answered(author, at, &request, &reply);
        let streams = self.queues.iter().filter(|(_, queue)| {
            matches!(queue.kind, KeyKind::Stream { .. }) && script.reaches(queue.key())
        });
        effects.extend(streams.map(|(name, _)| unseen(name)));
        effects
    }

    /// Attaches bodies to the elements that a script pushed. An element may be just a reference, in
    /// which case its body is the script argument that mentions it.
    fn note_bodies(&self, call: CallId, script: &Command) {
        let values = LazyCell::new(|| Texts::of(script.values()));
        let copies = &mut self.state().copies;
        for number in copies.with(&Mark::PushedBy(call)).clone() {
            let copy = &copies[number];
            if copy.pushing == Some((call, None)) {
                let bodies = values
                    .all(&copy.text)
                    .filter(|(_, value)| stands_in(&copy.text, value));
                let fields = bodies
                    .map(|(_, body)| (Bytes::from_static(b"body"), body.clone()))
                    .collect();
                copies.change(number, |copy| copy.fields = fields);
            }
        }
    }

    /// Returns `true` if this caller owns the member of a processing key.
    fn is_of(&self, author: &Author, member: &Member) -> bool {
        let state = self.state();
        let number = state.processing(&member.key, &member.name);
        number.is_some_and(|number| state.copies[number].owner.as_ref() == Some(author))
    }

    /// Translates the difference between two snapshots into plain commands.
    ///
    /// Returns `None` if an element was taken and an unrelated value was stored in a processing
    /// key, because the two cannot be matched.
    fn steps(
        &self,
        author: &Author,
        Readings { before, after }: &Readings,
        answer: &RespValue,
    ) -> Option<Steps> {
        let place = |member: &Member| (member.key.clone(), member.name.clone());
        let new = lacking(after, before, place);
        // This also includes members whose score or value changed.
        let written = lacking(after, before, Member::clone);
        let is_kept = |member: &&Member| !self.processed_at(&member.key).is_empty();
        let kept: Vec<&Member> = new.iter().copied().filter(is_kept).collect();
        let gone = lacking(before, after, place);
        let gone_names = Texts::of(gone.iter().map(|gone| &gone.name));
        let names_none = |text: &Bytes| gone_names.first(text).is_none();
        let stray = kept
            .iter()
            .any(|kept| names_none(&kept.name) && names_none(&kept.value));
        let kept_texts = Texts::of(kept.iter().flat_map(|kept| [&kept.name, &kept.value]));
        let kept_as = |name: &Bytes| kept.get(usize::try_from(kept_texts.first(name)? / 2).ok()?);
        let answered = LazyCell::new(|| Texts::of(answer.texts()));
        let queued = new.iter().filter(|to| self.queue_at(&to.key).is_some());
        let queued: HashSet<&[u8]> = queued.map(|to| &to.name[..]).collect();
        let mut steps = Steps::new();
        for member in gone {
            let Member { key, name, .. } = member;
            let taking = |words: &[&[u8]]| (Command::new(words), RespValue::Text(name.clone()));
            let removing = |member: &Member| (removal(member), RespValue::Integer(1));
            let is_answered = answered.first(name).is_some();
            let moves = queued.contains(&name[..]);
            let from = self.queue_at(key).filter(|queue| is_popped(queue));
            match (from, kept_as(name)) {
                // Together with its push, this removal is a move to a queue.
                _ if moves => steps.push(removing(member)),
                (Some(from), Some(to)) => {
                    // The element may have passed through another queue on the way.
                    let of = self.processed_at(&to.key);
                    let last = if of.contains(&from) { from } else { of[0] };
                    if last != from {
                        steps.push(taking(&[b"LMOVE", key, last.key().as_bytes()]));
                    }
                    steps.push(taking(&[b"LPOP", last.key().as_bytes()]));
                }
                // The element is taken over from another worker.
                (None, Some(to))
                    if is_kept(&member) && (is_answered || !self.is_of(author, member)) =>
                {
                    steps.push(taking(&[b"LMOVE", key, &to.key]));
                    if to.name != *name {
                        steps.push(removing(&Member {
                            name: name.clone(),
                            ..(*to).clone()
                        }));
                    }
                }
                (Some(_), None) if stray => return None,
                (Some(from), None) if is_answered || from.processing.is_empty() => {
                    steps.push(taking(&[b"LPOP", key]));
                }
                _ => steps.push(removing(member)),
            }
        }
        steps.extend(
            written
                .into_iter()
                .map(|member| (addition(member), RespValue::Integer(1))),
        );
        Some(steps)
    }

    /// Applies the commands of a call. Additions come before removals, because a transaction is
    /// atomic and an element must not appear to vanish in between.
    fn apply(
        &self,
        state: &mut ViewState,
        by: By<'_>,
        request: &RedisRequest,
        reply: &RedisReply,
    ) -> Vec<QueueEffect> {
        let mut effects = Vec::new();
        let done: Vec<(&Command, &RespValue)> = request.effective(reply).collect();
        for (command, answer) in &done {
            for (queue, text) in self.pushed(command) {
                effects.extend(state.arrived(queue, &text, by));
            }
            self.taken(state, by, command, answer, &mut effects);
            self.of_streams(state, by, command, answer, &mut effects);
            self.claimed(state, by, command, &mut effects);
            self.scored(state, command, answer);
            self.placed(state, by, command);
            effects.extend(self.unseen(command));
        }
        for (command, answer) in &done {
            for (key, handle) in removals(command) {
                self.gone(state, by, (&key, &handle), answer, &mut effects);
            }
            for (key, member) in state.in_range(command) {
                let once = RespValue::Integer(1);
                self.gone(state, by, (&key, &member), &once, &mut effects);
            }
        }
        for (command, _) in &done {
            if matches!(command.name.as_str(), "DEL" | "UNLINK" | "GETDEL") {
                for key in command.keys() {
                    self.key_gone(state, key, &mut effects);
                }
            }
        }
        effects
    }

    /// Returns an ambiguous observation if a command changes a queue in a way that cannot be
    /// tracked.
    fn unseen(&self, command: &Command) -> Option<QueueEffect> {
        let name = command.name.as_str();
        if command.is_read()
            || command.is_receive()
            || HARMLESS.contains(&name)
            || FOLLOWED.contains(&name)
        {
            return None;
        }
        let keys = command.keys();
        let touched = self.queues.iter().find(|(_, queue)| {
            command.reaches(queue.key())
                || keys.iter().any(|key| {
                    let text = String::from_utf8_lossy(key);
                    let mut processing = queue.processing.iter();
                    processing.any(|pattern| pattern.matches(&text).is_some())
                })
        });
        let everything = matches!(name, "FLUSHALL" | "FLUSHDB" | "SWAPDB");
        let queue = touched.map(|(queue, _)| queue);
        let queue = queue.or_else(|| self.queues.keys().next().filter(|_| everything))?;
        Some(QueueEffect::Unseen {
            queue: queue.clone(),
            command: name.to_owned(),
        })
    }

    /// Tracks the elements that a command popped or moved.
    fn taken(
        &self,
        state: &mut ViewState,
        by: By<'_>,
        command: &Command,
        answer: &RespValue,
        effects: &mut Vec<QueueEffect>,
    ) {
        if command.name.starts_with('X') {
            return;
        }
        let to = ends(command).map(|(_, to)| to);
        for Element { key, text, .. } in command.received(answer) {
            if let Some(outrun) = Self::outrun(state, by.1, &text) {
                effects.extend(outrun);
                continue;
            }
            let onward = to.as_ref().and_then(|to| self.queue_at(to));
            if let Some(queue) = self.queue_at(&key) {
                effects.extend(match onward {
                    Some(onward) if onward.key() != queue.key() => {
                        state.moved(queue, onward, &text)
                    }
                    Some(_) => Vec::new(),
                    None => {
                        let kept = to.clone().filter(|to| {
                            let at = self.processed_at(to);
                            at.iter().any(|one| one.key() == queue.key())
                        });
                        state.popped(queue, &text, by, kept)
                    }
                });
                continue;
            }
            if self.processed_at(&key).is_empty() {
                continue;
            }
            let known = state.processing(&key, &text);
            let Some(number) = known.or_else(|| self.handed_over(state, &key, &text)) else {
                continue;
            };
            match (onward, &to) {
                // The element moves from a processing key back to a queue.
                (Some(queue), _) => state.copies.change(number, |copy| {
                    copy.at = ElementAt::Waiting;
                    copy.queue = queue.name();
                    copy.owner = None;
                    if known.is_some() {
                        effects.push(QueueEffect::Released(copy.receipt()));
                    }
                }),
                (None, Some(to)) if !self.processed_at(to).is_empty() => {
                    let at = at_key(to, &text);
                    effects.push(state.copies.change(number, |copy| copy.deliver(by.0, at)));
                }
                (None, _) => state.leaves(number, (&key, Some(&text)), effects),
            }
        }
    }

    /// Tracks a claim on a member of a sorted set.
    fn claimed(
        &self,
        state: &mut ViewState,
        (author, ..): By<'_>,
        command: &Command,
        effects: &mut Vec<QueueEffect>,
    ) {
        if !matches!(command.name.as_str(), "SET" | "SETEX" | "PSETEX" | "SETNX") {
            return;
        }
        for key in command.keys() {
            let Some((queue, id)) = self.claimed_by(key) else {
                continue;
            };
            let known = state.copies.meant(Mark::Of(queue.name()), id.as_bytes());
            let number = known.unwrap_or_else(|| {
                let copy = state.new_copy(queue, Bytes::from(id));
                state.copies.add(copy)
            });
            state.copies.change(number, |copy| {
                let held = ElementAt::Claimed(key.clone());
                if copy.at != held || copy.owner.as_ref() != Some(author) {
                    effects.push(copy.deliver(author, held));
                }
            });
        }
    }

    /// Tracks the members that a command adds to a processing key.
    fn placed(&self, state: &mut ViewState, (author, ..): By<'_>, command: &Command) {
        let Some(key) = command.keys().first().map(|key| (*key).clone()) else {
            return;
        };
        let queues: Vec<String> = self
            .processed_at(&key)
            .iter()
            .map(|one| one.name())
            .collect();
        if queues.is_empty() {
            return;
        }
        let put: Vec<(Bytes, Bytes)> = match command.name.as_str() {
            "LPUSH" | "RPUSH" | "SADD" => {
                let values = command.values().into_iter();
                values.map(|value| (value.clone(), value.clone())).collect()
            }
            "ZADD" => {
                let members = command.scored().into_iter();
                members
                    .map(|(member, _)| (member.clone(), member))
                    .collect()
            }
            "HSET" | "HMSET" | "HSETNX" => {
                let parts = command.parts();
                let fields: Vec<Bytes> = match parts.first() {
                    Some(part) if !part.fields.is_empty() => part
                        .fields
                        .iter()
                        .flat_map(|(a, b)| [a.clone(), b.clone()])
                        .collect(),
                    Some(part) => part.texts.clone(),
                    None => Vec::new(),
                };
                let pairs = fields.chunks_exact(2);
                pairs
                    .map(|pair| (pair[0].clone(), pair[1].clone()))
                    .collect()
            }
            _ => return,
        };
        for (handle, content) in put {
            let sought = queues
                .iter()
                .flat_map(|queue| [(queue, &handle), (queue, &content)]);
            let meant = sought.filter_map(|(queue, other)| {
                let held = Mark::Held(author.clone(), queue.clone());
                state.copies.meant(held, other)
            });
            let Some(number) = meant.min() else {
                continue;
            };
            state.copies.change(number, |copy| {
                let mut places = match std::mem::replace(&mut copy.at, ElementAt::Waiting) {
                    ElementAt::Processing(places) => places,
                    _ => BTreeSet::new(),
                };
                places.insert((key.clone(), handle));
                copy.at = ElementAt::Processing(places);
            });
        }
    }

    /// Tracks the removal of a member by name.
    fn gone(
        &self,
        state: &mut ViewState,
        by: By<'_>,
        (key, handle): (&Bytes, &Bytes),
        answer: &RespValue,
        effects: &mut Vec<QueueEffect>,
    ) {
        let times = match answer {
            RespValue::Integer(times) => usize::try_from(*times).unwrap_or(0),
            _ => 1,
        };
        for _ in 0..times {
            let Some(number) = state.processing(key, handle) else {
                break;
            };
            state.leaves(number, (key, Some(handle)), effects);
        }
        let Some(queue) = self.queue_at(key) else {
            return;
        };
        let name = queue.name();
        let is_ours = |copy: &ElementCopy| copy.queue == name;
        let claimed = state.copies.find(&Mark::ClaimedAs(handle.clone()), is_ours);
        let waiting = state.copies.first([Mark::Waiting(name, handle.clone())]);
        let Some(number) = waiting.into_iter().chain(claimed).min() else {
            return;
        };
        // In a sorted set without claims, removing a member is how a worker receives it.
        if matches!(&queue.kind, KeyKind::Sorted { claim: None, .. }) {
            effects.extend(state.popped(queue, handle, by, None));
            return;
        }
        state.done(number, effects);
    }

    /// Tracks the deletion of a whole key.
    fn key_gone(&self, state: &mut ViewState, key: &Bytes, effects: &mut Vec<QueueEffect>) {
        for number in state.copies.with(&Mark::ClaimedAt(key.clone())).clone() {
            state.copies.change(number, |copy| {
                copy.at = ElementAt::Waiting;
                copy.owner = None;
                effects.push(QueueEffect::Released(copy.receipt()));
            });
        }
        for queue in self.queues_at(key) {
            for number in state.copies.with(&Mark::Within(queue.name())).clone() {
                state.done(number, effects);
            }
        }
        while let Some(number) = state.copies.first([Mark::At(key.clone())]) {
            state.leaves(number, (key, None), effects);
        }
    }

    fn of_streams(
        &self,
        state: &mut ViewState,
        (author, ..): By<'_>,
        command: &Command,
        answer: &RespValue,
        effects: &mut Vec<QueueEffect>,
    ) {
        let key = command.keys().first().map(|key| (*key).clone());
        let named = command.group();
        let is_meant = |queue: &&RedisQueue| {
            matches!(&queue.kind, KeyKind::Stream { group, .. }
                if named.is_none_or(|named| group.as_bytes() == named))
        };
        let of = |key: &Bytes| self.queues_at(key).filter(is_meant).collect::<Vec<_>>();
        match command.name.as_str() {
            "XADD" => {
                let (Some(key), Some(entry), Some((_, fields))) =
                    (key, answer.text(), command.added())
                else {
                    return;
                };
                for queue in of(&key) {
                    effects.push(QueueEffect::Sent(state.added(queue, entry, fields.clone())));
                }
            }
            "XREADGROUP" | "XCLAIM" | "XAUTOCLAIM" => {
                let consumer = command
                    .group_place()
                    .and_then(|at| command.arguments.get(at + 1));
                let consumer = consumer.cloned().unwrap_or_default();
                let unacknowledged = command.option("NOACK").is_none();
                for element in command.received(answer) {
                    let Some(entry) = &element.entry else {
                        continue;
                    };
                    for queue in of(&element.key) {
                        let number = state.entry(queue, entry, element.fields.clone());
                        let at = ElementAt::Read {
                            stream: element.key.clone(),
                            group: named.cloned().unwrap_or_default(),
                            consumer: consumer.clone(),
                        };
                        effects.push(state.copies.change(number, |copy| copy.deliver(author, at)));
                        if !unacknowledged {
                            state.done(number, effects);
                        }
                    }
                }
            }
            "XACK" | "XDEL" => {
                let Some(key) = key else { return };
                state.settle_entries(&of(&key), command, effects);
            }
            _ => {}
        }
    }
}

/// Returns the key and name of each member that a command removes.
fn removals(command: &Command) -> Vec<(Bytes, Bytes)> {
    let Some(key) = command.arguments.first() else {
        return Vec::new();
    };
    let from = match command.name.as_str() {
        "LREM" => 2,
        "ZREM" | "SREM" | "HDEL" => 1,
        _ => return Vec::new(),
    };
    let handles = command.arguments.iter().skip(from);
    handles
        .map(|handle| (key.clone(), handle.clone()))
        .collect()
}

/// Write commands that do not change queue elements.
const HARMLESS: &[&str] = &[
    "EXPIRE",
    "PEXPIRE",
    "EXPIREAT",
    "PEXPIREAT",
    "PERSIST",
    "XGROUP",
    "ZINCRBY",
    "XTRIM",
];

/// Write commands whose effects are tracked.
const FOLLOWED: &[&str] = &[
    "LPUSH",
    "RPUSH",
    "LPUSHX",
    "RPUSHX",
    "LINSERT",
    "ZADD",
    "SADD",
    "HSET",
    "HMSET",
    "HSETNX",
    "LREM",
    "ZREM",
    "SREM",
    "HDEL",
    "DEL",
    "UNLINK",
    "SET",
    "SETEX",
    "PSETEX",
    "SETNX",
    "GETDEL",
    "XADD",
    "XACK",
    "XDEL",
    "ZREMRANGEBYSCORE",
];

pub(super) type By<'b> = (&'b Author, CallId, ConnectionId);

#[derive(Debug, Default)]
struct ViewState {
    /// All unfinished elements.
    copies: Copies,
    named: u64,
    /// The IDs of finished stream entries. The reply to their `XADD` may still arrive.
    done: HashSet<String>,
    /// Moves that are waiting for their replies.
    moving: Vec<Moving>,
    /// The effects of pending moves, as inferred from other calls.
    outrun: Vec<Outrun>,
    /// The scores of sorted set members, by key.
    scores: HashMap<Bytes, Scores>,
}

impl ViewState {
    fn new_copy(&mut self, queue: &RedisQueue, text: Bytes) -> ElementCopy {
        self.named += 1;
        ElementCopy {
            id: format!("{}-{}", queue.name(), self.named),
            queue: queue.name(),
            text,
            fields: Vec::new(),
            entry: None,
            at: ElementAt::Waiting,
            pushing: None,
            deliveries: 0,
            owner: None,
        }
    }

    /// Records a push before it is forwarded.
    ///
    /// The push returns an existing element if the caller has it in flight, if its owner is gone,
    /// or if the same call removes it elsewhere. Otherwise it creates a new element.
    fn push(
        &mut self,
        queue: &RedisQueue,
        text: Bytes,
        (author, call): (&Author, CallId),
        removed: &mut Removed,
    ) {
        let name = queue.name();
        let is_set = matches!(queue.kind, KeyKind::Sorted { .. });
        let known = [
            Mark::Waiting(name.clone(), text.clone()),
            Mark::ClaimedAs(text.clone()),
        ];
        if is_set && self.copies.first(known).is_some() {
            return;
        }
        let held = [None, Some(author.clone())].map(|owner| Mark::HeldAs(owner, text.clone()));
        let taken = removed.pushed(&self.copies, &name, &text);
        if let Some(back) = self.copies.first(held).into_iter().chain(taken).min() {
            self.copies.change(back, |copy| {
                copy.pushing = Some((call, Some(copy.at.clone())));
                copy.at = ElementAt::Waiting;
                copy.text = text;
            });
            return;
        }
        let mut copy = self.new_copy(queue, text);
        copy.pushing = Some((call, None));
        self.copies.add(copy);
    }

    /// Rolls back the pushes and moves of a call that were not confirmed.
    fn undo(&mut self, call: CallId) {
        self.moves_no_more(call);
        for number in self.copies.with(&Mark::PushedBy(call)).clone() {
            let stays = self.copies.change(number, |copy| {
                let Some((_, Some(before))) = copy.pushing.take() else {
                    // If the element was already delivered, the push must have happened.
                    return copy.deliveries > 0;
                };
                copy.at = before;
                true
            });
            if !stays {
                self.copies.remove(number);
            }
        }
    }

    /// Returns the element for a stream entry, and creates it if necessary.
    fn entry(&mut self, queue: &RedisQueue, entry: &Bytes, fields: Vec<(Bytes, Bytes)>) -> u64 {
        let Some(number) = self
            .copies
            .first([Mark::Entry(queue.name(), entry.clone())])
        else {
            let mut copy = self.new_copy(queue, Bytes::new());
            copy.id = entry_id(&copy.queue, entry);
            copy.entry = Some(entry.clone());
            copy.fields = fields;
            return self.copies.add(copy);
        };
        if self.copies[number].fields.is_empty() {
            self.copies.change(number, |copy| copy.fields = fields);
        }
        number
    }

    fn orphan(&mut self, receipt: &str) -> Orphan {
        let is = |copy: &ElementCopy| copy.deliveries > 0 && copy.receipt() == receipt;
        let id = receipt
            .rsplit_once('~')
            .map(|(id, _)| Mark::Id(id.to_owned()));
        let Some(number) = id.and_then(|id| self.copies.find(&id, is)) else {
            return Orphan::Stays;
        };
        self.copies.change(number, |copy| copy.owner = None);
        match self.copies[number].at.clone() {
            ElementAt::Waiting | ElementAt::Processing(_) => Orphan::Stays,
            ElementAt::Hand(call, _) => {
                self.copies.remove(number);
                Orphan::Lost(call)
            }
            ElementAt::Claimed(key) => {
                self.copies
                    .change(number, |copy| copy.at = ElementAt::Waiting);
                Orphan::Ask(vec![Bytes::from_static(b"DEL"), key])
            }
            ElementAt::Read {
                stream,
                group,
                consumer,
            } => {
                let entry = self.copies[number].entry.clone().unwrap_or_default();
                let words: [&'static [u8]; 5] = [b"XCLAIM", b"0", b"IDLE", LONG_IDLE, b"JUSTID"];
                let [claim, none, idle, long, ids] = words.map(Bytes::from_static);
                Orphan::Ask(vec![
                    claim, stream, group, consumer, none, entry, idle, long, ids,
                ])
            }
        }
    }

    /// Records a move that is about to be forwarded.
    fn moves(&mut self, call: CallId, command: &Command) {
        if let Some((from, to)) = ends(command) {
            self.moving.push(Moving { call, from, to });
        }
    }

    /// Forgets the moves of a call that has completed or never will.
    fn moves_no_more(&mut self, call: CallId) {
        self.moving.retain(|moving| moving.call != call);
        self.outrun.retain(|outrun| outrun.call != call);
    }

    /// Infers the element that a pending move must have put in this queue, given that another call
    /// has taken it from there.
    fn put_there(&mut self, queue: &RedisQueue, text: &Bytes) -> Option<u64> {
        let (at, copy) = self.moving.iter().enumerate().find_map(|(at, moving)| {
            if moving.to != queue.key().as_bytes() {
                return None;
            }
            let kept = Mark::AtAs(moving.from.clone(), text.clone());
            let from = str::from_utf8(&moving.from).ok();
            let waits = from.map(|from| Mark::Waiting(from.to_owned(), text.clone()));
            Some((at, self.copies.first(waits.into_iter().chain([kept]))?))
        })?;
        let moving = self.moving.remove(at);
        let did = self.copies.change(copy, |moved| {
            moved.queue = queue.name();
            let did = if moved.at == ElementAt::Waiting {
                Did::PassedOn(moved.item())
            } else {
                Did::Returned
            };
            moved.at = ElementAt::Waiting;
            moved.owner = None;
            did
        });
        self.outrun(moving.call, text, did);
        Some(copy)
    }

    fn outrun(&mut self, call: CallId, text: &Bytes, did: Did) {
        let text = text.clone();
        self.outrun.push(Outrun { call, text, did });
    }

    /// Removes the members in the range of a `ZREMRANGEBYSCORE`, and returns each with its key.
    fn in_range(&mut self, command: &Command) -> Vec<(Bytes, Bytes)> {
        let [key, least, most] = command.arguments.as_slice() else {
            return Vec::new();
        };
        if command.name != "ZREMRANGEBYSCORE" {
            return Vec::new();
        }
        let (Some(least), Some(most)) = (bound(least), bound(most)) else {
            return Vec::new();
        };
        let Some(scores) = self.scores.get_mut(key) else {
            return Vec::new();
        };
        if least.0.is_nan() || most.0.is_nan() {
            return Vec::new();
        }
        let from = (rank(least.0) + u64::from(least.1), Bytes::new());
        let to = rank(most.0) - u64::from(most.1);
        let within = scores.ranked.range(from..).take_while(|(at, _)| *at <= to);
        let taken: Vec<(u64, Bytes)> = within.cloned().collect();
        for one in &taken {
            scores.ranked.remove(one);
            scores.of.remove(&one.1);
        }
        let members = taken.into_iter();
        members.map(|(_, member)| (key.clone(), member)).collect()
    }

    /// Records the reply to an `XADD`. The group may have finished the entry already.
    fn added(&mut self, queue: &RedisQueue, entry: &Bytes, fields: Vec<(Bytes, Bytes)>) -> Item {
        let number = self.entry(queue, entry, fields);
        let item = self.copies[number].item();
        if self.done.contains(&item.copy) {
            self.copies.remove(number);
        }
        item
    }

    /// Adds an entry to all groups if any group has seen it, even before the reply to its `XADD`.
    fn share(&mut self, groups: &[&RedisQueue], entry: &Bytes) {
        let (known, unknown): (Vec<&RedisQueue>, Vec<_>) = groups.iter().partition(|group| {
            let id = entry_id(&group.name(), entry);
            self.done.contains(&id) || self.copies.first([Mark::Id(id)]).is_some()
        });
        if !known.is_empty() {
            for group in unknown {
                self.entry(group, entry, Vec::new());
            }
        }
    }

    /// Finishes stream entries. `XACK` only affects entries that were read, and `XDEL` affects any.
    fn settle_entries(
        &mut self,
        queues: &[&RedisQueue],
        command: &Command,
        effects: &mut Vec<QueueEffect>,
    ) {
        let settles = |copy: &ElementCopy| {
            command.name == "XDEL" || matches!(copy.at, ElementAt::Read { .. })
        };
        for entry in command.parts().into_iter().filter_map(|part| part.entry) {
            self.share(queues, &entry);
            for queue in queues {
                let mark = Mark::Entry(queue.name(), entry.clone());
                if let Some(number) = self.copies.find(&mark, settles) {
                    self.done(number, effects);
                }
            }
        }
    }

    /// Confirms a push after its reply.
    fn arrived(
        &mut self,
        queue: &RedisQueue,
        text: &Bytes,
        (_, call, _): By<'_>,
    ) -> Option<QueueEffect> {
        let number = self.copies.first([Mark::PushedAs(call, text.clone())])?;
        self.copies
            .change(number, |copy| match copy.pushing.take()?.1 {
                // The element moves from one queue to another.
                Some(ElementAt::Waiting) => {
                    copy.queue = queue.name();
                    Some(QueueEffect::Sent(copy.item()))
                }
                Some(_) => {
                    let receipt = copy.receipt();
                    if copy.at == ElementAt::Waiting {
                        copy.owner = None;
                        copy.queue = queue.name();
                        return Some(QueueEffect::Released(receipt));
                    }
                    // The element was delivered again, which already ended the previous delivery.
                    None
                }
                None => Some(QueueEffect::Sent(copy.item())),
            })
    }

    /// Returns the earliest waiting element with this text, and creates one if there is none.
    fn waiting(&mut self, queue: &RedisQueue, text: &Bytes) -> u64 {
        let found = self
            .copies
            .first([Mark::ReadyAs(queue.name(), text.clone())]);
        // An element that is being pushed here may still be indexed under its previous queue.
        let pushed = || [None, Some(queue.name())].map(|to| Mark::Coming(to, text.clone()));
        let found = found.or_else(|| self.copies.first(pushed()));
        let found = found.or_else(|| self.put_there(queue, text));
        found.unwrap_or_else(|| {
            let copy = self.new_copy(queue, text.clone());
            self.copies.add(copy)
        })
    }

    fn popped(
        &mut self,
        queue: &RedisQueue,
        text: &Bytes,
        (author, call, connection): By<'_>,
        kept: Option<Bytes>,
    ) -> Vec<QueueEffect> {
        let number = self.waiting(queue, text);
        let at = match kept {
            Some(key) => at_key(&key, text),
            None => ElementAt::Hand(call, connection),
        };
        let done = matches!(at, ElementAt::Hand(..)) && queue.processing.is_empty();
        let mut effects = vec![self.copies.change(number, |copy| {
            copy.queue = queue.name();
            copy.deliver(author, at)
        })];
        if done {
            self.done(number, &mut effects);
        }
        effects
    }

    fn moved(&mut self, from: &RedisQueue, to: &RedisQueue, text: &Bytes) -> Vec<QueueEffect> {
        let number = self.waiting(from, text);
        self.copies.change(number, |copy| copy.queue = to.name());
        vec![QueueEffect::Sent(self.copies[number].item())]
    }

    /// Returns the element that a processing key holds under this name.
    fn processing(&self, key: &Bytes, handle: &Bytes) -> Option<u64> {
        self.copies.first([Mark::AtAs(key.clone(), handle.clone())])
    }

    /// Removes an element from a processing key, under one name or under all of them. The element
    /// is finished once it is in no key.
    fn leaves(
        &mut self,
        number: u64,
        (key, handle): (&Bytes, Option<&Bytes>),
        effects: &mut Vec<QueueEffect>,
    ) {
        let is_nowhere = self.copies.change(number, |copy| {
            let ElementAt::Processing(places) = &mut copy.at else {
                return false;
            };
            places.retain(|(at, name)| at != key || handle.is_some_and(|handle| handle != name));
            places.is_empty()
        });
        if is_nowhere {
            self.done(number, effects);
        }
    }

    /// Finishes an element that has left all keys.
    fn done(&mut self, number: u64, effects: &mut Vec<QueueEffect>) {
        let copy = self.copies.remove(number);
        if copy.entry.is_some() {
            self.done.insert(copy.id.clone());
        }
        effects.push(QueueEffect::Deleted(copy.item(), copy.receipt()));
    }
}

fn at_key(key: &Bytes, handle: &Bytes) -> ElementAt {
    ElementAt::Processing(BTreeSet::from([(key.clone(), handle.clone())]))
}

/// The idle time in milliseconds that makes an entry look long abandoned.
const LONG_IDLE: &[u8] = b"10000000000";

/// A move that is waiting for its reply, which identifies the element.
#[derive(Debug)]
struct Moving {
    call: CallId,
    from: Bytes,
    to: Bytes,
}

/// The effect of a pending move, inferred because another call has already taken the element.
#[derive(Debug)]
struct Outrun {
    call: CallId,
    text: Bytes,
    did: Did,
}

#[derive(Debug)]
enum Did {
    /// The move returned an element to its queue.
    Returned,
    /// The move sent an element to another queue.
    PassedOn(Item),
    /// The move delivered an element with this receipt, and another call then took it away.
    HandedOver(Item, String),
}

/// Returns the source and destination keys of a move command.
fn ends(command: &Command) -> Option<(Bytes, Bytes)> {
    let moves = matches!(
        command.name.as_str(),
        "LMOVE" | "BLMOVE" | "RPOPLPUSH" | "BRPOPLPUSH"
    );
    match command.keys().as_slice() {
        [from, to, ..] if moves => Some(((*from).clone(), (*to).clone())),
        _ => None,
    }
}

/// The latest score of each member of one sorted set.
#[derive(Debug, Default)]
struct Scores {
    of: HashMap<Bytes, f64>,
    ranked: BTreeSet<(u64, Bytes)>,
}

impl Scores {
    fn insert(&mut self, member: Bytes, score: f64) {
        if let Some(before) = self.of.insert(member.clone(), score) {
            self.ranked.remove(&(rank(before), member.clone()));
        }
        self.ranked.insert((rank(score), member));
    }
}

/// Maps a score to an integer with the same ordering.
fn rank(score: f64) -> u64 {
    // Adding zero turns -0.0 into 0.0.
    let score = score + 0.0;
    if score.is_sign_negative() {
        !score.to_bits()
    } else {
        score.to_bits() | (1 << 63)
    }
}

/// Parses a score bound. The flag is `true` if the bound is exclusive.
fn bound(text: &[u8]) -> Option<(f64, bool)> {
    match text.strip_prefix(b"(") {
        Some(rest) => Some((number(rest)?, true)),
        None => Some((number(text)?, false)),
    }
}

fn number(text: &[u8]) -> Option<f64> {
    std::str::from_utf8(text).ok()?.parse().ok()
}
