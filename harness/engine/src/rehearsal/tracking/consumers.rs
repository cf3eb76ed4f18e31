//! Tracks which role consumes which queue, according to the manifest and the observed calls.

use std::collections::BTreeSet;
use std::sync::Arc;

use rehearsal_core::ids::{DependencyName, RoleName};
use rehearsal_manifest::protocol::Receiving;
use rehearsal_manifest::{Binding, Manifest, Pattern};

use super::QueueNames;

/// A queue of the manifest.
pub(crate) type QueueOf = (DependencyName, String);

/// The declared and the observed consumers of each queue.
pub(crate) struct Consumers {
    manifest: Arc<Manifest>,
    queues: Arc<QueueNames>,
    /// Each role that has polled or subscribed to a queue, with the queue's name in the manifest.
    takers: BTreeSet<(RoleName, DependencyName, String)>,
}

impl Consumers {
    pub(crate) fn new(manifest: Arc<Manifest>, queues: Arc<QueueNames>) -> Self {
        Self {
            manifest,
            queues,
            takers: BTreeSet::new(),
        }
    }

    /// Records that a role has polled a queue. `server_name` is the queue's name on its server.
    pub(crate) fn note_taker(
        &mut self,
        role: &RoleName,
        dependency: &DependencyName,
        served: &str,
    ) {
        let mut queues = self.queues.iter();
        let of_manifest = queues.find(|((of, _), name)| of == dependency && *name == served);
        if let Some(((_, queue), _)) = of_manifest {
            let taker = (role.clone(), dependency.clone(), queue.clone());
            self.takers.insert(taker);
        }
    }

    /// Returns the queues that a role consumes, and for each whether the manifest declares it.
    /// Queues that a `background` timer polls are excluded.
    pub(crate) fn consumed(&self, role: &RoleName) -> Vec<(QueueOf, bool)> {
        let process = self.manifest.processes.get(role);
        let said = process.map(|process| process.consumes.as_slice());
        let said = said.unwrap_or_default();
        let mut all: Vec<(QueueOf, bool)> = said.iter().map(|one| (one.clone(), true)).collect();
        for (_, dependency, queue) in self.takers.iter().filter(|(of, ..)| of == role) {
            let one = (dependency.clone(), queue.clone());
            if !said.contains(&one) && !self.is_asked_by_a_timer(role, dependency) {
                all.push((one, false));
            }
        }
        all
    }

    fn is_asked_by_a_timer(&self, role: &RoleName, dependency: &DependencyName) -> bool {
        let mut timers = self.manifest.background.iter();
        timers.any(|timer| {
            let tick = timer.tick.as_ref();
            timer.role == *role
                && tick
                    .is_some_and(|tick| tick.dependency == *dependency && tick.pattern.is_receive())
        })
    }

    /// Returns the queues that need a consumer and have neither a declared nor an observed one.
    pub(crate) fn without_consumer(&self) -> Vec<QueueOf> {
        let manifest = &self.manifest;
        let roles: BTreeSet<&RoleName> = manifest.processes.keys().collect();
        let consumed: BTreeSet<QueueOf> = roles
            .into_iter()
            .flat_map(|role| self.consumed(role))
            .map(|(queue, _)| queue)
            .chain(
                self.takers
                    .iter()
                    .map(|(_, of, queue)| (of.clone(), queue.clone())),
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

    /// Returns warnings about facts that were inferred because the manifest omits them, and
    /// descriptions of the traffic that contradicts the manifest.
    pub(crate) fn compare_with_manifest(&self) -> (Vec<String>, Vec<String>) {
        let mut inferred = Vec::new();
        let mut doubts = Vec::new();
        for (role, process) in &self.manifest.processes {
            let all = self.consumed(role);
            let named = |said: bool| -> Vec<String> {
                let of = all.iter().filter(|(_, is_said)| *is_said == said);
                of.map(|((dependency, queue), _)| format!("`{dependency}/{queue}`"))
                    .collect()
            };
            let seen = named(false);
            if seen.is_empty() {
                continue;
            }
            // Consumers are tracked here only for polled and pushed queues.
            let asks = |(dependency, queue): &QueueOf| {
                let taker = (role.clone(), dependency.clone(), queue.clone());
                let of = self.manifest.dependencies.get(dependency);
                let is_noted = of.is_some_and(|of| {
                    matches!(
                        of.protocol.receiving(),
                        Some(Receiving::Polled | Receiving::Pushed)
                    )
                });
                !is_noted || self.takers.contains(&taker)
            };
            let said = named(true).join(" and ");
            let seen = seen.join(" and ");
            if process.consumes.is_empty() {
                inferred.push(format!(
                        "the {role} polls {seen} but has no `consumes`; treating it as a consumer"
                    ));
            } else if process.consumes.iter().any(asks) {
                inferred.push(format!(
                        "the {role} also polls {seen}, but its `consumes` lists only {said}; \
                         treating it as a consumer of both"
                    ));
            } else {
                doubts.push(format!(
                        "the {role} polled only {seen}, but its `consumes` lists {said}; update \
                         `consumes` in the manifest"
                    ));
            }
        }
        doubts.extend(self.taken_though_unconsumed());
        doubts.extend(self.manifest.blind_to_quiet().map(str::to_owned));

        inferred.extend(self.inferred_binds());
        (inferred, doubts)
    }

    /// Describes the queues that are declared `consumed: false` but were polled.
    fn taken_though_unconsumed(&self) -> Vec<String> {
        let takers = self.takers.iter().filter(|(role, dependency, queue)| {
            let of = self.manifest.dependencies.get(dependency);
            of.is_some_and(|of| of.config.is_unconsumed(queue))
                && !self.is_asked_by_a_timer(role, dependency)
        });
        takers.map(|(role, dependency, queue)| {
                format!(
                    "the {role} polls `{dependency}/{queue}`, but the manifest declares that \
                     queue as `consumed: false`"
                )
            }).collect()
    }

    /// Describes the databases that have no entry in `messages.correlate`.
    fn inferred_binds(&self) -> Vec<String> {
        let manifest = &self.manifest;
        let ends = manifest.terminal.values().map(|end| &end.stage);
        let bound: BTreeSet<&DependencyName> = ends
            .filter_map(|stage| match &manifest.stages.get(stage)?.binding {
                Binding::Boundary {
                    dependency,
                    pattern: Pattern::Statement(_) | Pattern::Transaction(_),
                    ..
                } => Some(dependency),
                _ => None,
            })
            .collect();
        bound.into_iter().filter(|database| !manifest.messages.recognise.contains_key(*database)).map(|database| {
                format!(
                    "`messages.correlate` has no entry for `{database}`; matching IDs against \
                     every bind value, as with `{database}: any-bind`"
                )
            }).collect()
    }
}
