//! Runs `rehearse explore` on small systems whose manifests have no stages. Each system has a
//! broken version and a fixed version. `explore` must find and reproduce the bug in the broken
//! version. The fixed version must survive a crash at every crash point.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use rehearsal_core::excerpt::TIMELINE_FILE;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::browser::run_script;
use crate::mentions::assert_mentions;
use crate::needs;
use crate::python::{PythonFixture, copy_dir, output_text};
use crate::summary::{
    failures, has_full_coverage, latest_json, latest_report, outcomes, rerun_arguments,
};

const SYSTEMS: PythonFixture = PythonFixture {
    directory: "explore",
    imports: "import psycopg",
};

/// A temporary copy of a fixture.
struct System {
    root: TempDir,
    path: std::ffi::OsString,
}

impl System {
    /// Returns `None` if Python or its packages are unavailable.
    fn new(fixture: &str, variant: &str) -> Option<Self> {
        let path = SYSTEMS.path()?;
        let root = TempDir::new().unwrap();
        copy_dir(&SYSTEMS.source().join(fixture), &root.path().join("system"));
        let kit = SYSTEMS.source().join("kit.py");
        fs::copy(kit, root.path().join("kit.py")).unwrap();
        let manifest = root.path().join("system/rehearsal.yaml");
        let text = fs::read_to_string(&manifest).unwrap();
        assert!(
            text.lines().count() <= 30,
            "the manifest of {fixture} has more than 30 lines"
        );
        assert!(
            !text.contains("stages:"),
            "the manifest of {fixture} declares stages"
        );
        assert!(text.contains("VARIANT: fixed"), "{text}");
        let text = text.replace("VARIANT: fixed", &format!("VARIANT: {variant}"));
        fs::write(manifest, text).unwrap();
        Some(Self { root, path })
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_rehearse"));
        command.args(arguments).current_dir(self.project());
        command.env("PATH", &self.path);
        command.env("XDG_CACHE_HOME", self.root.path().join("cache"));
        command
    }

    fn rehearse(&self, arguments: &[&str]) -> Output {
        self.command(arguments).output().unwrap()
    }

    /// Runs `rehearse`, checks its exit code and returns its output.
    fn expect(&self, code: i32, arguments: &[&str]) -> String {
        let output = self.rehearse(arguments);
        let printed = output_text(&output);
        assert_eq!(output.status.code(), Some(code), "{printed}");
        printed
    }

    fn edit(&self, file: &str, old: &str, new: &str) {
        let path = self.project().join(file);
        let text = fs::read_to_string(&path).unwrap();
        assert!(text.contains(old), "{text}");
        fs::write(path, text.replace(old, new)).unwrap();
    }

    fn project(&self) -> PathBuf {
        self.root.path().join("system")
    }
}

fn assert_finds_bug(fixture: &str, mark: &str, location: &str) {
    assert_finds_bugs(fixture, &[(mark, location)]);
}

fn assert_finds_bugs(fixture: &str, expected: &[(&str, &str)]) {
    let Some(system) = System::new(fixture, "broken") else {
        return;
    };
    let output = system.rehearse(&["explore", "--fault", "kill"]);
    let printed = output_text(&output);
    assert_eq!(output.status.code(), Some(1), "{printed}");
    let failures = failures(&system.project());
    let found: Vec<(&str, &str)> = failures
        .iter()
        .map(|failure| (&*failure.0, &*failure.1))
        .collect();
    assert_eq!(found, expected, "{printed}");
    let findings = latest_json(&system.project(), "summary.json")["findings"].take();
    let findings = findings.as_array().unwrap();
    assert_eq!(findings.len(), expected.len(), "{printed}");
    assert!(
        findings.iter().all(|finding| finding["shape"].is_string()),
        "{printed}"
    );
    assert!(printed.contains("/report.txt"), "{printed}");
    let outcomes = outcomes(&system.project());
    let mut tests = outcomes.iter().map(|outcome| &outcome["test"]);
    let merged = tests.find_map(|test| test["merged"][0].as_str());
    let report = latest_report(&system.project(), "report.txt");
    assert!(report.contains(merged.expect(&printed)), "{report}");
    assert!(has_full_coverage(&printed), "{printed}");
}

fn assert_survives(fixture: &str) {
    let Some(system) = System::new(fixture, "fixed") else {
        return;
    };
    let output = system.rehearse(&["explore", "--fault", "kill"]);
    let printed = output_text(&output);
    assert_eq!(output.status.code(), Some(0), "{printed}");
    assert!(outcomes(&system.project()).len() >= 4, "{printed}");
    assert_eq!(failures(&system.project()), [], "{printed}");
    assert!(has_full_coverage(&printed), "{printed}");
}

#[test]
fn finds_missing_idempotency_key() {
    assert_finds_bug(
        "calls-without-a-key",
        "duplicated",
        r#"after "POST /labels""#,
    );
}

#[test]
fn idempotent_call_survives() {
    assert_survives("calls-without-a-key");
}

const READ: &str = "select count(*) from labels";
const WRITE: &str = "insert into labels values ('x'); delete from labels where order_id = 'x'";

/// Returns a system that runs `statement` first, but only in the two fault-free runs.
fn with_statement_in_controls(statement: &str) -> Option<System> {
    let system = System::new("calls-without-a-key", "fixed")?;
    let code = format!(
        r#"    jobs = os.open("jobs.txt", os.O_WRONLY | os.O_APPEND | os.O_CREAT)
    os.write(jobs, b"x")
    number = os.lseek(jobs, 0, os.SEEK_CUR)
    if number <= 2: labels.execute("{statement}")
    known = "#
    );
    system.edit("worker.py", "    known = ", &code);
    system.edit(
        "rehearsal.yaml",
        "processes:",
        "files: { allow: [.] }\nprocesses:",
    );
    Some(system)
}

#[test]
fn missing_read_without_an_equivalent_is_inconclusive() {
    let Some(system) = with_statement_in_controls(READ) else {
        return;
    };
    system.expect(4, &["explore", "--fault", "kill", "--thorough"]);
}

#[test]
fn missing_write_is_inconclusive() {
    let Some(system) = with_statement_in_controls(WRITE) else {
        return;
    };
    system.expect(4, &["explore", "--fault", "kill"]);
}

#[test]
fn missing_read_is_replaced_by_an_equivalent_point() {
    // The write occurs in only one run, so the read is the first of its equivalent points.
    let Some(system) = with_statement_in_controls(READ) else {
        return;
    };
    let write = format!("if number == 1: labels.execute(\"{WRITE}\")\n    if number");
    system.edit("worker.py", "if number", &write);
    let printed = system.expect(0, &["explore", "--fault", "kill"]);
    let outcomes = outcomes(&system.project());
    let retried = outcomes.iter().find(|outcome| outcome["attempts"] == 2);
    assert_eq!(retried.expect(&printed)["mark"], "survived");
}

#[test]
fn finds_outbox_marked_before_send() {
    assert_finds_bug(
        "marks-before-it-sends",
        "lost",
        r#"after "commit of update outbox""#,
    );
}

#[test]
fn outbox_marked_after_send_survives() {
    assert_survives("marks-before-it-sends");
}

#[test]
fn finds_double_debit_without_job_id() {
    let bugs = [
        ("duplicated", r#"after "update accounts""#),
        // The retry finds the payment and skips the increment of `workers.done`.
        ("lost", r#"after "insert into payments""#),
    ];
    assert_finds_bugs("debits-twice", &bugs);
}

#[test]
fn finds_double_debit_despite_dead_letter() {
    for (variant, code) in [("broken", 1), ("fixed", 0)] {
        let Some(system) = System::new("debits-twice", variant) else {
            return;
        };
        let output = system.rehearse(&["explore", "--fault", "kill", "--times", "every"]);
        assert_eq!(output.status.code(), Some(code), "{}", output_text(&output));
    }
}

#[test]
fn finds_crash_between_sql_functions() {
    assert_finds_bug(
        "marks-by-a-function",
        "lost",
        r#"after "select is_new (?)""#,
    );
}

#[test]
fn recovery_by_undeclared_timer_survives() {
    assert_survives("marks-by-a-function");
}

#[test]
fn rerun_command_reproduces_failure() {
    let Some(system) = System::new("calls-without-a-key", "broken") else {
        return;
    };
    let printed = output_text(&system.rehearse(&["explore", "--fault", "lost-reply"]));
    let found = failures(&system.project());
    let output = system.rehearse(&[&["explore"], &rerun_arguments(&printed)[..]].concat());
    let printed = output_text(&output);
    assert_eq!(output.status.code(), Some(1), "{printed}");
    assert_eq!(outcomes(&system.project()).len(), 1, "{printed}");
    assert!(found.contains(&failures(&system.project())[0]), "{printed}");
}

#[test]
fn writes_the_reports_of_run() {
    let Some(system) = System::new("acknowledges-first", "broken") else {
        return;
    };
    let job_summary = system.project().join("job.md");
    let mut command = system.command(&[
        "explore",
        "--fault",
        "kill",
        "--keep",
        "none",
        "--report",
        "junit=out.xml",
    ]);
    command.env("GITHUB_ACTIONS", "true");
    let output = command.env("GITHUB_STEP_SUMMARY", &job_summary).output();
    let output = output.unwrap();
    let printed = output_text(&output);
    assert_eq!(output.status.code(), Some(1), "{printed}");
    let latest = system.project().join("reports/latest");
    let read = |name: &str| fs::read_to_string(latest.join(name)).unwrap();
    let summary = latest_json(&system.project(), "summary.json");
    let tests = summary["scenarios"].as_array().unwrap();
    assert_eq!(summary["code"], 1);
    assert_eq!(tests.len(), outcomes(&system.project()).len());
    let failed: Vec<_> = tests
        .iter()
        .filter(|test| test["verdict"] == "failed")
        .collect();
    assert_eq!(failed.len(), failures(&system.project()).len());
    assert_eq!(failed[0]["label"], "lost");
    assert_eq!(summary["findings"][0]["shape"], "acknowledged-too-early");
    assert_eq!(printed.matches("::error file=").count(), 1);
    assert_eq!(read("junit.xml").matches("<failure").count(), 1);
    assert_eq!(read("summary.md").matches("```mermaid").count(), 2);
    assert_eq!(read("junit.xml"), read("../../out.xml"));
    assert_eq!(read("summary.md").trim(), read("../../job.md").trim());
    for name in ["junit.xml", "summary.md", "report.html"] {
        let rerun = failed[0]["rerun"].as_str().unwrap();
        assert_mentions(&read(name), &[rerun, "order_id"]);
    }
    for test in tests {
        let history = system.project().join(test["history"].as_str().unwrap());
        assert_eq!(history.exists(), test["verdict"] == "failed", "{test}");
        assert!(history.with_file_name(TIMELINE_FILE).exists(), "{test}");
    }

    let Some(browser) = needs::chromium() else {
        return;
    };
    let observed = run_script(browser, &read("report.html"), OPEN_FAILED_CELL, 1280);
    assert_eq!(observed["cells"], tests.len(), "{observed}");
    assert_eq!(observed["opened"], failed[0]["name"], "{observed}");
    assert_eq!(observed["diagrams"], 2, "{observed}");
    assert_eq!(observed["fault"], "killed", "{observed}");
    assert_eq!(observed["exits"], 1, "{observed}");
    assert_mentions(observed["entries"].as_str().unwrap(), &["ReceiveMessage"]);
    assert_mentions(observed["coverage"].as_str().unwrap(), &["queue/orders"]);
}

/// Selects the first failure in the grid of the HTML report.
const OPEN_FAILED_CELL: &str = r##"
  observed.diagrams = document.querySelectorAll("#findings svg").length;
  observed.fault = document.querySelector("#findings .fault").textContent;
  observed.cells = document.querySelectorAll("#grid td a").length;
  observed.coverage = document.getElementById("coverage").innerText;
  const changed = new Promise((done) => addEventListener("hashchange", done));
  document.querySelector("#grid .failed").click();
  await changed;
  await Promise.all(opened.values());
  observed.opened = document.querySelector("details.scenario[open] .name").textContent;
  observed.entries = document.querySelector("details.scenario[open] .entries").textContent;
  observed.exits = document.querySelectorAll("details.scenario[open] .mark.critical[data-kind=exited]").length;
"##;

#[test]
fn reports_a_failure_before_the_tests() {
    let Some(system) = System::new("acknowledges-first", "fixed") else {
        return;
    };
    fs::write(system.project().join("worker.py"), "raise SystemExit(7)").unwrap();
    let output = system.rehearse(&["explore", "--fault", "kill", "--report", "json=-"]);
    assert_eq!(output.status.code(), Some(3), "{}", output_text(&output));
    let summary: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(summary["evidence"][0]["verdict"], "error", "{summary}");
    assert!(latest_report(&system.project(), "junit.xml").contains("<error"));
}

/// Prints the number of parcels, and the status of a request for the queue's attributes.
const QUERY: &str = r#"
import json, sys, urllib.request, psycopg
database, endpoint, queue = sys.argv[1:]
print(psycopg.connect(database).execute("select count(*) from parcels").fetchone()[0])
headers = {"X-Amz-Target": "AmazonSQS.GetQueueAttributes", "Content-Type": "application/x-amz-json-1.0"}
body = json.dumps({"QueueUrl": queue, "AttributeNames": ["All"]}).encode()
print(urllib.request.urlopen(urllib.request.Request(endpoint, body, headers)).status)
"#;

#[test]
fn inspect_prints_usable_addresses() {
    let Some(system) = System::new("acknowledges-first", "broken") else {
        return;
    };
    let printed = output_text(&system.rehearse(&["explore", "--fault", "kill"]));
    let arguments = [&["explore", "--inspect"], &rerun_arguments(&printed)[..]].concat();
    let mut command = system.command(&arguments);
    let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let shown = lines.by_ref().map(Result::unwrap);
    let shown: Vec<String> = shown.take_while(|line| !line.contains("Ctrl-C")).collect();
    let addresses = ["database.url: ", "queue.url: ", "queue.orders.url: "].map(|name| {
        let address = shown.iter().find_map(|line| line.trim().strip_prefix(name));
        address.unwrap_or_default()
    });
    let query = || {
        let mut python = Command::new("python3");
        python.env("PATH", &system.path).args(["-c", QUERY]);
        python.args(addresses).output().unwrap()
    };
    let during = query();
    let pid = Pid::from_raw(child.id().try_into().unwrap());
    kill(pid, Signal::SIGINT).unwrap();
    lines.for_each(drop);
    assert_eq!(child.wait().unwrap().code(), Some(1));
    assert_eq!(output_text(&during).trim(), "0\n200", "{shown:#?}");
    assert!(!query().status.success());
}

#[test]
fn merges_and_resumes_shards() {
    let Some(system) = System::new("acknowledges-first", "fixed") else {
        return;
    };
    for shard in ["1/2", "2/2"] {
        let output = system.rehearse(&[
            "explore",
            "--fault",
            "kill",
            "--seed",
            "7",
            "--shard",
            shard,
            "--reports",
            shard,
        ]);
        assert_eq!(output.status.code(), Some(0), "{}", output_text(&output));
        assert!(ran_tests(&output), "{}", output_text(&output));
    }
    let first = "1/2/latest";
    let second = "2/2/latest";
    let half = system.rehearse(&["merge", first]);
    assert_eq!(half.status.code(), Some(4), "{}", output_text(&half));
    assert!(
        !has_full_coverage(&output_text(&half)),
        "{}",
        output_text(&half)
    );
    let merged = system.rehearse(&["merge", first, second]);
    assert_eq!(merged.status.code(), Some(0), "{}", output_text(&merged));
    assert!(
        has_full_coverage(&output_text(&merged)),
        "{}",
        output_text(&merged)
    );
    let summary = latest_json(&system.project(), "summary.json");
    let page = latest_report(&system.project(), "report.html");
    let tests = summary["scenarios"].as_array().unwrap().len();
    assert_eq!(summary["counts"], json!({ "passed": tests }));
    assert_eq!(page.matches("application/gzip").count(), tests);
    let duplicate = system.rehearse(&["merge", first, first, second]);
    assert_eq!(
        duplicate.status.code(),
        Some(2),
        "{}",
        output_text(&duplicate)
    );
    for flag in ["--accept", "--check"] {
        let output = system.rehearse(&["merge", first, second, flag]);
        assert_eq!(output.status.code(), Some(0), "{}", output_text(&output));
    }
    let other = system.rehearse(&["explore", "--resume", first, "--fault", "rejected"]);
    assert_eq!(other.status.code(), Some(2), "{}", output_text(&other));
    let resumed = system.rehearse(&["explore", "--resume", first, "--shard", "1/2"]);
    assert!(
        output_text(&resumed).contains("seed 7"),
        "{}",
        output_text(&resumed)
    );
    assert_eq!(resumed.status.code(), Some(0), "{}", output_text(&resumed));
    assert!(!ran_tests(&resumed), "{}", output_text(&resumed));

    // A test that only the second shard planned is missing from the results.
    let path = system.project().join(second).join("plan.json");
    let mut plan: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    let mut extra = plan["tests"][0].clone();
    extra["location"] = "before an irregular call".into();
    plan["tests"].as_array_mut().unwrap().push(extra);
    fs::write(path, plan.to_string()).unwrap();
    system.expect(4, &["merge", first, second]);

    // A finding counts even if the first shard did not plan its test.
    let points = system.project().join(second).join("points.jsonl");
    let lines = fs::read_to_string(&points).unwrap();
    let mut extra: Value = serde_json::from_str(lines.lines().next().unwrap()).unwrap();
    extra["test"]["location"] = "after an irregular call".into();
    extra["mark"] = "lost".into();
    fs::write(points, format!("{lines}{extra}\n")).unwrap();
    system.expect(1, &["merge", first, second]);
}

/// Returns whether `explore` ran any tests. For each test, it prints a progress line that starts
/// with a counter such as `[  1/20]`.
fn ran_tests(output: &Output) -> bool {
    let progress = regex::Regex::new(r"(?m)^\[ *\d+/\d+\]").unwrap();
    progress.is_match(&output_text(output))
}

#[test]
fn rejects_invalid_arguments_with_hints() {
    let Some(system) = System::new("acknowledges-first", "fixed") else {
        return;
    };
    for (arguments, data) in [
        (&["explore", "--fault", "kil"][..], &["kil", "kill"][..]),
        (&["explore", "--process", "workr"], &["workr", "worker"]),
        (&["explore", "--point", "0000abcd"], &["0000abcd", "rerun"]),
        (&["explore", "--check", "missing.json"], &["missing.json"]),
        (&["explore", "--resume", "missing"], &["missing"]),
        (&["explore", "--report", "rerun=-"], &["rerun", "junit"]),
        (&["merge", "missing"], &["missing"]),
    ] {
        let output = system.rehearse(arguments);
        assert_eq!(output.status.code(), Some(2), "{}", output_text(&output));
        assert_mentions(&output_text(&output), data);
    }
}

#[test]
fn smtp_stub_finds_repeated_mail() {
    let Some(system) = System::new("mails-twice", "fixed") else {
        return;
    };
    let stages = fs::read_to_string(system.project().join("stages.yaml")).unwrap();
    system.edit("rehearsal.yaml", "limits:", &format!("{stages}limits:"));
    system.expect(0, &["run"]);
    system.edit("rehearsal.yaml", "VARIANT: fixed", "VARIANT: broken");
    let printed = system.expect(1, &["run", "--name", "dies"]);
    assert!(printed.contains("duplicate-write"), "{printed}");
    let printed = system.expect(1, &["explore", "--fault", "kill"]);
    let failures = failures(&system.project());
    assert!(
        failures.iter().all(|failure| failure.0 == "duplicated"),
        "{printed}"
    );
    assert!(
        failures.iter().any(|failure| failure.1.contains("MAIL")),
        "{printed}"
    );
}

#[test]
fn record_accepts_smtp_stub() {
    let Some(system) = System::new("mails-twice", "fixed") else {
        return;
    };
    system.expect(0, &["init"]);
}

#[test]
fn submit_command_is_retried_only_after_fault() {
    let Some(system) = System::new("needs-a-login", "fixed") else {
        return;
    };
    system.expect(0, &["explore", "--fault", "kill"]);
    system.edit("rehearsal.yaml", "VARIANT: fixed", "VARIANT: broken");
    system.expect(1, &["explore", "--fault", "kill"]);
    system.edit("order.py", "token=", "nothing=");
    for command in ["run", "explore"] {
        let printed = system.expect(3, &[command]);
        assert!(printed.contains("the API responded with 403"), "{printed}");
    }
    let command = r#"command: [python3, order.py, "${process.api.address}", "${message.key}"]"#;
    let form = r#"process: api, request: POST /, form: { token: a/b c, key: "${message.key}" }"#;
    system.edit("rehearsal.yaml", command, form);
    system.expect(0, &["run"]);
}

#[test]
fn resubmission_that_no_fault_explains_is_inconclusive() {
    let Some(system) = System::new("calls-without-a-key", "fixed") else {
        return;
    };
    // The command fails once if the worker was restarted, after it has sent its message.
    let submit = r#"
import os, sys, time, uuid
sys.path.insert(0, "..")
from kit import Queue, database
count = lambda table, db=database(): db.execute(f"select count(*) from {table}").fetchone()[0]
before = count("labels")
Queue(sys.argv[1]).send({"id": str(uuid.uuid4())})
while count("labels") == before:
    time.sleep(0.1)
sys.exit(before == 0 and count("starts") > 1)
"#;
    fs::write(system.project().join("submit.py"), submit).unwrap();
    system.edit(
        "worker.py",
        "create table",
        "create table starts (n int); create table",
    );
    let start = "    labels.execute('insert into starts values (1)')\n    for receipt";
    system.edit("worker.py", "    for receipt", start);
    let queue = r#"queue: queue/orders, body: { id: "${message.key}" }"#;
    let command = r#"command: [python3, submit.py, "${queue.orders.url}"], environment: { DATABASE_URL: "${database.url}" }, idempotent: true"#;
    system.edit("rehearsal.yaml", queue, command);
    system.expect(4, &["explore", "--fault", "kill"]);
    assert!(
        outcomes(&system.project())
            .iter()
            .any(|outcome| outcome["mark"] == "inconclusive")
    );
}

#[test]
fn submit_command_can_put_stub_url_in_job() {
    for (variant, code) in [("fixed", 0), ("broken", 1)] {
        let Some(system) = System::new("calls-without-a-key", variant) else {
            return;
        };
        let submit = r#"
import sys
sys.path.insert(0, "..")
from kit import Queue
Queue(sys.argv[1]).send({"id": sys.argv[2], "url": sys.argv[3]})
"#;
        fs::write(system.project().join("submit.py"), submit).unwrap();
        system.edit("worker.py", r#"os.environ["PARTNER"]"#, r#"order["url"]"#);
        let queue = r#"queue: queue/orders, body: { id: "${message.key}" }"#;
        let command = r#"command: [python3, submit.py, "${queue.orders.url}", "${message.key}", "http://partner.example"]"#;
        system.edit(
            "rehearsal.yaml",
            "  partner:\n",
            "  partner:\n    address: partner.example\n",
        );
        system.edit("rehearsal.yaml", queue, command);
        let printed = system.expect(code, &["explore", "--fault", "kill"]);
        assert!(has_full_coverage(&printed), "{printed}");
    }
}

#[test]
fn harness_error_in_follow_up_control_is_an_error() {
    let Some(system) = System::new("needs-a-login", "fixed") else {
        return;
    };
    let only_first = r#"[sh, -c, 'echo "$$2" | grep -q M1 && python3 order.py "$$@"', sh,"#;
    system.edit("rehearsal.yaml", "[python3, order.py,", only_first);
    let printed = system.expect(3, &["explore", "--fault", "lost-reply"]);
    let outcome = &outcomes(&system.project())[0];
    assert_eq!(outcome["follow_up"], "skipped", "{printed}");
}

#[test]
fn skipped_follow_up_makes_coverage_incomplete() {
    let Some(system) = System::new("calls-without-a-key", "fixed") else {
        return;
    };
    let handle = "        label(orders, labels, receipt, order)";
    let only_first = format!("        if 'M1' in order['id']:\n    {handle}");
    system.edit("worker.py", handle, &only_first);
    let limits = "limits: { idle: 8s, observe: 500ms }\nmessages:";
    system.edit("rehearsal.yaml", "messages:", limits);
    let printed = system.expect(0, &["explore", "--fault", "lost-request"]);
    let outcome = &outcomes(&system.project())[0];
    assert_eq!(outcome["follow_up"], "skipped", "{printed}");
    assert!(!has_full_coverage(&printed), "{printed}");
}

#[test]
fn prepare_cache_is_used_only_while_valid() {
    let Some(system) = System::new("needs-a-login", "fixed") else {
        return;
    };
    let prepared = || {
        fs::read(system.project().join("prepared.log"))
            .unwrap()
            .len()
    };
    let expect_prepared = |times, arguments: &[&str]| {
        let printed = system.expect(0, arguments);
        assert_eq!(prepared(), times, "{printed}");
        printed
    };
    system.edit(
        "rehearsal.yaml",
        "migrate]",
        "migrate]\n    inputs: ['*.sql']",
    );
    system.edit(
        "rehearsal.yaml",
        "processes:",
        "files: { allow: [.] }\nprocesses:",
    );
    expect_prepared(1, &["run"]);
    let printed = expect_prepared(1, &["explore", "--fault", "restart"]);
    assert!(printed.contains("using the cached database"), "{printed}");
    expect_prepared(2, &["run", "--no-cache"]);

    let cache = system.root.path().join("cache/rehearse/prepared");
    let entries = || {
        let paths = fs::read_dir(&cache)
            .unwrap()
            .map(|entry| entry.unwrap().path());
        paths.filter(|path| path.is_dir()).collect::<Vec<_>>()
    };
    fs::remove_dir_all(entries()[0].join("data/pg_xact")).unwrap();
    expect_prepared(3, &["run"]);
    system.edit("schema.sql", " not null", "");
    expect_prepared(4, &["run"]);
    assert_eq!(entries().len(), 2);

    system.edit("schema.sql", "create", "crate");
    let printed = system.expect(3, &["run"]);
    assert!(printed.contains("rehearsal.yaml:7"), "{printed}");
    // Keep `clean` away from the runs of other tests.
    let mut clean = system.command(&["clean"]);
    assert!(
        clean
            .env("TMPDIR", system.root.path())
            .output()
            .unwrap()
            .status
            .success()
    );
    assert!(entries().is_empty());
}
