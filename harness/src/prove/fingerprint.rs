//! Tells whether a scenario is still the one that a result was found with.

use sha2::{Digest as _, Sha256};

use crate::gherkin::Scenario;
use crate::history::hex;

/// A short digest of a scenario's name and steps; its place, comments and layout do not count.
pub(super) fn fingerprint(scenario: &Scenario) -> String {
    let mut digest = Sha256::new();
    let mut add = |text: &str| {
        digest.update(text);
        digest.update([0]);
    };
    add(&scenario.name);
    for step in &scenario.steps {
        add(&step.text);
        let rows = step.table.iter().flat_map(|table| &table.rows);
        rows.flatten().for_each(|cell| add(cell));
        add(step.doc_string.as_ref().map_or("", |it| &it.content));
    }
    hex(&digest.finalize()[..4])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gherkin::{FeatureText, read};

    fn of(steps: &str) -> String {
        let text = format!("Feature: f\n  Scenario: s\n{steps}");
        fingerprint(
            &read(&FeatureText::new("a.feature", &text))
                .unwrap()
                .scenarios[0],
        )
    }

    #[test]
    fn a_figure_counts_and_the_layout_does_not() {
        let known = of("    Then they are\n      | done | 1 |\n");
        assert_eq!(known, of("\n  # why\n  Then they are\n  | done   | 1 |\n"));
        assert_ne!(known, of("    Then they are\n      | done | 2 |\n"));
    }
}
