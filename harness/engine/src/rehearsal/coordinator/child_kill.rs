//! Kills one child of a process, as the kernel does when memory runs out.
//!
//! The victim is the child that owns the held call's connection. Its gates close before it is
//! killed, and the call is dropped only after it has exited. The other children keep running.

use std::sync::Arc;
use std::time::Duration;

use rehearsal_checker::history::Event;
use rehearsal_checker::model::Delivery;
use rehearsal_core::ids::{ConnectionId, FaultId, Incarnation};
use rehearsal_process::Offspring;
use rehearsal_proxy::tap::Call;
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
    pub(super) fn new(
        shared: Arc<Shared>,
        log: FaultLog,
        outages: Outages,
        redelivery: Redelivery,
    ) -> Self {
        Self {
            shared,
            log,
            outages,
            redelivery,
        }
    }

    /// Kills the child that made a call. On success, returns the first fault that requested the
    /// kill.
    pub(super) async fn kill_child(&self, call: &Call, faults: Vec<FaultId>) -> Option<FaultId> {
        let first = *faults.first()?;
        let (killer, call) = (self.clone(), call.clone());
        // Use a separate task, because the proxy drops this future when the child disconnects.
        let killing = tokio::spawn(async move {
            let seen = killer.strike_child(call).await;
            killer.log.witness_all(faults, &seen);
            seen.is_ok()
        });
        killing.await.ok()?.then_some(first)
    }

    async fn strike_child(&self, call: Call) -> Result<String, String> {
        let incarnation = call.author.incarnation().cloned();
        let incarnation = incarnation.ok_or("the call came from the client, not from a process")?;
        let gone = || format!("the calling process in {incarnation} had already exited");
        let ends = self.shared.state().connections.ends_of(call.connection);
        let ends = ends.ok_or_else(gone)?;
        let injector = self.shared.injector().ok_or_else(gone)?;
        let parent = injector
            .process(incarnation.clone())
            .await
            .ok_or_else(gone)?;
        let shared = Arc::clone(&self.shared);
        let killing = spawn_blocking(move || {
            let child = Offspring::holding(&parent, ends)?;
            let (connections, gates) = shared.state().connections.of_child(&child);
            for gate in gates {
                gate.shut();
            }
            child.kill().map(|()| (child.pid, connections))
        });
        let killed = killing.await.map_err(|error| error.to_string())?;
        let (pid, connections) = killed.map_err(|error| format!("{incarnation}: {error}"))?;
        self.shared.history().append(Event::ChildKilled {
            incarnation: incarnation.clone(),
            pid: pid.as_raw(),
        });
        let evidence = format!("a child of {incarnation} (pid {pid}) was killed by SIGKILL");
        tokio::spawn(self.clone().settle_child(call, incarnation, connections));
        Ok(evidence)
    }

    /// Returns the child's own deliveries to their queue once its connections have closed. The
    /// parent keeps its deliveries.
    async fn settle_child(self, call: Call, owner: Incarnation, connections: Vec<ConnectionId>) {
        // A child killed during a receive may have passed its earlier messages to other children.
        let reads = self.shared.state().activity.is_receive(&call);
        self.outages.all_usable().await;
        let ended = self.shared.until(|| {
            let state = self.shared.state();
            let open = |connection: &ConnectionId| state.connections.ends_of(*connection).is_some();
            (!connections.iter().any(open)).then_some(())
        });
        if tokio::time::timeout(DRAIN, ended).await.is_err() {
            let reason = format!(
                "the connections of a child of {owner} were still open {DRAIN:?} after it was killed"
            );
            self.shared.history().append(Event::Trouble { reason });
        }
        let state = self.shared.state();
        let died_with_it = |delivery: &Delivery| {
            connections.contains(&delivery.connection) && (!reads || delivery.call == call.id)
        };
        let mut orphans = state.journal.hand(Some(&owner));
        orphans.retain(died_with_it);
        self.redelivery.note_orphans(&orphans);
        drop(state);
        self.redelivery.give_back(orphans);
    }
}

/// How long a killed child's connections may take to close.
const DRAIN: Duration = Duration::from_secs(10);
