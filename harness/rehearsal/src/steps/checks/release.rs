//! Rejects a deploy in a scenario that has started on the new version, where it would test nothing.

use rehearsal_gherkin::ScenarioIssue;

use crate::steps::release::{MIGRATES, ROLLS_BACK, STARTS_OLD, UPGRADES};

/// `expressions` has the expression of each step of a scenario.
pub(in crate::steps) fn check<'a>(
    expressions: impl Iterator<Item = &'a str>,
) -> Vec<ScenarioIssue> {
    let mut on_new_version =
        expressions.take_while(|step| ![STARTS_OLD, ROLLS_BACK].contains(step));
    let index = on_new_version.position(|step| [MIGRATES, UPGRADES].contains(&step));
    let issue = index.map(|index| {
        ScenarioIssue::at_step(
            index,
            "the system already runs the new version, so this step changes nothing",
            format!("start the scenario with `Given {STARTS_OLD}`"),
        )
    });
    issue.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deploy_needs_an_old_version_before_it() {
        let wrong = |steps: &[&str]| {
            check(steps.iter().copied())
                .first()
                .and_then(|issue| issue.step)
        };
        assert_eq!(wrong(&[STARTS_OLD, MIGRATES, UPGRADES]), None);
        assert_eq!(wrong(&[ROLLS_BACK, UPGRADES]), None);
        assert_eq!(wrong(&["M1 is submitted", UPGRADES, ROLLS_BACK]), Some(1));
        assert_eq!(wrong(&[MIGRATES]), Some(0));
    }
}
