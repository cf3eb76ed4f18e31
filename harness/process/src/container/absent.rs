//! Fallbacks for builds without the `containers` feature. They return errors that explain how to
//! enable the feature.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::path::Path;

use super::{Registry, Variables};

#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error(
    "`rehearse` was built without container support; rebuild it with the `containers` feature, \
     or use `--driver processes` and `provide: embedded`"
)]
pub struct EngineError;

/// A container engine. This type cannot be constructed.
#[derive(Clone, Debug)]
pub struct Engine(Infallible);

impl Engine {
    pub async fn connect(_: &Registry) -> Result<Self, EngineError> {
        Err(EngineError)
    }

    pub async fn version(&self) -> Result<String, EngineError> {
        match self.0 {}
    }

    pub async fn image_id(&self, _: &str) -> Result<String, EngineError> {
        match self.0 {}
    }
}

pub(super) fn open<'a>(
    _: Option<&'a Engine>,
    _: &'a [&'a super::ContainerSettings],
    _: &'a (dyn Fn(&str) + Send + Sync),
) -> super::OpenFuture<'a> {
    Box::pin(async { Err(EngineError.into()) })
}

/// The result of removing a run's container resources.
pub(super) struct Removed {
    pub(super) resources: BTreeSet<String>,
    pub(super) problems: Vec<String>,
}

/// Reports that this build cannot remove the containers of an earlier run.
pub(super) fn remove_all(host: &str, run: &str, _: &str) -> Removed {
    Removed {
        resources: BTreeSet::new(),
        problems: vec![format!(
            "run {run} may have left containers at {host}; remove them by running `rehearse \
             clean` from a build with the `containers` feature"
        )],
    }
}

pub(super) fn host(_: &Variables) -> String {
    String::new()
}

pub(super) fn unrecorded(_: &str, _: &Path) -> Vec<String> {
    Vec::new()
}
