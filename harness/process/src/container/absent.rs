//! Where the feature `containers` is off: whoever asks for an engine is told how to get one.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::path::Path;

use super::{Registry, Variables};

#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error(
    "this `rehearse` was built without containers: build it with its feature `containers` (it is on by default), or run with `--driver processes` and `provide: embedded`"
)]
pub struct EngineError;

/// There never is one.
#[derive(Clone, Debug)]
pub struct Engine(Infallible);

impl Engine {
    pub async fn connect(_: &Registry) -> Result<Self, EngineError> {
        Err(EngineError)
    }

    pub async fn version(&self) -> Result<String, EngineError> {
        match self.0 {}
    }
}

pub(super) fn open<'a>(
    _: Option<&'a Engine>,
    _: &'a [&'a super::Room],
    _: &'a (dyn Fn(&str) + Send + Sync),
) -> super::Opened<'a> {
    Box::pin(async { Err(EngineError.into()) })
}

/// What was removed of an engine's things.
pub(super) struct Removed {
    pub(super) things: BTreeSet<String>,
    pub(super) problems: Vec<String>,
}

/// Tells of what a run of a program that had containers left there.
pub(super) fn remove_all(host: &str, run: &str, _: &str) -> Removed {
    Removed {
        things: BTreeSet::new(),
        problems: vec![format!(
            "run {run} may have left containers at {host}, and this `rehearse` was built without containers: `rehearse clean` of one that has them removes them"
        )],
    }
}

pub(super) fn host(_: &Variables) -> String {
    String::new()
}

pub(super) fn unrecorded(_: &str, _: &Path) -> Vec<String> {
    Vec::new()
}
