//! Checks that a scenario submits a message or puts one on a queue.

use rehearsal_gherkin::{Arguments, ScenarioIssue, Value};

use super::exploration;
use crate::steps::DECLARE_MESSAGES;

/// Checks a scenario. `submissions` lists the expressions of the steps that submit messages.
pub(in crate::steps) fn check(
    submissions: &[String],
    steps: &[(&str, &Arguments)],
) -> Vec<ScenarioIssue> {
    let submits = |expression: &str| {
        submissions
            .iter()
            .any(|submission| submission == expression)
    };
    let mut declared = false;
    for (step, (expression, arguments)) in steps.iter().enumerate() {
        // A custom step may submit messages, so `ScenarioWorld` does this check at the end of the
        // scenario instead. An exploration submits its own.
        if arguments.is_custom() || exploration::INJECTS.contains(expression) {
            return Vec::new();
        }
        declared |= *expression == DECLARE_MESSAGES;
        let mut values = arguments.values().iter();
        let names_messages = values.any(|value| matches!(value, Value::Messages(_)));
        if submits(expression) && !names_messages && !declared {
            return vec![ScenarioIssue {
                step: Some(step),
                row: None,
                line: None,
                message: "there are no messages to submit".to_owned(),
                help: Some("declare them first: `Given the messages M1 to M5`".to_owned()),
            }];
        }
    }
    if steps.iter().any(|(expression, _)| submits(expression)) {
        return Vec::new();
    }
    vec![ScenarioIssue {
        step: None,
        row: None,
        line: None,
        message: "the scenario submits no messages, so it tests nothing".to_owned(),
        help: Some("add `When all messages are submitted` after declaring the messages".to_owned()),
    }]
}
