//! Scores the findings of the applications whose damage is labeled in a `labels.yaml`.
//!
//! `cargo test --test replay score -- --nocapture` prints the score. `harness/cases/README.md` explains
//! the labels and the columns.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::sync::Arc;

use comfy_table::Table;
use comfy_table::presets::ASCII_MARKDOWN;
use rehearsal_run::accepted::parse;
use rehearsal_verdict::{DamageKey, Finding, Outcome, TestCase, damage, findings};
use serde::Deserialize;

use super::{CASES, list, name_of, read};

/// The reason for some damage: one change would remove all of it.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Defect {
    worth: Worth,
    /// The IDs of the causes that explain it correctly.
    #[serde(default)]
    causes: Vec<String>,
    /// It is empty if the recording does not show the defect.
    damage: Vec<Pattern>,
}

#[derive(Clone, Copy, PartialEq, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Worth {
    Fix,
    Harmless,
    /// The system is right, and the harness is wrong.
    FalseAlarm,
}

/// Selects pieces of damage. Each field lists texts, one of which must be part of the value. An empty
/// list selects everything.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Pattern {
    kind: Vec<String>,
    /// The test, such as `kill: worker (send#1) after "DATA"`.
    test: Vec<String>,
    fault: Vec<String>,
    state: Vec<String>,
    damage: Vec<String>,
}

impl Pattern {
    fn matches(&self, test: &TestCase, key: &DamageKey) -> bool {
        let values = [
            (&self.kind, test.kind.clone().unwrap_or_default()),
            (&self.test, test.to_string()),
            (&self.fault, test.fault.to_string()),
            (&self.state, key.state.to_string()),
            (&self.damage, key.kind.to_string()),
        ];
        values
            .iter()
            .all(|(parts, value)| parts.is_empty() || parts.iter().any(|part| value.contains(part)))
    }
}

/// The defects by their IDs. The first one that matches a piece of damage is its label.
type Labels = indexmap::IndexMap<String, Defect>;

fn label<'a>(labels: &'a Labels, test: &TestCase, key: &DamageKey) -> Option<&'a str> {
    let fits = |defect: &Defect| {
        defect
            .damage
            .iter()
            .any(|pattern| pattern.matches(test, key))
    };
    labels
        .iter()
        .find(|(_, defect)| fits(defect))
        .map(|(id, _)| id.as_str())
}

/// Returns the defects that have any damage in `outcomes`.
fn shown<'a>(labels: &'a Labels, outcomes: &[Outcome]) -> BTreeSet<&'a str> {
    let mut defects = BTreeSet::new();
    let mut unlabeled = Vec::new();
    for outcome in outcomes {
        for key in damage(outcome).keys() {
            match label(labels, &outcome.test, key) {
                Some(id) => _ = defects.insert(id),
                None => unlabeled.push(format!("{} {}, in {}", key.kind, key.state, outcome.test)),
            }
        }
    }
    assert!(
        unlabeled.is_empty(),
        "this damage has no label:\n{}",
        unlabeled.join("\n")
    );
    defects
}

/// Returns the defect that a reader takes `finding` for: that of its leading damage in its example.
fn subject<'a>(labels: &'a Labels, finding: &Finding) -> &'a str {
    label(labels, &finding.tests[0], &finding.damage[0]).unwrap()
}

const COLUMNS: [&str; 10] = [
    "errors",
    "worth fixing",
    "harmless",
    "false",
    "defects",
    "hidden",
    "missed",
    "wrong cause",
    "no cause",
    "warnings",
];

/// Returns the numbers for [`COLUMNS`], and adds a row to `details` for each defect.
fn score(case: &Path, details: &mut Table) -> [usize; COLUMNS.len()] {
    let labels: Labels = parse(&fs::read_to_string(case.join("labels.yaml")).unwrap()).unwrap();
    let journal = read(&list(&case.join("recordings"))[0]);
    let manifest = Arc::new(journal.newest.manifest.restore().unwrap());
    let analysis = journal.analyze(&manifest).unwrap();
    let shown = shown(&labels, &analysis.outcomes);
    let findings = findings(&analysis.plan, &analysis.outcomes);
    let mut by_defect: BTreeMap<&str, Vec<&Finding>> = BTreeMap::new();
    for finding in &findings {
        by_defect
            .entry(subject(&labels, finding))
            .or_default()
            .push(finding);
    }
    let mut totals = [0; COLUMNS.len()];
    for (id, defect) in &labels {
        let own = by_defect
            .remove(id.as_str())
            .unwrap_or_default()
            .into_iter();
        let (own, warnings): (Vec<_>, Vec<_>) =
            own.partition(|finding| finding.warnings.is_empty());
        let causes: Vec<&str> = own
            .iter()
            .filter_map(|finding| Some(finding.shape?.id()))
            .collect();
        let wrong = causes
            .iter()
            .filter(|cause| !defect.causes.iter().any(|right| right == *cause));
        let is_worth_fixing = defect.worth == Worth::Fix;
        let if_worth = |worth| if defect.worth == worth { own.len() } else { 0 };
        let if_real = |count: usize| if is_worth_fixing { count } else { 0 };
        let is_shown = shown.contains(id.as_str());
        let row = [
            own.len(),
            if_worth(Worth::Fix),
            if_worth(Worth::Harmless),
            if_worth(Worth::FalseAlarm),
            if_real(1),
            if_real(usize::from(is_shown && own.is_empty())),
            if_real(usize::from(!is_shown)),
            if_real(wrong.count()),
            if_real(own.len() - causes.len()),
            warnings.len(),
        ];
        details.add_row(cells(&format!("{}: {id}", name_of(case)), row));
        totals = add(totals, row);
    }
    totals
}

fn add<const N: usize>(one: [usize; N], other: [usize; N]) -> [usize; N] {
    std::array::from_fn(|index| one[index] + other[index])
}

fn cells(name: &str, numbers: [usize; COLUMNS.len()]) -> Vec<String> {
    let numbers = numbers.iter().map(ToString::to_string);
    std::iter::once(name.to_owned()).chain(numbers).collect()
}

fn table(subject: &str) -> Table {
    let mut table = Table::new();
    table.load_style(ASCII_MARKDOWN);
    table.set_header(std::iter::once(subject).chain(COLUMNS));
    table
}

#[test]
fn score_of_the_applications() {
    let mut applications = table("application");
    let mut details = table("defect");
    let mut totals = [0; COLUMNS.len()];
    for case in list(Path::new(CASES)) {
        if case.join("labels.yaml").exists() {
            let row = score(&case, &mut details);
            applications.add_row(cells(name_of(&case), row));
            totals = add(totals, row);
        }
    }
    applications.add_row(cells("all", totals));
    let [errors, worth_fixing, _, _, defects, hidden, missed, ..] = totals;
    let text = format!(
        "{} % of the errors are model-labelled as worth fixing. {worth_fixing} errors report {} defects.\n\n{applications}\n\n{details}",
        100 * worth_fixing / errors,
        defects - hidden - missed,
    );
    println!("{text}");
    insta::with_settings!({ snapshot_path => CASES, prepend_module_to_snapshot => false, omit_expression => true }, {
        insta::assert_snapshot!("score", text);
    });
}
