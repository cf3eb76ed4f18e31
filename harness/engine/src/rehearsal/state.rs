//! Reads all durable state of a rehearsal. The values are raw: nothing is masked or attributed to
//! a message.

use std::time::Duration;

use futures::future::try_join_all;
use rehearsal_core::redact::{Source, redactor};
use rehearsal_core::state::{SCRATCH, Store, StoreKind};
use serde_json::Value;

use super::dependencies::{Dependencies, DependencyError};
use super::error::RehearsalError;

/// The least time that one dependency may take. A suspended server never responds.
const MIN_READ_TIMEOUT: Duration = Duration::from_secs(30);

/// `step_limit` is `limits.step`, which users raise for a slow machine.
pub(super) async fn read(
    dependencies: &Dependencies,
    step_limit: Duration,
) -> Result<Vec<Store>, RehearsalError> {
    let timeout = step_limit.max(MIN_READ_TIMEOUT);
    let has_several_databases = dependencies.databases().len() > 1;
    let reads = dependencies
        .provided
        .iter()
        .map(|(name, provided)| async move {
            let stores = tokio::time::timeout(timeout, provided.lease.state(name)).await;
            let stores = stores.unwrap_or_else(|_| {
                Err(format!(
                    "no response in {timeout:?}; on a busy machine, raise `limits.step` above that"
                ))
            });
            let mut stores = stores.map_err(|reason| DependencyError::State {
                dependency: name.clone(),
                reason,
            })?;
            let is_relational =
                |store: &&mut Store| matches!(store.kind, StoreKind::Table | StoreKind::Schema);
            stores.iter().for_each(observe_fields);
            for store in stores.iter_mut().filter(is_relational) {
                register_sensitive(store);
                if has_several_databases && provided.lease.database().is_some() {
                    store.name = format!("{name}:{}", store.name);
                }
            }
            Ok::<_, RehearsalError>(stores)
        });
    let mut stores: Vec<Store> = try_join_all(reads).await?.into_iter().flatten().collect();
    stores.extend(dependencies.requests.stores());
    let files = dependencies
        .files
        .read()
        .await
        .map_err(RehearsalError::Files)?;
    files
        .iter()
        .filter(|store| store.kind == StoreKind::Table)
        .for_each(register_sensitive);
    files.iter().for_each(observe_fields);
    stores.extend(files);
    Ok(stores)
}

/// Returns the direct URL of each database, broker and queue, and the scratch directory. Each is
/// paired with the name of its placeholder.
pub(super) fn addresses(dependencies: &Dependencies) -> Vec<(String, String)> {
    let mut addresses = Vec::new();
    for (name, provided) in &dependencies.provided {
        if !dependencies.manifest.protocol_of(name).is_service() {
            let urls = provided.lease.direct_urls(provided.server.address());
            let urls = urls.into_iter();
            addresses.extend(urls.map(|(part, url)| (format!("{name}.{part}"), url)));
        }
    }
    let directory = dependencies.files.scratch();
    addresses.extend(directory.map(|path| (SCRATCH.to_owned(), path.display().to_string())));
    addresses
}

/// Tells the redactor about the columns and the fields of hashes that have a secret's name. No call shows
/// the values that a script or a trigger writes, or any in an SQLite file.
fn observe_fields(store: &Store) {
    for record in store.records.iter().chain(&store.removed) {
        let text = |name: &str| record.fields.get(name).and_then(Value::as_str);
        let observe = |name: &str, value: &Value| match value {
            Value::String(text) => redactor().observe_field(name, text),
            Value::Array(_) | Value::Object(_) => {
                redactor().observe_field(name, &value.to_string());
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        };
        if store.kind == StoreKind::Table {
            for (column, value) in &record.fields {
                observe(column, value);
            }
        } else if store.kind == StoreKind::Keys
            && let Some(name) = text("field").or_else(|| text("key")?.rsplit(':').next())
            && let Some(value) = record.fields.get("value")
        {
            observe(name, value);
        }
    }
}

/// Tells the redactor about the values in sensitive columns. Values that the database computed
/// itself may not have appeared in any call.
fn register_sensitive(table: &Store) {
    for name in redactor().names(Source::Column) {
        let (owner, column) = name.rsplit_once('.').unwrap_or((&table.name, &name));
        if owner.rsplit(['.', '/']).next() != table.name.rsplit(['.', '/']).next() {
            continue;
        }
        let rows = table.records.iter().chain(&table.removed);
        for value in rows.filter_map(|row| row.fields.get(column)?.as_str()) {
            redactor().add_digested(value);
        }
    }
}
