//! Gives different routes to processes that share one filter.
//!
//! A process can have only one supervisor, and a copy of a snapshot inherits that of the snapshot.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::scope::Routes;

/// Returns the number that a thread shares with its process's descendants.
pub type Identify = fn(i32) -> Option<u64>;

/// The processes under one filter that have routes of their own. All others get the routes with which
/// the filter was installed.
#[derive(Clone, Debug)]
pub struct Family {
    identify: Identify,
    relatives: Arc<Mutex<BTreeMap<u64, Routes>>>,
}

/// Keeps the routes of a process until it is dropped.
#[derive(Debug)]
pub struct Relative(Family, u64);

impl Family {
    pub(crate) fn new(identify: Identify) -> Self {
        Self {
            identify,
            relatives: Arc::default(),
        }
    }

    /// Makes the threads that have `number` follow `routes`.
    pub fn add(&self, number: u64, routes: Routes) -> Relative {
        self.relatives().insert(number, routes);
        Relative(self.clone(), number)
    }

    pub(crate) fn contains(&self, number: u64) -> bool {
        self.relatives().contains_key(&number)
    }

    pub(crate) fn routes_of(&self, thread: i32) -> Option<(u64, Routes)> {
        let number = (self.identify)(thread)?;
        Some((number, self.relatives().get(&number)?.clone()))
    }

    fn relatives(&self) -> MutexGuard<'_, BTreeMap<u64, Routes>> {
        self.relatives
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Relative {
    fn drop(&mut self) {
        self.0.relatives().remove(&self.1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Machine, Scope, Table};

    #[test]
    fn only_a_current_relative_has_its_routes() {
        let family = Family::new(|thread| u64::try_from(thread / 10).ok());
        let routes = Scope::new(Arc::new(Machine::read())).add(Table::new("worker"));
        let relative = family.add(1, routes);
        assert!(family.routes_of(12).is_some());
        assert!(family.routes_of(20).is_none());
        drop(relative);
        assert!(family.routes_of(12).is_none());
    }
}
