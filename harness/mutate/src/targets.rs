//! Finds the scenarios that are expected to catch a code mutant, according to the manifest.

use std::sync::Arc;

use regex::Regex;
use rehearsal_gherkin::Scenario;

use crate::control::feature_stem;

/// Returns the indexes of the scenarios that match `selector`. The selector is a file
/// (`features/a.feature`), a line in a file (`features/a.feature:12`), or a file stem and a pattern
/// (`a: PATTERN`). The pattern is a regular expression that is matched against the scenario's name.
pub(crate) fn matching_scenarios(selector: &str, scenarios: &[Arc<Scenario>]) -> Vec<usize> {
    let is_match = |scenario: &Scenario| {
        if let Some((feature, name)) = selector.split_once(": ") {
            let name_matches = || match Regex::new(name) {
                Ok(name) => name.is_match(&scenario.name),
                Err(_) => scenario.name.contains(name),
            };
            return feature_stem(scenario) == feature && name_matches();
        }
        scenario.text.path == selector || scenario.location() == selector
    };
    let scenarios = scenarios.iter().enumerate();
    scenarios
        .filter(|(_, scenario)| is_match(scenario))
        .map(|(index, _)| index)
        .collect()
}
