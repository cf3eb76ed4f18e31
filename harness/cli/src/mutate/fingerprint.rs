//! Computes digests, which are used to detect whether a scenario or manifest has changed since a
//! result was saved.

use std::collections::BTreeMap;

use rehearsal_core::text::hex;
use rehearsal_gherkin::Scenario;
use sha2::{Digest as _, Sha256};

/// Returns a short digest of a scenario's name and steps, ignoring its location, comments and
/// layout.
pub fn fingerprint(scenario: &Scenario) -> String {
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

/// Returns a short digest of a manifest. Ignores comments, layout, and sections that do not affect
/// mutation results.
pub fn manifest_fingerprint(text: &str) -> String {
    let canonical =
        serde_yaml::from_str::<BTreeMap<String, serde_json::Value>>(text).map(|mut all| {
            all.retain(|key, _| !["limits", "profiles", "explore"].contains(&key.as_str()));
            format!("{:#}", serde_json::Value::from_iter(all))
        });
    hex(&Sha256::digest(canonical.as_deref().unwrap_or(text))[..4])
}

#[cfg(test)]
mod tests {
    use super::*;
    use rehearsal_gherkin::{FeatureText, read};

    fn fingerprint_of(steps: &str) -> String {
        let text = format!("Feature: f\n  Scenario: s\n{steps}");
        fingerprint(
            &read(&FeatureText::new("a.feature", &text))
                .unwrap()
                .scenarios[0],
        )
    }

    #[test]
    fn manifest_fingerprint_ignores_comments_and_limits() {
        let known = manifest_fingerprint("name: shop\nterminal: { done: { stage: a } }\n");
        let same = "# why\nterminal:\n  done: { stage: a }\nname: shop\nlimits: { step: 1s }\n";
        assert_eq!(known, manifest_fingerprint(same));
        assert_ne!(
            known,
            manifest_fingerprint("name: shop\nterminal: { done: { stage: b } }\n")
        );
    }

    #[test]
    fn scenario_fingerprint_ignores_layout() {
        let known = fingerprint_of("    Then they are\n      | done | 1 |\n");
        assert_eq!(
            known,
            fingerprint_of("\n  # why\n  Then they are\n  | done   | 1 |\n")
        );
        assert_ne!(
            known,
            fingerprint_of("    Then they are\n      | done | 2 |\n")
        );
    }
}
