//! Tests for the size limit and the template of the HTML report.

use std::collections::BTreeMap;
use std::fs;
use std::sync::Arc;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;
use crate::{ScenarioId, StepRecord};

/// Builds a run of 500 scenarios with incompressible timelines.
fn large_run(directory: &Path) -> (RunInfo, RunResult) {
    let run = RunInfo {
        id: rehearsal_core::ids::RunId::new("20261201-000000-abcdef"),
        system: "parcels".to_owned(),
        seed: 1,
        directory: directory.to_owned(),
        real_time: false,
        no_cache: false,
        is_full_suite: false,
        driver: None,
        origin: None,
    };
    let mut random = StdRng::seed_from_u64(1);
    let scenarios = (0..500).map(|number| {
        let folder = directory.join(format!("scenario-{number}"));
        fs::create_dir_all(&folder).unwrap();
        let record: Vec<u8> = (0..20_000).map(|_| random.random()).collect();
        fs::write(folder.join(TIMELINE_FILE), record).unwrap();
        let info = ScenarioInfo {
            id: ScenarioId(number),
            path: "features/a.feature".to_owned(),
            feature: "Parcels".to_owned(),
            rule: None,
            name: format!("scenario {number}"),
            line: number + 3,
            tags: vec!["slow".to_owned()],
            seed: 1,
            repetition: None,
            cell: None,
        };
        let step = StepRecord {
            text: "Given the messages M1 to M5, each with different content".to_owned(),
            line: 4,
            exit: Some(Exit::Passed),
            duration: Duration::from_millis(3),
        };
        let mut outcome = ScenarioOutcome::skipped();
        outcome.ran = true;
        outcome.verdict = if number == 499 {
            Exit::Failed
        } else {
            Exit::Passed
        };
        outcome.steps = vec![step; 12];
        outcome.history = Some(folder.join("history.jsonl"));
        (Arc::new(info), Arc::new(outcome))
    });
    let result = RunResult {
        exit: Exit::Failed,
        evidence: Vec::new(),
        warnings: Vec::new(),
        scenarios: scenarios.collect(),
        duration: Duration::from_secs(100),
        coverage: None,
        jobs: Vec::new(),
        guarantees: Vec::new(),
        findings: Vec::new(),
        directory: directory.to_owned(),
    };
    (run, result)
}

#[test]
fn large_report_stays_small_and_keeps_failures() {
    let directory = tempfile::tempdir().unwrap();
    let (run, result) = large_run(directory.path());
    let rerun = RerunCommand::Rehearse {
        arguments: Vec::new(),
    };
    let page = Html::new("report.html", rerun).page(&run, &result).unwrap();
    assert!(page.len() < 5_000_000, "{}", page.len());
    assert!(page.contains("id=\"t499\""));
    let (_, passed) = &result.scenarios[0];
    let reason = omitted_reason(passed, false).unwrap();
    assert!(page.contains(reason));
    insta::assert_snapshot!(reason, @"The timeline was omitted to keep this file small. If the history was kept, use the command above to view it.");
}

#[test]
fn inserted_text_is_not_expanded() {
    let values: BTreeMap<&str, &str> = BTreeMap::from([("{{TITLE}}", "{{STYLE}}")]);
    let page = fill_template(&[("{{TITLE}}", values["{{TITLE}}"]), ("{{STYLE}}", "body {}")]);
    assert!(page.contains("<title>{{STYLE}}</title>"));
    assert!(page.contains("<style>body {}</style>"));
}
