//! The facts that the coordinator tracks during a rehearsal.
//!
//! Each submodule defines a type that tracks one kind of fact. These types never lock or wait,
//! because the coordinator keeps them all behind one lock.

pub(crate) mod activity;
pub(crate) mod connections;
pub(crate) mod consumers;
pub(crate) mod interventions;
pub(crate) mod journal;
pub(crate) mod lifecycles;
pub(crate) mod terminal_stages;
pub(crate) mod work;

use std::collections::BTreeMap;

use rehearsal_core::ids::DependencyName;

/// Maps `(dependency, queue)` from the manifest to the queue's name on the server.
pub(crate) type QueueNames = BTreeMap<(DependencyName, String), String>;
