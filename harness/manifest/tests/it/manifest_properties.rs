//! Property tests: no input makes the manifest loader panic or report a span outside the file.

use std::path::Path;

use proptest::prelude::*;
use rehearsal_manifest::Manifest;

fn valid_manifest() -> String {
    std::fs::read_to_string("../fixtures/manifests/good.yaml").unwrap()
}

/// Loads `text` and asserts that every error has a hint and a span inside the text.
fn check(text: &str) {
    let path = Path::new("../fixtures/manifests/rehearsal.yaml");
    let Err(error) = Manifest::parse(path, text) else {
        return;
    };
    assert!(!error.problems().is_empty());
    for problem in error.problems() {
        let span = problem.location.span;
        assert!(
            text.get(span.offset..span.offset + span.length).is_some(),
            "{problem:?}"
        );
        assert!(problem.location.line <= text.split('\n').count());
        assert!(!problem.kind.help().is_empty());
    }
    let mut rendered = String::new();
    miette::GraphicalReportHandler::new()
        .render_report(&mut rendered, &error)
        .unwrap();
    assert!(error.to_plain_text().lines().count() > error.problems().len());
}

/// Generates fragments of YAML, biased toward syntax and manifest keys.
fn fragment() -> impl Strategy<Value = String> {
    prop_oneof![
        "[a-z]{1,6}",
        prop::sample::select(vec![
            "version",
            "1",
            "name",
            ": ",
            ":\n",
            "\n",
            "\n  ",
            "\n    ",
            "- ",
            "{",
            "}",
            "[",
            "]",
            ", ",
            "processes",
            "dependencies",
            "protocol",
            "sqs",
            "queues",
            "command",
            "${",
            "$",
            "$.a[",
            "messages",
            "stages",
            "after",
            "before",
            "<<: *a",
            "&a ",
            "*a",
            "!!int ",
            "'",
            "\"",
            "~",
            "true",
            "# x",
            "|\n  ",
            ">-\n  ",
            "? ",
            "0x1F",
            "1e400",
            ".nan",
            "\t",
            "ö",
            "\u{feff}",
            "---\n",
            "%YAML 1.2\n",
            "\r\n",
        ])
        .prop_map(str::to_owned),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn arbitrary_text_never_panics(text in "\\PC{0,200}") {
        check(&text);
    }

    #[test]
    fn yaml_like_text_never_panics(
        fragments in prop::collection::vec(fragment(), 0..60),
    ) {
        check(&fragments.concat());
    }

    #[test]
    fn inserted_fragment_never_panics(
        at in any::<prop::sample::Index>(), cut in 0usize..40, fragment in fragment(),
    ) {
        let valid_manifest = valid_manifest();
        let at = at.index(valid_manifest.len());
        let end = (at + cut).min(valid_manifest.len());
        let (Some(before), Some(after)) = (valid_manifest.get(..at), valid_manifest.get(end..)) else { return Ok(()) };
        check(&format!("{before}{fragment}{after}"));
    }

    #[test]
    fn removed_lines_never_panic(
        kept in prop::collection::vec(prop::bool::weighted(0.85), 60),
    ) {
        let valid_manifest = valid_manifest();
        let lines = valid_manifest.lines().zip(kept).filter(|(_, kept)| *kept);
        let text: Vec<_> = lines.map(|(line, _)| line).collect();
        check(&text.join("\n"));
    }
}

#[test]
fn deep_nesting_does_not_overflow_stack() {
    check(&"[".repeat(100_000));
    check(&format!("a: {}{}", "[".repeat(60), "]".repeat(60)));
    check(&"a:\n".repeat(1000));
    let nested: Vec<_> = (0..2000)
        .map(|depth| format!("{}a:", " ".repeat(depth)))
        .collect();
    check(&nested.join(
        "
",
    ));
    check(&"- ".repeat(10_000));
}

#[test]
fn survives_alias_bomb() {
    let mut text = "a0: &a0 [x, x, x, x, x, x, x, x, x, x]\n".to_owned();
    for level in 1..12 {
        let aliases = vec![format!("*a{}", level - 1); 10].join(", ");
        text += &[
            "a",
            &level.to_string(),
            ": &a",
            &level.to_string(),
            " [",
            &aliases,
            "]\n",
        ]
        .concat();
    }
    check(&text);
}
