//! Asks the system whether its consumers are running, paused or stopped.

use std::sync::Arc;

use rehearsal_core::ids::{Incarnation, StageName};
use rehearsal_manifest::Manifest;

use super::coordinator::Coordinator;
use super::dependencies::Dependencies;
use super::error::RehearsalError;
use super::processes::Processes;
use super::resources::Resources;

/// Reads the consumption mode, which says whether the system's consumers are running.
pub struct ConsumptionMode {
    manifest: Arc<Manifest>,
    coordinator: Coordinator,
    dependencies: Arc<Dependencies>,
    processes: Processes,
}

impl ConsumptionMode {
    pub(super) fn new(resources: &Resources) -> Self {
        Self {
            manifest: Arc::clone(&resources.manifest),
            coordinator: resources.coordinator.clone(),
            dependencies: Arc::clone(&resources.dependencies),
            processes: resources.processes.clone(),
        }
    }

    /// Returns the *consumption mode*, which says whether the system's consumers are running,
    /// paused or stopped. Returns `None` if the manifest has no query for the mode, or the query
    /// returns no value.
    ///
    /// # Errors
    /// Fails if the query fails.
    pub async fn mode(&self) -> Result<Option<String>, RehearsalError> {
        let Some(consumption) = &self.manifest.consumption else {
            return Ok(None);
        };
        let query = &consumption.mode;
        self.coordinator
            .outages()
            .wait_until_usable(&query.dependency)
            .await;
        Ok(self
            .dependencies
            .query_value(&query.dependency, &query.query, None)
            .await?)
    }

    /// Waits until [`Self::mode`] returns `mode`. Checks again after each new history entry.
    ///
    /// # Errors
    /// Fails if the query fails.
    pub async fn wait_for_mode(&self, expected: &str) -> Result<(), RehearsalError> {
        let mut watch = self.coordinator.history().watch();
        loop {
            watch.mark_unchanged();
            if self.mode().await?.as_deref() == Some(expected) {
                return Ok(());
            }
            // `changed` fails only if the channel's sender is dropped, and the history keeps the
            // sender alive.
            let _ = watch.changed().await;
        }
    }

    /// Returns whether the consumers will stay paused until an operator resumes them or a scenario
    /// step ends an outage. During such a pause, messages are allowed to stay in their queues.
    pub(super) async fn is_paused_indefinitely(&self) -> Result<bool, RehearsalError> {
        let Some(consumption) = &self.manifest.consumption else {
            return Ok(false);
        };
        let Some(mode) = self.mode().await? else {
            return Ok(false);
        };
        let waits_for_outage = mode != consumption.normal
            && self.coordinator.outages().has_indefinite_outage()
            && self.has_paused(consumption.paused.as_ref(), &consumption.resumed);
        Ok(consumption.paused_modes.contains(&mode) || waits_for_outage)
    }

    /// Returns whether `pause_stage` was reached more recently than any of `resume_stages`.
    fn has_paused(&self, pause_stage: Option<&StageName>, resume_stages: &[StageName]) -> bool {
        let (paused_at, resumed_at) = self.coordinator.history().tally(|tally| {
            let last = |stage| tally.last_hit_by_any(stage);
            (
                pause_stage.map_or(0, last),
                resume_stages.iter().map(last).max(),
            )
        });
        paused_at > resumed_at.unwrap_or_default()
    }

    /// Returns the configured limit on in-flight messages, and `(instance, limit)` for each running
    /// instance that has another limit.
    pub(super) fn max_in_flight(&self) -> (Option<u32>, Vec<(u32, u32)>) {
        let Some(consumption) = &self.manifest.consumption else {
            return (None, Vec::new());
        };
        let limit_of = |process: Option<&Incarnation>| {
            let limit = self.processes.render_for(&consumption.in_flight, process);
            limit.parse::<u32>().ok()
        };
        let usual = limit_of(None);
        let running = self.processes.running(&consumption.role, None);
        let own = running
            .iter()
            .filter_map(|process| Some((process.instance, limit_of(Some(process))?)));
        (
            usual,
            own.filter(|(_, limit)| Some(*limit) != usual).collect(),
        )
    }
}
