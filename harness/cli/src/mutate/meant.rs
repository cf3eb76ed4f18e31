//! Finds the scenarios that a code mutant targets.

use std::sync::Arc;

use regex::Regex;
use rehearsal_gherkin::Scenario;

use super::control::stem;

/// Returns the indexes of the scenarios that match a selector: `features/a.feature`,
/// `features/a.feature:12`, or `a: PATTERN`. The pattern is a regular expression, as for `--name`.
pub(super) fn meant(written: &str, scenarios: &[Arc<Scenario>]) -> Vec<usize> {
    let is_meant = |scenario: &Scenario| {
        if let Some((feature, name)) = written.split_once(": ") {
            let named = || match Regex::new(name) {
                Ok(name) => name.is_match(&scenario.name),
                Err(_) => scenario.name.contains(name),
            };
            return stem(scenario) == feature && named();
        }
        scenario.text.path == written || scenario.selector() == written
    };
    let scenarios = scenarios.iter().enumerate();
    scenarios
        .filter(|(_, scenario)| is_meant(scenario))
        .map(|(place, _)| place)
        .collect()
}
