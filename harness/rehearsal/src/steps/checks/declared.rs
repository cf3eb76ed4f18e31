//! Checks that each message is declared or put on a queue before a step refers to it.

use std::collections::BTreeMap;

use rehearsal_core::ids::MessageName;
use rehearsal_gherkin::{Arguments, Scenario, ScenarioIssue, Table};

use crate::steps::{DECLARE_MESSAGES, ENQUEUE_PREFIX, ScenarioWorld, StepResult};

pub(in crate::steps) fn check(
    scenario: &Scenario,
    steps: &[(&str, &Arguments)],
) -> Vec<ScenarioIssue> {
    let mut known = Declared::default();
    let mut errors = Vec::new();
    for (step, (expression, arguments)) in steps.iter().enumerate() {
        // A custom step may declare messages, so stop here. `check_now` checks the remaining steps
        // at run time.
        if arguments.is_custom() {
            break;
        }
        if *expression == DECLARE_MESSAGES {
            known.extend(arguments.messages());
            continue;
        }
        if expression.starts_with(ENQUEUE_PREFIX) {
            known.extend(arguments.messages());
        }
        let undeclared = arguments
            .messages()
            .filter(|message| !known.contains(message));
        errors.extend(undeclared.map(|message| undeclared_error(step, None, message, &known)));
        let Some(table) = scenario
            .steps
            .get(step)
            .and_then(|step| step.table.as_ref())
        else {
            continue;
        };
        for (row, message) in messages_in_table(table) {
            if !known.contains(&message) {
                errors.push(undeclared_error(step, Some(row), &message, &known));
            }
        }
    }
    errors
}

/// Checks one step just before it runs.
pub(in crate::steps) fn check_now(
    world: &ScenarioWorld,
    expression: &str,
    arguments: &Arguments,
    table: Option<&Table>,
) -> StepResult {
    if expression == DECLARE_MESSAGES || expression.starts_with(ENQUEUE_PREFIX) {
        return Ok(());
    }
    world.check_declared(arguments.messages())?;
    let mut rows = table.into_iter().flat_map(messages_in_table);
    rows.try_for_each(|(_, message)| world.check_declared([&message]))
}

/// The declared messages, keyed by the number in their name (3 for `M3`).
#[derive(Default)]
struct Declared<'a>(BTreeMap<Option<u32>, &'a MessageName>);

impl<'a> Declared<'a> {
    fn extend(&mut self, messages: impl Iterator<Item = &'a MessageName>) {
        self.0
            .extend(messages.map(|message| (number(message), message)));
    }

    fn contains(&self, message: &MessageName) -> bool {
        self.0.get(&number(message)) == Some(&message)
    }

    fn nearest(&self, target: u32) -> Option<&'a MessageName> {
        let below = self.0.range(..Some(target)).next_back();
        let around = below.into_iter().chain(self.0.range(Some(target)..).next());
        let distances =
            around.filter_map(|(known, name)| Some(((*known)?.abs_diff(target), *name)));
        distances.min().map(|(_, name)| name)
    }
}

/// Returns each message that a step's table mentions, with its row index. For example, `| from |
/// processing of M1 |` mentions M1. The first cell of each row is skipped.
fn messages_in_table(table: &Table) -> impl Iterator<Item = (usize, MessageName)> {
    table.rows.iter().enumerate().flat_map(|(number, row)| {
        let words = row.iter().skip(1).flat_map(|cell| cell.split([' ', ',']));
        let messages = words.filter(|word| {
            word.strip_prefix('M')
                .is_some_and(|number| number.parse::<u32>().is_ok())
        });
        messages.map(move |word| (number, MessageName::new(word)))
    })
}

fn undeclared_error(
    step: usize,
    row: Option<usize>,
    message: &MessageName,
    known: &Declared<'_>,
) -> ScenarioIssue {
    let nearest = number(message).and_then(|target| known.nearest(target));
    let help = match nearest {
        Some(nearest) => format!(
            "did you mean `{nearest}`? Otherwise, declare it first: `Given the message {message}`"
        ),
        None => format!("declare it first: `Given the message {message}`"),
    };
    ScenarioIssue {
        step: Some(step),
        row,
        line: None,
        message: format!("{message} is not declared before this step"),
        help: Some(help),
    }
}

fn number(message: &MessageName) -> Option<u32> {
    message.as_str().strip_prefix('M')?.parse().ok()
}
