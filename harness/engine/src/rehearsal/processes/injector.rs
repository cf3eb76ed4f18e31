//! Does what a fault needs outside the proxies: signals a process, ends a visibility timeout, or
//! asks a server. The processes depend on the coordinator, so it reaches them through [`Injector`].

use std::sync::Arc;

use futures::future::BoxFuture;
use nix::sys::signal::Signal;
use rehearsal_checker::history::ExitCause;
use rehearsal_checker::model::Delivery;
use rehearsal_core::ids::{DependencyName, FaultId, Incarnation};
use rehearsal_process::{Child, ProcessState};

use super::super::coordinator::Injector;
use super::super::tracking::lifecycles::Lifecycle;
use super::Processes;

impl Injector for Processes {
    fn signal(
        &self,
        incarnation: Incarnation,
        signal: Signal,
        fault: Option<FaultId>,
    ) -> BoxFuture<'static, Result<String, String>> {
        let processes = self.clone();
        Box::pin(async move {
            let Some(current) = processes.current(&incarnation).await else {
                return Err(format!("{incarnation} had already exited"));
            };
            if signal == Signal::SIGKILL {
                // Block the process's traffic first, so that no further call is forwarded while the
                // signal is on its way.
                processes
                    .0
                    .coordinator
                    .processes()
                    .set_lifecycle(&incarnation, Lifecycle::Exiting);
                current.gate.close().await;
            }
            processes.record_signal(&incarnation, signal, fault);
            let pid = current.child.pid();
            // Both a success and a failure are sentences for the history.
            match signal {
                Signal::SIGKILL => {
                    processes
                        .terminate(&current, signal, ExitCause::Requested)
                        .await
                }
                Signal::SIGSTOP => {
                    processes
                        .0
                        .coordinator
                        .processes()
                        .set_lifecycle(&incarnation, Lifecycle::Suspended);
                    current
                        .child
                        .signal(signal)
                        .map_err(|error| error.to_string())?;
                    if current.child.stopped().await {
                        Ok(format!("{incarnation} (pid {pid}) is suspended"))
                    } else {
                        Err(format!(
                            "{incarnation} (pid {pid}) exited instead of being suspended"
                        ))
                    }
                }
                Signal::SIGCONT => {
                    current
                        .child
                        .signal(signal)
                        .map_err(|error| error.to_string())?;
                    if current.child.running().await {
                        processes
                            .0
                            .coordinator
                            .processes()
                            .set_lifecycle(&incarnation, Lifecycle::Running);
                        Ok(format!("{incarnation} (pid {pid}) resumed"))
                    } else {
                        Err(format!(
                            "{incarnation} (pid {pid}) exited instead of resuming"
                        ))
                    }
                }
                _ => {
                    current.signal_for(signal, ExitCause::Requested)?;
                    Ok(match current.child.state() {
                        ProcessState::Exited(outcome) => {
                            format!("{incarnation} (pid {pid}) {outcome}")
                        }
                        ProcessState::Running | ProcessState::Stopped => {
                            format!("{signal} was delivered to {incarnation} (pid {pid})")
                        }
                    })
                }
            }
        })
    }

    fn process(&self, incarnation: Incarnation) -> BoxFuture<'static, Option<Child>> {
        let processes = self.clone();
        Box::pin(async move { Some(processes.current(&incarnation).await?.child) })
    }

    fn expire(&self, orphans: Vec<Delivery>) -> BoxFuture<'static, ()> {
        let processes = self.clone();
        Box::pin(async move { processes.expire_all(orphans).await })
    }

    fn prepare_crash(&self, name: DependencyName) -> BoxFuture<'static, ()> {
        let dependencies = Arc::clone(&self.0.dependencies);
        Box::pin(async move { dependencies.prepare_crash(&name).await })
    }

    fn wait_until_answering(&self, name: DependencyName) -> BoxFuture<'static, Result<(), String>> {
        let dependencies = Arc::clone(&self.0.dependencies);
        Box::pin(async move { dependencies.wait_until_answering(&name).await })
    }

    fn has_lock_waits(&self) -> BoxFuture<'static, bool> {
        let dependencies = Arc::clone(&self.0.dependencies);
        Box::pin(async move { dependencies.has_lock_waits().await.unwrap_or(false) })
    }

    fn force_visible(&self, deliveries: Vec<Delivery>) -> BoxFuture<'static, usize> {
        let processes = self.clone();
        // Unlike those of `expire`, these deliveries still have a running consumer.
        let are_orphans = false;
        Box::pin(async move { processes.force_visible(deliveries, are_orphans).await })
    }
}
