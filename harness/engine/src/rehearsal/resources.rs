//! The shared handles that the components of a rehearsal are built from.

use std::path::PathBuf;
use std::sync::Arc;

use rehearsal_manifest::Manifest;

use super::coordinator::Coordinator;
use super::dependencies::Dependencies;
use super::environment::Environment;
use super::messages::Contents;
use super::processes::Processes;

/// The shared parts of one deployment. Each component of a rehearsal clones the fields that it
/// needs.
pub(super) struct Resources {
    pub(super) manifest: Arc<Manifest>,
    pub(super) environment: Arc<Environment>,
    pub(super) coordinator: Coordinator,
    pub(super) contents: Arc<Contents>,
    pub(super) dependencies: Arc<Dependencies>,
    pub(super) processes: Processes,
    pub(super) directory: PathBuf,
}
