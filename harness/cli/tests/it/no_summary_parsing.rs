//! Checks that verdicts depend only on structured data. No rule or step may read a `summary` field,
//! because that text is meant for people and its wording can change.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

fn sources(relative_path: &str) -> Vec<(PathBuf, String)> {
    fn walk(directory: &Path, found: &mut Vec<(PathBuf, String)>) {
        for entry in fs::read_dir(directory).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                walk(&path, found);
            } else {
                let text = fs::read_to_string(&path).unwrap();
                found.push((path, text));
            }
        }
    }
    let mut found = Vec::new();
    let root = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("..")
        .join(relative_path);
    walk(&root, &mut found);
    assert!(!found.is_empty(), "no sources found in {relative_path}");
    found
}

/// Returns the names of the `#[cfg(test)]` modules.
fn test_only_modules(sources: &[(PathBuf, String)]) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for (_, text) in sources {
        let mut lines = text.lines();
        while let Some(line) = lines.next() {
            if line.trim() != "#[cfg(test)]" {
                continue;
            }
            let declared = lines.next().unwrap_or_default();
            if let Some((_, name)) = declared.trim_end_matches(';').split_once("mod ") {
                names.insert(name.trim_end_matches(" {").to_owned());
            }
        }
    }
    names
}

#[test]
fn rules_and_steps_do_not_read_summaries() {
    for relative_path in ["checker/src/check", "rehearsal/src/steps"] {
        let sources = sources(relative_path);
        let tests = test_only_modules(&sources);
        for (path, text) in &sources {
            let name = path.file_stem().unwrap().to_str().unwrap();
            // Skip test code. The `story` module is test code too: it builds histories for tests in
            // other crates.
            if tests.contains(name) || name == "story" {
                continue;
            }
            let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
            let line = code.lines().position(|line| {
                let code = line.split("//").next().unwrap();
                code.split(|c: char| !c.is_alphanumeric() && c != '_')
                    .any(|word| word == "summary")
            });
            assert_eq!(line, None, "{} reads a summary", path.display());
        }
    }
}
