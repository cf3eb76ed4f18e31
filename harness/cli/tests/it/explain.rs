//! Tests `rehearse explain` and the hints that suggest running it.

use std::process::Command;

use rehearsal_checker::check::{FindingKind, Rule};
use rehearsal_manifest::presets::Shape;
use rehearsal_run::explain_hints;
use rehearsal_verdict::Guarantee;

/// Returns the exit code, stdout and stderr.
fn explain(id: Option<&str>) -> (Option<i32>, String, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_rehearse"))
        .arg("explain")
        .args(id)
        .output()
        .unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (
        output.status.code(),
        text(output.stdout),
        text(output.stderr),
    )
}

fn ids() -> Vec<&'static str> {
    let rules = Rule::ALL.iter().map(|rule| rule.id());
    let findings = FindingKind::ALL.iter().map(|kind| kind.id());
    let shapes = Shape::ALL.map(Shape::id).into_iter();
    shapes.chain(rules).chain(findings).collect()
}

#[test]
fn every_id_has_a_page() {
    for id in ids() {
        let (code, page, error) = explain(Some(id));
        assert_eq!(code, Some(0), "{id}: {error}");
        assert!(page.starts_with(&format!("# {id}\n\n")), "{page}");
        let has_fix = page.contains("\n## How to fix it\n");
        let verdicts = page.matches("**Verdict:**").count();
        assert!(has_fix || verdicts == 1, "{page}");
    }
}

#[test]
fn every_guarantee_is_listed_and_explained() {
    let (_, list, _) = explain(None);
    for name in Guarantee::ALL.map(Guarantee::name) {
        assert!(list.lines().next().unwrap().contains(name), "{list}");
        let (code, page, error) = explain(Some(name));
        assert_eq!(code, Some(0), "{name}: {error}");
        assert!(page.contains(&format!("| `{name}` |")), "{page}");
    }
}

#[test]
fn lists_every_id_with_a_summary() {
    let (code, list, _) = explain(None);
    assert_eq!(code, Some(0));
    let mut listed = Vec::new();
    for row in list.lines().filter_map(|line| line.strip_prefix("  ")) {
        let (id, summary) = row.split_once(' ').unwrap();
        assert!(summary.ends_with('.') && !summary.contains("]("), "{row}");
        listed.push(id);
    }
    assert_eq!(listed, ids());
}

#[test]
fn unknown_id_suggests_the_nearest() {
    for (written, id) in [
        ("mesage-lost", "message-lost"),
        ("MESSAGE_LOST", "message-lost"),
        ("bad_among_good", "bad-among-good"),
        ("skew", "write-skew"),
    ] {
        let (code, page, error) = explain(Some(written));
        assert_eq!((code, page.as_str()), (Some(2), ""), "{written}");
        assert!(error.contains(&format!("`{id}`")), "{error}");
    }
}

#[test]
fn hints_name_each_id_once() {
    assert_eq!(
        explain_hints(["message-lost", "early-delete", "message-lost"]),
        [
            "help: run `rehearse explain message-lost`",
            "help: run `rehearse explain early-delete`"
        ]
    );
}
