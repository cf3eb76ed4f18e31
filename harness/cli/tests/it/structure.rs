//! Checks rules about the harness's modules and crates that the compiler does not enforce.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use regex::Regex;

/// The source files of one crate, without tests and comments. Keys are paths relative to `src`.
type Sources = BTreeMap<PathBuf, String>;
type Imports = BTreeMap<String, BTreeSet<String>>;

fn crates() -> BTreeMap<String, Sources> {
    let harness = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut crates = BTreeMap::new();
    for entry in fs::read_dir(harness).unwrap() {
        let entry = entry.unwrap();
        let source = entry.path().join("src");
        if source.is_dir() {
            let mut sources = Sources::new();
            read(&source, Path::new(""), &mut sources);
            crates.insert(entry.file_name().into_string().unwrap(), sources);
        }
    }
    assert!(crates.contains_key("engine"));
    crates
}

fn read(root: &Path, relative: &Path, sources: &mut Sources) {
    for entry in fs::read_dir(root.join(relative)).unwrap() {
        let path = relative.join(entry.unwrap().file_name());
        if path
            .file_stem()
            .unwrap()
            .to_string_lossy()
            .ends_with("tests")
        {
            continue;
        }
        if root.join(&path).is_dir() {
            read(root, &path, sources);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = fs::read_to_string(root.join(&path)).unwrap();
            let code: Vec<&str> = text
                .lines()
                .take_while(|line| !(line.starts_with("mod ") && line.ends_with("tests {")))
                .filter(|line| !line.trim_start().starts_with("//"))
                .collect();
            sources.insert(path, code.join("\n"));
        }
    }
}

fn top_level_module(path: &Path) -> String {
    let first = Path::new(path.iter().next().unwrap());
    first.file_stem().unwrap().to_string_lossy().into_owned()
}

/// Returns the first segment of each path in a `use` tree. For example, `a::b` gives `[a]`, and
/// `{a::{b, c}, d}` gives `[a, d]`.
fn first_segments(tree: &str) -> Vec<&str> {
    let word = |start: usize| {
        let mut words = tree[start..]
            .trim_start()
            .split(|c: char| !c.is_alphanumeric() && c != '_');
        words.next().unwrap()
    };
    if !tree.starts_with('{') {
        return vec![word(0)];
    }
    let mut depth = 0;
    let mut segments = Vec::new();
    for (index, character) in tree.char_indices() {
        match character {
            '}' if depth == 1 => break,
            '}' => depth -= 1,
            '{' => depth += 1,
            _ => {}
        }
        if depth == 1 && matches!(character, '{' | ',') {
            segments.push(word(index + 1));
        }
    }
    segments
}

/// Maps each top-level module to the other top-level modules that it imports, directly or through a
/// re-export.
fn imports(sources: &Sources) -> Imports {
    let mut owners = BTreeMap::new();
    let reexport = Regex::new(r"use (?:self::|crate::)?(\w+)::([^;]*);").unwrap();
    for found in reexport.captures_iter(&sources[Path::new("lib.rs")]) {
        // A trailing comma in an import gives an empty name too.
        let names = found[2].split(|c: char| !c.is_alphanumeric() && c != '_');
        for name in names.filter(|name| !name.is_empty()) {
            owners.insert(name.to_owned(), found[1].to_owned());
        }
    }
    let modules = sources.keys().map(|path| top_level_module(path));
    owners.extend(modules.map(|module| (module.clone(), module)));

    let prefix = Regex::new(r"\bcrate::|(?:super::)+").unwrap();
    let mut imports = Imports::new();
    for (path, code) in sources {
        let module = top_level_module(path);
        let depth = path.iter().count() - usize::from(path.ends_with("mod.rs"));
        let targets = prefix
            .find_iter(code)
            .filter(|found| found.as_str() == "crate::" || found.len() == depth * "super::".len())
            .flat_map(|found| first_segments(&code[found.end()..]))
            .filter_map(|name| owners.get(name))
            .filter(|target| **target != module);
        let targets: Vec<String> = targets.cloned().collect();
        imports.entry(module).or_default().extend(targets);
    }
    imports
}

/// Lists the modules that are part of an import cycle or depend on a cycle.
fn cyclic(mut imports: Imports) -> Vec<String> {
    loop {
        let remaining: BTreeSet<String> = imports.keys().cloned().collect();
        imports.retain(|_, targets| !targets.is_disjoint(&remaining));
        if imports.len() == remaining.len() {
            return imports.into_keys().collect();
        }
    }
}

#[test]
fn top_level_modules_have_no_import_cycles() {
    for (name, sources) in crates() {
        let cyclic = cyclic(imports(&sources));
        assert!(cyclic.is_empty(), "import cycle in `{name}`: {cyclic:?}");
    }
}

#[test]
fn cycle_through_a_reexport_is_detected() {
    let sources = [
        ("lib.rs", "pub use reader::Reader;"),
        ("reader/mod.rs", "use super::{other::{A, B}, writer};"),
        ("writer.rs", "use crate::Reader;"),
        ("other.rs", ""),
    ];
    let sources = sources.map(|(path, code)| (path.into(), code.to_owned()));
    assert_eq!(cyclic(imports(&sources.into())), ["reader", "writer"]);
}

#[test]
fn inherent_impls_are_in_the_file_of_their_type() {
    let inherent = Regex::new(r"(?m)^impl(?:<[^<>]*>)? (\w+)(?:<[^<>]*>)? \{").unwrap();
    for (name, sources) in crates() {
        for (path, code) in &sources {
            for found in inherent.captures_iter(code) {
                let defines = |keyword| code.contains(&format!("{keyword} {}", &found[1]));
                assert!(
                    ["struct", "enum"].into_iter().any(defines),
                    "{name}/src/{}: `{}` is defined in another file",
                    path.display(),
                    &found[1]
                );
            }
        }
    }
}

#[test]
fn engine_names_protocol_crates_only_in_its_registry() {
    let specific =
        Regex::new(r"rehearsal_(postgres|mysql|redis|amqp|kafka|sqs|s3|sql)\b|\.get::<|downcast")
            .unwrap();
    for (path, code) in &crates()["engine"] {
        assert!(
            path == Path::new("protocols.rs") || !specific.is_match(code),
            "engine/src/{} depends on a specific protocol",
            path.display()
        );
    }
}

#[test]
fn explorer_reads_the_time_in_one_place() {
    let clock = Regex::new(r"::now\b[^;]|\.elapsed\(|tokio::time|thread::sleep").unwrap();
    for (path, code) in &crates()["explore"] {
        assert!(
            path == Path::new("system/clock.rs") || !clock.is_match(code),
            "explore/src/{} reads the time; use `clock`, or take the time as an argument",
            path.display()
        );
    }
}

#[test]
fn checker_and_protocols_depend_only_on_lower_layers() {
    let protocol_layer = [
        "core",
        "manifest",
        "process",
        "proxy",
        "sqs-server",
        "clock",
        "sql",
    ];
    let mut allowed = vec![("checker", &protocol_layer[..2])];
    allowed.extend(
        [
            "postgres", "mysql", "redis", "amqp", "kafka", "sqs", "s3", "sql",
        ]
        .map(|name| (name, &protocol_layer[..])),
    );
    allowed.push(("verdict", &["core", "manifest", "checker", "run"]));
    allowed.push(("test-support", &[]));
    let dependency = Regex::new(r"(?m)^rehearsal-([a-z0-9-]+)").unwrap();
    let harness = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    for (name, allowed) in allowed {
        let manifest = fs::read_to_string(harness.join(name).join("Cargo.toml")).unwrap();
        // The replay test of `verdict` prints its results with `report`.
        let manifest = manifest.replace("rehearsal-report = { path", "");
        for found in dependency.captures_iter(&manifest) {
            let used = &found[1];
            assert!(allowed.contains(&used), "`{name}` depends on `{used}`");
        }
    }
}

#[test]
fn mutate_reaches_the_engine_only_through_scenarios() {
    let manifest = include_str!("../../../mutate/Cargo.toml");
    for forbidden in ["rehearsal-engine", "rehearsal-proxy", "clap"] {
        assert!(
            !manifest.contains(forbidden),
            "`mutate` depends on `{forbidden}`"
        );
    }
}

/// Cargo resolves one version for a package and its dev-dependencies, so a limit here would also
/// apply to the code that our users ship.
#[test]
fn no_dependency_has_an_upper_version_limit() {
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--no-deps", "--format-version", "1"])
        .output()
        .unwrap();
    let metadata: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    for package in metadata["packages"].as_array().unwrap() {
        let dependencies = package["dependencies"].as_array().unwrap();
        for dependency in dependencies.iter().filter(|used| used["path"].is_null()) {
            let requirement = dependency["req"].as_str().unwrap();
            assert!(
                requirement.starts_with('^') && !requirement.contains(','),
                "{} limits {} to `{requirement}`",
                package["name"],
                dependency["name"]
            );
        }
    }
}

#[test]
fn modules_of_the_recorder_have_no_import_cycles() {
    let mut sources = Sources::new();
    let record = Path::new(env!("CARGO_MANIFEST_DIR")).join("../init/src/record");
    read(&record, Path::new(""), &mut sources);
    let root = sources.remove(Path::new("mod.rs")).unwrap();
    sources.insert("lib.rs".into(), root);
    assert_eq!(cyclic(imports(&sources)), [""; 0]);
}

#[test]
fn architecture_page_names_existing_files() {
    let page = include_str!("../../../../docs/architecture.md");
    let harness = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let path = Regex::new(r"`([a-z-]+/(?:src|tests)/[\w/.]+)`").unwrap();
    for found in path.captures_iter(page) {
        assert!(
            harness.join(&found[1]).exists(),
            "{} does not exist",
            &found[1]
        );
    }
}
