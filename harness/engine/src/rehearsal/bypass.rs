//! Detects connections that bypassed the proxies, and queues that the manifest does not declare.
//!
//! Each dependency records the source port of every connection that it accepts. After all processes
//! have exited, the harness checks that each of those ports belonged to a proxy.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rehearsal_checker::history::Event;
use rehearsal_proxy::dependency::UndeclaredQueue;

use super::coordinator::Coordinator;
use super::dependencies::Dependencies;
use super::environment::Environment;
use super::resources::Resources;

/// Checks that the history contains all the traffic that the dependencies received.
pub(super) struct BypassAudit {
    environment: Arc<Environment>,
    coordinator: Coordinator,
    dependencies: Arc<Dependencies>,
    has_checked: AtomicBool,
}

impl BypassAudit {
    pub(super) fn new(resources: &Resources) -> Self {
        Self {
            environment: Arc::clone(&resources.environment),
            coordinator: resources.coordinator.clone(),
            dependencies: Arc::clone(&resources.dependencies),
            has_checked: AtomicBool::new(false),
        }
    }

    /// Records a harness error for each dependency that was reached without a proxy, and the
    /// refusals that no proxy saw. Only the first call checks.
    pub(super) async fn record_bypasses(&self) {
        if self.has_checked.swap(true, Ordering::Relaxed) {
            return;
        }
        for (name, provided) in &self.dependencies.provided {
            for reason in provided.lease.refusals(name).await {
                self.coordinator.history().append(Event::Refused { reason });
            }
            let reason = match provided.clients().await {
                Ok(Some(client_ports)) => {
                    let proxy_ports = self.coordinator.processes().proxy_ports(name);
                    let bypassing: Vec<String> = client_ports
                        .difference(&proxy_ports)
                        .map(ToString::to_string)
                        .collect();
                    if bypassing.is_empty() {
                        continue;
                    }
                    format!(
                        "a client connected to `{name}` without a proxy (from port {}), so its \
                         calls were not observed; pass the address to every process with the \
                         manifest's placeholders",
                        bypassing.join(", ")
                    )
                }
                Ok(None) => continue,
                Err(reason) => format!("cannot list the clients of `{name}`: {reason}"),
            };
            self.coordinator
                .history()
                .append(Event::HarnessError { reason });
        }
    }

    /// Reports the queues that the system used but the manifest does not declare. Creating such a
    /// queue or sending to it causes a warning. Receiving from such a queue causes a harness error,
    /// because the harness has not checked the messages in that queue.
    pub(super) fn record_undeclared_queues(&self) {
        for warning in self.coordinator.pending_work().check_consumers() {
            self.environment.record_inferred(&warning);
            self.coordinator.history().append(Event::Warned { warning });
        }
        for (name, provided) in &self.dependencies.provided {
            let queues = provided.lease.queues().into_iter();
            for UndeclaredQueue {
                was_consumed,
                message: description,
                is_missing,
                name: queue,
            } in queues.flat_map(|queues| queues.undeclared_queues(name))
            {
                // A process may exit for lack of its queue, so `init` needs this from a failed start too.
                if is_missing {
                    self.dependencies
                        .redirects
                        .note(super::Sighting::MissingQueue {
                            dependency: name.to_string(),
                            name: queue,
                        });
                }
                self.coordinator.history().append(if was_consumed {
                    Event::HarnessError {
                        reason: description,
                    }
                } else {
                    Event::Warned {
                        warning: description,
                    }
                });
            }
        }
    }
}
