//! What an answer says of the entries of streams.

use bytes::Bytes;

use super::super::command::Command;
use super::super::queue::{KeyKind, RedisQueue};
use super::super::value::RespValue;
use super::apply::By;
use super::copies::Mark;
use super::copy::{ElementAt, ElementCopy};
use super::{QueueEffect, View, ViewState};

impl View {
    pub(super) fn of_streams(
        &self,
        state: &mut ViewState,
        (author, ..): By<'_>,
        command: &Command,
        answer: &RespValue,
        effects: &mut Vec<QueueEffect>,
    ) {
        let key = command.keys().first().map(|key| (*key).clone());
        let group = |queue: &&RedisQueue, wanted: Option<&Bytes>| {
            matches!(&queue.kind, KeyKind::Stream { group, .. }
                if wanted.is_none_or(|wanted| group.as_bytes() == wanted))
        };
        let of = |key: &Bytes, wanted: Option<&Bytes>| -> Vec<&RedisQueue> {
            let at = self
                .queues
                .values()
                .filter(|queue| queue.key().as_bytes() == key);
            at.filter(|queue| group(queue, wanted)).collect()
        };
        let (at_group, consumer) = match command.name.as_str() {
            "XREADGROUP" => (command.option("GROUP").map(|at| at + 1), 1),
            "XCLAIM" | "XAUTOCLAIM" | "XACK" => (Some(1), 1),
            _ => (None, 0),
        };
        let named = at_group.and_then(|at| command.arguments.get(at)).cloned();
        match command.name.as_str() {
            "XADD" => {
                let (Some(key), Some(entry), Some((_, fields))) =
                    (key, answer.text(), command.added())
                else {
                    return;
                };
                for queue in of(&key, None) {
                    let number = state.entry(queue, entry, fields.clone());
                    let copy = &state.copies[number];
                    let (item, id) = (copy.item(), copy.id.clone());
                    effects.push(QueueEffect::Sent(item));
                    if state.done.contains(&id) {
                        for number in state.copies.with(&Mark::Id(id)).clone() {
                            state.copies.remove(number);
                        }
                    }
                }
            }
            "XREADGROUP" | "XCLAIM" | "XAUTOCLAIM" => {
                let consumer = at_group.and_then(|at| command.arguments.get(at + consumer));
                let consumer = consumer.cloned().unwrap_or_default();
                let unacknowledged = command.option("NOACK").is_none();
                for element in command.received(answer) {
                    let Some(entry) = &element.entry else {
                        continue;
                    };
                    for queue in of(&element.key, named.as_ref()) {
                        let number = state.entry(queue, entry, element.fields.clone());
                        let at = ElementAt::Read {
                            stream: element.key.clone(),
                            group: named.clone().unwrap_or_default(),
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
                state.settle_entries(&of(&key, named.as_ref()), command, effects);
            }
            _ => {}
        }
    }
}

impl ViewState {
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
            for queue in queues {
                let mark = Mark::Entry(queue.name(), entry.clone());
                if let Some(number) = self.copies.find(&mark, settles) {
                    self.done(number, effects);
                }
            }
        }
    }
}
