//! Makes the order desk write its invoices with many forms of SQL, some of which the proxy cannot
//! fully observe. A form that writes an invoice must not fail, and one that does not must not pass.

use std::fmt::Write as _;
use std::fs;
use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::mentions::mentions;
use crate::python::{Programs, copy, said};
use crate::summary::has_evidence;

const DESK: Programs = Programs {
    folder: "python_system",
    imports: "import boto3, psycopg",
};

/// Forms that write an invoice in a way that the proxy can observe.
const SHOWN: [&str; 11] = [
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

/// Forms that write an invoice, but whose reply has no row count for the write.
const UNTOLD: [&str; 2] = ["cte", "cte-twice"];

/// Forms that do not write an invoice.
const NOTHING: [&str; 11] = [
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

const CLAIM: &str = "    reported: { dependency: db, query: select count(*) from invoices }\n";

/// The evidence that confirms an order's terminal state, in addition to the observed traffic.
#[derive(Clone, Copy, PartialEq)]
enum Backing {
    Nothing,
    /// A query reports the total number of invoices.
    Claim,
    /// An observation looks up the invoice of each order.
    Observation,
}

const END: &str = "  invoiced: { stage: invoiced, requires_write: true }\n";
const OBSERVED: &str =
    "  invoiced: { stage: invoiced, requires_write: true, observation: invoice }\n";
const INVOICE: &str = "observations:\n  invoice: { dependency: db, query: \"select amount from invoices where order_number = $1::bigint\" }\n";

/// Runs one scenario for each form. Returns the summary and the output.
fn run(forms: &[&str], backing: Backing) -> Option<(Value, String)> {
    let path = DESK.path()?;
    let root = TempDir::new().unwrap();
    copy(&DESK.source(), root.path());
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
    let written = &packer[start.unwrap()..packer.find("\n\ndef run()").unwrap()];
    change(
        "desk/packer.py",
        &[
            (written, "        forms.write(self, try_id, number, amount)\n"),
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
    if backing != Backing::Claim {
        change("rehearsal.yaml", &[(CLAIM, "")]);
    }
    if backing == Backing::Observation {
        let observed = [(END, OBSERVED), ("observations:\n", INVOICE)];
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
    let done = Command::new(env!("CARGO_BIN_EXE_rehearse"))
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
    let seen = said(&done);
    let summary = fs::read(root.path().join("summary.json"));
    let summary: Value =
        serde_json::from_slice(&summary.unwrap_or_else(|error| panic!("{error}\n{seen}"))).unwrap();
    Some((summary, seen))
}

/// Asserts the verdict of each form and returns the summary, unless the test is skipped.
fn expect(forms: &[&str], backing: Backing, wanted: &str) -> Option<Value> {
    let (summary, seen) = run(forms, backing)?;
    for form in forms {
        let mut scenarios = summary["scenarios"].as_array().unwrap().iter();
        let scenario = scenarios.find(|it| it["name"] == *form).expect(form);
        assert_eq!(scenario["verdict"], wanted, "{form}\n{seen}");
    }
    Some(summary)
}

#[test]
fn an_invoice_that_is_written_is_found_in_whatever_form() {
    expect(&SHOWN, Backing::Claim, "passed");
    expect(&UNTOLD, Backing::Claim, "passed");
}

#[test]
fn a_form_that_writes_nothing_is_no_end_though_no_claim_says_so() {
    expect(&NOTHING, Backing::Nothing, "failed");
}

#[test]
fn a_form_of_which_the_wire_tells_nothing_needs_a_claim() {
    expect(&["cte", "cte-nothing"], Backing::Nothing, "error");
    expect(&["cte-nothing"], Backing::Claim, "failed");
    expect(
        &["deleted-later", "of-another-order"],
        Backing::Nothing,
        "error",
    );
    expect(&["deleted-later"], Backing::Claim, "failed");
}

/// The total can be correct even if the invoices belong to the wrong orders. Only an observation
/// detects that.
#[test]
fn an_observation_backs_an_end_and_tells_whose_it_is() {
    let Some(summary) = expect(&["of-another-order"], Backing::Claim, "passed") else {
        return;
    };
    let remarks = summary["warnings"].as_array().unwrap();
    let is_advice =
        |remark: &str| mentions(remark, "`invoiced`") && mentions(remark, "`observation`");
    assert!(
        remarks.iter().filter_map(Value::as_str).any(is_advice),
        "{summary}"
    );
    let innocent = ["plain", "cte", "cte-twice", "conflict-twice"];
    expect(&innocent, Backing::Observation, "passed");
    let guilty = ["of-another-order", "deleted-later", "cte-nothing"];
    let summary = expect(&guilty, Backing::Observation, "failed").unwrap();
    let names = ["M1", "`invoiced`", "`invoice`"];
    let mismatch = json!({ "rule": "terminal-state-mismatch", "mentions": names });
    let mut scenarios = summary["scenarios"].as_array().unwrap().iter();
    assert!(scenarios.any(|it| has_evidence(it, &mismatch)), "{summary}");
}
