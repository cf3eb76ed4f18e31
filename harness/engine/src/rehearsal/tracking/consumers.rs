//! Tracks which role consumes which queue, according to the manifest and the observed calls.

use std::collections::BTreeSet;
use std::sync::Arc;

use rehearsal_core::ids::{DependencyName, RoleName};
use rehearsal_core::text::short_list;
use rehearsal_manifest::Manifest;
use rehearsal_manifest::protocol::ReceiveMode;

use super::QueueNames;

/// A dependency, and the name that one of its queues has in the manifest.
pub(crate) type QueueRef = (DependencyName, String);

/// The declared and the observed consumers of each queue.
pub(crate) struct Consumers {
    manifest: Arc<Manifest>,
    queues: Arc<QueueNames>,
    /// Each role that has polled or subscribed to a queue, with the queue's name in the manifest.
    pollers: BTreeSet<(RoleName, DependencyName, String)>,
}

impl Consumers {
    pub(crate) fn new(manifest: Arc<Manifest>, queues: Arc<QueueNames>) -> Self {
        Self {
            manifest,
            queues,
            pollers: BTreeSet::new(),
        }
    }

    /// Records that a role has polled a queue. `server_name` is the queue's name on its server.
    pub(crate) fn record_poll(
        &mut self,
        role: &RoleName,
        dependency: &DependencyName,
        server_name: &str,
    ) {
        let mut queues = self.queues.iter();
        let declared_queue =
            queues.find(|((owner, _), name)| owner == dependency && *name == server_name);
        if let Some(((_, queue), _)) = declared_queue {
            let poller = (role.clone(), dependency.clone(), queue.clone());
            self.pollers.insert(poller);
        }
    }

    /// Returns the queues that a role consumes. The flag is true if the role's `consumes` key lists
    /// the queue, and false if the harness only saw the role poll it. If a `background` task of
    /// the role polls a dependency, only the listed queues of that dependency count.
    pub(crate) fn consumed(&self, role: &RoleName) -> Vec<(QueueRef, bool)> {
        let process = self.manifest.processes.get(role);
        let declared = process.map(|process| process.consumes.as_slice());
        let declared = declared.unwrap_or_default();
        let mut all: Vec<(QueueRef, bool)> = declared
            .iter()
            .map(|queue_ref| (queue_ref.clone(), true))
            .collect();
        for (_, dependency, queue) in self.pollers.iter().filter(|(poller, ..)| poller == role) {
            let queue_ref = (dependency.clone(), queue.clone());
            if !declared.contains(&queue_ref) && !self.is_polled_by_timer(role, dependency) {
                all.push((queue_ref, false));
            }
        }
        all
    }

    fn is_polled_by_timer(&self, role: &RoleName, dependency: &DependencyName) -> bool {
        let mut timers = self.manifest.background.iter();
        timers.any(|timer| {
            let tick = timer.call.as_ref();
            timer.role == *role
                && tick
                    .is_some_and(|tick| tick.dependency == *dependency && tick.pattern.is_receive())
        })
    }

    /// Returns the queues that need a consumer but have none, either declared or observed.
    pub(crate) fn without_consumer(&self) -> Vec<QueueRef> {
        let manifest = &self.manifest;
        let roles: BTreeSet<&RoleName> = manifest.processes.keys().collect();
        let consumed: BTreeSet<QueueRef> = roles
            .into_iter()
            .flat_map(|role| self.consumed(role))
            .map(|(queue, _)| queue)
            // A `background` task does not make its role a consumer, but it does empty its queue.
            .chain(
                self.pollers
                    .iter()
                    .map(|(_, dependency, queue)| (dependency.clone(), queue.clone())),
            )
            .collect();
        manifest
            .queues()
            .filter(|(name, queue)| {
                let config = &manifest.dependencies[*name].config;
                !config.is_unconsumed(queue) && !config.is_dead_letter(queue)
            })
            .map(|(name, queue)| (name.clone(), queue.clone()))
            .filter(|queue| !consumed.contains(queue))
            .collect()
    }

    /// Compares the traffic with the manifest and returns two lists. The first has warnings about
    /// settings that had to be inferred. The second describes traffic that contradicts the
    /// manifest.
    pub(crate) fn compare_with_manifest(&self) -> (Vec<String>, Vec<String>) {
        let mut inferred = Vec::new();
        let mut contradictions = Vec::new();
        for (role, process) in &self.manifest.processes {
            let all = self.consumed(role);
            let queue_names = |declared: bool| -> Vec<String> {
                let matching = all
                    .iter()
                    .filter(|(_, is_declared)| *is_declared == declared);
                matching
                    .map(|((dependency, queue), _)| format!("`{dependency}/{queue}`"))
                    .collect()
            };
            let observed_queues = queue_names(false);
            if observed_queues.is_empty() {
                continue;
            }
            // Polls are recorded only for some protocols. If the queue uses any other protocol,
            // assume that it was polled.
            let is_polled = |(dependency, queue): &QueueRef| {
                let poller = (role.clone(), dependency.clone(), queue.clone());
                let declared = self.manifest.dependencies.get(dependency);
                let is_tracked = declared.is_some_and(|declared| {
                    declared
                        .protocol
                        .receive_mode()
                        .is_some_and(ReceiveMode::reveals_consumers)
                });
                !is_tracked || self.pollers.contains(&poller)
            };
            let declared = short_list(queue_names(true));
            let observed_queues = short_list(observed_queues);
            if process.consumes.is_empty() {
                inferred.push(format!(
                    "the {role} polls {observed_queues}, so it is treated as a consumer; add \
                     `consumes` to the process"
                ));
            } else if process.consumes.iter().any(is_polled) {
                inferred.push(format!(
                        "the {role} also polls {observed_queues}, so it is treated as a consumer; update \
                     its `consumes`, which lists only {declared}"
                    ));
            } else {
                contradictions.push(format!(
                        "the {role} polled only {observed_queues}, but its `consumes` lists {declared}; update \
                         `consumes` in the manifest"
                    ));
            }
        }
        contradictions.extend(self.unexpected_polls());
        contradictions.extend(self.manifest.idle_detection_warning().map(str::to_owned));
        (inferred, contradictions)
    }

    /// Describes the queues that are declared `consumed: false` but were polled.
    fn unexpected_polls(&self) -> Vec<String> {
        let pollers = self.pollers.iter().filter(|(role, dependency, queue)| {
            let declared = self.manifest.dependencies.get(dependency);
            declared.is_some_and(|declared| declared.config.is_unconsumed(queue))
                && !self.is_polled_by_timer(role, dependency)
        });
        pollers
            .map(|(role, dependency, queue)| {
                format!(
                    "the {role} polls `{dependency}/{queue}`, but the manifest declares that \
                     queue as `consumed: false`"
                )
            })
            .collect()
    }
}
