//! Tests whether the proxy detects writes in many forms of SQL. For some forms, the traffic does
//! not show whether any rows were written.
//!
//! The tests use the example system in `tests/python_system/`, which writes an invoice for each
//! order. Each *form* is a different version of the SQL for that write, and some forms deliberately
//! write nothing. A scenario must never fail if the invoice was written, and must never pass if the
//! invoice is missing.

use std::fmt::Write as _;
use std::fs;
use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::mentions::mentions;
use crate::python::{PythonFixture, copy_dir, output_text};
use crate::summary::has_evidence;

const DESK: PythonFixture = PythonFixture {
    directory: "python_system",
    imports: "import boto3, psycopg",
};

/// Forms that write an invoice in a way that the proxy can observe.
const VISIBLE_WRITES: [&str; 11] = [
    "plain",
    "quoted",
    "qualified",
    "commented",
    "literal",
    "conflict-twice",
    "execute",
    "pipeline",
    "savepoint",
    "many-in-one-query",
    "two-phase",
];

/// Forms that write an invoice, although the server's reply does not report the written rows.
const OPAQUE_WRITES: [&str; 2] = ["cte", "cte-twice"];

/// Forms that do not write an invoice.
const NON_WRITES: [&str; 11] = [
    "explain",
    "prepare-only",
    "in-a-comment",
    "in-a-literal",
    "do-nothing",
    "insert-then-delete",
    "temporary",
    "savepoint-rolled-back",
    "many-rolled-back",
    "two-phase-undone",
    "other-database",
];

const REPORTED_TOTAL: &str =
    "    reported: { dependency: db, query: select count(*) from invoices }\n";

/// An additional way to confirm that an order finished, besides observing the traffic.
#[derive(Clone, Copy, PartialEq)]
enum Confirmation {
    TrafficOnly,
    /// A query reports the total number of invoices.
    ReportedTotal,
    /// A query under `observations` in the manifest looks up the invoice of each order.
    Observation,
}

const TERMINAL: &str = "  invoiced: { stage: invoiced, requires_write: true }\n";
const TERMINAL_WITH_OBSERVATION: &str =
    "  invoiced: { stage: invoiced, requires_write: true, observation: invoice }\n";
const INVOICE_OBSERVATION: &str = "observations:\n  invoice: { dependency: db, query: \"select amount from invoices where order_number = $1::bigint\" }\n";

/// Runs one scenario for each form. Returns the JSON summary and the text that `rehearse` printed.
fn run(forms: &[&str], confirmation: Confirmation) -> Option<(Value, String)> {
    let path = DESK.path()?;
    let root = TempDir::new().unwrap();
    copy_dir(&DESK.source(), root.path());
    let forms_py = DESK.source().with_file_name("desk_forms").join("forms.py");
    fs::copy(forms_py, root.path().join("desk/forms.py")).unwrap();
    let change = |file: &str, changes: &[(&str, &str)]| {
        let file = root.path().join(file);
        let mut text = fs::read_to_string(&file).unwrap();
        for (from, to) in changes {
            assert!(text.contains(from), "{from} is not in {}", file.display());
            text = text.replace(from, to);
        }
        fs::write(file, text).unwrap();
    };
    let packer = fs::read_to_string(root.path().join("desk/packer.py")).unwrap();
    let start = packer.find(
        "        with self.database.transaction():\n            self.execute(\"INSERT INTO invoices",
    );
    let original = &packer[start.unwrap()..packer.find("\n\ndef run()").unwrap()];
    change(
        "desk/packer.py",
        &[
            (
                original,
                "        forms.write(self, try_id, number, amount)\n",
            ),
            ("from . import database,", "from . import database, forms,"),
        ],
    );
    let setting = "settings:\n  form: { default: plain, doc: How an invoice is written. }\n";
    let variable = "      DESK_STAGES: ${checkpoint.url}\n      DESK_FORM: ${setting.form}\n";
    change(
        "rehearsal.yaml",
        &[
            ("settings:\n", setting),
            ("      DESK_STAGES: ${checkpoint.url}\n", variable),
        ],
    );
    if confirmation != Confirmation::ReportedTotal {
        change("rehearsal.yaml", &[(REPORTED_TOTAL, "")]);
    }
    if confirmation == Confirmation::Observation {
        let observed = [
            (TERMINAL, TERMINAL_WITH_OBSERVATION),
            ("observations:\n", INVOICE_OBSERVATION),
        ];
        change("rehearsal.yaml", &observed);
    }
    let mut feature = "Feature: forms\n".to_owned();
    for form in forms {
        let _ = write!(
            feature,
            "  Scenario: {form}\n    Given the form is {form}\n    And the messages M1 to M2\n    \
             When all messages are submitted\n    Then the totals are\n      | invoices | 2 |\n    \
             And M1 to M2 finished as invoiced\n"
        );
    }
    fs::write(root.path().join("features/forms.feature"), feature).unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_rehearse"))
        .args([
            "-j",
            "2",
            "--report",
            "json=summary.json",
            "features/forms.feature",
        ])
        .current_dir(root.path())
        .env("PATH", path)
        .output()
        .unwrap();
    let printed = output_text(&output);
    let summary = fs::read(root.path().join("summary.json"));
    let summary: Value =
        serde_json::from_slice(&summary.unwrap_or_else(|error| panic!("{error}\n{printed}")))
            .unwrap();
    Some((summary, printed))
}

/// Asserts that the scenario for each form has the verdict `expected`. Returns the JSON summary, or
/// `None` if the test is skipped.
fn assert_verdicts(forms: &[&str], confirmation: Confirmation, expected: &str) -> Option<Value> {
    let (summary, printed) = run(forms, confirmation)?;
    for form in forms {
        let mut scenarios = summary["scenarios"].as_array().unwrap().iter();
        let scenario = scenarios
            .find(|scenario| scenario["name"] == *form)
            .expect(form);
        assert_eq!(scenario["verdict"], expected, "{form}\n{printed}");
    }
    Some(summary)
}

#[test]
fn every_form_of_write_passes() {
    assert_verdicts(&VISIBLE_WRITES, Confirmation::ReportedTotal, "passed");
    assert_verdicts(&OPAQUE_WRITES, Confirmation::ReportedTotal, "passed");
}

#[test]
fn non_write_fails_without_reported_total() {
    assert_verdicts(&NON_WRITES, Confirmation::TrafficOnly, "failed");
}

#[test]
fn opaque_write_requires_reported_total() {
    assert_verdicts(&["cte", "cte-nothing"], Confirmation::TrafficOnly, "error");
    assert_verdicts(&["cte-nothing"], Confirmation::ReportedTotal, "failed");
    assert_verdicts(
        &["deleted-later", "of-another-order"],
        Confirmation::TrafficOnly,
        "error",
    );
    assert_verdicts(&["deleted-later"], Confirmation::ReportedTotal, "failed");
}

/// The number of invoices can be correct even if the invoices belong to the wrong orders. To detect
/// this, the manifest needs a query under `observations` that checks each order.
#[test]
fn observation_confirms_each_terminal_state() {
    let Some(summary) =
        assert_verdicts(&["of-another-order"], Confirmation::ReportedTotal, "passed")
    else {
        return;
    };
    let warnings = summary["warnings"].as_array().unwrap();
    let is_advice =
        |warning: &str| mentions(warning, "`invoiced`") && mentions(warning, "`observation`");
    assert!(
        warnings.iter().filter_map(Value::as_str).any(is_advice),
        "{summary}"
    );
    let correct = ["plain", "cte", "cte-twice", "conflict-twice"];
    assert_verdicts(&correct, Confirmation::Observation, "passed");
    let incorrect = ["of-another-order", "deleted-later", "cte-nothing"];
    let summary = assert_verdicts(&incorrect, Confirmation::Observation, "failed").unwrap();
    let names = ["M1", "`invoiced`", "`invoice`"];
    let mismatch = json!({ "rule": "terminal-state-mismatch", "mentions": names });
    let mut scenarios = summary["scenarios"].as_array().unwrap().iter();
    assert!(
        scenarios.any(|scenario| has_evidence(scenario, &mismatch)),
        "{summary}"
    );
}
