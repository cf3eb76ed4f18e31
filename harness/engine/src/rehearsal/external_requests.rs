//! Collects the requests that make up the state of the external services.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rehearsal_core::ids::DependencyName;
use rehearsal_core::state::{Record, Store, StoreKind, digest};
use rehearsal_manifest::{Manifest, Provide};
use rehearsal_proxy::dependency::stub::HandledRequest;

/// A longer body is replaced with its digest.
const MAX_BODY_LEN: usize = 1 << 20;

/// The requests that each external service has handled. The default value collects nothing.
#[derive(Clone, Default)]
pub(super) struct ExternalRequests(Arc<Mutex<BTreeMap<DependencyName, Vec<Record>>>>);

impl ExternalRequests {
    /// Collects the requests to every service that is not a process of the system under test.
    pub(super) fn collecting(manifest: &Manifest) -> Self {
        let services = manifest.dependencies.iter().filter(|(_, it)| {
            it.protocol.is_service() && !matches!(it.provide, Provide::Process { .. })
        });
        let services = services.map(|(name, _)| (name.clone(), Vec::new()));
        Self(Arc::new(Mutex::new(services.collect())))
    }

    fn services(&self) -> MutexGuard<'_, BTreeMap<DependencyName, Vec<Record>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn record(&self, service: &DependencyName, handled: &HandledRequest) {
        let mut services = self.services();
        let Some(records) = services.get_mut(service) else {
            return;
        };
        let request = &handled.request;
        let method = request.method.as_str();
        let may_have_effect =
            handled.is_write || handled.is_unmatched() && !matches!(method, "GET" | "HEAD");
        if !may_have_effect && !handled.is_configured_error {
            return;
        }
        let body = match str::from_utf8(&request.body) {
            Ok(text) if text.len() <= MAX_BODY_LEN && !request.is_truncated => text.to_owned(),
            _ => digest(&request.body[..]).unwrap_or_default(),
        };
        let mut record = Record::new([
            ("method", method.into()),
            ("path", request.path.as_str().into()),
            ("query", request.query.clone().into()),
            ("body", body.into()),
        ]);
        let replaces = |record: &Record| {
            matches!(record.fields["method"].as_str(), Some("PUT" | "DELETE"))
                && !record.fields.contains_key("status")
        };
        if handled.is_configured_error {
            record.fields.insert("status".into(), handled.status.into());
            if records.contains(&record) {
                return;
            }
        } else if replaces(&record) {
            let has_same =
                |other: &Record, field: &str| other.fields[field] == record.fields[field];
            records.retain(|it| !(replaces(it) && has_same(it, "path") && has_same(it, "query")));
        }
        records.push(record);
    }

    pub(super) fn stores(&self) -> Vec<Store> {
        let store = |(name, records): (&DependencyName, &Vec<Record>)| {
            Store::new(StoreKind::Requests, name.to_string(), records.clone())
        };
        self.services().iter().map(store).collect()
    }
}
