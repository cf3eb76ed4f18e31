//! What an answer says of the elements of queues.

use std::collections::BTreeSet;

use bytes::Bytes;
use rehearsal_core::ids::{Author, CallId, ConnectionId};
use rehearsal_manifest::protocol::redis::KeyKind;

use super::super::call::{RedisReply, RedisRequest};
use super::super::command::Command;
use super::super::elements::Element;
use super::super::value::RespValue;
use super::copies::Mark;
use super::copy::{ElementAt, ElementCopy};
use super::places::at_key;
use super::{QueueEffect, View, ViewState, moves, removals};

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

impl View {
    /// What was added comes before what was taken away: within a transaction nobody sees
    /// the one without the other.
    pub(super) fn apply(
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
        let to = moves::ends(command).map(|(_, to)| to);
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
}
