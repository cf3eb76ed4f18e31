//! Checks that every test cited in `docs/tested-properties.md` exists.

use std::fs;
use std::path::{Path, PathBuf};

/// Returns the source files of a module. `module` is the module's path without `.rs`.
fn module_files(module: &Path) -> Vec<PathBuf> {
    let mut found = vec![module.with_extension("rs")];
    if let Ok(entries) = fs::read_dir(module) {
        for entry in entries {
            let path = entry.unwrap().path();
            if path.is_dir() {
                found.extend(module_files(&path));
            } else {
                found.push(path);
            }
        }
    }
    found.retain(|path| path.is_file());
    found
}

/// Returns the files that `word` refers to, or `None` if `word` is not a path.
fn resolve_path(word: &str) -> Option<Vec<PathBuf>> {
    let cli = Path::new(env!("CARGO_MANIFEST_DIR"));
    if word.starts_with("cases/") {
        let expect = cli.join("..").join(word).join("expect");
        return expect.exists().then(|| vec![expect]);
    }
    let modules = if word.contains("/src/") || word.starts_with("fixtures/") {
        vec![cli.join("..").join(word.trim_end_matches(".rs"))]
    } else if word.starts_with("acceptance/") {
        vec![cli.join("tests").join(word)]
    } else {
        let crates = fs::read_dir(cli.join("..")).unwrap();
        crates
            .map(|entry| entry.unwrap().path().join("tests/it").join(word))
            .collect()
    };
    let is_path = word.contains('/') || !word.contains(' ');
    let found: Vec<_> = modules
        .iter()
        .flat_map(|module| module_files(module))
        .collect();
    (is_path && !found.is_empty()).then_some(found)
}

fn is_test_name(word: &str) -> bool {
    let is_name_char = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
    word.matches('_').count() >= 2 && word.trim_start_matches('…').chars().all(is_name_char)
}

fn defines_test(text: &str, name: &str) -> bool {
    match name.strip_prefix('…') {
        Some(suffix) => text.contains(&format!("{suffix}(")),
        None => text.contains(&format!("fn {name}(")),
    }
}

#[test]
fn cited_tests_exist() {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/tested-properties.md");
    let page = fs::read_to_string(page).unwrap();
    let mut cited = 0;
    let mut missing = Vec::new();
    for line in page.lines().filter(|line| line.starts_with('|')) {
        let mut text = String::new();
        for word in line.split('`').skip(1).step_by(2) {
            if let Some(module_files) = resolve_path(word) {
                let texts = module_files
                    .iter()
                    .map(|path| fs::read_to_string(path).unwrap());
                text = texts.collect();
            } else if is_test_name(word) {
                cited += 1;
                if !defines_test(&text, word) {
                    missing.push(word.to_owned());
                }
            } else if word.contains('/') && !word.contains([' ', '{', ':']) {
                missing.push(word.to_owned());
            }
        }
    }
    assert_eq!(
        missing, [""; 0],
        "docs/tested-properties.md cites tests or files that do not exist"
    );
    assert!(cited > 60, "the page cites only {cited} tests");
}
