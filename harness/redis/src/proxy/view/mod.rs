//! What becomes of each element of a queue, by what passes the taps.
//!
//! Redis knows no receipts: which element was taken, is worked on, was given back or is done
//! follows from the keys that it stands in. All taps of a rehearsal share one view.
//!
//! ```text
//! pushed ──▶ waiting ──popped, read, claimed──▶ in hand / processing ──removed──▶ done
//!               ▲                                      │
//!               └──────────── pushed back ◀────────────┘
//! ```
//!
//! A push and a move are noted before they are forwarded: another process may pop what they put
//! into a queue before their own answers are seen.
//!
//! Where each element of a queue is, and how it moves between keys.
//!
//! Moves whose answers are outrun: what one move puts somewhere, another call may take from
//! there, and be answered first. A pop that blocks is answered as soon as the server has
//! something for it.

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

/// The queues of one rehearsal, element by element.
#[derive(Debug, Default)]
pub(crate) struct View {
    queues: IndexMap<String, RedisQueue>,
    state: Mutex<ViewState>,
    /// Held while a script is under way.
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

    /// A call is about to be forwarded.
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

    /// It never reached the dependency, or had no effect.
    pub(super) fn unsent(&self, call: CallId) {
        self.state().undo(call);
    }

    /// It was answered.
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

    /// The harness itself puts an element on a queue; what it is called.
    pub(crate) fn put(&self, queue: &RedisQueue, text: &Bytes) -> String {
        let mut state = self.state();
        let copy = state.new_copy(queue, text.clone());
        let id = copy.id.clone();
        state.copies.add(copy);
        id
    }

    /// The harness itself added an entry to a stream.
    pub(crate) fn put_entry(&self, queue: &RedisQueue, entry: &Bytes) -> String {
        let mut state = self.state();
        for group in self.queues_at(queue.key().as_bytes()) {
            state.added(group, entry, Vec::new());
        }
        entry_id(&queue.name(), entry)
    }

    /// The copies that the other groups of a stream have of the same entry, each after its queue.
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

    /// How many elements wait in a queue, as far as was seen: what was popped waits until the
    /// answer is seen.
    pub(crate) fn waiting(&self, queue: &RedisQueue) -> i64 {
        let count = self.state().copies.with(&Mark::Ready(queue.name())).len();
        i64::try_from(count).unwrap_or(i64::MAX)
    }

    /// Who had an element is gone; what is to be done about it.
    pub(crate) fn orphaned(&self, receipt: &str) -> Orphan {
        self.state().orphan(receipt)
    }

    /// Who asks for more on the same connection has not kept what it popped there before.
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

    /// A stream is a queue for each of its groups.
    fn queues_at(&self, key: &[u8]) -> impl Iterator<Item = &RedisQueue> {
        let all = self.queues.values();
        all.filter(move |queue| queue.key().as_bytes() == key)
    }

    /// The queues whose elements are at this key while somebody works on them.
    fn processed_at(&self, key: &[u8]) -> Vec<&RedisQueue> {
        let key = String::from_utf8_lossy(key);
        let is = |queue: &&RedisQueue| {
            let mut keys = queue.processing.iter();
            keys.any(|pattern| pattern.matches(&key).is_some())
        };
        self.queues.values().filter(is).collect()
    }

    /// The queue whose claim this key is, and the id in it.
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

    /// The elements that a command pushes to queues.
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

    /// What the move that a call was answered for had done before its answer was seen.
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

    /// The element that a move under way must have put at this key, where it is worked on:
    /// somebody took it from there. It counts as waiting now.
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

    /// Notes the scores that a command gives, in sets that belong to a queue.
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

    /// The patterns of the keys that are read around a script.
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

    /// Resolves once no script is under way.
    pub(super) async fn turn(&self) -> OwnedMutexGuard<()> {
        Arc::clone(&self.scripts).lock_owned().await
    }

    /// What a script pushes is known only with its answer, and the answer to a pop of it may come
    /// first. Without queues there is nothing to wait for.
    pub(super) async fn turn_of_answer(&self) -> Option<tokio::sync::MutexGuard<'_, ()>> {
        if self.queues.is_empty() {
            return None;
        }
        Some(self.scripts.lock().await)
    }

    /// A script was answered. One that fails keeps what it did until then.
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

    /// An element may be only a reference to a body that is kept elsewhere: the argument of the
    /// script that mentions it.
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

    /// Whether what stands in a processing key is in this author's hand.
    fn is_of(&self, author: &Author, member: &Member) -> bool {
        let state = self.state();
        let number = state.processing(&member.key, &member.name);
        number.is_some_and(|number| state.copies[number].owner.as_ref() == Some(author))
    }

    /// None where an element was taken and something that does not name it was kept instead.
    fn steps(
        &self,
        author: &Author,
        Readings { before, after }: &Readings,
        answer: &RespValue,
    ) -> Option<Steps> {
        let place = |member: &Member| (member.key.clone(), member.name.clone());
        let new = lacking(after, before, place);
        // A new score or value is written again.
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
                // With its push, a removal is a move to a queue.
                _ if moves => steps.push(removing(member)),
                (Some(from), Some(to)) => {
                    // It may have passed through another queue on its way.
                    let of = self.processed_at(&to.key);
                    let last = if of.contains(&from) { from } else { of[0] };
                    if last != from {
                        steps.push(taking(&[b"LMOVE", key, last.key().as_bytes()]));
                    }
                    steps.push(taking(&[b"LPOP", last.key().as_bytes()]));
                }
                // It is taken over from another worker.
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

    /// What was added comes before what was taken away: within a transaction nobody sees
    /// the one without the other.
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

    /// What a command did to queues that nothing tells.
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

    /// Elements that were popped, or moved.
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
                // From where it was worked on, back to a queue.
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

    /// A claim on a member of a sorted set.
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

    /// What is put where elements are worked on.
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

    /// Something was taken away by name.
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
        // Who takes a member out of a set that knows no claims takes it to work on it.
        if matches!(&queue.kind, KeyKind::Sorted { claim: None, .. }) {
            effects.extend(state.popped(queue, handle, by, None));
            return;
        }
        state.done(number, effects);
    }

    /// A whole key was taken away.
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

/// What a command takes away by name, with the key that it stood at.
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

/// Commands that change no element of a queue, though they write.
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

/// Commands whose effects are followed.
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
    /// All that are not done.
    copies: Copies,
    named: u64,
    /// Copies of entries of streams that are done: their adding may be answered later.
    done: HashSet<String>,
    /// Moves that are not answered yet.
    moving: Vec<Moving>,
    /// What some of them did, as was seen before their answers.
    outrun: Vec<Outrun>,
    /// The scores of members of sorted sets, by key.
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

    /// An element is about to be pushed: back, if it is in the hands of whoever pushes, or of
    /// nobody alive, or if the same call takes it from where it is; else a new one.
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

    /// Takes back what a call was about to push and did not.
    fn undo(&mut self, call: CallId) {
        self.moves_no_more(call);
        for number in self.copies.with(&Mark::PushedBy(call)).clone() {
            let stays = self.copies.change(number, |copy| {
                let Some((_, Some(before))) = copy.pushing.take() else {
                    // Somebody has it already: it must have been pushed.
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

    /// The entry of a stream, made known if it is not.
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

    /// A request that moves elements is about to be forwarded.
    fn moves(&mut self, call: CallId, command: &Command) {
        if let Some((from, to)) = ends(command) {
            self.moving.push(Moving { call, from, to });
        }
    }

    /// A call was answered, or never will be.
    fn moves_no_more(&mut self, call: CallId) {
        self.moving.retain(|moving| moving.call != call);
        self.outrun.retain(|outrun| outrun.call != call);
    }

    /// The element that a move under way must have put into this queue: somebody has taken
    /// it from there.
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

    /// The members that a removal by score takes away, each with its key.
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

    /// The adding of an entry was answered. The group may be done with it already.
    fn added(&mut self, queue: &RedisQueue, entry: &Bytes, fields: Vec<(Bytes, Bytes)>) -> Item {
        let number = self.entry(queue, entry, fields);
        let item = self.copies[number].item();
        if self.done.contains(&item.copy) {
            self.copies.remove(number);
        }
        item
    }

    /// What one group has read all have, also while its adding is not answered.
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

    /// An XACK is done with the entries that were read, an XDEL with any.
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

    /// A push was answered.
    fn arrived(
        &mut self,
        queue: &RedisQueue,
        text: &Bytes,
        (_, call, _): By<'_>,
    ) -> Option<QueueEffect> {
        let number = self.copies.first([Mark::PushedAs(call, text.clone())])?;
        self.copies
            .change(number, |copy| match copy.pushing.take()?.1 {
                // From one queue to another.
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
                    // Somebody has it again, which ended the delivery before.
                    None
                }
                None => Some(QueueEffect::Sent(copy.item())),
            })
    }

    /// The element of a queue that is taken first, made known if it is not.
    fn waiting(&mut self, queue: &RedisQueue, text: &Bytes) -> u64 {
        let found = self
            .copies
            .first([Mark::ReadyAs(queue.name(), text.clone())]);
        // One that is being pushed to this queue may stand under the queue it comes from.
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

    /// The element that is worked on at this key, by this name.
    fn processing(&self, key: &Bytes, handle: &Bytes) -> Option<u64> {
        self.copies.first([Mark::AtAs(key.clone(), handle.clone())])
    }

    /// An element leaves a key where it is worked on: by one name, or by all that it has there.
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

    /// An element is nowhere any more.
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

/// As if it had been read so many milliseconds ago.
const LONG_IDLE: &[u8] = b"10000000000";

/// A move of one element that is not answered yet. Which element it is, its answer tells.
#[derive(Debug)]
struct Moving {
    call: CallId,
    from: Bytes,
    to: Bytes,
}

/// What an unanswered move is known to have done, because somebody has the element already.
#[derive(Debug)]
struct Outrun {
    call: CallId,
    text: Bytes,
    did: Did,
}

#[derive(Debug)]
enum Did {
    /// It gave an element back.
    Returned,
    /// It passed an element on to another queue.
    PassedOn(Item),
    /// It handed an element over, by this receipt, which was then taken away again.
    HandedOver(Item, String),
}

/// From where to where a command moves an element.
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

/// The last score that each member of one set was given.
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

/// A number that is ordered as scores are.
fn rank(score: f64) -> u64 {
    // The sum makes one of the two noughts.
    let score = score + 0.0;
    if score.is_sign_negative() {
        !score.to_bits()
    } else {
        score.to_bits() | (1 << 63)
    }
}

/// A bound of a range, and whether it is left out itself.
fn bound(text: &[u8]) -> Option<(f64, bool)> {
    match text.strip_prefix(b"(") {
        Some(rest) => Some((number(rest)?, true)),
        None => Some((number(text)?, false)),
    }
}

fn number(text: &[u8]) -> Option<f64> {
    std::str::from_utf8(text).ok()?.parse().ok()
}
