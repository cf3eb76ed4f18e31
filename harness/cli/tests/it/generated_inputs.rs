//! Property tests for the parsers of features, histories and checkpoint requests. No input may make
//! them panic or hang. `PROPTEST_CASES` sets the number of cases (default 256).

use bytes::Bytes;
use proptest::prelude::*;
use rehearsal_gherkin::{FeatureText, read};
use rehearsal_proxy::call::ProtocolRequest as _;
use rehearsal_proxy::http::HttpRequest;

/// Generates fragments of feature files, biased toward Gherkin syntax.
fn feature_fragment() -> impl Strategy<Value = String> {
    prop_oneof![
        "[a-zä<>|@\"'#:\\\\ ]{0,12}",
        "\\PC{0,12}",
        prop::sample::select(vec![
            "Feature: f\n",
            "Scenario: s\n",
            "Scenario Outline: <a>\n",
            "Background:\n",
            "Rule: r\n",
            "Examples:\n",
            "# language: de\n",
            "Given a step\n",
            "And <a>\n",
            "| a | b |\n",
            "| 1 |\n",
            "\"\"\"\n",
            "```\n",
            "@tag @tag(2)\n",
            "\n",
            "\r\n",
            "\t",
            "\u{feff}",
        ])
        .prop_map(str::to_owned),
    ]
}

/// Generates valid and corrupted history lines.
fn line() -> impl Strategy<Value = String> {
    let history = std::fs::read_to_string("../fixtures/judge/passed.jsonl").unwrap_or_default();
    let mut lines: Vec<String> = history.lines().map(str::to_owned).collect();
    lines.push("{}".to_owned());
    let known = prop::sample::select(lines);
    prop_oneof![
        3 => known.clone(),
        1 => (known.clone(), 0_usize..400).prop_map(|(line, at)| {
            line.chars().take(at).collect()
        }),
        1 => (known, any::<prop::sample::Index>(), "\\PC").prop_map(|(line, at, other)| {
            let mut line: Vec<char> = line.chars().collect();
            let at = at.index(line.len());
            line.splice(at..=at, other.chars());
            line.into_iter().collect()
        }),
        1 => "\\PC{0,40}",
    ]
}

#[test]
fn trailing_newline_is_optional() {
    let prefix = "Feature: f\nRule: r\nScenario: s\nGiven a step";
    for suffix in [
        "",
        "\n| a |",
        "\n|",
        "\n\"\"\"\ntext\n\"\"\"",
        " <a>\nExamples:\n| a |\n| 1 |",
    ] {
        let steps = |text: &str| {
            let feature = read(&FeatureText::new("a.feature", text)).ok()?;
            Some(format!("{:?}", feature.scenarios.first()?.steps))
        };
        let text = format!("{prefix}{suffix}");
        assert_eq!(steps(&text), steps(&format!("{text}\n")), "{text}");
    }
}

proptest! {
    #[test]
    fn feature_parser_never_panics(fragments in prop::collection::vec(feature_fragment(), 0..14)) {
        let text: String = fragments.concat();
        match read(&FeatureText::new("a.feature", &text)) {
            Ok(feature) => prop_assert!(feature.scenarios.iter().all(|one| one.line > 0)),
            Err(problems) => prop_assert!(!problems.is_empty()),
        }
    }

    #[test]
    fn history_reader_never_panics(lines in prop::collection::vec(line(), 0..8)) {
        let file = tempfile::NamedTempFile::new_in(if std::path::Path::new("/dev/shm").is_dir() {
            "/dev/shm".into()
        } else {
            std::env::temp_dir()
        }).unwrap();
        std::fs::write(file.path(), lines.join("\n")).unwrap();
        if let Err(error) = rehearsal_checker::history::read(file.path()) {
            prop_assert!(!error.to_string().is_empty());
        }
    }

    #[test]
    fn announcement_parser_never_panics(
        path in "/?[a-z%/0-9+ä]{0,20}|\\PC*",
        query in prop::option::of("[a-z=&%0-9+]{0,30}|\\PC*"),
        body in prop_oneof![
            prop::collection::vec(any::<u8>(), 0..60),
            "\\{\"(job|message_id|stage)\": ?(\"[a-z]*\"|[0-9]{0,5}|\\[\\]|null)\\}"
                .prop_map(String::into_bytes),
        ],
    ) {
        let request = HttpRequest {
            method: "POST".to_owned(),
            path,
            query,
            headers: Vec::new().into(),
            body: Bytes::from(body),
            is_truncated: false,
        };
        let _ = request.announcement();
    }
}
