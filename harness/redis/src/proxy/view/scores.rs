//! Scores of members of sorted sets: which of them a range takes away.

use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;

use super::super::command::Command;
use super::super::value::RespValue;
use super::{View, ViewState};

/// The last score that each member of one set was given.
#[derive(Debug, Default)]
pub(super) struct Scores {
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

impl View {
    /// Notes the scores that a command gives, in sets that belong to a queue.
    pub(super) fn scored(&self, state: &mut ViewState, command: &Command, answer: &RespValue) {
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
}

impl ViewState {
    /// The members that a removal by score takes away, each with its key.
    pub(super) fn in_range(&mut self, command: &Command) -> Vec<(Bytes, Bytes)> {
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
