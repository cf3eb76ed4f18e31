//! Elements as they arrive at keys, move between them and leave them.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::super::queue::RedisQueue;
use super::apply::By;
use super::copy::{ElementAt, ElementCopy};
use super::{QueueEffect, ViewState};

impl ViewState {
    /// A push was answered.
    pub(super) fn arrived(
        &mut self,
        queue: &RedisQueue,
        text: &Bytes,
        (_, call): By<'_>,
    ) -> Option<QueueEffect> {
        let of_call = |copy: &&mut ElementCopy| {
            copy.text == *text && copy.pushing.as_ref().is_some_and(|(by, _)| *by == call)
        };
        let copy = self.copies.iter_mut().find(of_call)?;
        let (_, before) = copy.pushing.take()?;
        match before {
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
        }
    }

    /// The element of a queue that is taken first, made known if it is not.
    pub(super) fn waiting(&mut self, queue: &RedisQueue, text: &Bytes) -> usize {
        let name = queue.name();
        let is = |copy: &ElementCopy| {
            copy.at == ElementAt::Waiting && copy.text == *text && copy.queue == name
        };
        let settled = |copy: &ElementCopy| is(copy) && copy.pushing.is_none();
        let found = self.copies.iter().position(settled);
        // One that is being pushed to this queue may stand under the queue it comes from.
        let pushed = |copy: &ElementCopy| {
            let comes = copy
                .pushing
                .as_ref()
                .is_some_and(|(_, before)| before.is_some() || copy.queue == name);
            copy.at == ElementAt::Waiting && copy.text == *text && comes
        };
        let found = found.or_else(|| self.copies.iter().position(pushed));
        let found = found.or_else(|| self.put_there(queue, text));
        found.unwrap_or_else(|| {
            let copy = self.new_copy(queue, text.clone());
            self.copies.push(copy);
            self.copies.len() - 1
        })
    }

    pub(super) fn popped(
        &mut self,
        queue: &RedisQueue,
        text: &Bytes,
        (author, call): By<'_>,
        kept: Option<Bytes>,
    ) -> Vec<QueueEffect> {
        let place = self.waiting(queue, text);
        let copy = &mut self.copies[place];
        copy.queue = queue.name();
        let at = match kept {
            Some(key) => at_key(&key, text),
            None => ElementAt::Hand(call),
        };
        let done = matches!(at, ElementAt::Hand(_)) && queue.processing.is_empty();
        let mut effects = vec![copy.deliver(author, at)];
        if done {
            let id = copy.id.clone();
            self.done(&id, &mut effects);
        }
        effects
    }

    pub(super) fn moved(
        &mut self,
        from: &RedisQueue,
        to: &RedisQueue,
        text: &Bytes,
    ) -> Vec<QueueEffect> {
        let place = self.waiting(from, text);
        let copy = &mut self.copies[place];
        copy.queue = to.name();
        vec![QueueEffect::Sent(copy.item())]
    }

    /// The element that is worked on at this key, by this name.
    pub(super) fn processing(&self, key: &Bytes, handle: &Bytes) -> Option<usize> {
        let at = (key.clone(), handle.clone());
        self.copies.iter().position(|copy| match &copy.at {
            ElementAt::Processing(places) => places.contains(&at),
            _ => false,
        })
    }

    /// An element leaves one of the places where it is worked on.
    pub(super) fn leaves(
        &mut self,
        place: usize,
        (key, handle): (&Bytes, &Bytes),
        effects: &mut Vec<QueueEffect>,
    ) {
        let copy = &mut self.copies[place];
        let ElementAt::Processing(places) = &mut copy.at else {
            return;
        };
        places.remove(&(key.clone(), handle.clone()));
        if places.is_empty() {
            let id = copy.id.clone();
            self.done(&id, effects);
        }
    }

    /// An element is nowhere any more.
    pub(super) fn done(&mut self, id: &str, effects: &mut Vec<QueueEffect>) {
        if let Some(place) = self.copies.iter().position(|copy| copy.id == id) {
            let copy = self.copies.remove(place);
            if copy.entry.is_some() {
                self.done.insert(copy.id.clone());
            }
            effects.push(QueueEffect::Deleted(copy.item(), copy.receipt()));
        }
    }
}

pub(super) fn at_key(key: &Bytes, handle: &Bytes) -> ElementAt {
    ElementAt::Processing(BTreeSet::from([(key.clone(), handle.clone())]))
}
