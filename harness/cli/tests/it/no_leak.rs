//! The harness must work with any system. This test checks that its source code does not use words
//! that are specific to the reference system.

use std::fs;
use std::path::{Path, PathBuf};

/// Terms that belong to the reference system.
const FORBIDDEN_WORDS: [&str; 2] = ["document", "notification"];

/// Allowed because the Cucumber Messages format uses this name for a feature file.
const CUCUMBER_EXCEPTION: &str = "gherkinDocument";
/// Allowed because Redis has a subcommand with this name.
const REDIS_EXCEPTION: &str = "MAINT_NOTIFICATIONS";
/// Allowed because River has a table with this name.
const RIVER_EXCEPTION: &str = "river_notification";
/// Allowed in JavaScript files because they are part of the DOM API.
const DOM_EXCEPTIONS: [&str; 2] = ["document.documentElement", "document."];

#[test]
fn sources_have_no_reference_system_terms() {
    let mut files = Vec::new();
    for entry in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("..")).unwrap() {
        let sources = entry.unwrap().path().join("src");
        // Both words are also terms of the Language Server Protocol.
        if sources.is_dir() && !sources.ends_with("lsp/src") {
            collect(&sources, &mut files);
        }
    }
    assert!(files.len() > 50, "found only {} files", files.len());
    let leaks: Vec<String> = files.iter().flat_map(|file| leaks_in(file)).collect();
    assert!(leaks.is_empty(), "\n{}", leaks.join("\n"));
}

fn collect(directory: &Path, files: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            collect(&path, files);
        } else {
            files.push(path);
        }
    }
}

/// Returns `file:line: text` for each line that contains a forbidden word.
fn leaks_in(file: &Path) -> Vec<String> {
    let name = file.display().to_string();
    let text = fs::read(file).unwrap();
    let text = String::from_utf8_lossy(&text);
    text.lines()
        .enumerate()
        .map(|(number, line)| (number + 1, line))
        .filter(|(_, line)| {
            let mut line = line
                .replace(CUCUMBER_EXCEPTION, "")
                .replace(REDIS_EXCEPTION, "")
                .replace(RIVER_EXCEPTION, "");
            if file.extension().is_some_and(|extension| extension == "js") {
                for word in DOM_EXCEPTIONS {
                    line = line.replace(word, "");
                }
            }
            let line = line.to_lowercase();
            FORBIDDEN_WORDS.iter().any(|word| line.contains(word))
        })
        .map(|(number, line)| format!("{name}:{number}: {line}"))
        .collect()
}
