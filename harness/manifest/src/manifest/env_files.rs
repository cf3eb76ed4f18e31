//! Finds the env files that a system may load by itself, so that their secrets can be masked.
//!
//! The files are found before anything starts. Watching each `open` of each process would be exact,
//! but it would slow every test down.

use std::collections::{BTreeSet, VecDeque};
use std::fs;
use std::path::{Path, PathBuf};

use rehearsal_core::env_file::possible_values;

/// The depth of `apps/web/config/.env`.
const MAX_DEPTH: usize = 3;
/// These limits keep the search within some milliseconds in a large project.
const MAX_DIRECTORIES: usize = 500;
const MAX_ENTRIES: usize = 2_000;
/// This leaves room for some certificates.
const MAX_FILE_LEN: u64 = 256 * 1024;
/// Directories that are large, and hold no settings of the project.
const SKIPPED: [&str; 7] = [
    ".git",
    "__pycache__",
    "node_modules",
    "reports",
    "target",
    "vendor",
    crate::sample::DIRECTORY,
];
/// The extensions of other files that can have the format of an env file.
const EXTENSIONS: [&str; 8] = [
    "cfg",
    "conf",
    "ini",
    "local",
    "properties",
    "sh",
    "txt",
    "vars",
];

/// Returns the variables in the env files of the project in `root`, of the directories above it, and
/// among the files that are `named` in its commands.
pub(super) fn variables(root: &Path, named: &BTreeSet<&str>) -> Vec<(String, String)> {
    let Ok(root) = Path::new(".").join(root).canonicalize() else {
        return Vec::new();
    };
    let mut files = files_below(&root);
    // Several libraries search upward.
    let above = root.ancestors().skip(1).flat_map(list);
    files.extend(above.filter(|path| has_env_name(path)));
    files.extend(named.iter().map(|name| root.join(name)));
    let texts = files.iter().filter_map(|path| read(path));
    texts.flat_map(|text| possible_values(&text)).collect()
}

/// Returns the files that may be env files, the nearest first.
fn files_below(root: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    let mut pending = VecDeque::from([(root.to_owned(), 0)]);
    for _ in 0..MAX_DIRECTORIES {
        let Some((directory, depth)) = pending.pop_front() else {
            break;
        };
        for path in list(&directory) {
            let has_settings = |extension| EXTENSIONS.iter().any(|known| extension == *known);
            if !has_env_name(&path) && !path.extension().is_none_or(has_settings) {
                continue;
            }
            if !path.is_dir() {
                files.push(path);
            } else if depth < MAX_DEPTH && !is_skipped(&path) {
                pending.push_back((path, depth + 1));
            }
        }
    }
    files
}

pub(super) fn is_skipped(directory: &Path) -> bool {
    SKIPPED.iter().any(|name| directory.ends_with(name)) || directory.join("pyvenv.cfg").exists()
}

/// The order is fixed, because a value that two files have is named after the first.
pub(super) fn list(directory: &Path) -> BTreeSet<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries
        .take(MAX_ENTRIES)
        .map(|entry| entry.path())
        .collect()
}

/// Accepts names such as `.env`, `.env.local`, `shop.env`, `.flaskenv` and `.envrc`.
fn has_env_name(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let is_source = |part: &str| ["go", "js", "py", "rb", "rs", "ts"].contains(&part);
    let is_env = |part: &str| part.ends_with("env") || part == "envrc";
    name.split(['.', '-', '_']).any(is_env) && !name.rsplit('.').next().is_some_and(is_source)
}

/// Returns the text of `path`, if it has the name of an env file or starts like one.
fn read(path: &Path) -> Option<String> {
    // Reading a named pipe would block.
    let metadata = path.metadata().ok()?;
    if !metadata.is_file() || metadata.len() > MAX_FILE_LEN {
        return None;
    }
    let text = String::from_utf8_lossy(&fs::read(path).ok()?).into_owned();
    let mut lines = text.lines().map(str::trim);
    let first = lines.find(|line| !line.is_empty() && !line.starts_with(['#', '[']))?;
    let is_variable = |name: &str| {
        let name = name.trim_start_matches("export ").trim_end();
        name.bytes()
            .all(|byte| matches!(byte, b'A'..=b'Z' | b'0'..=b'9' | b'_'))
    };
    let assigns = first
        .split_once('=')
        .is_some_and(|(name, _)| is_variable(name));
    (assigns || has_env_name(path)).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_env_files_by_name_by_content_and_in_commands() {
        let found = [
            ".env",
            "project/.env.production.local",
            "project/.flaskenv",
            "project/apps/web/config/shop.env",
            "project/.envs/.local/.django",
            "project/config/secrets.conf",
            "elsewhere/keys",
        ];
        let ignored = [
            "other.conf",
            "project/env.py",
            "project/node_modules/a/.env",
            "project/.venv/pyvenv.cfg",
        ];
        let directory = tempfile::tempdir().unwrap();
        for name in found.iter().chain(&ignored) {
            let path = directory.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("# A comment\nORIGIN={name}\n")).unwrap();
        }
        let named = BTreeSet::from(["../elsewhere/keys", "missing"]);
        let mut all = variables(&directory.path().join("project"), &named);
        all.retain(|(name, _)| name == "ORIGIN");
        let origins: BTreeSet<&str> = all.iter().map(|(_, value)| value.as_str()).collect();
        assert_eq!(origins, found.into());
    }
}
