//! Checks the links from `system/README.md` and `system/RULES.md` to scenarios, code and mutants.
//!
//! After you move a scenario, run `UPDATE_DOCS=1 cargo test --test it requirements` to correct the
//! line numbers in the links.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use regex::{Captures, Regex};
use rehearsal_gherkin::{PathFilter, Scenario, Selection};
use rehearsal_run::Exit;
use serde::Deserialize;

use crate::reference::harness_path;
use crate::sandbox::Sandbox;

const ACCEPTANCE_FILE: &str = "features/acceptance.feature";
const REQUIREMENTS: &str = "system/RULES.md";
const SCENARIO_LINK: &str = r"\[(?<name>[^\]]+)\]\((?:\.\./)?(?<file>features/\S+\.feature)#L\d+\)";

fn path(relative: &str) -> PathBuf {
    harness_path("..").join(relative)
}

fn read(relative: &str) -> String {
    fs::read_to_string(path(relative)).unwrap_or_else(|error| panic!("{relative}: {error}"))
}

/// A link to a scenario or to a scenario outline.
struct ScenarioLink {
    file: String,
    /// The line on which the scenario starts.
    line: usize,
}

impl ScenarioLink {
    /// Finds the scenario that a match of `SCENARIO_LINK` names.
    fn resolve(found: &Captures<'_>) -> Self {
        let file = found["file"].to_owned();
        let name = found["name"].replace("\\<", "<");
        let is_heading = |line: &str| {
            let heading = line.trim().split_once(": ");
            heading.is_some_and(|(keyword, text)| keyword.starts_with("Scenario") && text == name)
        };
        let index = read(&file).lines().position(is_heading);
        let line = 1 + index.unwrap_or_else(|| panic!("{file} has no scenario `{name}`"));
        Self { file, line }
    }

    /// Returns the scenario, or one scenario for each example of an outline.
    fn scenarios(&self) -> Vec<Arc<Scenario>> {
        select(PathFilter::Line(path(&self.file), self.line))
    }

    /// Returns whether a mutant's `FEATURE: PATTERN` selects this scenario.
    fn is_selected_by(&self, selector: &str) -> bool {
        let (feature, pattern) = selector.split_once(": ").unwrap();
        let pattern = Regex::new(pattern).unwrap();
        let scenarios = self.scenarios();
        self.file.ends_with(&format!("/{feature}.feature"))
            && scenarios
                .iter()
                .any(|scenario| pattern.is_match(&scenario.name))
    }
}

fn select(filter: PathFilter) -> Vec<Arc<Scenario>> {
    let selection = Selection {
        paths: vec![filter],
        ..Selection::default()
    };
    selection.select().unwrap()
}

#[derive(Deserialize)]
struct Mutant {
    scenarios: Vec<String>,
}

#[test]
fn scenario_links_have_the_right_line() {
    let links = Regex::new(SCENARIO_LINK).unwrap();
    for page in ["system/README.md", REQUIREMENTS] {
        let text = read(page);
        let corrected = links.replace_all(&text, |link: &Captures<'_>| {
            let (address, _) = link[0].rsplit_once("#L").unwrap();
            format!("{address}#L{})", ScenarioLink::resolve(link).line)
        });
        if corrected != text {
            assert!(
                std::env::var_os("UPDATE_DOCS").is_some(),
                "{page} is stale; run `UPDATE_DOCS=1 cargo test --test it requirements`"
            );
            // Other tests read the page in parallel, so replace it atomically.
            let temporary = path(page).with_extension("tmp");
            fs::write(&temporary, corrected.as_bytes()).unwrap();
            fs::rename(temporary, path(page)).unwrap();
        }
    }
}

#[test]
fn every_requirement_has_code_and_a_mutant_that_its_scenario_catches() {
    let row = Regex::new(&format!(
        r"^\| .+ \| {SCENARIO_LINK} \| \[`(?<function>\w+)`\]\((?<source>src/\S+\.rs)\) \| \[`(?<mutant>[\w-]+)`\]\(mutants/mutants\.yaml\) \|$"
    ))
    .unwrap();
    let mutants: BTreeMap<String, Mutant> =
        serde_yaml::from_str(&read("system/mutants/mutants.yaml")).unwrap();
    let accepted: serde_json::Value =
        serde_json::from_str(&read("features/rehearsal-mutants.json")).unwrap();
    let page = read(REQUIREMENTS);
    let (_, map) = page.split_once("\n| Requirements |").unwrap();
    let rules: Vec<_> = map.lines().filter(|line| line.starts_with("| ")).collect();
    assert!(!rules.is_empty());
    for rule in rules {
        let cells = row.captures(rule);
        let cells = cells.unwrap_or_else(|| panic!("a link is missing: {rule}"));
        let source = read(&format!("system/{}", &cells["source"]));
        let definition = Regex::new(&format!(r"\bfn {}\b", &cells["function"])).unwrap();
        assert!(definition.is_match(&source), "unknown function: {rule}");

        let scenario = ScenarioLink::resolve(&cells);
        let mutant = mutants.get(&cells["mutant"]);
        let selectors = &mutant
            .unwrap_or_else(|| panic!("unknown mutant: {rule}"))
            .scenarios;
        assert!(
            selectors
                .iter()
                .any(|selector| scenario.is_selected_by(selector)),
            "mutants.yaml does not list the scenario for the mutant: {rule}"
        );
        let mark = &accepted["results"][format!("code: {}", &cells["mutant"])]["mark"];
        assert!(
            mark == "caught" || mark == "caught-by-rule",
            "the accepted result of the mutant is {mark}: {rule}"
        );
    }
}

#[test]
fn acceptance_tag_selects_the_five_tests_of_the_readme() {
    let identify = |scenario: &Arc<Scenario>| scenario.name.clone();
    let readme = read("system/README.md");
    let links = Regex::new(SCENARIO_LINK).unwrap();
    let rows = readme.lines().filter(|line| line.starts_with("| "));
    let links: Vec<_> = rows.filter_map(|row| links.captures(row)).collect();
    assert_eq!(links.len(), 5);
    let linked = links
        .iter()
        .flat_map(|link| ScenarioLink::resolve(link).scenarios());
    let mut linked: BTreeSet<_> = linked.map(|scenario| identify(&scenario)).collect();

    let mut tagged = select(PathFilter::Path(path("features")));
    tagged.retain(|scenario| scenario.tags.iter().any(|tag| tag == "acceptance"));
    let for_any_worker = select(PathFilter::Path(path(ACCEPTANCE_FILE)));
    linked.extend(for_any_worker.iter().map(identify));
    assert_eq!(linked, tagged.iter().map(identify).collect());
}

#[test]
fn our_own_systems_run_the_acceptance_file_unchanged() {
    let sandbox = Sandbox::new(&[]);
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("written.feature");
    let output = sandbox.rehearse(&[
        "scenario",
        "--acceptance",
        "--output",
        file.to_str().unwrap(),
    ]);
    assert_eq!(output.exit, Exit::Passed, "{}", output.err);
    let written = fs::read_to_string(file).unwrap();
    for copy in [
        ACCEPTANCE_FILE,
        "examples/rust-steps/acceptance/five.feature",
    ] {
        assert_eq!(read(copy), written, "{copy}");
    }
}
