//! Checks that every mutant's patch still applies to the source, without compiling the result.

mod weave;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use weave::{ErrorKind, Woven};

const CATALOG: &str = include_str!("mutants.yaml");
const RULES: &str = include_str!("../RULES.md");

fn woven_package() -> Woven {
    weave::package(Path::new(env!("CARGO_MANIFEST_DIR"))).expect("the package is readable")
}

fn weave_one(source: &str, patch: &str) -> Woven {
    let file = |path: &str, text: &str| BTreeMap::from([(PathBuf::from(path), text.to_owned())]);
    weave::weave(file("a.rs", source), &file("a.diff", patch))
}

/// Applies `patch` to `source` and returns the result, with each run of whitespace reduced to one
/// space.
fn woven_text(source: &str, patch: &str) -> String {
    let woven = weave_one(source, patch);
    assert!(woven.errors.is_empty(), "{:?}", woven.errors);
    let words: Vec<_> = woven.sources[Path::new("a.rs")]
        .split_whitespace()
        .collect();
    words.join(" ")
}

#[test]
fn every_mutant_applies() {
    let errors = woven_package().errors;
    let errors: Vec<_> = errors.iter().map(ToString::to_string).collect();
    assert!(errors.is_empty(), "\n{}", errors.join("\n"));
}

#[test]
fn catalog_matches_patches() {
    // The old version is made like a mutant, but is no bug.
    let mut listed = BTreeSet::from(["old-version"]);
    let keys = CATALOG.lines().filter(|line| !line.starts_with([' ', '#']));
    for name in keys.filter_map(|key| key.strip_suffix(':')) {
        assert!(listed.insert(name), "mutants.yaml lists `{name}` twice");
    }
    let woven = woven_package();
    let in_headers = woven.mutants.iter().map(String::as_str).collect();
    let in_code = woven
        .sources
        .values()
        .flat_map(|source| source.split("mutant!(").skip(1))
        .filter_map(|call| call.split('"').nth(1))
        .collect();
    for (origin, names) in [("`@@` headers", in_headers), ("`mutant!` calls", in_code)] {
        let different: Vec<_> = listed.symmetric_difference(&names).collect();
        assert!(
            different.is_empty(),
            "mutants.yaml and the {origin} in mutants/patches disagree on {different:?}"
        );
    }
}

#[test]
fn every_cited_rule_exists_and_every_rule_has_two_mutants() {
    let mut mutants: BTreeMap<&str, usize> = RULES
        .lines()
        .filter_map(|line| line.strip_prefix("### Requirement ")?.split_once(':'))
        .map(|(rule, _)| (rule, 0))
        .collect();
    let cited = CATALOG
        .lines()
        .filter_map(|line| line.strip_prefix("  rules: [")?.strip_suffix(']'))
        .flat_map(|rules| rules.split(','));
    for rule in cited {
        let count = mutants.get_mut(rule.trim());
        *count.unwrap_or_else(|| panic!("RULES.md has no requirement {rule}")) += 1;
    }
    mutants.retain(|_, count| *count < 2);
    assert!(mutants.is_empty(), "too few mutants: {mutants:?}");
}

#[test]
fn entries_ignore_layout_and_can_share_context() {
    let patch = "@@ a\n+ a();\n  last();\n\n@@ b\n+ b();\n  last();\n\n@@ c\n- f(1, 2);\n+ c();\n";
    let woven = woven_text("f(1,\n    2);\nlast();", patch);
    assert_eq!(woven, "c(); a(); b(); last();");
}

#[test]
fn sql_entries_select_a_whole_literal() {
    let patch = "@@ sql a\n- limit 5\n+ limit 4\n\n@@ sql b\n- limit 5\n+ limit 6\n";
    assert_eq!(
        woven_text(r#"query("t limit 5")"#, patch),
        r#"query(if mutant!("b") { "t limit 6" } else if mutant!("a") { "t limit 4" } else { "t limit 5" })"#
    );
}

#[test]
fn entries_that_do_not_apply_are_errors() {
    let source = r#"f("x"); one(); two(); two(); f("y");"#;
    for (patch, kind) in [
        ("@@ m\n- three();\n", ErrorKind::NoMatch),
        ("@@ m\n- two();\n", ErrorKind::Ambiguous { matches: 2 }),
        ("@@ sql m\n- one\n+ two\n", ErrorKind::NotInString),
        ("@@ m\n+ one();\n", ErrorKind::Malformed),
        ("@@ m\n- one();\ntwo();\n", ErrorKind::Malformed),
        (
            "@@ a\n- one(); two();\n@@ m\n- two(); two();\n",
            ErrorKind::Overlap { line: 1 },
        ),
    ] {
        let errors = weave_one(source, patch).errors;
        let kinds: Vec<_> = errors.iter().map(|error| &error.kind).collect();
        assert_eq!(kinds, [&kind], "{patch}");
        let message = errors[0].to_string();
        for part in ["`m`", "patches/a.diff:", "src/a.rs"] {
            assert!(message.contains(part), "{message}");
        }
    }
}

#[test]
fn patch_for_missing_file_is_an_error() {
    let patches = BTreeMap::from([("gone.diff".into(), "@@ m\n- a\n".to_owned())]);
    let errors = weave::weave(BTreeMap::new(), &patches).errors;
    assert_eq!(errors[0].kind, ErrorKind::NoSource);
}
