//! Rejects tags that look like a misspelled driver tag. Such a typo would run the scenario with the
//! wrong driver.

use rehearsal_gherkin::{Scenario, ScenarioIssue};
use rehearsal_manifest::nearest;
use rehearsal_process::DriverKind;

pub(in crate::steps) fn check(scenario: &Scenario) -> Vec<ScenarioIssue> {
    let driver_tags = DriverKind::ALL;
    let other_tags = scenario
        .tags
        .iter()
        .filter(|tag| !driver_tags.contains(&tag.as_str()));
    other_tags
        .filter_map(|tag| {
            let suggestion = nearest(tag, driver_tags.iter().copied())?;
            Some(ScenarioIssue {
                step: None,
                row: None,
                line: line_of(scenario, tag),
                message: format!("unknown tag `@{tag}`"),
                help: Some(format!(
                    "did you mean `@{suggestion}`, which selects a driver? If not, use a less \
                     similar tag"
                )),
            })
        })
        .collect()
}

/// Returns the number of the nearest line that has this tag, searching upward from the scenario.
fn line_of(scenario: &Scenario, tag: &str) -> Option<usize> {
    let lines = scenario.text.text.lines().take(scenario.line);
    let tagged = |line: &str| {
        let mut words = line.split_whitespace();
        line.trim_start().starts_with('@') && words.any(|word| word.strip_prefix('@') == Some(tag))
    };
    (1..)
        .zip(lines)
        .filter(|(_, line)| tagged(line))
        .map(|(number, _)| number)
        .last()
}
