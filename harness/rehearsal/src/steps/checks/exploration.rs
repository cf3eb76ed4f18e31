//! Checks the order of the steps that run an exploration.

use rehearsal_gherkin::{Arguments, ScenarioIssue};

/// The steps that run an exploration: of one process, and of all.
pub(crate) const INJECTS: [&str; 2] = [
    "the fault {fault} is injected at each call of the {process}",
    "the fault {fault} is injected at each call",
];
/// The steps that check its results.
pub(crate) const CHECKS: [&str; 2] = ["{string} is never {damage}", "every test survives"];

/// Checks that each exploration is followed by an assertion on it, and the other way round.
///
/// Also rejects all other steps in a scenario that has an exploration.
pub(crate) fn check(steps: &[(&str, &Arguments)]) -> Vec<ScenarioIssue> {
    let is = |index: Option<usize>, expressions: [&str; 2]| {
        index
            .and_then(|index| steps.get(index))
            .is_some_and(|(expression, _)| expressions.contains(expression))
    };
    let issues = (0..steps.len()).filter_map(|index| {
        let own = Some(index);
        let previous = index.checked_sub(1);
        if is(own, INJECTS) && !is(Some(index + 1), CHECKS) {
            let message = "no step checks the results of these tests";
            return Some(ScenarioIssue::at_step(
                index,
                message,
                format!("add `Then {}`", CHECKS[1]),
            ));
        }
        (is(own, CHECKS) && !is(previous, INJECTS) && !is(previous, CHECKS)).then(|| {
            let help = "put `When the fault kill is injected at each call` directly above it";
            ScenarioIssue::at_step(index, "this step has no tests to check", help)
        })
    });
    let mut issues: Vec<_> = issues.collect();
    // The tests have their own deployments, on which no other built-in step has any effect.
    if (0..steps.len()).any(|index| is(Some(index), INJECTS)) {
        let others = (0..steps.len())
            .filter(|index| !is(Some(*index), INJECTS) && !is(Some(*index), CHECKS));
        issues.extend(others.map(|index| {
            let message = "this step has no effect on the tests of an exploration";
            ScenarioIssue::at_step(index, message, "move it to another scenario")
        }));
    }
    issues
}
