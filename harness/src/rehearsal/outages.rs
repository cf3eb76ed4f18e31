//! Outages in a running rehearsal.

use super::Rehearsal;
use crate::fault::Fault;
use crate::ids::DependencyName;

impl Rehearsal {
    /// Awaits the start of the system; the clocks of outages that were ordered before run
    /// from then on. Where it takes half of the time that processes have for it, they run
    /// anyway: the system may be waiting for an outage to end.
    pub(super) async fn until_ready<T>(&self, starting: impl Future<Output = T>) -> T {
        let processes = self.manifest.processes.values();
        let shortest = processes.map(|process| process.ready_within).min();
        let mut starting = std::pin::pin!(starting);
        let in_time = tokio::time::timeout(shortest.unwrap_or_default() / 2, &mut starting).await;
        self.coordinator.faults().start_clocks();
        match in_time {
            Ok(started) => started,
            Err(_) => starting.await,
        }
    }

    /// Arms a fault in the running deployment. Unless it waits for a trigger, it is in force
    /// on return.
    pub async fn strike(&mut self, fault: Fault) {
        self.coordinator.faults().inject(fault).await;
    }

    /// Ends every outage of a dependency; says how many there were.
    pub async fn heal(&mut self, dependency: &DependencyName) -> usize {
        self.coordinator.faults().heal(Some(dependency)).await
    }

    /// Whether a dependency has a server that no other rehearsal uses.
    pub fn owns(&self, dependency: &DependencyName) -> bool {
        let provided = self.dependencies.provided.get(dependency);
        provided.is_some_and(|provided| provided.own.is_some())
    }
}
