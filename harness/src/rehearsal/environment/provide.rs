//! The dependencies of one rehearsal, from the servers of the run.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{Environment, EnvironmentError};
use crate::dependency::Tenant;
use crate::dependency::stub::Stub;
use crate::ids::DependencyName;
use crate::rehearsal::Plan;
use crate::rehearsal::dependencies::Dependencies;

impl Environment {
    /// Every dependency, for one rehearsal alone. If one cannot be had, none is left.
    pub(in crate::rehearsal) async fn provide(
        &self,
        plan: &Plan,
        settings: BTreeMap<String, String>,
        stubs: BTreeMap<DependencyName, Arc<Stub>>,
    ) -> Result<Dependencies, EnvironmentError> {
        let tenant = Tenant {
            number: self.rehearsals.fetch_add(1, Ordering::Relaxed) + 1,
            own: plan.owned().clone(),
            settings,
            stubs,
        };
        let means = &self.supply.means;
        let mut dependencies = Dependencies {
            provided: BTreeMap::new(),
            stubs: tenant.stubs.values().cloned().collect(),
            settings: tenant.settings.clone(),
            manifest: Arc::clone(&means.manifest),
            encryption: Arc::clone(&means.encryption),
        };
        if let Err(error) = self.provide_each(&tenant, &mut dependencies).await {
            dependencies.withdraw().await;
            return Err(error);
        }
        Ok(dependencies)
    }

    async fn provide_each(
        &self,
        tenant: &Tenant,
        dependencies: &mut Dependencies,
    ) -> Result<(), EnvironmentError> {
        for name in self.manifest().dependencies.keys() {
            let server = self.supply.server_for(name, tenant).await?;
            let provided = dependencies.provided.entry(name.clone()).or_insert(server);
            // A server of its own has a template too: whatever prepares that is no visitor
            // of the rehearsal's database.
            if provided.own.is_some()
                && let Some(template) = self.supply.template(name, &*provided.server)
            {
                template.make().await?;
                let log = format!("prepare-{}.log", tenant.number);
                self.prepare(Some(&template), &log).await?;
            }
            self.supply.lease(name, tenant, provided).await?;
        }
        Ok(())
    }
}
