//! Pins the report files of some recordings in `harness/cases`, in four formats.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rehearsal_core::ids::RunId;
use rehearsal_report::{
    Destination, Explored, ReportKind, Reports, RerunCommand, RunInfo, TestCommand, Tested, add,
};
use rehearsal_verdict::Summary;
use rehearsal_verdict::gate::{AcceptedFindings, GatedRun};

use super::{CASES, read, rollout};

/// Each has a recording, and perhaps an earlier one whose findings are accepted.
const PINNED: [(&str, &str, Option<&str>); 22] = [
    ("acknowledges-first", "shards.01", None),
    ("call-without-timeout", "main.01", None),
    ("check-then-act", "main.01", None),
    ("cursor-skips-late-commit", "main.01", None),
    ("daily-job-repairs-itself", "main.01", None),
    ("done-first", "main.01", None),
    ("enqueue-before-commit", "main.01", None),
    ("gate-hides-new-duplicate", "main.02", Some("main.01")),
    ("gate-new-task-untested", "main.02", Some("main.01")),
    ("hour-long-lease", "main.02", None),
    ("kafka-auto-commit", "main.01", None),
    ("lock-left-behind", "main.01", None),
    ("log-is-bookkeeping", "main.01", None),
    ("lost-update", "main.02", None),
    ("lost-update-blamed-on-celery", "main.01", None),
    ("mails-twice", "main.01", None),
    ("older-event-wins", "main.01", None),
    ("permanent-error-ends-early", "main.01", None),
    ("rollout-changed-idempotency-key", "main.01.rollout", None),
    ("rollout-new-prices", "main.02.rollout", None),
    ("rollout-new-required-argument", "main.01.rollout", None),
    ("second-credit", "main.01", Some("main.01")),
];

fn path(case: &str, name: &str) -> PathBuf {
    format!("{CASES}/{case}/recordings/{name}.json.gz").into()
}

fn run_info() -> RunInfo {
    RunInfo {
        id: RunId::new("run"),
        system: "system".to_owned(),
        seed: 1,
        directory: "reports/run".into(),
        real_time: false,
        no_cache: false,
        is_full_suite: false,
        driver: None,
        origin: None,
    }
}

fn exploration(case: &str, name: &str, first: Option<&str>) -> Tested {
    let judge = |name| {
        let journal = read(&path(case, name));
        let manifest = Arc::new(journal.newest.manifest.restore().unwrap());
        (journal.analyze(&manifest).unwrap(), journal.newest.request)
    };
    let accepted = first.map(judge).map(|(analysis, request)| {
        let mut accepted = AcceptedFindings::default();
        accepted.accept(&GatedRun::new(&analysis.plan, &analysis.outcomes, &request));
        accepted
    });
    let (analysis, request) = judge(name);
    let run = GatedRun::new(&analysis.plan, &analysis.outcomes, &request);
    let summary = Summary::new(run.plan, run.outcomes)
        .with_shard(request.shard)
        .with_gate(accepted.map(|accepted| accepted.check(&run)));
    let rerun = TestCommand::Command(Vec::new());
    Explored { summary, rerun }.tested()
}

fn render(tested: Tested) -> String {
    let manifest = Path::new("rehearsal.yaml");
    let results = tested.into_results(&run_info(), manifest, Vec::new(), Duration::ZERO);
    let directory = tempfile::tempdir().unwrap();
    let rerun = RerunCommand::Recorded(Arc::new(results.rerun.clone()));
    let mut text = String::new();
    for (name, kind) in [
        ("json", ReportKind::Json),
        ("junit", ReportKind::Junit),
        ("sarif", ReportKind::Sarif),
        ("markdown", ReportKind::Markdown),
    ] {
        let path = directory.path().join(name);
        let mut reports = Reports::new();
        add(&mut reports, kind, Destination::File(path.clone()), &rerun);
        results.replay(&mut reports);
        let _ = write!(text, "==== {name}\n{}", fs::read_to_string(path).unwrap());
    }
    text.replace(env!("CARGO_PKG_VERSION"), "VERSION")
}

#[test]
fn each_format_keeps_its_content() {
    for (case, name, first) in PINNED {
        let results = if name.ends_with("rollout") {
            rollout::with_results(&path(case, name), |report| report.tested())
        } else {
            exploration(case, name, first)
        };
        let mut settings = insta::Settings::new();
        settings.set_snapshot_path(Path::new(CASES).join(case));
        settings.set_prepend_module_to_snapshot(false);
        settings.set_omit_expression(true);
        settings.bind(|| insta::assert_snapshot!("formats", render(results)));
    }
}
