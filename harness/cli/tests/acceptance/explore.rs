//! Tests the parts of `rehearse explore` that need a browser or signals. All other tests of it are
//! in `harness/cases/`.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::process::Stdio;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use rehearsal_core::excerpt::TIMELINE_FILE;

use crate::browser::run_script;
use crate::case::Case;
use crate::mentions::assert_mentions;
use crate::needs;
use crate::python::output_text;
use crate::summary::{failures, latest_json, outcomes, rerun_arguments};

#[test]
fn writes_the_reports_of_run() {
    let Some(system) = Case::copy("acknowledges-first") else {
        return;
    };
    let job_summary = system.project().join("job.md");
    let mut command = system.rehearse(&[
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
    assert_eq!(read("junit.xml").matches("<failure").count(), failed.len());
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
  observed.fault = document.querySelector("#findings .fault text").textContent;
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
    let Some(system) = Case::copy("acknowledges-first") else {
        return;
    };
    let printed = system.expect_exit(1, &["explore", "--fault", "kill"]);
    let arguments = [&["explore", "--inspect"], &rerun_arguments(&printed)[..]].concat();
    let mut command = system.rehearse(&arguments);
    let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let shown = lines.by_ref().map(Result::unwrap);
    let shown: Vec<String> = shown.take_while(|line| !line.contains("Ctrl-C")).collect();
    let addresses = ["database.url: ", "queue.url: ", "queue.orders.url: "].map(|name| {
        let address = shown.iter().find_map(|line| line.trim().strip_prefix(name));
        address.unwrap_or_default()
    });
    let query = || {
        let mut python = system.command("python3");
        python.args(["-c", QUERY]);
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
