//! Batch requests, whose entries can fail individually.

use bytes::Bytes;
use rehearsal_core::ids::DependencyName;
use rehearsal_manifest::Manifest;

use super::{IdCandidate, Reply};

/// A request in a protocol that can report a failure for each entry.
pub trait Batch {
    /// Returns the entries, or `None` if this request can only fail as a whole.
    fn entries(&self, manifest: &Manifest, dependency: &DependencyName) -> Option<Vec<BatchEntry>>;

    /// Returns the request body without the entries in `refused`.
    fn body_without(&self, refused: &[RefusedEntry]) -> Bytes;

    /// Builds a reply that reports a failure for every entry. Used when `refused` contains the
    /// whole batch.
    fn all_failed(&self, refused: &[RefusedEntry]) -> Reply;

    /// Returns the dependency's reply with a failure added for each entry in `refused`. Returns
    /// `None` if the dependency did not reply.
    fn add_failures(&self, reply: &Reply, refused: &[RefusedEntry]) -> Option<Reply>;
}

/// One entry of a batch.
pub struct BatchEntry {
    /// Identifies the entry within its batch.
    pub id: String,
    /// The values that may identify the entry's message.
    pub candidates: Vec<IdCandidate>,
}

/// An entry that a fault removed from its batch.
#[derive(Clone, Debug)]
pub struct RefusedEntry {
    pub id: String,
    /// The error code to report for the entry.
    pub code: String,
}
