//! Controls, which run a scenario without its faults. If the scenario still passes, it is vacuous:
//! its expectations do not depend on the faults.

use std::sync::Arc;

use rehearsal_gherkin::{Compiled, Deed, Scenario, StepText};

use super::variant::{Variant, VariantKind};

/// The tag for scenarios that are expected to pass both with and without their faults.
const ALWAYS: &str = "always";

/// Returns the controls for each scenario that has faults: one without any of them, and, if there
/// are several, one without each.
pub(super) fn controls<W>(scenarios: &[Arc<Scenario>], vocabulary: &Compiled<W>) -> Vec<Variant> {
    let mut variants = Vec::new();
    for (place, scenario) in scenarios.iter().enumerate() {
        if scenario.tags.iter().any(|tag| tag == ALWAYS) {
            continue;
        }
        let lines = Lines::of(scenario, vocabulary);
        let Some(whole) = lines.without(&lines.faults) else {
            continue;
        };
        let of = format!("{}: {}", stem(scenario), scenario.name);
        let variant = |kind, name: String, what: String, left_out| Variant {
            name,
            what,
            left_out,
            meant: vec![place],
            ..Variant::of(kind)
        };
        let at = format!("{}:{}", scenario.text.path, scenario.line);
        let what = format!("{at} without its faults");
        variants.push(variant(VariantKind::Control, of.clone(), what, whole));
        if lines.faults.len() < 2 {
            continue;
        }
        for fault in &lines.faults {
            let step = &scenario.steps[*fault];
            let what = format!("{at} without the step on line {}", step.line);
            let name = format!("{of}: {} {}", step.keyword.trim(), step.text);
            let left_out = lines.without(&[*fault]).unwrap_or_default();
            variants.push(variant(VariantKind::Line, name, what, left_out));
        }
    }
    variants
}

/// The fault steps of a scenario, and the steps that depend on them.
struct Lines {
    faults: Vec<usize>,
    /// The category of each step, and the process that it applies to.
    deeds: Vec<(Deed, Option<String>)>,
}

impl Lines {
    fn of<W>(scenario: &Scenario, vocabulary: &Compiled<W>) -> Self {
        let deed = |step: &StepText| vocabulary.deed(step);
        let deeds: Vec<_> = scenario.steps.iter().map(deed).collect();
        let faults = deeds
            .iter()
            .enumerate()
            .filter(|(_, (deed, _))| *deed == Deed::Fault)
            .map(|(place, _)| place)
            .collect();
        Self { faults, deeds }
    }

    /// Returns the steps to remove with these faults, including steps that make no sense without
    /// them. Returns `None` if `faults` is empty.
    fn without(&self, faults: &[usize]) -> Option<Vec<usize>> {
        if faults.is_empty() {
            return None;
        }
        let whom = |place: &usize| self.deeds[*place].1.as_deref();
        let mut left_out = faults.to_vec();
        for (place, (deed, of)) in self.deeds.iter().enumerate() {
            let of_these = || faults.iter().any(|fault| whom(fault) == of.as_deref());
            let of_others = || {
                let mut others = self.faults.iter().filter(|fault| !faults.contains(fault));
                others.any(|fault| whom(fault) == of.as_deref())
            };
            if *deed == Deed::OfFault && of_these() && !of_others() {
                left_out.push(place);
            }
        }
        left_out.sort_unstable();
        Some(left_out)
    }
}

/// Returns the scenario's file name without the `.feature` extension.
pub(super) fn stem(scenario: &Scenario) -> &str {
    let file = scenario.text.path.rsplit('/').next().unwrap_or_default();
    file.trim_end_matches(".feature")
}

#[cfg(test)]
mod tests {
    use super::*;
    use rehearsal_gherkin::{FeatureText, Parameters, Phrase, ProcessRef, Vocabulary, read};

    fn vocabulary() -> Compiled<()> {
        let of_process = async |(): &mut (), _: ProcessRef| Ok(());
        let names = Parameters::new().with("process", ["worker", "shop"]);
        let steps = [
            Phrase::given("the {process} is held")
                .a_fault()
                .example("Given the worker is held")
                .run(of_process),
            Phrase::when("the {process} resumes")
                .of_a_fault()
                .example("When the worker resumes")
                .run(of_process),
            Phrase::when("it runs")
                .example("When it runs")
                .run(async |(): &mut ()| Ok(())),
        ];
        Vocabulary::new(names).with(steps).compile().unwrap()
    }

    fn left_out(scenario: &str) -> Vec<(VariantKind, Vec<usize>)> {
        let text = format!("Feature: f\n\n{scenario}");
        let feature = read(&FeatureText::new("a.feature", &text)).unwrap();
        let variants = controls(&feature.scenarios, &vocabulary());
        let variants = variants.into_iter();
        variants.map(|one| (one.kind, one.left_out)).collect()
    }

    #[test]
    fn what_belongs_to_a_fault_goes_with_the_last_of_its_process() {
        let found = left_out(
            "  Scenario: s\n    Given the worker is held\n    And the shop is held\n    When it runs\n    And the worker resumes\n    And the shop resumes\n",
        );
        assert_eq!(
            found,
            [
                (VariantKind::Control, vec![0, 1, 3, 4]),
                (VariantKind::Line, vec![0, 3]),
                (VariantKind::Line, vec![1, 4]),
            ]
        );
        let twice = left_out(
            "  Scenario: s\n    Given the worker is held\n    And the worker is held\n    When the worker resumes\n",
        );
        assert_eq!(
            twice[1],
            (VariantKind::Line, vec![0]),
            "the second fault still needs the resume step"
        );
    }

    #[test]
    fn one_fault_has_one_control_and_none_has_none() {
        let one = left_out("  Scenario: s\n    Given the worker is held\n    When it runs\n");
        assert_eq!(one, [(VariantKind::Control, vec![0])]);
        assert!(
            left_out("  Scenario: s\n    When it runs\n    And the worker resumes\n").is_empty()
        );
    }

    #[test]
    fn what_is_meant_to_hold_always_has_no_controls() {
        let always = "  @always\n  Scenario: s\n    Given the worker is held\n    When it runs\n";
        assert!(left_out(always).is_empty());
    }
}
