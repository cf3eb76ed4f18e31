//! The kill of one child of a process, the way the kernel kills one when memory runs out.
//!
//! The child is the one that holds the connection of the held call. Its own connections are
//! gated, it is killed and seen dead, and only then is the call dropped. The others go on.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::spawn_blocking;

use super::{Coordinator, Delivery};
use crate::deployment::Offspring;
use crate::history::Event;
use crate::ids::{ConnectionId, FaultId, Incarnation};
use crate::tap::{Call, Gate};

/// How long dependencies may take to see the end of a dead child's connections.
const DRAIN: Duration = Duration::from_secs(10);

impl Coordinator {
    /// Kills the child that made a call. If it is dead, gives back who ordered that.
    pub(super) async fn kill_child(&self, call: &Call, faults: Vec<FaultId>) -> Option<FaultId> {
        let first = *faults.first()?;
        let (coordinator, call) = (self.clone(), call.clone());
        // A task of its own: the tap drops the held future when the child's connection ends.
        let killing = tokio::spawn(async move {
            let seen = coordinator.strike_child(call).await;
            coordinator.witness_all(faults, &seen);
            seen.is_ok()
        });
        killing.await.ok()?.then_some(first)
    }

    async fn strike_child(&self, call: Call) -> Result<String, String> {
        let incarnation = call.author.incarnation().cloned();
        let incarnation = incarnation.ok_or("it was no process that made the call")?;
        let gone = || format!("the caller in {incarnation} was gone already");
        let ends = self
            .state()
            .wires
            .sockets
            .get(&call.connection)
            .map(|it| it.0);
        let ends = ends.ok_or_else(gone)?;
        let injector = self.injector().ok_or_else(gone)?;
        let parent = injector
            .process(incarnation.clone())
            .await
            .ok_or_else(gone)?;
        let coordinator = self.clone();
        let killing = spawn_blocking(move || {
            let child = Offspring::holding(&parent, ends)?;
            let (connections, gates) = coordinator.connections_of(&child);
            for gate in gates {
                gate.shut();
            }
            child.kill().map(|()| (child.pid, connections))
        });
        let killed = killing.await.map_err(|error| error.to_string())?;
        let (pid, connections) = killed.map_err(|error| format!("{incarnation}: {error}"))?;
        self.0.history.append(Event::ChildKilled {
            incarnation: incarnation.clone(),
            pid: pid.as_raw(),
        });
        let evidence = format!("a child of {incarnation} (pid {pid}) died of SIGKILL");
        tokio::spawn(self.clone().settle_child(call, incarnation, connections));
        Ok(evidence)
    }

    fn connections_of(&self, child: &Offspring) -> (Vec<ConnectionId>, Vec<Arc<Gate>>) {
        let state = self.state();
        let all = state.wires.sockets.iter();
        all.filter(|(_, (ends, _))| child.connections.contains(ends))
            .map(|(connection, (_, gate))| (*connection, Arc::clone(gate)))
            .unzip()
    }

    /// Gives back what the child itself had received, once its connections have ended. What
    /// its parent received stays in the parent's hand.
    async fn settle_child(self, call: Call, owner: Incarnation, connections: Vec<ConnectionId>) {
        // A child that dies at a receive may be a reader that has passed earlier messages on.
        let reads = self.is_receive(&self.state(), &call);
        self.all_usable().await;
        let ended = self.until(|| {
            let state = self.state();
            let open = |connection| state.wires.sockets.contains_key(connection);
            (!connections.iter().any(open)).then_some(())
        });
        if tokio::time::timeout(DRAIN, ended).await.is_err() {
            let reason = format!(
                "the connections of a child of {owner} had not ended {DRAIN:?} after its death"
            );
            self.0.history.append(Event::Trouble { reason });
        }
        let state = self.state();
        let died_with_it = |delivery: &Delivery| {
            connections.contains(&delivery.connection) && (!reads || delivery.call == call.id)
        };
        let mut orphans = state.hand(Some(&owner));
        orphans.retain(died_with_it);
        self.note_orphans(&orphans);
        drop(state);
        self.give_back(orphans);
    }
}
