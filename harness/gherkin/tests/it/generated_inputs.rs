//! Property tests for the feature parser. No input may make it panic or hang.
//! `PROPTEST_CASES` sets the number of cases (default 256).

use proptest::prelude::*;
use rehearsal_gherkin::{FeatureText, read};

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
}
