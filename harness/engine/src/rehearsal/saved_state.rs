//! Brings all stores of a rehearsal back to the state before its workload, so that its processes can
//! run another test.
//!
//! A store may be unable to undo a change, such as a new table. So the result is read and compared.

use std::collections::BTreeMap;

use rehearsal_core::ids::DependencyName;
use rehearsal_core::rows::Tables;
use rehearsal_core::state::{Record, Store};
use rehearsal_manifest::Provide;
use rehearsal_proxy::dependency::SqlDatabase;

use super::dependencies::Dependencies;
use super::external_requests::ExternalRequests;
use super::state;

/// Each reset reads all rows. With more than this, it would cost about as much as a start.
const MAX_ROWS: usize = 100_000;

/// The reason why the processes of a rehearsal cannot run another test. It is never a fault of the system.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct NotReusable(String);

impl NotReusable {
    pub(super) fn new(reason: impl std::fmt::Display) -> Self {
        Self(format!("{reason}"))
    }

    fn of(dependency: &DependencyName, reason: impl std::fmt::Display) -> Self {
        Self(format!("`{dependency}`: {reason}"))
    }
}

pub(super) struct SavedState {
    rows: BTreeMap<DependencyName, Tables>,
    requests: ExternalRequests,
    contents: Contents,
}

/// The sorted records and removed records of each store that has any.
type Contents = BTreeMap<String, [Vec<String>; 2]>;

impl SavedState {
    pub(super) async fn read(dependencies: &Dependencies) -> Result<Self, NotReusable> {
        let mut rows = BTreeMap::new();
        for (name, provided) in &dependencies.provided {
            let declared = &dependencies.manifest.dependencies[name];
            let is_foreign = match declared.provide {
                Provide::External { .. } => true,
                Provide::Container { .. } => declared.protocol.is_service(),
                Provide::Process { .. } => !declared.routes().is_empty(),
                _ => false,
            };
            if is_foreign {
                return Err(NotReusable::of(name, "the harness does not own its state"));
            }
            let saved = provided.lease.save_state().await;
            saved.map_err(|reason| NotReusable::of(name, reason))?;
            if let Some(database) = provided.lease.database() {
                rows.insert(name.clone(), dump(name, database).await?);
            }
        }
        for stub in &dependencies.stubs {
            stub.save_state();
        }
        dependencies.files.save_state().map_err(NotReusable::new)?;
        let requests = ExternalRequests::default();
        requests.copy_from(&dependencies.requests);
        Ok(Self {
            rows,
            requests,
            contents: read_contents(dependencies).await?,
        })
    }

    pub(super) async fn restore(&self, dependencies: &Dependencies) -> Result<(), NotReusable> {
        for (name, provided) in &dependencies.provided {
            if let Some(database) = provided.lease.database() {
                let now = dump(name, database).await?;
                let saved = self.rows[name].iter();
                let changed = saved.filter(|(table, rows)| now.get(*table) != Some(rows));
                let changed: Tables = changed
                    .map(|(table, rows)| (table.clone(), rows.clone()))
                    .collect();
                let restored = database.restore(&changed).await;
                restored.map_err(|error| NotReusable::of(name, error))?;
            }
            let reset = provided.lease.reset().await;
            reset.map_err(|reason| NotReusable::of(name, reason))?;
        }
        for stub in &dependencies.stubs {
            stub.reset();
        }
        dependencies.requests.copy_from(&self.requests);
        dependencies.files.reset().map_err(NotReusable::new)?;
        match changed_store(&self.contents, &read_contents(dependencies).await?) {
            Some(store) => Err(NotReusable(format!("`{store}` cannot be reset"))),
            None => Ok(()),
        }
    }
}

async fn dump(name: &DependencyName, database: &dyn SqlDatabase) -> Result<Tables, NotReusable> {
    let tables = database.dump().await;
    let tables = tables.map_err(|reason| NotReusable::of(name, reason))?;
    if tables.values().map(|table| table.rows.len()).sum::<usize>() > MAX_ROWS {
        return Err(NotReusable::of(name, "it has too many rows"));
    }
    Ok(tables)
}

async fn read_contents(dependencies: &Dependencies) -> Result<Contents, NotReusable> {
    let stores = state::read(dependencies, dependencies.manifest.limits.step).await;
    Ok(contents(stores.map_err(NotReusable::new)?))
}

/// A restored record has another place and another remaining lifetime, so neither counts.
fn contents(stores: Vec<Store>) -> Contents {
    let sorted = |records: Vec<Record>| {
        let fields = records.into_iter().map(|record| record.fields);
        let mut texts: Vec<String> = fields
            .map(|fields| serde_json::Value::from(fields).to_string())
            .collect();
        texts.sort();
        texts
    };
    let filled = stores
        .into_iter()
        .filter(|store| !store.records.is_empty() || !store.removed.is_empty());
    filled
        .map(|store| (store.name, [store.records, store.removed].map(sorted)))
        .collect()
}

fn changed_store<'a>(saved: &'a Contents, now: &'a Contents) -> Option<&'a String> {
    let mut names = saved.keys().chain(now.keys());
    names.find(|name| saved.get(*name) != now.get(*name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue(bodies: &[&str]) -> Contents {
        let bodies = bodies.iter().map(|body| Some((*body).to_owned()));
        let messages = bodies.map(rehearsal_core::state::Record::message);
        contents(vec![Store::queue("dead".to_owned(), messages)])
    }

    #[test]
    fn only_the_order_of_records_may_differ_after_a_reset() {
        assert_eq!(
            changed_store(&queue(&["a", "b"]), &queue(&["b", "a"])),
            None
        );
        assert_eq!(changed_store(&contents(Vec::new()), &queue(&[])), None);
        for (saved, now) in [(&[][..], &["a"][..]), (&["a"], &[]), (&["a"], &["a", "a"])] {
            assert_eq!(changed_store(&queue(saved), &queue(now)).unwrap(), "dead");
        }
    }
}
