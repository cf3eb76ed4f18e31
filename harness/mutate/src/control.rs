//! Generates controls. A *control* is a copy of a scenario with the faults removed. It should fail,
//! because the scenario expects to see the effects of those faults. If the control passes, the
//! scenario is *vacuous*: its expectations do not depend on the faults.

use std::sync::Arc;

use rehearsal_gherkin::{CompiledLibrary, Scenario, StepCategory, StepText};

use crate::mutant::{Mutant, MutantKind};

/// The tag for scenarios that are expected to pass both with and without their faults.
const ALWAYS_TAG: &str = "always";

/// Returns the controls for each scenario that has faults. One control removes all fault steps. If
/// a scenario has several fault steps, each step also gets a control that removes only that step.
pub(crate) fn controls<W>(
    scenarios: &[Arc<Scenario>],
    library: &CompiledLibrary<W>,
) -> Vec<Mutant> {
    let mut mutants = Vec::new();
    for (index, scenario) in scenarios.iter().enumerate() {
        if scenario.tags.iter().any(|tag| tag == ALWAYS_TAG) {
            continue;
        }
        let fault_steps = FaultSteps::new(scenario, library);
        let Some(all_faults) = fault_steps.steps_to_remove(&fault_steps.faults) else {
            continue;
        };
        let title = format!("{}: {}", feature_stem(scenario), scenario.name);
        let mutant = |kind, name: String, description: String, removed_steps| Mutant {
            name,
            description,
            removed_steps,
            targeted: vec![index],
            ..Mutant::new(kind)
        };
        let location = format!("{}:{}", scenario.text.path, scenario.line);
        let description = format!("{location} without its faults");
        mutants.push(mutant(
            MutantKind::Control,
            title.clone(),
            description,
            all_faults,
        ));
        if fault_steps.faults.len() < 2 {
            continue;
        }
        for fault in &fault_steps.faults {
            let step = &scenario.steps[*fault];
            let description = format!("{location} without the step on line {}", step.line);
            let name = format!("{title}: {} {}", step.keyword.trim(), step.text);
            let removed_steps = fault_steps.steps_to_remove(&[*fault]).unwrap_or_default();
            mutants.push(mutant(MutantKind::Line, name, description, removed_steps));
        }
    }
    mutants
}

/// Identifies the steps of a scenario that inject faults, and the steps that depend on those
/// faults.
struct FaultSteps {
    faults: Vec<usize>,
    /// For each step, its category and the name of the process that the step affects.
    categories: Vec<(StepCategory, Option<String>)>,
}

impl FaultSteps {
    fn new<W>(scenario: &Scenario, library: &CompiledLibrary<W>) -> Self {
        let category = |step: &StepText| library.category(step);
        let categories: Vec<_> = scenario.steps.iter().map(category).collect();
        let faults = categories
            .iter()
            .enumerate()
            .filter(|(_, (category, _))| *category == StepCategory::Fault)
            .map(|(index, _)| index)
            .collect();
        Self { faults, categories }
    }

    /// Returns the indexes of the steps to remove: the steps in `faults` and their follow-up steps,
    /// such as `the worker resumes`. Returns `None` if `faults` is empty.
    fn steps_to_remove(&self, faults: &[usize]) -> Option<Vec<usize>> {
        if faults.is_empty() {
            return None;
        }
        let process_of = |index: &usize| self.categories[*index].1.as_deref();
        let mut removed_steps = faults.to_vec();
        for (index, (category, process)) in self.categories.iter().enumerate() {
            // A follow-up step belongs to the faults that affect the same process. It is removed
            // with them, unless a fault that stays in the scenario affects that process too.
            let follows_removed = || {
                faults
                    .iter()
                    .any(|fault| process_of(fault) == process.as_deref())
            };
            let follows_remaining = || {
                let mut others = self.faults.iter().filter(|fault| !faults.contains(fault));
                others.any(|fault| process_of(fault) == process.as_deref())
            };
            if *category == StepCategory::FaultFollowUp && follows_removed() && !follows_remaining()
            {
                removed_steps.push(index);
            }
        }
        removed_steps.sort_unstable();
        Some(removed_steps)
    }
}

/// Returns the scenario's file name without the `.feature` extension.
pub(crate) fn feature_stem(scenario: &Scenario) -> &str {
    let file = scenario.text.path.rsplit('/').next().unwrap_or_default();
    file.trim_end_matches(".feature")
}

#[cfg(test)]
mod tests {
    use super::*;
    use rehearsal_gherkin::{
        FeatureText, Parameters, ProcessRef, StepDefinition, StepLibrary, read,
    };

    fn library() -> CompiledLibrary<()> {
        let process_step = async |(): &mut (), _: ProcessRef| Ok(());
        let names = Parameters::new().with("process", ["worker", "shop"]);
        let steps = [
            StepDefinition::given("the {process} is held")
                .fault()
                .example("Given the worker is held")
                .run(process_step),
            StepDefinition::when("the {process} resumes")
                .fault_follow_up()
                .example("When the worker resumes")
                .run(process_step),
            StepDefinition::when("it runs")
                .example("When it runs")
                .run(async |(): &mut ()| Ok(())),
        ];
        StepLibrary::new(names).with(steps).compile().unwrap()
    }

    fn removed_steps(scenario: &str) -> Vec<(MutantKind, Vec<usize>)> {
        let text = format!("Feature: f\n\n{scenario}");
        let feature = read(&FeatureText::new("a.feature", &text)).unwrap();
        let mutants = controls(&feature.scenarios, &library());
        let mutants = mutants.into_iter();
        mutants.map(|one| (one.kind, one.removed_steps)).collect()
    }

    #[test]
    fn removes_dependent_steps_with_last_fault_of_process() {
        let found = removed_steps(
            "  Scenario: s\n    Given the worker is held\n    And the shop is held\n    When it runs\n    And the worker resumes\n    And the shop resumes\n",
        );
        assert_eq!(
            found,
            [
                (MutantKind::Control, vec![0, 1, 3, 4]),
                (MutantKind::Line, vec![0, 3]),
                (MutantKind::Line, vec![1, 4]),
            ]
        );
        let twice = removed_steps(
            "  Scenario: s\n    Given the worker is held\n    And the worker is held\n    When the worker resumes\n",
        );
        assert_eq!(
            twice[1],
            (MutantKind::Line, vec![0]),
            "the second fault still needs the resume step"
        );
    }

    #[test]
    fn creates_one_control_for_one_fault() {
        let one = removed_steps("  Scenario: s\n    Given the worker is held\n    When it runs\n");
        assert_eq!(one, [(MutantKind::Control, vec![0])]);
        assert!(
            removed_steps("  Scenario: s\n    When it runs\n    And the worker resumes\n")
                .is_empty()
        );
    }

    #[test]
    fn always_tag_disables_controls() {
        let always = "  @always\n  Scenario: s\n    Given the worker is held\n    When it runs\n";
        assert!(removed_steps(always).is_empty());
    }
}
