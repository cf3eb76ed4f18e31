//! Checks that the processes of the old version have not loaded the code of the new one.

use std::fs;
use std::path::{Path, PathBuf};

use rehearsal_inputs::is_ignored;
use rehearsal_manifest::{Manifest, Version};

use super::RolloutError;

/// The extensions of the files that a process runs. Settings and data may be shared.
const CODE: [&str; 9] = ["py", "rb", "js", "cjs", "mjs", "ts", "php", "jar", "class"];
/// The directories of installed packages. Sharing those is reported only if their versions differ.
const PACKAGES: [&str; 5] = [
    "site-packages",
    "dist-packages",
    "node_modules",
    "gems",
    "vendor",
];

/// `used` has the paths that the old processes have asked for. `has_started` is whether they got ready.
pub(super) fn check<'a>(
    manifest: &Manifest,
    used: impl Iterator<Item = &'a PathBuf>,
    has_started: bool,
) -> Result<(), RolloutError> {
    let [old, new] = Version::BOTH.map(|version| manifest.of(version));
    let canonical = |path: &Path| Path::new(".").join(path).canonicalize().unwrap_or_default();
    let roots = Roots {
        old: canonical(&old.root),
        new: canonical(&new.root),
    };
    let files = used.filter_map(|path| path.canonicalize().ok());
    let files: Vec<PathBuf> = files
        .filter(|path| path.is_file() && !is_ignored(path))
        .collect();
    if let Some(file) = files.iter().find(|file| roots.is_new_code(file)) {
        return Err(RolloutError::NewCode(file.clone()));
    }
    let checkout = canonical(manifest.old_checkout().unwrap_or(&old.root));
    let commands = |manifest: &Manifest| {
        let processes = manifest.processes.values();
        let commands =
            processes.map(|process| process.command.render(&|name| Some(name.to_owned())).ok());
        commands.collect::<Vec<_>>()
    };
    // Other commands can name another installation.
    if has_started
        && commands(old) == commands(new)
        && !files.iter().any(|file| file.starts_with(&checkout))
    {
        return Err(RolloutError::NoOldCode);
    }
    Ok(())
}

struct Roots {
    old: PathBuf,
    new: PathBuf,
}

impl Roots {
    /// Returns whether `file` is code of the new version, and the old version lacks an equal file of its own.
    fn is_new_code(&self, file: &Path) -> bool {
        let Ok(relative) = file.strip_prefix(&self.new) else {
            return false;
        };
        let is_code = file
            .extension()
            .is_some_and(|extension| CODE.iter().any(|code| extension == *code));
        let is_package = relative
            .iter()
            .any(|part| PACKAGES.iter().any(|name| part == *name));
        // One version's directory can be inside the other's.
        let is_old = file.starts_with(&self.old) && self.old.starts_with(&self.new);
        let counterpart = self
            .old
            .join(relative)
            .canonicalize()
            .ok()
            .filter(|own| own != file);
        is_code
            && !is_package
            && !is_old
            && counterpart.is_none_or(|own| fs::read(own).ok() != fs::read(file).ok())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_code_that_differs_belongs_to_the_new_version() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().canonicalize().unwrap();
        let files = [
            ("old/tasks.py", "1"),
            ("new/tasks.py", "2"),
            ("old/same.py", "1"),
            ("new/same.py", "1"),
            ("new/.env", ""),
            ("new/dist/app.js", ""),
            ("new/node_modules/pg/index.js", ""),
        ];
        for (name, text) in files {
            fs::create_dir_all(root.join(name).parent().unwrap()).unwrap();
            fs::write(root.join(name), text).unwrap();
        }
        std::os::unix::fs::symlink(root.join("new/dist"), root.join("old/dist")).unwrap();
        let roots = Roots {
            old: root.join("old"),
            new: root.join("new"),
        };
        let names = files.iter().map(|(name, _)| *name);
        let new: Vec<_> = names
            .filter(|name| roots.is_new_code(&root.join(name)))
            .collect();
        assert_eq!(new, ["new/tasks.py", "new/dist/app.js"]);
    }
}
