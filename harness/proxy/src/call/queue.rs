//! The changes to queues that a proxy attaches to a reply. The engine gets each as a
//! [`ConfirmedEffect`](super::ConfirmedEffect), which adds the IDs that the manifest finds in the message.

use std::collections::BTreeMap;

use bytes::Bytes;
use rehearsal_core::ids::DependencyName;
use rehearsal_core::redact::Redactor;
use rehearsal_manifest::{CaptureSource, CorrelationRule, Manifest, Selector, Stage, lookup};

use super::subject::IdCandidate;

/// A change that a call made to a queue.
#[derive(Clone, Debug, PartialEq)]
pub enum QueueEffect {
    /// The item was enqueued.
    Sent(Item),
    /// The item was delivered. The string is the receipt for this delivery.
    Delivered(Item, String),
    /// The item was deleted. If the item was ever delivered, the string is the receipt for its
    /// latest delivery.
    Deleted(Item, String),
    /// A delivered item was returned to the queue. The string is the receipt for that delivery.
    Released(String),
    /// A command changed the queue in a way that the proxy cannot observe.
    Unobservable {
        /// The queue's name in the manifest.
        queue: String,
        command: String,
    },
}

/// An element of a queue.
#[derive(Clone, Debug, PartialEq)]
pub struct Item {
    /// The queue's name on the server.
    pub queue: String,
    /// The ID of the queue message.
    pub message_id: String,
    pub body: Bytes,
    /// The fields of a stream entry, or the headers of a message.
    pub fields: Vec<(Bytes, Bytes)>,
    /// The ID of a stream entry.
    pub entry_id: Option<Bytes>,
}

impl Item {
    /// Returns the body and the values of the fields, unless they are empty.
    pub fn values(&self) -> impl Iterator<Item = &Bytes> {
        let fields = self.fields.iter().map(|(_, value)| value);
        std::iter::once(&self.body)
            .chain(fields)
            .filter(|value| !value.is_empty())
    }

    /// Returns the values that could be job IDs.
    pub fn job_ids(&self, manifest: &Manifest, dependency: &DependencyName) -> Vec<IdCandidate> {
        match manifest.messages.correlate.get(dependency) {
            None => self
                .values()
                .filter_map(|value| IdCandidate::searched(value))
                .collect(),
            Some(CorrelationRule::AnyValue) => {
                self.values().map(|text| IdCandidate::text(text)).collect()
            }
            Some(CorrelationRule::Selectors(selectors)) => selectors
                .iter()
                .flat_map(|selector| self.select(selector))
                .map(IdCandidate::Exact)
                .collect(),
            Some(CorrelationRule::Binds(_) | CorrelationRule::AnyBind) => Vec::new(),
        }
    }

    /// Returns [`Self::job_ids`], and the message's own ID if it has one yet.
    pub fn ids(&self, manifest: &Manifest, dependency: &DependencyName) -> Vec<IdCandidate> {
        let mut ids = self.job_ids(manifest, dependency);
        ids.extend(
            (!self.message_id.is_empty()).then(|| IdCandidate::Exact(self.message_id.clone())),
        );
        ids
    }

    /// Returns the values that the `capture` setting of `stage` selects.
    pub fn capture(&self, stage: &Stage) -> BTreeMap<String, String> {
        let captured = stage
            .capture
            .iter()
            .filter_map(|(name, source)| match source {
                CaptureSource::Selector(selector) => {
                    Some((name.clone(), self.select(selector).into_iter().next()?))
                }
                CaptureSource::Bind(_) | CaptureSource::Column(_) => None,
            });
        captured.collect()
    }

    /// Masks the values of sensitive headers in all output.
    pub fn register_sensitive(&self, redactor: &Redactor) {
        for (name, value) in &self.fields {
            redactor.observe_header(
                &String::from_utf8_lossy(name),
                &String::from_utf8_lossy(value),
            );
        }
    }

    fn select(&self, selector: &Selector) -> Vec<String> {
        let Selector::Attribute(name, _) = selector else {
            return lookup::lookup_content(selector, &self.body);
        };
        let named = self.fields.iter().filter(|(field, _)| field == name);
        named
            .flat_map(|(_, value)| lookup::lookup_content(selector, value))
            .collect()
    }
}
