//! Collects the requests that make up the state of the external services.
//!
//! The state of a service is the list of requests that had an effect on it. A repeated `POST`
//! appears twice, and so shows up as a duplicate. A repeated `PUT` or `DELETE` is harmless, so only
//! the last request to each *resource* is kept. A resource is a key in the stub's store, or else
//! the URL.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rehearsal_core::ids::DependencyName;
use rehearsal_core::state::{Record, Store, StoreKind, digest};
use rehearsal_core::timestamps::mask_timestamps;
use rehearsal_manifest::{Manifest, Provide, lookup};
use rehearsal_proxy::dependency::stub::HandledRequest;
use rehearsal_proxy::http::{HeaderList, HttpRequest};
use serde_json::{Value, json};

/// A longer body is replaced with its digest.
const MAX_BODY_LEN: usize = 1 << 20;

#[derive(Clone, Default)]
struct Service {
    /// The requests, each with the resource that it replaced or deleted.
    requests: Vec<(Option<String>, Record)>,
    /// Each write that was not recognized as a repeat, with its headers.
    writes: Vec<(Record, HeaderList)>,
    /// The keys that the system has written to the stub's store.
    stored: BTreeSet<String>,
}

/// The requests that each external service has handled. The default value collects nothing.
#[derive(Clone, Default)]
pub(super) struct ExternalRequests(Arc<Mutex<BTreeMap<DependencyName, Service>>>);

impl ExternalRequests {
    /// Collects the requests to every service that is not a process of the system under test.
    pub(super) fn collecting(manifest: &Manifest) -> Self {
        let services = manifest.dependencies.iter().filter(|(_, dependency)| {
            dependency.protocol.is_service()
                && !matches!(dependency.provide, Provide::Process { .. })
        });
        let services = services.map(|(name, _)| (name.clone(), Service::default()));
        Self(Arc::new(Mutex::new(services.collect())))
    }

    fn services(&self) -> MutexGuard<'_, BTreeMap<DependencyName, Service>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes this collection a copy of `other`.
    pub(super) fn copy_from(&self, other: &Self) {
        let services = other.services().clone();
        *self.services() = services;
    }

    /// Adds a request to the state of `service`, unless it had no effect. A request that got an
    /// error status from the manifest is kept too, but only once.
    pub(super) fn record(&self, service: &DependencyName, handled: &HandledRequest) {
        let mut services = self.services();
        let Some(Service {
            requests,
            writes,
            stored,
        }) = services.get_mut(service)
        else {
            return;
        };
        let request = &handled.request;
        let method = request.method.as_str();
        // A request has an effect if it is a write, or if it changes the stub's store and is not a
        // repetition. Without a matching route, only the method can tell whether a request writes.
        let may_have_effect = handled.is_write
            || handled.stored_key.is_some() && !handled.is_deduplicated
            || handled.is_unmatched() && !matches!(method, "GET" | "HEAD");
        if !may_have_effect && !handled.is_configured_error {
            return;
        }
        let mut record = Record::new([
            ("method", method.into()),
            ("path", request.path.as_str().into()),
            ("query", request.query.clone().into()),
            ("body", decode_body(request)),
        ]);
        if handled.is_configured_error {
            record.fields.insert("status".into(), handled.status.into());
            // A refused request changes nothing, so its retries must not count as duplicates.
            if requests.iter().all(|(_, other)| *other != record) {
                requests.push((None, record));
            }
            return;
        }
        if handled.is_write {
            writes.push((record.clone(), request.headers.clone()));
        }
        let query = request.query.as_deref().unwrap_or_default();
        let idempotent_url =
            matches!(method, "PUT" | "DELETE").then(|| format!("{}?{query}", request.path));
        // Find the resource, and drop the earlier request to it. A `POST` to a route with
        // `write: true` gets no resource, so it counts even if a later one replaces its value.
        let stored_key = handled.stored_key.as_ref();
        let key = stored_key.filter(|_| idempotent_url.is_some() || !handled.is_write);
        let resource = key.cloned().or(idempotent_url);
        requests.retain(|(other, _)| other.is_none() || *other != resource);
        match key {
            // Deleting a key that the system wrote itself leaves nothing behind.
            Some(key) if method == "DELETE" && stored.contains(key) => return,
            Some(key) if method != "DELETE" => _ = stored.insert(key.clone()),
            _ => {}
        }
        let headers = request.headers.iter().cloned();
        requests.push((resource, record.with_headers(headers)));
    }

    /// Returns the two values of the header `name`, if `service` got the same write with each. Its times may
    /// differ, because a key that is derived from the whole body changes with them.
    pub(super) fn changed_header(
        &self,
        service: &DependencyName,
        name: &str,
    ) -> Option<[String; 2]> {
        let services = self.services();
        let writes = services.get(service)?.writes.iter();
        let mut keyed = writes.filter_map(|(record, headers)| {
            let (_, value) = headers.iter().find(|(own, _)| own == name)?;
            let text = Value::from(record.fields.clone()).to_string();
            Some((mask_timestamps(&text).into_owned(), value))
        });
        let mut first_keys = BTreeMap::new();
        keyed.find_map(|(write, key)| {
            let first = *first_keys.entry(write).or_insert(key);
            (first != key).then(|| [first.clone(), key.clone()])
        })
    }

    pub(super) fn stores(&self) -> Vec<Store> {
        let store = |(name, service): (&DependencyName, &Service)| {
            let records = service.requests.iter().map(|(_, record)| record.clone());
            Store::new(StoreKind::Requests, name.to_string(), records.collect())
        };
        self.services().iter().map(store).collect()
    }
}

/// Returns a body without its gzip or multipart framing. The framing can differ between equal
/// requests, so a digest that included it could not be compared.
fn decode_body(request: &HttpRequest) -> Value {
    if request.is_truncated {
        return digest(&request.body[..]).unwrap_or_default().into();
    }
    let content_type = request
        .headers
        .iter()
        .find(|(name, _)| name == "content-type");
    let boundary = content_type.and_then(|(_, value)| value.split_once("boundary="));
    let boundary = boundary.and_then(|(_, rest)| rest.split(';').next());
    let parts =
        boundary.and_then(|boundary| split_parts(&request.body, boundary.trim_matches([' ', '"'])));
    parts.unwrap_or_else(|| content(&request.body))
}

fn split_parts(body: &[u8], boundary: &str) -> Option<Value> {
    let delimiter = format!(r"(?:^|\r\n)--{}(?:--)?(?:\r\n|$)", regex::escape(boundary));
    let delimiter = regex::bytes::Regex::new(&delimiter).ok()?;
    let parts = delimiter.split(body).filter(|part| !part.is_empty());
    let parts = parts.map(|part| {
        let end = part.windows(4).position(|window| window == b"\r\n\r\n")?;
        Some(json!({ "headers": content(&part[..end]), "content": content(&part[end + 4..]) }))
    });
    parts.collect()
}

/// Returns the text of `bytes`, or a digest if it is binary or too long.
fn content(bytes: &[u8]) -> Value {
    let unpacked = lookup::decompress(bytes).map(|(_, unpacked)| unpacked);
    let bytes = unpacked.as_deref().unwrap_or(bytes);
    match str::from_utf8(bytes) {
        Ok(text) if text.len() <= MAX_BODY_LEN => text.into(),
        _ => digest(bytes).unwrap_or_default().into(),
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use super::*;

    #[test]
    fn keeps_text_parts_beside_binary_ones() {
        let body = b"--x\r\nname: a\r\n\r\n80\r\n--x\r\nname: b\r\n\r\n\xff\r\n--x--\r\n";
        let parts = json!([
            { "headers": "name: a", "content": "80" },
            { "headers": "name: b", "content": digest(&b"\xff"[..]).unwrap() },
        ]);
        assert_eq!(split_parts(body, "x"), Some(parts));
    }

    #[test]
    fn unpacks_gzip() {
        let mut packed = Vec::new();
        let mut encoder = flate2::read::GzEncoder::new(&b"80"[..], flate2::Compression::fast());
        encoder.read_to_end(&mut packed).unwrap();
        assert_eq!(content(&packed), "80");
    }
}
