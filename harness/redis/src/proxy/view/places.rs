//! Elements as they arrive at keys, move between them and leave them.

use std::collections::BTreeSet;

use bytes::Bytes;
use rehearsal_manifest::protocol::redis::RedisQueue;

use super::apply::By;
use super::copies::Mark;
use super::copy::ElementAt;
use super::{QueueEffect, ViewState};

impl ViewState {
    /// A push was answered.
    pub(super) fn arrived(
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
    pub(super) fn waiting(&mut self, queue: &RedisQueue, text: &Bytes) -> u64 {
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

    pub(super) fn popped(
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

    pub(super) fn moved(
        &mut self,
        from: &RedisQueue,
        to: &RedisQueue,
        text: &Bytes,
    ) -> Vec<QueueEffect> {
        let number = self.waiting(from, text);
        self.copies.change(number, |copy| copy.queue = to.name());
        vec![QueueEffect::Sent(self.copies[number].item())]
    }

    /// The element that is worked on at this key, by this name.
    pub(super) fn processing(&self, key: &Bytes, handle: &Bytes) -> Option<u64> {
        self.copies.first([Mark::AtAs(key.clone(), handle.clone())])
    }

    /// An element leaves a key where it is worked on: by one name, or by all that it has there.
    pub(super) fn leaves(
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
    pub(super) fn done(&mut self, number: u64, effects: &mut Vec<QueueEffect>) {
        let copy = self.copies.remove(number);
        if copy.entry.is_some() {
            self.done.insert(copy.id.clone());
        }
        effects.push(QueueEffect::Deleted(copy.item(), copy.receipt()));
    }
}

pub(super) fn at_key(key: &Bytes, handle: &Bytes) -> ElementAt {
    ElementAt::Processing(BTreeSet::from([(key.clone(), handle.clone())]))
}
