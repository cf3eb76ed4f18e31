//! What an answer says of the entries of streams.

use bytes::Bytes;
use rehearsal_manifest::protocol::redis::{KeyKind, RedisQueue};

use super::super::command::Command;
use super::super::subject::entry_id;
use super::super::value::RespValue;
use super::apply::By;
use super::copies::Mark;
use super::copy::{ElementAt, ElementCopy};
use super::{Item, QueueEffect, View, ViewState};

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

impl ViewState {
    /// The adding of an entry was answered. The group may be done with it already.
    pub(super) fn added(
        &mut self,
        queue: &RedisQueue,
        entry: &Bytes,
        fields: Vec<(Bytes, Bytes)>,
    ) -> Item {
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
}
