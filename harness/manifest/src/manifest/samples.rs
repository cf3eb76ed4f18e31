//! Checks samples against the manifest.

use std::path::PathBuf;
use std::time::UNIX_EPOCH;

use rehearsal_core::ids::RoleName;
use rehearsal_core::rows::Shift;

use super::Manifest;
use crate::sample::{self, Sample, SampleError};
use crate::sections::messages::SubmitSample;

pub(super) fn read_all(manifest: &Manifest) -> Result<Vec<SubmitSample>, SampleError> {
    let path = manifest.root.join(sample::DIRECTORY);
    let paths = sample::list(&path).map_err(|error| SampleError::Invalid {
        path,
        reason: error.to_string(),
    })?;
    paths.into_iter().map(|path| read(manifest, path)).collect()
}

pub(super) fn read(manifest: &Manifest, path: PathBuf) -> Result<SubmitSample, SampleError> {
    let mut head = Sample::read(&path)?;
    head.tables.clear();
    head.files.clear();
    head.directories.clear();
    check(manifest, path, head)
}

pub(super) fn check(
    manifest: &Manifest,
    path: PathBuf,
    head: Sample,
) -> Result<SubmitSample, SampleError> {
    let role = head
        .request
        .as_ref()
        .map(|request| RoleName::new(request.process.as_str()));
    if let Some(role) = &role
        && !manifest
            .processes
            .get(role)
            .is_some_and(|process| process.listens)
    {
        return Err(SampleError::Invalid {
            path,
            reason: format!("the manifest has no process `{role}` that listens"),
        });
    }
    if let Some(message) = &head.message
        && !manifest
            .queues()
            .any(|(owner, queue)| message.queue == format!("{owner}/{queue}"))
    {
        return Err(SampleError::Invalid {
            path,
            reason: format!("the manifest has no queue `{}`", message.queue),
        });
    }
    let now = UNIX_EPOCH
        .elapsed()
        .unwrap_or_default()
        .as_secs()
        .cast_signed();
    let shift = Shift::between(head.time.unwrap_or(now), now);
    Ok(SubmitSample {
        path,
        head,
        role,
        shift,
    })
}
