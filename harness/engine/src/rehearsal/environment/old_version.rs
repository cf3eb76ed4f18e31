//! Keeps the old version of a rollout apart from the new one.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use rehearsal_containment::{Confinement, View};
use rehearsal_manifest::{Manifest, Version};
use rehearsal_process::container::Engine;

use super::EnvironmentError;
use super::command::Builder;
use crate::rehearsal::files::{FilesError, Protection};

/// The directories into which package managers install.
const PACKAGE_DIRECTORIES: [&str; 4] = ["site-packages", "dist-packages", "node_modules", "gems"];
/// The directories in which they keep their downloads, which can have the same layout.
const DOWNLOAD_DIRECTORIES: [&str; 5] = [".cache", ".npm", "pnpm", ".pnpm-store", ".yarn"];

/// Runs the `build` commands of the old version. They may use the network, but their writes outside
/// `checkout` are discarded.
pub(super) async fn build(
    builder: &Builder<'_>,
    old: &Manifest,
    checkout: &Path,
    protection: &Protection,
) -> Result<(), EnvironmentError> {
    let (confinement, temporary) = protection.confine_build(checkout, &old.root)?;
    let confinement = confinement.map(Arc::new);
    let built = builder.run(old, "build-old.log", |spec| {
        spec.files.clone_from(&confinement);
        let temporary = temporary.iter().map(|path| ("TMPDIR".into(), path.into()));
        spec.environment.extend(temporary);
    });
    built
        .await
        .map_err(|error| EnvironmentError::OldBuild(Box::new(error)))?;
    // Without these packages, the old version would silently run with those of the new one.
    let view = confinement.as_deref().and_then(Confinement::view);
    let changes = view.map(View::changes).transpose();
    let changes = changes.map_err(FilesError::Create)?.into_iter().flatten();
    let mut files = changes
        .filter(|change| change.is_whole)
        .map(|change| change.path);
    match files.find(|path| is_installed_package(path)) {
        Some(path) => Err(EnvironmentError::SharedPackages(path)),
        None => Ok(()),
    }
}

fn is_installed_package(path: &Path) -> bool {
    let is_in = |names: &[&str]| {
        path.iter()
            .any(|part| names.iter().any(|name| part == *name))
    };
    is_in(&PACKAGE_DIRECTORIES) && !is_in(&DOWNLOAD_DIRECTORIES)
}

/// Fails if each process of the old version has an image that the new version has too.
pub(super) async fn check_images(
    manifest: &Manifest,
    engine: &Engine,
) -> Result<(), EnvironmentError> {
    let images = |version| {
        let processes = manifest.of(version).processes.values();
        processes.map(|process| process.container.settings.image.as_ref())
    };
    let mut new_images = Vec::new();
    for name in images(Version::New).flatten().collect::<BTreeSet<_>>() {
        new_images.push((engine.image_id(name).await?, name));
    }
    let mut same = None;
    for old in images(Version::Old) {
        // Without an image, a process runs the program from its own directory.
        let Some(old) = old else { return Ok(()) };
        let id = engine.image_id(old).await?;
        let Some((_, new)) = new_images.iter().find(|(other, _)| *other == id) else {
            return Ok(());
        };
        same.get_or_insert_with(|| EnvironmentError::SameImage {
            old: old.clone(),
            new: (*new).clone(),
        });
    }
    same.map_or(Ok(()), Err)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_download_is_not_an_installed_package() {
        let is_installed = |path| is_installed_package(Path::new(path));
        assert!(is_installed(
            "/home/a/venv/lib/python3.11/site-packages/pydantic/main.py"
        ));
        assert!(is_installed(
            "/home/a/.gem/ruby/3.1.0/gems/rack-2.2.8/lib/rack.rb"
        ));
        assert!(!is_installed("/home/a/.npm/_npx/1/node_modules/tsx/cli.js"));
        assert!(!is_installed("/home/a/.cargo/registry/cache/serde.crate"));
    }
}
