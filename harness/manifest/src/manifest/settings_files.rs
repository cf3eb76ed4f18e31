//! Finds the JSON, YAML and TOML files from which a system may load its secrets.

use std::collections::{BTreeSet, VecDeque};
use std::path::{Path, PathBuf};

use rehearsal_core::settings::{is_foreign, is_settings_file};

use super::env_files::{is_skipped, list};

/// The depth of `services/mail/src/main/resources/config/application.yml`.
const MAX_DEPTH: usize = 6;
/// Keeps the search short in a large project.
const MAX_DIRECTORIES: usize = 1_000;
/// The directories beside a project in which its repository keeps shared settings.
const SHARED: [&str; 4] = ["conf", "config", "secrets", "settings"];

/// Returns the settings files of the project in `root`, those above it in its repository, and those that are
/// `named` in its commands. The nearest come first.
pub(super) fn find(root: &Path, named: &BTreeSet<&str>) -> Vec<PathBuf> {
    let Ok(root) = Path::new(".").join(root).canonicalize() else {
        return Vec::new();
    };
    let mut pending = VecDeque::from([(root.clone(), 0)]);
    let top = root
        .ancestors()
        .position(|above| above.join(".git").exists());
    for above in root.ancestors().skip(1).take(top.unwrap_or_default()) {
        pending.push_back((above.to_owned(), MAX_DEPTH));
        pending.extend(SHARED.map(|name| (above.join(name), MAX_DEPTH - 1)));
    }
    let mut files: Vec<PathBuf> = named.iter().map(|name| root.join(name)).collect();
    for _ in 0..MAX_DIRECTORIES {
        let Some((directory, depth)) = pending.pop_front() else {
            break;
        };
        for path in list(&directory) {
            if is_settings_file(&path) {
                files.push(path);
            } else if depth < MAX_DEPTH && path.is_dir() && !is_skipped(&path) && !is_foreign(&path)
            {
                pending.push_back((path, depth + 1));
            }
        }
    }
    // The harness's own files name routes and keys.
    let is_own = |path: &Path| {
        let name = path.file_name().unwrap_or_default();
        name.as_encoded_bytes().starts_with(b"rehearsal")
    };
    files.retain(|path| is_settings_file(path) && !is_own(path));
    files
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn finds_settings_in_the_project_in_its_repository_and_in_commands() {
        let found = [
            "elsewhere/keys.toml",
            "repository/config/production/mail.yml",
            "repository/project/settings.json",
            "repository/project/src/main/resources/application.yaml",
            "repository/shared.toml",
        ];
        let ignored = [
            "outside.json",
            "repository/.git/a.json",
            "repository/other/settings.json",
            "repository/project/config/locales/en.yml",
            "repository/project/node_modules/a/package.json",
            "repository/project/rehearsal.yaml",
        ];
        let directory = tempfile::tempdir().unwrap();
        let top = directory.path().canonicalize().unwrap();
        for name in found.iter().chain(&ignored) {
            fs::create_dir_all(top.join(name).parent().unwrap()).unwrap();
            fs::write(top.join(name), "").unwrap();
        }
        let named = BTreeSet::from(["../../elsewhere/keys.toml", "python3"]);
        let files = find(&top.join("repository/project"), &named);
        let files: BTreeSet<_> = files
            .iter()
            .map(|path| path.canonicalize().unwrap())
            .collect();
        assert_eq!(files, found.map(|name| top.join(name)).into());
    }
}
