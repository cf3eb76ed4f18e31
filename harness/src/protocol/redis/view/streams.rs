//! What an answer says of the entries of streams.

use bytes::Bytes;

use super::super::command::Command;
use super::super::queue::{KeyKind, RedisQueue};
use super::super::value::RespValue;
use super::apply::By;
use super::copy::ElementAt;
use super::{QueueEffect, View, ViewState};

impl View {
    pub(super) fn of_streams(
        &self,
        state: &mut ViewState,
        (author, _): By<'_>,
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
                    let copy = state.entry(queue, entry, fields.clone());
                    let (item, id) = (copy.item(), copy.id.clone());
                    effects.push(QueueEffect::Sent(item));
                    if state.done.contains(&id) {
                        state.copies.retain(|copy| copy.id != id);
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
                        let copy = state.entry(queue, entry, element.fields.clone());
                        let at = ElementAt::Read {
                            stream: element.key.clone(),
                            group: named.clone().unwrap_or_default(),
                            consumer: consumer.clone(),
                        };
                        effects.push(copy.deliver(author, at));
                        if !unacknowledged {
                            let id = copy.id.clone();
                            state.done(&id, effects);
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
        for part in command.parts() {
            for queue in queues {
                let name = queue.name();
                let known = self.copies.iter().find(|copy| {
                    copy.queue == name
                        && copy.entry == part.entry
                        && (command.name == "XDEL" || matches!(copy.at, ElementAt::Read { .. }))
                });
                if let Some(id) = known.map(|copy| copy.id.clone()) {
                    self.done(&id, effects);
                }
            }
        }
    }
}
