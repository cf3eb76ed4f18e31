//! Asks the system whether its consumers are running, paused or stopped.

use std::sync::Arc;

use rehearsal_core::ids::StageName;
use rehearsal_manifest::Manifest;

use super::coordinator::Coordinator;
use super::dependencies::Dependencies;
use super::error::RehearsalError;
use super::resources::Resources;

/// Reads the consumption mode.
pub(super) struct ConsumptionMode {
    manifest: Arc<Manifest>,
    coordinator: Coordinator,
    dependencies: Arc<Dependencies>,
}

impl ConsumptionMode {
    pub(super) fn new(resources: &Resources) -> Self {
        Self {
            manifest: Arc::clone(&resources.manifest),
            coordinator: resources.coordinator.clone(),
            dependencies: Arc::clone(&resources.dependencies),
        }
    }

    pub(super) async fn mode(&self) -> Result<Option<String>, RehearsalError> {
        let Some(consumption) = &self.manifest.consumption else {
            return Ok(None);
        };
        let claim = &consumption.mode;
        self.coordinator.outages().usable(&claim.dependency).await;
        Ok(self
            .dependencies
            .value(&claim.dependency, &claim.query, None)
            .await?)
    }

    pub(super) async fn mode_becomes(&self, wanted: &str) -> Result<(), RehearsalError> {
        let mut watch = self.coordinator.history().watch();
        loop {
            watch.mark_unchanged();
            if self.mode().await?.as_deref() == Some(wanted) {
                return Ok(());
            }
            // The sender lives as long as the history.
            let _ = watch.changed().await;
        }
    }

    /// Returns whether consumption is paused until an operator acts or a step ends an outage.
    /// Messages may stay in their queues during such a pause.
    pub(super) async fn rests(&self) -> Result<bool, RehearsalError> {
        let Some(consumption) = &self.manifest.consumption else {
            return Ok(false);
        };
        let Some(mode) = self.mode().await? else {
            return Ok(false);
        };
        let waits_for_outage = mode != consumption.normal
            && self.coordinator.outages().has_lasting_outage()
            && self.paused(consumption.paused.as_ref(), &consumption.resumed);
        Ok(consumption.rests.contains(&mode) || waits_for_outage)
    }

    fn paused(&self, begins: Option<&StageName>, ends: &[StageName]) -> bool {
        let (begun, ended) = self.coordinator.history().tally(|tally| {
            let last = |stage| tally.last_passage_of_any(stage);
            (begins.map_or(0, last), ends.iter().map(last).max())
        });
        begun > ended.unwrap_or_default()
    }

    /// Returns the configured limit on in-flight messages.
    pub(super) fn configured_in_hand(&self) -> Option<u32> {
        let consumption = self.manifest.consumption.as_ref()?;
        let lookup = |name: &str| self.dependencies.settings().get(name).cloned();
        consumption.in_hand.render(&lookup).ok()?.parse().ok()
    }
}
