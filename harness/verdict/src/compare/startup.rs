//! Recognizes a record that each start of a system makes under a key that depends on the clock.
//!
//! A library may schedule its next recurring job under a hash of the time at which that job is due. The control
//! runs start together and agree on that key, but a test that starts minutes later has another.

use std::collections::HashSet;

use super::filter::{identity, skeleton_address};
use super::item::{Item, State};

/// The records that a system has without work.
#[derive(Clone, Debug, Default)]
pub(super) struct StartupRecords {
    /// The identifying leaves of each.
    all: HashSet<Item>,
    /// Likewise for those that no workload removes.
    lasting: Vec<Item>,
}

impl StartupRecords {
    pub(super) fn new(idle: &State, worked: &[&State]) -> Self {
        let keyed = idle.items.iter().filter(|item| !item.store.key.is_empty());
        let mut lasting: Vec<Item> = keyed.map(identity).collect();
        for state in worked {
            let remaining = identities(&state.items);
            lasting.retain(|key| remaining.contains(key));
        }
        Self {
            all: identities(&idle.items),
            lasting,
        }
    }

    /// Returns the key of each lasting record that the deployment of `state` never had, and the record that it had
    /// in its place. That record is unchanged since before the first message, so no fault has damaged it.
    pub(super) fn renamed<'a>(&'a self, state: &'a State) -> Vec<(&'a Item, &'a Item)> {
        let is_new = |item: &&Item| !self.all.contains(&identity(item));
        let mut own: Vec<&Item> = state.initial.iter().filter(is_new).collect();
        if own.is_empty() {
            return Vec::new();
        }
        let last: HashSet<&Item> = state.items.iter().collect();
        own.retain(|item| last.contains(item));
        let initial = identities(&state.initial);
        let absent = self.lasting.iter().filter(|key| !initial.contains(key));
        let form = |item: &Item| skeleton_address(&item.address(), &item.store);
        let pair = |usual: &'a Item| {
            let index = own.iter().position(|item| form(item) == form(usual))?;
            Some((usual, own.swap_remove(index)))
        };
        absent.filter_map(pair).collect()
    }
}

fn identities(items: &[Item]) -> HashSet<Item> {
    items.iter().map(identity).collect()
}
