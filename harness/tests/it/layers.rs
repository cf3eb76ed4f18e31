//! Modules depend one way, as `docs/architecture.md` says under *Layers*.

use std::fs;
use std::path::{Path, PathBuf};

use regex::Regex;

/// Modules that may use these other modules and no more.
const ONLY: &[(&str, &[&str])] = &[
    ("gherkin", &["ids", "private_dir", "redact", "text"]),
    (
        "report",
        &["escape", "gherkin", "ids", "redact", "text", "timeline"],
    ),
];

/// What starts and drives rehearsals, or shows them.
const ABOVE_A_HISTORY: &[&str] = &[
    "rehearsal",
    "steps",
    "suite",
    "gherkin",
    "explore",
    "prove",
    "record",
    "report",
    "timeline",
];

/// Modules that use none of these.
const NEVER: &[(&str, &[&str])] = &[
    ("history", ABOVE_A_HISTORY),
    ("protocol", ABOVE_A_HISTORY),
    ("tap", ABOVE_A_HISTORY),
    ("manifest", ABOVE_A_HISTORY),
    ("deployment", ABOVE_A_HISTORY),
    ("judge", ABOVE_A_HISTORY),
    ("judge", &["deployment", "fault"]),
    (
        "rehearsal",
        &[
            "gherkin", "steps", "suite", "explore", "prove", "record", "report",
        ],
    ),
    ("steps", &["suite", "report"]),
];

/// Modules that nobody uses but these.
const USED_ONLY_BY: &[(&str, &[&str])] = &[("cli", &[]), ("test_target", &["api"])];

/// Lines of a file of the library, its tests included.
const LONGEST_FILE: usize = 450;

struct Import {
    from: String,
    to: String,
    /// File and line.
    place: String,
}

fn files(path: &Path) -> Vec<PathBuf> {
    if !path.is_dir() {
        return vec![path.to_owned()];
    }
    let entries = fs::read_dir(path).unwrap();
    entries
        .flat_map(|entry| files(&entry.unwrap().path()))
        .collect()
}

/// The top modules that a file names outside of its comments and tests, each with its line.
fn named(text: &str) -> Vec<(usize, String)> {
    let path = Regex::new(r"\bcrate::(\w*)").unwrap();
    let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let lines = code.lines().zip(1..);
    let lines = lines.filter(|(line, _)| !line.trim_start().starts_with("//"));
    let mut modules = Vec::new();
    for (line, number) in lines {
        for found in path.captures_iter(line) {
            // `crate::{history, judge}`
            let listed = line[found.get(0).unwrap().end()..].split(['{', ',']);
            let listed = listed.filter_map(|item| item.trim().split([':', '}']).next());
            let names = match &found[1] {
                "" => listed.filter(|name| !name.is_empty()).collect(),
                name => vec![name],
            };
            assert!(!names.is_empty(), "write one `use` for each module: {line}");
            modules.extend(names.into_iter().map(|name| (number, name.to_owned())));
        }
    }
    modules
}

fn imports() -> Vec<Import> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut imports = Vec::new();
    for file in files(&root) {
        let path = file.strip_prefix(&root).unwrap();
        let is_test = path.with_extension("").iter().any(|part| part == "tests");
        if is_test || path.extension().is_none_or(|extension| extension != "rs") {
            continue;
        }
        let top = Path::new(path.iter().next().unwrap());
        let from = top.file_stem().unwrap().to_str().unwrap();
        let named = named(&fs::read_to_string(&file).unwrap()).into_iter();
        imports.extend(named.filter(|(_, to)| to != from).map(|(line, to)| Import {
            from: from.to_owned(),
            to,
            place: format!("src/{}:{line}", path.display()),
        }));
    }
    imports
}

fn is_forbidden(from: &str, to: &str) -> bool {
    ONLY.iter()
        .any(|(it, only)| *it == from && !only.contains(&to))
        || NEVER
            .iter()
            .any(|(it, never)| *it == from && never.contains(&to))
        || USED_ONLY_BY
            .iter()
            .any(|(it, by)| *it == to && !by.contains(&from))
}

#[test]
fn no_module_uses_one_above_it() {
    let imports = imports();
    for (module, _) in [ONLY, NEVER, USED_ONLY_BY].concat() {
        let is_there = imports.iter().any(|import| import.from == module);
        assert!(is_there, "`{module}` has moved");
    }
    let offending: Vec<String> = imports
        .iter()
        .filter(|import| is_forbidden(&import.from, &import.to))
        .map(|Import { from, to, place }| format!("{place}: `{from}` uses `{to}`"))
        .collect();
    assert!(offending.is_empty(), "\n{}", offending.join("\n"));
}

#[test]
fn no_file_is_too_long() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut long = files(&root);
    long.retain(|file| {
        file.extension().is_some_and(|extension| extension == "rs")
            && fs::read_to_string(file).unwrap().lines().count() > LONGEST_FILE
    });
    assert!(long.is_empty(), "over {LONGEST_FILE} lines: {long:#?}");
}

#[test]
fn an_import_is_found_however_it_is_written() {
    let text = "use crate::fault::Times;\n// crate::cli\nuse crate::{history, judge::Ledger};\n\
                type D = crate::deployment::Kind;\n#[cfg(test)]\nmod tests {\nuse crate::suite;\n}";
    let expected = [
        (1, "fault"),
        (3, "history"),
        (3, "judge"),
        (4, "deployment"),
    ];
    assert_eq!(
        named(text),
        expected.map(|(line, name)| (line, name.to_owned()))
    );
    assert!(is_forbidden("gherkin", "fault") && is_forbidden("suite", "cli"));
    assert!(is_forbidden("judge", "rehearsal") && !is_forbidden("steps", "fault"));
}
