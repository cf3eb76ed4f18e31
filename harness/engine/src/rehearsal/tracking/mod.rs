//! The facts that the coordinator tracks during a rehearsal.
//!
//! Each type owns one kind of fact and does no locking or waiting. The coordinator keeps them all
//! behind one lock.

pub(crate) mod activity;
pub(crate) mod connections;
pub(crate) mod consumers;
pub(crate) mod interventions;
pub(crate) mod journal;
pub(crate) mod lifecycles;
pub(crate) mod terminal_stages;

use std::collections::BTreeMap;

use rehearsal_core::ids::DependencyName;

/// The name that each queue has on its server. The key is the dependency and the queue's name in
/// the manifest.
pub(crate) type QueueNames = BTreeMap<(DependencyName, String), String>;
