//! Detects connections that bypassed the proxies, and queues that the manifest does not declare.
//!
//! Each provided dependency keeps its own record of its clients. That record is compared with the ports
//! of the proxies after all processes have exited.

use std::sync::Arc;

use rehearsal_checker::history::Event;
use rehearsal_proxy::dependency::Unlisted;

use super::coordinator::Coordinator;
use super::dependencies::Dependencies;
use super::environment::Environment;
use super::resources::Resources;

/// Checks that the history contains all the traffic that the dependencies received.
pub(super) struct Audit {
    environment: Arc<Environment>,
    coordinator: Coordinator,
    dependencies: Arc<Dependencies>,
}

impl Audit {
    pub(super) fn new(resources: &Resources) -> Self {
        Self {
            environment: Arc::clone(&resources.environment),
            coordinator: resources.coordinator.clone(),
            dependencies: Arc::clone(&resources.dependencies),
        }
    }

    /// Records a harness error for each dependency that was reached without a proxy.
    pub(super) async fn note_bypasses(&self) {
        for (name, provided) in &self.dependencies.provided {
            let reason = match provided.visitors().await {
                Ok(Some(callers)) => {
                    let known = self.coordinator.processes().tap_ports(name);
                    let past: Vec<String> = callers
                        .difference(&known)
                        .map(ToString::to_string)
                        .collect();
                    if past.is_empty() {
                        continue;
                    }
                    format!(
                        "a client connected to `{name}` without a proxy (from port {}), so its \
                         calls were not observed; pass the address to every process with the \
                         manifest's placeholders",
                        past.join(", ")
                    )
                }
                Ok(None) => continue,
                Err(reason) => format!("cannot list the clients of `{name}`: {reason}"),
            };
            self.coordinator.history().append(Event::Trouble { reason });
        }
    }

    /// Reports undeclared queues. Creating or sending to one is a warning. Receiving from one is a
    /// harness error, because those messages were not checked.
    pub(super) fn note_undeclared(&self) {
        for warning in self.coordinator.quiescence().note_consumers() {
            self.environment.note_inferred(&warning);
            self.coordinator.history().append(Event::Warned { warning });
        }
        for (name, provided) in &self.dependencies.provided {
            let queues = provided.lease.queues().into_iter();
            for Unlisted { taken, told } in queues.flat_map(|queues| queues.unlisted(name)) {
                self.coordinator.history().append(if taken {
                    Event::Trouble { reason: told }
                } else {
                    Event::Warned { warning: told }
                });
            }
        }
    }
}
