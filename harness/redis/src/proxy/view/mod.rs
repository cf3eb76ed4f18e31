//! Tracks each queue element, based on the traffic of all proxies in a rehearsal.
//!
//! Redis does not report deliveries. This module infers an element's state from the Redis keys that
//! contain the element, and reports each change as a [`QueueEffect`]. It uses these terms:
//!
//! - A *processing key* is a Redis key in which workers store the elements that they are working
//!   on.
//! - A worker *claims* a member of a sorted set by setting a separate Redis key as a lock.
//! - A *move* is a command such as `LMOVE`, which transfers an element from one list to another.
//! - An element's *owner* is the caller that received the element last.
//!
//! ```text
//! pushed ──▶ waiting ──popped, read, claimed──▶ in flight / processing ──removed──▶ done
//!               ▲                                      │
//!               └──────────── pushed back ◀────────────┘
//! ```
//!
//! Pushes and moves are recorded before they are forwarded, because replies on different
//! connections can arrive out of order. For example, a waiting `BLPOP` returns as soon as another
//! process pushes an element, so the proxy may see the reply to `BLPOP` before the reply to the
//! push. A push or move whose reply is late in this way is called *overtaken*.

mod copies;
mod element;
mod removed;
mod scripts;
mod streams;
mod table;
#[cfg(test)]
mod tests;
mod text_index;
mod undeclared;

use std::cell::LazyCell;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use bytes::Bytes;
use indexmap::IndexMap;
use rehearsal_core::ids::{CallId, Caller, ConnectionId};
use rehearsal_manifest::protocol::redis::{KeyKind, KeyPattern, RedisQueue};
use tokio::sync::OwnedMutexGuard;

use self::element::{Location, TrackedElement};
use self::removed::Removed;
use self::scripts::{Executions, addition, difference, is_popped, removal, take_copy};
use self::table::{ElementTable, IndexKey};
use self::text_index::{TextIndex, appears_in};
use self::undeclared::UndeclaredKeys;
use super::call::{RedisReply, RedisRequest};
use super::command::Command;
use super::correlation::entry_id;
use super::elements::Element;
use super::script::{Member, Snapshots};
use super::value::RespValue;

pub(crate) use self::element::OrphanAction;
pub use rehearsal_proxy::call::{Item, QueueEffect};

/// The state of every queue element in one rehearsal.
#[derive(Debug, Default)]
pub(crate) struct QueueView {
    queues: IndexMap<String, RedisQueue>,
    state: Mutex<ViewState>,
    /// A lock that is held while a Lua script is running.
    scripts: Arc<tokio::sync::Mutex<()>>,
    /// The number of the database in which a process first used one of the queues.
    database: OnceLock<u32>,
}

/// An element that an `expire` script is about to return to its queue.
pub(crate) struct Requeued {
    pub(crate) script: String,
    /// The element, its processing key, and its name in that key.
    pub(crate) arguments: [Bytes; 3],
    number: u64,
    /// The state before, for [`QueueView::cancel_requeue`].
    location: Location,
    owner: Option<Caller>,
}

impl QueueView {
    pub(crate) fn new(queues: IndexMap<String, RedisQueue>) -> Self {
        Self {
            queues,
            state: Mutex::default(),
            scripts: Arc::default(),
            database: OnceLock::new(),
        }
    }

    /// Records that the queues are in `database`, if `request` is the first to use one of them.
    pub(super) fn locate_queues(&self, request: &RedisRequest, database: u32) {
        let uses = |queue: &RedisQueue| {
            request
                .commands
                .iter()
                .any(|command| command.touches_queue(queue))
        };
        if self.database.get().is_none() && self.queues.values().any(uses) {
            self.database.get_or_init(|| database);
        }
    }

    /// Returns the number of the database that holds the queues, once a process has used one.
    pub(crate) fn database(&self) -> Option<u32> {
        self.database.get().copied()
    }

    fn state(&self) -> MutexGuard<'_, ViewState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Forgets all elements, because the harness has removed them.
    pub(crate) fn forget_elements(&self) {
        let mut state = self.state();
        let mut empty = ViewState {
            last_id: state.last_id,
            pending_moves: std::mem::take(&mut state.pending_moves),
            ..ViewState::default()
        };
        empty.undeclared.time = state.undeclared.time.clone();
        *state = empty;
    }

    /// Records the pushes and moves of a call that is about to be forwarded.
    pub(super) fn on_send(&self, caller: &Caller, call: CallId, request: &RedisRequest) {
        if self.queues.is_empty() {
            return;
        }
        let mut removed = None;
        let mut state = self.state();
        for command in &request.commands {
            for (queue, text) in self.pushed(command) {
                let removed = removed.get_or_insert_with(|| {
                    Removed::from_request(request, self.queues.values(), &state.elements)
                });
                state.push(queue, text, caller, call, removed);
            }
            state.record_move(call, command);
            let is_queue = |key: &[u8]| self.queue_at(key).is_some();
            state.undeclared.record_command(command, is_queue);
        }
    }

    /// Undoes [`Self::on_send`] for a call that never reached the server or had no effect.
    pub(super) fn on_unsent(&self, call: CallId) {
        self.state().undo(call);
    }

    /// Updates the tracked elements from a call's reply, and returns the changes to the queues.
    pub(super) fn on_reply(
        &self,
        origin: CallOrigin<'_>,
        request: &RedisRequest,
        reply: &RedisReply,
    ) -> Vec<QueueEffect> {
        if self.queues.is_empty() {
            return Vec::new();
        }
        let mut state = self.state();
        // This comes first, or it would also finish the element that this very call has popped.
        let mut effects = self.finish_popped(&mut state, origin, request);
        effects.extend(self.apply(&mut state, origin, request, reply));
        // `apply` has confirmed the pushes that took effect. Any that remain had no effect.
        state.undo(origin.call);
        for effect in &effects {
            if let QueueEffect::Delivered(item, _) = effect {
                let fields = item.fields.iter().map(|(_, value)| value);
                let content = fields.chain([&item.body]).max_by_key(|text| text.len());
                state
                    .undeclared
                    .record_delivery(content.cloned().unwrap_or_default());
            }
        }
        effects
    }

    /// Returns whether the manifest names `key` as a queue or as a processing key.
    pub(crate) fn is_declared(&self, key: &[u8]) -> bool {
        self.queue_at(key).is_some() || !self.queues_processing_at(key).is_empty()
    }

    pub(crate) fn with_undeclared<T>(&self, f: impl FnOnce(&mut UndeclaredKeys) -> T) -> T {
        f(&mut self.state().undeclared)
    }

    /// Records an element that the harness adds to a queue, and returns its ID.
    pub(crate) fn put(&self, queue: &RedisQueue, text: &Bytes) -> String {
        let mut state = self.state();
        let element = state.new_element(queue, text.clone());
        let id = element.id.clone();
        state.elements.add(element);
        id
    }

    /// Records an entry that the harness added to a stream, and returns its ID.
    pub(crate) fn put_entry(&self, queue: &RedisQueue, entry: &Bytes) -> String {
        let mut state = self.state();
        for group in self.queues_at(queue.key().as_bytes()) {
            state.on_entry_added(group, entry, Vec::new());
        }
        entry_id(&queue.name(), entry)
    }

    /// Returns the copies of a stream entry in the stream's other consumer groups, as
    /// `(queue name, message ID)` pairs.
    pub(crate) fn sibling_messages(
        &self,
        queue: &RedisQueue,
        message_id: &str,
    ) -> Vec<(String, String)> {
        let (KeyKind::Stream { key, .. }, Some((_, entry))) =
            (&queue.kind, message_id.rsplit_once('/'))
        else {
            return Vec::new();
        };
        let names = self.queues_at(key.as_bytes()).map(RedisQueue::name);
        let others = names.filter(|name| *name != queue.name());
        others
            .map(|name| (name.clone(), entry_id(&name, entry.as_bytes())))
            .collect()
    }

    /// Returns the number of waiting elements. A popped element counts as waiting until the proxy
    /// sees the reply to the pop.
    pub(crate) fn waiting(&self, queue: &RedisQueue) -> i64 {
        let count = self
            .state()
            .elements
            .matching(&IndexKey::Ready(queue.name()))
            .len();
        i64::try_from(count).unwrap_or(i64::MAX)
    }

    /// Decides what to do with an element whose owner has died.
    pub(crate) fn handle_orphan(&self, receipt: &str) -> OrphanAction {
        self.state().handle_orphan(receipt)
    }

    /// Marks a delivered element as waiting, if its queue has an `expire` script. Call this before the
    /// script runs, because the next delivery can overtake the script's reply.
    pub(crate) fn requeue(&self, receipt: &str, has_owner_exited: bool) -> Option<Requeued> {
        let mut state = self.state();
        let number = state.delivered_as(receipt)?;
        state.elements.update(number, |element| {
            let queue = self
                .queues
                .values()
                .find(|queue| queue.name() == element.queue)?;
            let Location::Processing(places) = &element.location else {
                return None;
            };
            if has_owner_exited && !queue.expires_on_exit {
                return None;
            }
            let script = queue.expire.clone()?;
            let (key, member) = places.first()?.clone();
            Some(Requeued {
                script,
                arguments: [element.text.clone(), key, member],
                number,
                location: std::mem::replace(&mut element.location, Location::Waiting),
                owner: element.owner.take(),
            })
        })
    }

    /// Gives an element back to its owner, because the script has left it there.
    pub(crate) fn cancel_requeue(&self, requeued: Requeued) {
        let mut state = self.state();
        if state.elements.contains(requeued.number) {
            state.elements.update(requeued.number, |element| {
                element.location = requeued.location;
                element.owner = requeued.owner;
            });
        }
    }

    /// Finishes the elements that `caller` popped but never stored in a processing key. Polling the
    /// same queue again on the same connection implies that the caller is done.
    fn finish_popped(
        &self,
        state: &mut ViewState,
        CallOrigin {
            caller, connection, ..
        }: CallOrigin<'_>,
        request: &RedisRequest,
    ) -> Vec<QueueEffect> {
        let mut effects = Vec::new();
        let queue_names: BTreeSet<String> = request
            .commands
            .iter()
            .filter(|command| command.is_receive())
            .flat_map(Command::keys)
            .filter_map(|key| self.queue_at(key))
            .map(RedisQueue::name)
            .collect();
        let popped = |queue| {
            state
                .elements
                .matching(&IndexKey::Popped(caller.clone(), connection, queue))
        };
        let unstored: BTreeSet<u64> = queue_names.into_iter().flat_map(popped).copied().collect();
        for number in unstored {
            state.finished(number, &mut effects);
        }
        effects
    }

    fn queue_at(&self, key: &[u8]) -> Option<&RedisQueue> {
        self.queues_at(key).next()
    }

    /// Returns the queues that are stored in `key`. A stream has one queue per consumer group.
    fn queues_at(&self, key: &[u8]) -> impl Iterator<Item = &RedisQueue> {
        let all = self.queues.values();
        all.filter(move |queue| queue.keys().any(|own| own.as_bytes() == key))
    }

    /// Returns the queues that use `key` as a processing key.
    fn queues_processing_at(&self, key: &[u8]) -> Vec<&RedisQueue> {
        let key = String::from_utf8_lossy(key);
        let is_match = |queue: &&RedisQueue| {
            let mut keys = queue.processing.iter();
            keys.any(|pattern| pattern.matches(&key).is_some())
        };
        self.queues.values().filter(is_match).collect()
    }

    /// If `key` matches the `claim` pattern of a sorted set queue, returns that queue and the ID
    /// that `key` contains.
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
                .zadd_members()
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

    /// If `call` is an overtaken move of the element `text`, removes and returns its inferred
    /// effects.
    fn take_overtaken(
        state: &mut ViewState,
        call: CallId,
        text: &Bytes,
    ) -> Option<Vec<QueueEffect>> {
        let is_match =
            |overtaken: &OvertakenMove| overtaken.call == call && overtaken.text == *text;
        let position = state.overtaken.iter().position(is_match)?;
        Some(match state.overtaken.remove(position).effect {
            MoveEffect::Returned => Vec::new(),
            MoveEffect::Forwarded(item) => vec![QueueEffect::Sent(item)],
            MoveEffect::Delivered(item, receipt) => vec![
                QueueEffect::Delivered(item, receipt.clone()),
                QueueEffect::Released(receipt),
            ],
        })
    }

    /// Handles replies that arrive out of order. A first call moved an element into the processing
    /// key `key`, and a second call took the element out again. The reply to the second call has
    /// arrived first.
    ///
    /// Records that the first call delivered the element, and returns the element's number. The
    /// element's location remains [`Location::Waiting`].
    fn infer_delivery(&self, state: &mut ViewState, key: &Bytes, text: &Bytes) -> Option<u64> {
        let (at, number, queue) =
            state
                .pending_moves
                .iter()
                .enumerate()
                .find_map(|(at, pending)| {
                    let queue = self
                        .queue_at(&pending.from)
                        .filter(|_| pending.to == *key)?;
                    let waiting_key = IndexKey::Waiting(queue.name(), text.clone());
                    Some((at, state.elements.first([waiting_key])?, queue))
                })?;
        let pending = state.pending_moves.remove(at);
        let effect = state.elements.update(number, |element| {
            element.queue = queue.name();
            element.deliveries += 1;
            MoveEffect::Delivered(element.item(), element.receipt())
        });
        state.overtaken(pending.call, text, effect);
        Some(number)
    }

    /// Records the scores that a command sets in a queue's sorted sets.
    fn record_scores(&self, state: &mut ViewState, command: &Command, result: &RespValue) {
        if !matches!(command.name.as_str(), "ZADD" | "ZINCRBY") {
            return;
        }
        let Some(key) = command.arguments.first() else {
            return;
        };
        if self.queue_at(key).is_none() && self.queues_processing_at(key).is_empty() {
            return;
        }
        let scores = state.scores.entry(key.clone()).or_default();
        if command.name == "ZINCRBY" {
            let score = result.text().and_then(|text| number(text));
            if let (Some(member), Some(score)) = (command.arguments.get(2), score) {
                scores.insert(member.clone(), score);
            }
            return;
        }
        // With `XX`, `ZADD` updates existing members and adds none.
        let only_known = command.option("XX").is_some();
        for (member, score) in command.zadd_members() {
            if !only_known || scores.by_member.contains_key(&member) {
                scores.insert(member, score);
            }
        }
    }

    /// Returns glob patterns for the keys to include in the snapshots before and after a script.
    pub(super) fn globs(&self) -> Vec<String> {
        let mut globs = Vec::new();
        for queue in self.queues.values() {
            if let KeyKind::Sorted { claim, .. } = &queue.kind {
                globs.extend(claim.iter().map(KeyPattern::glob));
            }
            globs.extend(queue.keys().map(KeyPattern::escape));
            globs.extend(queue.processing.iter().map(KeyPattern::glob));
        }
        globs
    }

    /// Waits until no script is running, and then locks `self.scripts`.
    pub(super) async fn lock_scripts(&self) -> OwnedMutexGuard<()> {
        Arc::clone(&self.scripts).lock_owned().await
    }

    /// Waits until no script is running, so that a reply can be processed. Returns `None` if there
    /// are no queues to track.
    ///
    /// A script's pushes are unknown until its reply arrives. The lock stops the proxy from
    /// processing a pop of those elements first.
    pub(super) async fn lock_scripts_for_reply(&self) -> Option<tokio::sync::MutexGuard<'_, ()>> {
        if self.queues.is_empty() {
            return None;
        }
        Some(self.scripts.lock().await)
    }

    /// Updates the tracked elements after a script has run, and returns the changes to the queues.
    /// This is needed even if the script failed, because Redis keeps the changes that it made
    /// before the error.
    pub(super) fn on_script_reply(
        &self,
        origin: CallOrigin<'_>,
        script: &Command,
        result: &RespValue,
        snapshots: Option<&Snapshots>,
    ) -> Vec<QueueEffect> {
        let untracked_effect = |queue: &String| QueueEffect::Unobservable {
            queue: queue.clone(),
            command: script.name.clone(),
        };
        let steps = snapshots
            .map(streams::separate)
            .and_then(|(streams, others)| {
                let mut steps = self.diff_to_commands(origin.caller, &others, result)?;
                steps.extend(streams::diff_to_commands(&streams));
                Some(steps)
            });
        let Some(steps) = steps else {
            return self.queues.keys().map(untracked_effect).collect();
        };
        let (commands, results) = steps.into_iter().unzip();
        let request = RedisRequest {
            commands,
            transaction: true,
        };
        self.on_send(origin.caller, origin.call, &request);
        self.attach_bodies(origin.call, script);
        let reply = RedisReply {
            results,
            ..RedisReply::default()
        };
        self.on_reply(origin, &request, &reply)
    }

    /// Adds a `body` field to each element that a script pushed. Some libraries push only a job ID
    /// and pass the job's data in another script argument. Each argument that contains the pushed
    /// ID is therefore used as a body.
    fn attach_bodies(&self, call: CallId, script: &Command) {
        let values = LazyCell::new(|| TextIndex::from_texts(script.values()));
        let elements = &mut self.state().elements;
        for number in elements.matching(&IndexKey::PushedBy(call)).clone() {
            let element = &elements[number];
            if element.pushing == Some((call, None)) {
                let bodies = values
                    .all(&element.text)
                    .filter(|(_, value)| appears_in(&element.text, value));
                let fields = bodies
                    .map(|(_, body)| (Bytes::from_static(b"body"), body.clone()))
                    .collect();
                elements.update(number, |element| element.fields = fields);
            }
        }
    }

    /// Returns `true` if `caller` owns the element that is stored as `member` in a processing key.
    fn is_owned_by(&self, caller: &Caller, member: &Member) -> bool {
        let state = self.state();
        let number = state.processing(&member.key, &member.name);
        number.is_some_and(|number| state.elements[number].owner.as_ref() == Some(caller))
    }

    /// Returns ordinary commands, such as `LPOP` and `RPUSH`, that have the same effect as the
    /// change between two snapshots.
    ///
    /// Returns `None` if the change is ambiguous. For example, a script removes `a` and `b` from a
    /// queue and adds `c` to a processing key. The proxy cannot tell which element `c` represents.
    fn diff_to_commands(
        &self,
        caller: &Caller,
        Snapshots { before, after }: &Snapshots,
        result: &RespValue,
    ) -> Option<Executions> {
        let identity = |member: &Member| (member.key.clone(), member.name.clone());
        let new = difference(after, before, identity);
        // Unlike `new`, `written` also includes existing members whose score or value changed.
        let written = difference(after, before, Member::clone);
        let is_processing = |member: &&Member| !self.queues_processing_at(&member.key).is_empty();
        let kept: Vec<&Member> = new.iter().copied().filter(is_processing).collect();
        let removed = difference(before, after, identity);
        let removed_names = TextIndex::from_texts(removed.iter().map(|removed| &removed.name));
        let matches_no_removed = |text: &Bytes| removed_names.first(text).is_none();
        let mut altered = kept.clone();
        altered.retain(|kept| matches_no_removed(&kept.name) && matches_no_removed(&kept.value));
        let has_altered = !altered.is_empty();
        let pops = removed
            .iter()
            .filter(|member| self.queue_at(&member.key).is_some());
        let is_only_pop = pops.count() == 1;
        let kept_texts =
            TextIndex::from_texts(kept.iter().flat_map(|kept| [&kept.name, &kept.value]));
        // `kept_texts` has two texts for each member: its name and its value.
        let stored_as = |name: &Bytes| kept.get(usize::try_from(kept_texts.first(name)? / 2).ok()?);
        let reply_texts = LazyCell::new(|| TextIndex::from_texts(result.texts()));
        let queued = new.iter().filter(|to| self.queue_at(&to.key).is_some());
        let queued: HashSet<&[u8]> = queued.map(|to| &to.name[..]).collect();
        let mut steps = Executions::new();
        for member in removed {
            let Member { key, name, .. } = member;
            let take_step = |args: &[&[u8]]| (Command::new(args), RespValue::Text(name.clone()));
            let remove_step = |member: &Member| (removal(member), RespValue::Integer(1));
            let is_in_reply = reply_texts.first(name).is_some();
            let is_move = queued.contains(&name[..]);
            let from = self.queue_at(key).filter(|queue| is_popped(queue));
            match (from, stored_as(name)) {
                // The script also added this element to a queue, so it moved the element rather
                // than delivering it.
                _ if is_move => steps.push(remove_step(member)),
                (Some(from), Some(to)) => {
                    // If the processing key belongs to another queue, the script must have moved
                    // the element to that queue first.
                    let source_queues = self.queues_processing_at(&to.key);
                    let last = if source_queues.contains(&from) {
                        from
                    } else {
                        source_queues[0]
                    };
                    if last != from {
                        steps.push(take_step(&[b"LMOVE", key, last.key().as_bytes()]));
                    }
                    steps.push(take_step(&[b"LPOP", last.key().as_bytes()]));
                }
                // The script moved the element between processing keys in order to give it to a new
                // worker.
                (None, Some(to))
                    if is_processing(&member)
                        && (is_in_reply || !self.is_owned_by(caller, member)) =>
                {
                    steps.push(take_step(&[b"LMOVE", key, &to.key]));
                    if to.name != *name {
                        steps.push(remove_step(&Member {
                            name: name.clone(),
                            ..(*to).clone()
                        }));
                    }
                }
                // The script stored an altered copy. `HSET` tracks the element under the copy's
                // name, whatever the type of the processing key.
                (Some(from), None) if has_altered => {
                    let copy = take_copy(&mut altered, (from, name), is_only_pop)?;
                    steps.push(take_step(&[b"LPOP", key]));
                    steps.push(take_step(&[b"HSET", &copy.key, &copy.name, name]));
                }
                (Some(from), None) if is_in_reply || from.processing.is_empty() => {
                    steps.push(take_step(&[b"LPOP", key]));
                }
                _ => steps.push(remove_step(member)),
            }
        }
        steps.extend(
            written
                .into_iter()
                .map(|member| (addition(member), RespValue::Integer(1))),
        );
        Some(steps)
    }

    /// Updates the tracked elements for each command of a call. All additions are processed before
    /// any removals. Otherwise an element that a transaction moves between keys would briefly be in
    /// no key, and would count as finished.
    fn apply(
        &self,
        state: &mut ViewState,
        origin: CallOrigin<'_>,
        request: &RedisRequest,
        reply: &RedisReply,
    ) -> Vec<QueueEffect> {
        let mut effects = Vec::new();
        let done: Vec<(&Command, &RespValue)> = request.effective_commands(reply).collect();
        for (command, result) in &done {
            for (queue, text) in self.pushed(command) {
                match Self::take_overtaken(state, origin.call, &text) {
                    Some(overtaken) => effects.extend(overtaken),
                    None => effects.extend(state.confirm_push(queue, &text, origin)),
                }
            }
            self.track_receives(state, origin, command, result, &mut effects);
            self.track_streams(state, origin, command, result, &mut effects);
            self.track_claims(state, origin, command, &mut effects);
            self.record_scores(state, command, result);
            self.track_processing(state, origin, command);
            effects.extend(self.untracked_effect(command));
        }
        for (command, result) in &done {
            for (key, member_name) in removals(command) {
                self.track_removal(
                    state,
                    origin,
                    RemovedMember {
                        key: &key,
                        name: &member_name,
                    },
                    result,
                    &mut effects,
                );
            }
            for (key, member) in state.remove_score_range(command) {
                let once = RespValue::Integer(1);
                self.track_removal(
                    state,
                    origin,
                    RemovedMember {
                        key: &key,
                        name: &member,
                    },
                    &once,
                    &mut effects,
                );
            }
        }
        // Delete keys last. A transaction that removes both a claim and its member has finished the
        // element, and must not appear to release it.
        for (command, _) in &done {
            if matches!(command.name.as_str(), "DEL" | "UNLINK" | "GETDEL") {
                for key in command.keys() {
                    self.track_key_deletion(state, key, &mut effects);
                }
            }
        }
        effects
    }

    /// Returns [`QueueEffect::Unobservable`] if the command changes a queue in a way that the proxy
    /// cannot track.
    fn untracked_effect(&self, command: &Command) -> Option<QueueEffect> {
        let name = command.name.as_str();
        if command.is_read()
            || command.is_receive()
            || IGNORED_COMMANDS.contains(&name)
            || TRACKED_COMMANDS.contains(&name)
        {
            return None;
        }
        let keys = command.keys();
        let touched = self.queues.iter().find(|(_, queue)| {
            command.touches_queue(queue)
                || keys.iter().any(|key| {
                    let text = String::from_utf8_lossy(key);
                    let mut processing = queue.processing.iter();
                    processing.any(|pattern| pattern.matches(&text).is_some())
                })
        });
        let affects_all_keys = matches!(name, "FLUSHALL" | "FLUSHDB" | "SWAPDB");
        let queue = touched.map(|(queue, _)| queue);
        let queue = queue.or_else(|| self.queues.keys().next().filter(|_| affects_all_keys))?;
        Some(QueueEffect::Unobservable {
            queue: queue.clone(),
            command: name.to_owned(),
        })
    }

    /// Tracks the elements that a command popped or moved.
    fn track_receives(
        &self,
        state: &mut ViewState,
        origin: CallOrigin<'_>,
        command: &Command,
        result: &RespValue,
        effects: &mut Vec<QueueEffect>,
    ) {
        // Stream commands start with `X`, and are left to `track_streams`.
        if command.name.starts_with('X') {
            return;
        }
        let to = move_endpoints(command).map(|(_, to)| to);
        for Element { key, text, .. } in command.received_elements(result) {
            if let Some(overtaken) = Self::take_overtaken(state, origin.call, &text) {
                effects.extend(overtaken);
                continue;
            }
            let destination = to.as_ref().and_then(|to| self.queue_at(to));
            if let Some(queue) = self.queue_at(&key) {
                effects.extend(match destination {
                    Some(destination) if destination.key() != queue.key() => {
                        state.move_element(queue, destination, &text)
                    }
                    // A move within one list only rotates it.
                    Some(_) => Vec::new(),
                    None => {
                        let kept = to.clone().filter(|to| {
                            let at = self.queues_processing_at(to);
                            at.iter()
                                .any(|owner_queue| owner_queue.key() == queue.key())
                        });
                        state.pop(queue, &text, origin, kept)
                    }
                });
                continue;
            }
            if self.queues_processing_at(&key).is_empty() {
                continue;
            }
            let known = state.processing(&key, &text);
            let Some(number) = known.or_else(|| self.infer_delivery(state, &key, &text)) else {
                continue;
            };
            match (destination, &to) {
                // The element moves from a processing key back to a queue.
                (Some(queue), _) => state.elements.update(number, |element| {
                    element.location = Location::Waiting;
                    element.queue = queue.name();
                    element.owner = None;
                    // The release of an inferred delivery is reported with the reply to the
                    // overtaken move.
                    if known.is_some() {
                        effects.push(QueueEffect::Released(element.receipt()));
                    }
                }),
                (None, Some(to)) if !self.queues_processing_at(to).is_empty() => {
                    let at = processing_at(to, &text);
                    effects.push(
                        state
                            .elements
                            .update(number, |element| element.deliver(origin.caller, at)),
                    );
                }
                (None, _) => state.leave_key(number, (&key, Some(&text)), effects),
            }
        }
    }

    /// Records a delivery if the command claims a member of a sorted set. A worker claims a member
    /// by setting a Redis key whose name contains the member's ID.
    fn track_claims(
        &self,
        state: &mut ViewState,
        CallOrigin { caller, .. }: CallOrigin<'_>,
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
            let known = state
                .elements
                .find_by_text(IndexKey::Queue(queue.name()), id.as_bytes());
            let number = known.unwrap_or_else(|| {
                let element = state.new_element(queue, Bytes::from(id));
                state.elements.add(element)
            });
            state.elements.update(number, |element| {
                let held = Location::Claimed(key.clone());
                // An owner that sets its claim again only renews it.
                if element.location != held || element.owner.as_ref() != Some(caller) {
                    effects.push(element.deliver(caller, held));
                }
            });
        }
    }

    /// Tracks the members that a command adds to a processing key.
    fn track_processing(
        &self,
        state: &mut ViewState,
        CallOrigin { caller, .. }: CallOrigin<'_>,
        command: &Command,
    ) {
        let Some(key) = command.keys().first().map(|key| (*key).clone()) else {
            return;
        };
        let queues: Vec<String> = self
            .queues_processing_at(&key)
            .iter()
            .map(|queue| queue.name())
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
                let members = command.zadd_members().into_iter();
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
                let (pairs, _) = fields.as_chunks::<2>();
                pairs.iter().cloned().map(Into::into).collect()
            }
            _ => return,
        };
        for (member_name, content) in put {
            let search_terms = queues
                .iter()
                .flat_map(|queue| [(queue, &member_name), (queue, &content)]);
            let matches = search_terms.filter_map(|(queue, other)| {
                let held = IndexKey::InFlight(caller.clone(), queue.clone());
                state.elements.find_by_text(held, other)
            });
            let Some(number) = matches.min() else {
                continue;
            };
            state.elements.update(number, |element| {
                let mut locations =
                    match std::mem::replace(&mut element.location, Location::Waiting) {
                        Location::Processing(locations) => locations,
                        _ => BTreeSet::new(),
                    };
                locations.insert((key.clone(), member_name));
                element.location = Location::Processing(locations);
            });
        }
    }

    /// Tracks a command such as `LREM` or `HDEL` that removes `member_name` from `key`.
    fn track_removal(
        &self,
        state: &mut ViewState,
        origin: CallOrigin<'_>,
        RemovedMember {
            key,
            name: member_name,
        }: RemovedMember<'_>,
        result: &RespValue,
        effects: &mut Vec<QueueEffect>,
    ) {
        // `LREM` can remove several equal elements, and replies with their number.
        let times = match result {
            RespValue::Integer(times) => usize::try_from(*times).unwrap_or(0),
            _ => 1,
        };
        for _ in 0..times {
            let Some(number) = state.processing(key, member_name) else {
                break;
            };
            state.leave_key(number, (key, Some(member_name)), effects);
        }
        let Some(queue) = self.queue_at(key) else {
            return;
        };
        let name = queue.name();
        let is_in_queue = |element: &TrackedElement| element.queue == name;
        let claimed = state
            .elements
            .find(&IndexKey::ClaimedWithText(member_name.clone()), is_in_queue);
        let waiting = state
            .elements
            .first([IndexKey::Waiting(name, member_name.clone())]);
        let Some(number) = waiting.into_iter().chain(claimed).min() else {
            return;
        };
        // If the queue has no `claim` pattern, workers receive a member by removing it from the
        // sorted set.
        if matches!(&queue.kind, KeyKind::Sorted { claim: None, .. }) {
            effects.extend(state.pop(queue, member_name, origin, None));
            return;
        }
        state.finished(number, effects);
    }

    /// Tracks the deletion of a whole key.
    fn track_key_deletion(
        &self,
        state: &mut ViewState,
        key: &Bytes,
        effects: &mut Vec<QueueEffect>,
    ) {
        for number in state
            .elements
            .matching(&IndexKey::ClaimedAt(key.clone()))
            .clone()
        {
            state.elements.update(number, |element| {
                element.location = Location::Waiting;
                element.owner = None;
                effects.push(QueueEffect::Released(element.receipt()));
            });
        }
        for queue in self.queues_at(key) {
            for number in state
                .elements
                .matching(&IndexKey::InQueueKey(queue.name()))
                .clone()
            {
                state.finished(number, effects);
            }
        }
        while let Some(number) = state.elements.first([IndexKey::Processing(key.clone())]) {
            state.leave_key(number, (key, None), effects);
        }
    }

    fn track_streams(
        &self,
        state: &mut ViewState,
        CallOrigin { caller, .. }: CallOrigin<'_>,
        command: &Command,
        result: &RespValue,
        effects: &mut Vec<QueueEffect>,
    ) {
        let key = command.keys().first().map(|key| (*key).clone());
        let named = command.group();
        let is_named_group = |queue: &&RedisQueue| {
            matches!(&queue.kind, KeyKind::Stream { group, .. }
                if named.is_none_or(|named| group.as_bytes() == named))
        };
        let groups_at = |key: &Bytes| {
            self.queues_at(key)
                .filter(is_named_group)
                .collect::<Vec<_>>()
        };
        match command.name.as_str() {
            "XADD" => {
                let (Some(key), Some(entry), Some((_, fields))) =
                    (key, result.text(), command.xadd_entry())
                else {
                    return;
                };
                for queue in groups_at(&key) {
                    effects.push(QueueEffect::Sent(state.on_entry_added(
                        queue,
                        entry,
                        fields.clone(),
                    )));
                }
            }
            "XREADGROUP" | "XCLAIM" | "XAUTOCLAIM" => {
                let consumer = command
                    .group_position()
                    .and_then(|at| command.arguments.get(at + 1));
                let consumer = consumer.cloned().unwrap_or_default();
                let needs_ack = command.option("NOACK").is_none();
                for element in command.received_elements(result) {
                    let Some(entry) = &element.entry else {
                        continue;
                    };
                    for queue in groups_at(&element.key) {
                        let number = state.entry(queue, entry, element.fields.clone());
                        let at = Location::Read {
                            stream: element.key.clone(),
                            group: named.cloned().unwrap_or_default(),
                            consumer: consumer.clone(),
                        };
                        effects.push(
                            state
                                .elements
                                .update(number, |tracked| tracked.deliver(caller, at)),
                        );
                        if !needs_ack {
                            state.finished(number, effects);
                        }
                    }
                }
            }
            "XACK" | "XACKDEL" | "XDEL" | "XDELEX" => {
                let Some(key) = key else { return };
                state.finish_entries(&groups_at(&key), command, effects);
            }
            "XGROUP" => {
                // Deleting a consumer drops its pending entries, so the group never delivers them
                // again.
                if let [action, key, group, consumer] = &command.arguments[..]
                    && action.eq_ignore_ascii_case(b"DELCONSUMER")
                {
                    let pending = Location::Read {
                        stream: key.clone(),
                        group: group.clone(),
                        consumer: consumer.clone(),
                    };
                    state.finish_all_at(&groups_at(key), &pending, effects);
                }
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
        // `LREM key count element` has one more argument before the member.
        "LREM" => 2,
        "ZREM" | "SREM" | "HDEL" => 1,
        _ => return Vec::new(),
    };
    let handles = command.arguments.iter().skip(from);
    handles
        .map(|member_name| (key.clone(), member_name.clone()))
        .collect()
}

/// Write commands that do not change queue elements.
const IGNORED_COMMANDS: &[&str] = &[
    "EXPIRE",
    "PEXPIRE",
    "EXPIREAT",
    "PEXPIREAT",
    "PERSIST",
    "ZINCRBY",
    "XTRIM",
];

/// Write commands whose effects are tracked.
const TRACKED_COMMANDS: &[&str] = &[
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
    "XACKDEL",
    "XDEL",
    "XDELEX",
    "XGROUP",
    "ZREMRANGEBYSCORE",
];

/// An element that a command removes from a list, set or hash.
#[derive(Clone, Copy)]
struct RemovedMember<'a> {
    key: &'a Bytes,
    name: &'a Bytes,
}

/// The call that has caused a change.
#[derive(Clone, Copy)]
pub(super) struct CallOrigin<'a> {
    pub(super) caller: &'a Caller,
    pub(super) call: CallId,
    pub(super) connection: ConnectionId,
}

#[derive(Debug, Default)]
struct ViewState {
    /// All unfinished elements.
    elements: ElementTable,
    last_id: u64,
    /// The IDs of finished stream entries. A consumer can finish an entry before the proxy sees its
    /// `XADD` reply.
    finished: HashSet<String>,
    /// Moves that are waiting for their replies.
    pending_moves: Vec<PendingMove>,
    /// The effects of overtaken moves, as inferred from the replies to other calls.
    overtaken: Vec<OvertakenMove>,
    /// The scores of sorted set members, by key.
    scores: HashMap<Bytes, Scores>,
    undeclared: UndeclaredKeys,
}

impl ViewState {
    fn new_element(&mut self, queue: &RedisQueue, text: Bytes) -> TrackedElement {
        self.last_id += 1;
        TrackedElement {
            id: format!("{}-{}", queue.name(), self.last_id),
            queue: queue.name(),
            text,
            fields: Vec::new(),
            entry: None,
            location: Location::Waiting,
            pushing: None,
            deliveries: 0,
            owner: None,
        }
    }

    /// Records a push before it is forwarded.
    ///
    /// The push normally creates a new element. However, it requeues an existing element with the
    /// same text in any of these cases:
    /// - `caller` has received that element and has not finished it.
    /// - The element's owner has died.
    /// - The same call removes the element from another key.
    fn push(
        &mut self,
        queue: &RedisQueue,
        text: Bytes,
        caller: &Caller,
        call: CallId,
        removed: &mut Removed,
    ) {
        let name = queue.name();
        let is_set = matches!(queue.kind, KeyKind::Sorted { .. });
        let known = [
            IndexKey::Waiting(name.clone(), text.clone()),
            IndexKey::ClaimedWithText(text.clone()),
        ];
        // A sorted set has no duplicates, so adding a member again only changes its score.
        if is_set && self.elements.first(known).is_some() {
            return;
        }
        let held = [None, Some(caller.clone())]
            .map(|owner| IndexKey::InFlightWithText(owner, text.clone()));
        let taken = removed.match_push(&self.elements, &name, &text);
        if let Some(existing) = self.elements.first(held).into_iter().chain(taken).min() {
            self.elements.update(existing, |element| {
                element.pushing = Some((call, Some(element.location.clone())));
                element.location = Location::Waiting;
                element.text = text;
            });
            return;
        }
        let mut element = self.new_element(queue, text);
        element.pushing = Some((call, None));
        self.elements.add(element);
    }

    /// Undoes the unconfirmed pushes and moves of `call`.
    fn undo(&mut self, call: CallId) {
        self.clear_moves(call);
        for number in self.elements.matching(&IndexKey::PushedBy(call)).clone() {
            let is_kept = self.elements.update(number, |element| {
                let Some((_, Some(previous_location))) = element.pushing.take() else {
                    // The element is new. Keep it only if it was already delivered, which proves
                    // that the push happened.
                    return element.deliveries > 0;
                };
                element.location = previous_location;
                true
            });
            if !is_kept {
                self.elements.remove(number);
            }
        }
    }

    /// Returns the number of the element that represents a stream entry. Creates the element if
    /// necessary.
    fn entry(&mut self, queue: &RedisQueue, entry: &Bytes, fields: Vec<(Bytes, Bytes)>) -> u64 {
        let Some(number) = self
            .elements
            .first([IndexKey::Entry(queue.name(), entry.clone())])
        else {
            let mut element = self.new_element(queue, Bytes::new());
            element.id = entry_id(&element.queue, entry);
            element.entry = Some(entry.clone());
            element.fields = fields;
            return self.elements.add(element);
        };
        if self.elements[number].fields.is_empty() {
            self.elements
                .update(number, |element| element.fields = fields);
        }
        number
    }

    /// Returns the number of the element whose latest delivery has this receipt.
    fn delivered_as(&self, receipt: &str) -> Option<u64> {
        let is_match =
            |element: &TrackedElement| element.deliveries > 0 && element.receipt() == receipt;
        let id = receipt
            .rsplit_once('~')
            .map(|(id, _)| IndexKey::Id(id.to_owned()));
        self.elements.find(&id?, is_match)
    }

    fn handle_orphan(&mut self, receipt: &str) -> OrphanAction {
        let Some(number) = self.delivered_as(receipt) else {
            return OrphanAction::Leave;
        };
        self.elements.update(number, |element| element.owner = None);
        match self.elements[number].location.clone() {
            Location::Waiting | Location::Processing(_) => OrphanAction::Leave,
            Location::Popped(call, _) => {
                self.elements.remove(number);
                OrphanAction::Lost(call)
            }
            Location::Claimed(key) => {
                self.elements
                    .update(number, |element| element.location = Location::Waiting);
                OrphanAction::RunCommand(vec![Bytes::from_static(b"DEL"), key])
            }
            Location::Read {
                stream,
                group,
                consumer,
            } => {
                let entry = self.elements[number].entry.clone().unwrap_or_default();
                // Claiming the entry for the same consumer makes it look abandoned. `0` is the
                // minimum idle time, and `JUSTID` keeps the delivery count unchanged.
                let args: [&'static [u8]; 5] = [b"XCLAIM", b"0", b"IDLE", LONG_IDLE_MS, b"JUSTID"];
                let [claim, none, idle, long, ids] = args.map(Bytes::from_static);
                OrphanAction::RunCommand(vec![
                    claim, stream, group, consumer, none, entry, idle, long, ids,
                ])
            }
        }
    }

    /// Records a move that is about to be forwarded.
    fn record_move(&mut self, call: CallId, command: &Command) {
        if let Some((from, to)) = move_endpoints(command) {
            self.pending_moves.push(PendingMove { call, from, to });
        }
    }

    /// Forgets the moves that were recorded for `call`. Use this method once the call has completed
    /// or was abandoned.
    fn clear_moves(&mut self, call: CallId) {
        self.pending_moves.retain(|pending| pending.call != call);
        self.overtaken.retain(|overtaken| overtaken.call != call);
    }

    /// Handles replies that arrive out of order. A first call moved an element into `queue`, and a
    /// second call popped the element. The reply to the second call has arrived first.
    ///
    /// Records the effect of the first call, and returns the element's number.
    fn infer_move(&mut self, queue: &RedisQueue, text: &Bytes) -> Option<u64> {
        let (at, number) = self
            .pending_moves
            .iter()
            .enumerate()
            .find_map(|(at, pending)| {
                if pending.to != queue.key().as_bytes() {
                    return None;
                }
                let kept = IndexKey::ProcessingWithName(pending.from.clone(), text.clone());
                let from = str::from_utf8(&pending.from).ok();
                let waiting_key = from.map(|from| IndexKey::Waiting(from.to_owned(), text.clone()));
                Some((
                    at,
                    self.elements.first(waiting_key.into_iter().chain([kept]))?,
                ))
            })?;
        let pending = self.pending_moves.remove(at);
        let effect = self.elements.update(number, |moved| {
            moved.queue = queue.name();
            let effect = if moved.location == Location::Waiting {
                MoveEffect::Forwarded(moved.item())
            } else {
                MoveEffect::Returned
            };
            moved.location = Location::Waiting;
            moved.owner = None;
            effect
        });
        self.overtaken(pending.call, text, effect);
        Some(number)
    }

    fn overtaken(&mut self, call: CallId, text: &Bytes, effect: MoveEffect) {
        let text = text.clone();
        self.overtaken.push(OvertakenMove { call, text, effect });
    }

    /// Applies a `ZREMRANGEBYSCORE` to the recorded scores. Returns the key and name of each
    /// removed member.
    fn remove_score_range(&mut self, command: &Command) -> Vec<(Bytes, Bytes)> {
        let [key, min, max] = command.arguments.as_slice() else {
            return Vec::new();
        };
        if command.name != "ZREMRANGEBYSCORE" {
            return Vec::new();
        }
        let (Some(min), Some(max)) = (bound(min), bound(max)) else {
            return Vec::new();
        };
        let Some(scores) = self.scores.get_mut(key) else {
            return Vec::new();
        };
        if min.0.is_nan() || max.0.is_nan() {
            return Vec::new();
        }
        // Adjacent floats have adjacent ranks, so an exclusive bound is one step further in.
        let from = (rank(min.0) + u64::from(min.1), Bytes::new());
        let to = rank(max.0) - u64::from(max.1);
        let within = scores.ranked.range(from..).take_while(|(at, _)| *at <= to);
        let taken: Vec<(u64, Bytes)> = within.cloned().collect();
        for entry in &taken {
            scores.ranked.remove(entry);
            scores.by_member.remove(&entry.1);
        }
        let members = taken.into_iter();
        members.map(|(_, member)| (key.clone(), member)).collect()
    }

    /// Records the reply to an `XADD`. A consumer may have finished the entry before this reply
    /// arrived.
    fn on_entry_added(
        &mut self,
        queue: &RedisQueue,
        entry: &Bytes,
        fields: Vec<(Bytes, Bytes)>,
    ) -> Item {
        let number = self.entry(queue, entry, fields);
        let item = self.elements[number].item();
        if self.finished.contains(&item.message_id) {
            self.elements.remove(number);
        }
        item
    }

    /// If any of `groups` knows a stream entry, tracks the entry in all of them. One group can read
    /// an entry before the proxy sees its `XADD` reply.
    fn add_to_all_groups(&mut self, groups: &[&RedisQueue], entry: &Bytes) {
        let (known, unknown): (Vec<&RedisQueue>, Vec<_>) = groups.iter().partition(|group| {
            let id = entry_id(&group.name(), entry);
            self.finished.contains(&id) || self.elements.first([IndexKey::Id(id)]).is_some()
        });
        if !known.is_empty() {
            for group in unknown {
                self.entry(group, entry, Vec::new());
            }
        }
    }

    /// Marks the stream entries in `command` as finished. An acknowledgment affects only entries that were
    /// delivered to a consumer. A deletion also affects undelivered ones, unless it has the option `ACKED`.
    fn finish_entries(
        &mut self,
        queues: &[&RedisQueue],
        command: &Command,
        effects: &mut Vec<QueueEffect>,
    ) {
        if command.name == "XDELEX" && command.option("ACKED").is_some() {
            return;
        }
        let can_finish = |element: &TrackedElement| {
            command.name.starts_with("XDEL") || matches!(element.location, Location::Read { .. })
        };
        for entry in command.parts().into_iter().filter_map(|part| part.entry) {
            self.add_to_all_groups(queues, &entry);
            for queue in queues {
                let index_key = IndexKey::Entry(queue.name(), entry.clone());
                if let Some(number) = self.elements.find(&index_key, can_finish) {
                    self.finished(number, effects);
                }
            }
        }
    }

    /// Finishes the elements of `queues` that are at `location`.
    fn finish_all_at(
        &mut self,
        queues: &[&RedisQueue],
        location: &Location,
        effects: &mut Vec<QueueEffect>,
    ) {
        for queue in queues {
            let index_key = IndexKey::Queue(queue.name());
            while let Some(number) = self
                .elements
                .find(&index_key, |element| element.location == *location)
            {
                self.finished(number, effects);
            }
        }
    }

    /// Confirms a push from [`Self::push`] after a successful reply.
    fn confirm_push(
        &mut self,
        queue: &RedisQueue,
        text: &Bytes,
        CallOrigin { call, .. }: CallOrigin<'_>,
    ) -> Option<QueueEffect> {
        let number = self
            .elements
            .first([IndexKey::PushedWithText(call, text.clone())])?;
        self.elements
            .update(number, |element| match element.pushing.take()?.1 {
                // The element moves from one queue to another.
                Some(Location::Waiting) => {
                    element.queue = queue.name();
                    Some(QueueEffect::Sent(element.item()))
                }
                Some(_) => {
                    let receipt = element.receipt();
                    if element.location == Location::Waiting {
                        element.owner = None;
                        element.queue = queue.name();
                        return Some(QueueEffect::Released(receipt));
                    }
                    // The element was delivered again before this reply arrived. That already ended
                    // the previous delivery, so there is no release to report.
                    None
                }
                None => Some(QueueEffect::Sent(element.item())),
            })
    }

    /// Returns the number of the oldest waiting element with this text. Creates a new element if
    /// there is none.
    fn waiting(&mut self, queue: &RedisQueue, text: &Bytes) -> u64 {
        let found = self
            .elements
            .first([IndexKey::ReadyWithText(queue.name(), text.clone())]);
        // An element that is being pushed to `queue` may still be indexed under its previous queue.
        let pushed = || [None, Some(queue.name())].map(|to| IndexKey::Arriving(to, text.clone()));
        let found = found.or_else(|| self.elements.first(pushed()));
        let found = found.or_else(|| self.infer_move(queue, text));
        let found = found.or_else(|| self.adopt_copy(queue, text));
        found.unwrap_or_else(|| {
            let element = self.new_element(queue, text.clone());
            self.elements.add(element)
        })
    }

    /// Returns the requeued element of which `text` is a copy, and gives it that text. An `expire` script
    /// may count the attempt, as Laravel does.
    fn adopt_copy(&mut self, queue: &RedisQueue, text: &Bytes) -> Option<u64> {
        let ready = self.elements.matching(&IndexKey::Ready(queue.name()));
        let number = ready.iter().copied().find(|number| {
            let element = &self.elements[*number];
            element.deliveries > 0 && copies::is_copy(&element.text, text)
        })?;
        self.elements
            .update(number, |element| element.text = text.clone());
        Some(number)
    }

    fn pop(
        &mut self,
        queue: &RedisQueue,
        text: &Bytes,
        CallOrigin {
            caller,
            call,
            connection,
        }: CallOrigin<'_>,
        kept: Option<Bytes>,
    ) -> Vec<QueueEffect> {
        let number = self.waiting(queue, text);
        let at = match kept {
            Some(key) => processing_at(&key, text),
            None => Location::Popped(call, connection),
        };
        // Without a processing key, no later command acknowledges the element.
        let done = matches!(at, Location::Popped(..)) && queue.processing.is_empty();
        let mut effects = vec![self.elements.update(number, |element| {
            element.queue = queue.name();
            element.deliver(caller, at)
        })];
        if done {
            // The element is gone by the time that the reply to its push arrives.
            let element = &self.elements[number];
            if let Some((push, None)) = element.pushing {
                self.overtaken(push, text, MoveEffect::Forwarded(element.item()));
            }
            self.finished(number, &mut effects);
        }
        effects
    }

    fn move_element(
        &mut self,
        from: &RedisQueue,
        to: &RedisQueue,
        text: &Bytes,
    ) -> Vec<QueueEffect> {
        let number = self.waiting(from, text);
        self.elements
            .update(number, |element| element.queue = to.name());
        vec![QueueEffect::Sent(self.elements[number].item())]
    }

    /// Returns the element that is stored in the processing key `key` under this member name.
    fn processing(&self, key: &Bytes, member_name: &Bytes) -> Option<u64> {
        self.elements.first([IndexKey::ProcessingWithName(
            key.clone(),
            member_name.clone(),
        )])
    }

    /// Removes an element from the processing key `key`. An element can be stored in a key under
    /// several member names. If `member_name` is `None`, the element is removed under all of those
    /// names. Once no key contains the element, it counts as finished.
    fn leave_key(
        &mut self,
        number: u64,
        (key, member_name): (&Bytes, Option<&Bytes>),
        effects: &mut Vec<QueueEffect>,
    ) {
        let is_in_no_key = self.elements.update(number, |element| {
            let Location::Processing(locations) = &mut element.location else {
                return false;
            };
            locations.retain(|(at, name)| {
                at != key || member_name.is_some_and(|member_name| member_name != name)
            });
            locations.is_empty()
        });
        if is_in_no_key {
            self.finished(number, effects);
        }
    }

    /// Marks an element as finished and stops tracking it.
    fn finished(&mut self, number: u64, effects: &mut Vec<QueueEffect>) {
        let element = self.elements.remove(number);
        if element.entry.is_some() {
            self.finished.insert(element.id.clone());
        }
        effects.push(QueueEffect::Deleted(element.item(), element.receipt()));
    }
}

fn processing_at(key: &Bytes, member_name: &Bytes) -> Location {
    Location::Processing(BTreeSet::from([(key.clone(), member_name.clone())]))
}

/// An idle time, in milliseconds, that is long enough for any consumer to treat a stream entry as
/// abandoned.
const LONG_IDLE_MS: &[u8] = b"10000000000";

/// A move that is waiting for its reply. Only the reply shows which element was moved.
#[derive(Debug)]
struct PendingMove {
    call: CallId,
    from: Bytes,
    to: Bytes,
}

/// A move whose element was taken by another call before the move's reply arrived.
#[derive(Debug)]
struct OvertakenMove {
    call: CallId,
    text: Bytes,
    effect: MoveEffect,
}

#[derive(Debug)]
enum MoveEffect {
    /// The move returned an element to its queue.
    Returned,
    /// The move sent an element to another queue.
    Forwarded(Item),
    /// The move delivered the element, and the string is the receipt handle of that delivery.
    /// Another call then removed the element from the processing key.
    Delivered(Item, String),
}

/// Returns the source and destination keys of a move command.
fn move_endpoints(command: &Command) -> Option<(Bytes, Bytes)> {
    let is_move = matches!(
        command.name.as_str(),
        "LMOVE" | "BLMOVE" | "RPOPLPUSH" | "BRPOPLPUSH"
    );
    match command.keys().as_slice() {
        [from, to, ..] if is_move => Some(((*from).clone(), (*to).clone())),
        _ => None,
    }
}

/// The latest score of each member of one sorted set.
#[derive(Debug, Default)]
struct Scores {
    by_member: HashMap<Bytes, f64>,
    ranked: BTreeSet<(u64, Bytes)>,
}

impl Scores {
    fn insert(&mut self, member: Bytes, score: f64) {
        if let Some(before) = self.by_member.insert(member.clone(), score) {
            self.ranked.remove(&(rank(before), member.clone()));
        }
        self.ranked.insert((rank(score), member));
    }
}

/// Converts a score to an integer, such that the integers sort in the same order as the scores.
fn rank(score: f64) -> u64 {
    // Adding zero turns -0.0 into 0.0.
    let score = score + 0.0;
    // The bits of a negative float grow as its value falls, so invert them. Setting the top bit
    // puts all other floats above those.
    if score.is_sign_negative() {
        !score.to_bits()
    } else {
        score.to_bits() | (1 << 63)
    }
}

/// Parses the minimum or maximum of a score range, such as `5` or `(5`. The flag is `true` if the
/// bound is exclusive.
fn bound(text: &[u8]) -> Option<(f64, bool)> {
    match text.strip_prefix(b"(") {
        Some(rest) => Some((number(rest)?, true)),
        None => Some((number(text)?, false)),
    }
}

pub(super) fn number(text: &[u8]) -> Option<f64> {
    std::str::from_utf8(text).ok()?.parse().ok()
}
