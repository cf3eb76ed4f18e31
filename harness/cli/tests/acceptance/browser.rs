//! Tests the HTML report in a real browser: message selection, keyboard navigation and search.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use rehearsal_checker::check::Evidence;
use rehearsal_checker::history;
use rehearsal_checker::timeline::Record;
use rehearsal_core::excerpt::TIMELINE_FILE;
use rehearsal_manifest::Manifest;
use rehearsal_report::{RecordedResults, RerunCommand, standard_reports};
use serde_json::{Value, json};

use crate::needs;

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../fixtures/judge")
        .join(name)
}

fn record(history: &str) -> Record {
    let manifest = Manifest::load(&fixture("rehearsal.yaml")).unwrap();
    let entries = history::read(&fixture(history)).unwrap();
    Record::new(Evidence {
        manifest: &manifest,
        entries: &entries,
    })
}

/// Creates a run directory with one failed scenario.
fn run_directory() -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    let scenario = directory.path().join("parcels-7");
    fs::create_dir(&scenario).unwrap();
    let record = record("failed.jsonl");
    fs::write(scenario.join(TIMELINE_FILE), record.to_gzip().unwrap()).unwrap();
    let summary = json!({
        "version": 2, "run": "20261130-060000-abc123", "system": "parcels", "seed": 7,
        "state": "ended", "exit": "failed", "code": 1, "duration": 1.5, "counts": {"failed": 1},
        "evidence": [],
        "scenarios": [{
            "location": "features/parcels.feature:7", "rerun": "rehearse features/parcels.feature:7",
            "id": 0, "path": "features/parcels.feature", "feature": "Parcels", "rule": null,
            "name": "a killed packer packs once", "line": 7, "tags": ["slow"], "seed": 7,
            "verdict": "failed", "ran": true, "totals": [], "duration": 1.5,
            "steps": [{"text": "When M1 and M2 are submitted", "line": 9, "exit": "passed", "duration": 0.1}],
            "history": "reports/20261130-060000-abc123/parcels-7/history.jsonl",
            "evidence": [{
                "verdict": "failed",
                "message": "early-delete: </script><script>alert(1)</script>",
                "entries": [63],
                "rows": [{"name": "shipments", "expected": "1", "actual": "0"}],
            }],
        }],
    });
    fs::write(directory.path().join("summary.json"), summary.to_string()).unwrap();
    directory
}

/// A script that interacts with the page like a user.
const SCRIPT: &str = r##"
  document.querySelector("#s0 > summary").click();
  await open(0);
  const shown = (mark) => getComputedStyle(mark).display !== "none";
  const lane = (name) => [...document.querySelectorAll(`#s0 g[data-lane="${name}"] .mark`)].filter(shown).map((mark) => `${mark.dataset.seq} ${mark.dataset.kind}`);
  observed.all = lane("packer-1#2");
  document.querySelector("#s0 [data-message=M2]").click();
  observed.m2_only = lane("packer-1#2");
  observed.rows = [...document.querySelectorAll("#s0 .entries tbody tr")].filter((row) => row.dataset.lane === "packer-1#2").map((row) => row.dataset.seq);
  observed.cited = [...document.querySelectorAll("#s0 .mark.cited")].map((mark) => mark.dataset.seq);
  const timeline = document.querySelector("#s0 .scroll");
  timeline.dispatchEvent(new KeyboardEvent("keydown", { key: "End" }));
  observed.last = document.querySelector("#s0 .entry-detail").textContent;
  timeline.dispatchEvent(new KeyboardEvent("keydown", { key: "ArrowLeft" }));
  observed.before = document.querySelector("#s0 .entry-detail").textContent;
  document.querySelector("#s0 [data-message='all messages']").click();
  observed.locations = Object.fromEntries([...document.querySelectorAll("#s0 .locations li")].map((item) => [item.querySelector(".label").textContent, [...item.querySelectorAll(".message-tag")].map((tag) => tag.textContent)]));
  location.hash = "#s0/e63";
  await until(() => document.querySelector("#s0 .entry-detail").textContent.startsWith("63"));
  observed.linked = document.querySelector("#s0 .entry-detail").textContent;
  const query = document.getElementById("query");
  query.value = "no such scenario";
  query.dispatchEvent(new Event("input"));
  observed.hidden = document.getElementById("s0").hidden;
  observed.shown = document.getElementById("shown").textContent;
  query.value = "@slow early-delete";
  query.dispatchEvent(new Event("input"));
  observed.found = !document.getElementById("s0").hidden;
  observed.fits = document.documentElement.scrollWidth <= innerWidth;
"##;

/// Runs `script` on the loaded page, and returns what it stored in the object `observed`. The script
/// can wait for a condition with `until`.
///
/// The page logs its result. `--dump-dom` would need virtual time, which can stop forever.
pub(crate) fn run_script(browser: &str, page: &str, script: &str, width: u32) -> Value {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("report.html");
    let script = format!(
        r#"<script>addEventListener("load", async () => {{
  const until = async (holds) => {{ while (!holds()) await new Promise((done) => setTimeout(done, 10)); }};
  const observed = {{}};
  {script}
  console.log(`observed:${{btoa(String.fromCharCode(...new TextEncoder().encode(JSON.stringify(observed))))}};`);
}});</script></body>"#
    );
    fs::write(&path, page.replace("</body>", &script)).unwrap();
    let profile = directory.path().join("profile");
    let mut child = Command::new("timeout")
        .args(["--signal=KILL", "120", browser])
        .args(["--headless=new", "--no-sandbox", "--disable-gpu"])
        .args(["--disable-background-networking", "--enable-logging=stderr"])
        .arg(format!("--window-size={width},900"))
        .arg(format!("--user-data-dir={}", profile.display()))
        .arg(format!("file://{}", path.display()))
        .env("TMPDIR", directory.path())
        .stderr(Stdio::piped())
        .process_group(0)
        .spawn()
        .unwrap();
    let mut log = Vec::new();
    let lines = BufReader::new(child.stderr.take().unwrap()).lines();
    let observed = lines.map_while(Result::ok).find_map(|line| {
        log.push(line.clone());
        let (encoded, _) = line.split_once("observed:")?.1.split_once(';')?;
        STANDARD.decode(encoded).ok()
    });
    let group = Pid::from_raw(child.id().try_into().unwrap());
    killpg(group, Signal::SIGKILL).unwrap();
    child.wait().unwrap();
    let observed =
        observed.unwrap_or_else(|| panic!("the script did not finish\n{}", log.join("\n")));
    serde_json::from_slice(&observed).unwrap()
}

#[test]
fn report_is_interactive() {
    let Some(browser) = needs::chromium() else {
        return;
    };
    let directory = run_directory();
    let recorded = RecordedResults::read(directory.path()).unwrap();
    let rerun = RerunCommand::Recorded(recorded.rerun.clone().into());
    recorded.replay(&mut standard_reports(directory.path(), &rerun, false));
    let page = fs::read_to_string(directory.path().join("report.html")).unwrap();
    for width in [1280, 390] {
        let observed = run_script(browser, &page, SCRIPT, width);
        let strings = |name: &str| -> Vec<String> {
            let list = observed[name].as_array().unwrap();
            list.iter()
                .map(|item| item.as_str().unwrap().to_owned())
                .collect()
        };
        assert!(
            strings("all").contains(&"50 delivered".to_owned()),
            "{observed}"
        );
        let m2_only = strings("m2_only");
        assert!(m2_only.contains(&"66 delivered".to_owned()), "{observed}");
        assert!(m2_only.contains(&"71 exited".to_owned()), "{observed}");
        assert!(
            !m2_only.iter().any(|mark| mark == "50 delivered"),
            "{observed}"
        );
        assert_eq!(strings("rows").first().unwrap(), "66", "{observed}");
        assert_eq!(strings("cited"), ["63"]);
        // The last entry shown is history entry 87, in which M2's queue message is deleted.
        let last = observed["last"].as_str().unwrap();
        assert!(last.starts_with("87") && last.contains("M2"), "{observed}");
        assert!(
            observed["before"].as_str().unwrap().contains("packer-1#3"),
            "{observed}"
        );
        let linked = observed["linked"].as_str().unwrap();
        assert!(
            linked.starts_with("63") && linked.contains("0.060"),
            "{observed}"
        );
        assert_eq!(observed["hidden"], true);
        let shown = observed["shown"].as_str().unwrap();
        assert_eq!(
            shown.replace(|c: char| !c.is_ascii_digit(), ""),
            "01",
            "{observed}"
        );
        assert_eq!(observed["found"], true);
        assert_eq!(
            observed["fits"], true,
            "the page overflows horizontally at width {width}"
        );
    }
}

#[test]
fn records_final_message_locations() {
    let record = record("failed.jsonl");
    let messages_at = |name: &str| -> Vec<String> {
        let locations = record.locations.iter();
        let matching =
            locations.filter(|location| format!("{:?} {}", location.kind, location.name) == name);
        matching
            .flat_map(|location| &location.messages)
            .map(|(message, _)| message.to_string())
            .collect()
    };
    // M1's queue message was deleted, but M1 never reached a terminal state.
    assert_eq!(messages_at("Lost "), ["M1"], "{:?}", record.locations);
    assert_eq!(
        messages_at("External carrier"),
        ["M1"],
        "{:?}",
        record.locations
    );
    assert_eq!(
        messages_at("Finished put aside"),
        ["M2"],
        "{:?}",
        record.locations
    );
}
