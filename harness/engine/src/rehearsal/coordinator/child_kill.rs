//! Kills one child of a process, as the kernel does when memory runs out.
//!
//! When a call triggers this fault, the harness finds the child that made the call. First, the
//! proxies stop forwarding that child's traffic. Then the child is killed. After the child has
//! exited, its call is dropped. The other children keep running.

use std::sync::Arc;
use std::time::Duration;

use rehearsal_checker::history::Event;
use rehearsal_checker::model::Delivery;
use rehearsal_core::ids::{ConnectionId, FaultId, Incarnation};
use rehearsal_process::Descendant;
use rehearsal_proxy::intercept::Call;
use tokio::task::spawn_blocking;

use super::fault_log::FaultLog;
use super::outages::Outages;
use super::redelivery::Redelivery;
use super::shared::Shared;

/// Kills the child process that made a call.
#[derive(Clone)]
pub(crate) struct ChildKiller {
    shared: Arc<Shared>,
    log: FaultLog,
    outages: Outages,
    redelivery: Redelivery,
}

impl ChildKiller {
    pub(super) fn new(shared: &Arc<Shared>) -> Self {
        Self {
            shared: Arc::clone(shared),
            log: FaultLog::new(shared),
            outages: Outages::new(shared),
            redelivery: Redelivery::new(shared),
        }
    }

    /// Kills the child that made `call`, and records the outcome for each of `faults`. Returns the
    /// first of `faults` if the child was killed.
    pub(super) async fn kill_child(&self, call: &Call, faults: Vec<FaultId>) -> Option<FaultId> {
        let first = *faults.first()?;
        let killer = self.clone();
        let call = call.clone();
        // Use a separate task, because the proxy drops this future when the child disconnects.
        let task = tokio::spawn(async move {
            let result = killer.send_kill(call).await;
            killer.log.record_outcome_for_all(faults, &result);
            result.is_ok()
        });
        task.await.ok()?.then_some(first)
    }

    /// Returns the child that made `call`, and the process to which it belongs.
    pub(super) async fn find(&self, call: &Call) -> Result<(Descendant, Incarnation), String> {
        let incarnation = call.caller.incarnation().cloned();
        let incarnation = incarnation.ok_or("the call came from the client, not from a process")?;
        let already_exited = || format!("the calling process in {incarnation} had already exited");
        let endpoints = self
            .shared
            .state()
            .connections
            .endpoints_of(call.connection);
        let endpoints = endpoints.ok_or_else(already_exited)?;
        let injector = self.shared.injector().ok_or_else(already_exited)?;
        let parent = injector
            .process(incarnation.clone())
            .await
            .ok_or_else(already_exited)?;
        let found =
            spawn_blocking(move || Descendant::find_by_connection(&parent, endpoints)).await;
        match found.map_err(|error| error.to_string())? {
            Ok(child) => Ok((child, incarnation)),
            Err(error) => Err(format!("{incarnation}: {error}")),
        }
    }

    async fn send_kill(&self, call: Call) -> Result<String, String> {
        let (child, incarnation) = self.find(&call).await?;
        let shared = Arc::clone(&self.shared);
        let task = spawn_blocking(move || {
            let (connections, gates) = shared.state().connections.child_connections(&child);
            for gate in gates {
                gate.close_now();
            }
            child.kill().map(|()| (child.pid, connections))
        });
        let killed = task.await.map_err(|error| error.to_string())?;
        let (pid, connections) = killed.map_err(|error| format!("{incarnation}: {error}"))?;
        self.shared.history().append(Event::ChildKilled {
            incarnation: incarnation.clone(),
            pid: pid.as_raw(),
        });
        let evidence = format!("a child of {incarnation} (pid {pid}) was killed by SIGKILL");
        tokio::spawn(self.clone().clean_up_child(call, incarnation, connections));
        Ok(evidence)
    }

    /// Waits for the killed child's connections to close, then requeues the messages that the child
    /// had in flight. Messages that the parent process received stay in flight.
    async fn clean_up_child(self, call: Call, owner: Incarnation, connections: Vec<ConnectionId>) {
        // A child that receives messages may pass them on to other children, which are still
        // running. If the child was killed while receiving, requeue only the messages that `call`
        // delivered.
        let is_receive = self.shared.state().activity.is_receive(&call);
        // A server that is down cannot close its connections, so the timeout starts only afterward.
        self.outages.wait_until_all_usable().await;
        let closed = self.shared.wait_until(|| {
            let state = self.shared.state();
            let open =
                |connection: &ConnectionId| state.connections.endpoints_of(*connection).is_some();
            (!connections.iter().any(open)).then_some(())
        });
        if tokio::time::timeout(DRAIN_TIMEOUT, closed).await.is_err() {
            let reason = format!(
                "the connections of a child of {owner} were still open {DRAIN_TIMEOUT:?} after it was killed"
            );
            self.shared.history().append(Event::HarnessError { reason });
        }
        let state = self.shared.state();
        let is_orphaned = |delivery: &Delivery| {
            connections.contains(&delivery.connection) && (!is_receive || delivery.call == call.id)
        };
        let mut orphans = state.journal.in_flight(Some(&owner));
        orphans.retain(is_orphaned);
        self.redelivery.record_orphans(&orphans);
        drop(state);
        self.redelivery.requeue(orphans);
    }
}

/// How long a killed child's connections may take to close.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
