//! Checks that each message is declared or put on a queue before a step refers to it.

use std::collections::BTreeMap;

use rehearsal_core::ids::MessageName;
use rehearsal_gherkin::{Arguments, Complaint, Scenario, Table, Value};

use crate::steps::{DECLARES, PUTS, ScenarioWorld, StepResult};

pub(in crate::steps) fn check(scenario: &Scenario, steps: &[(&str, &Arguments)]) -> Vec<Complaint> {
    let mut known = Known::default();
    let mut complaints = Vec::new();
    for (step, (phrase, arguments)) in steps.iter().enumerate() {
        // A custom step may declare messages. Later steps are checked at run time.
        if arguments.is_custom() {
            break;
        }
        if *phrase == DECLARES {
            known.extend(named(arguments));
            continue;
        }
        if phrase.starts_with(PUTS) {
            known.extend(named(arguments));
        }
        let strangers = named(arguments).filter(|message| !known.contains(message));
        complaints.extend(strangers.map(|message| complaint(step, None, message, &known)));
        let Some(table) = scenario
            .steps
            .get(step)
            .and_then(|step| step.table.as_ref())
        else {
            continue;
        };
        for (row, message) in in_rows(table) {
            if !known.contains(&message) {
                complaints.push(complaint(step, Some(row), &message, &known));
            }
        }
    }
    complaints
}

/// Checks one step just before it runs.
pub(in crate::steps) fn check_now(
    world: &ScenarioWorld,
    phrase: &str,
    arguments: &Arguments,
    table: Option<&Table>,
) -> StepResult {
    if phrase == DECLARES || phrase.starts_with(PUTS) {
        return Ok(());
    }
    world.check_declared(named(arguments))?;
    let mut rows = table.into_iter().flat_map(in_rows);
    rows.try_for_each(|(_, message)| world.check_declared([&message]))
}

/// The declared messages, keyed by number.
#[derive(Default)]
struct Known<'a>(BTreeMap<Option<u32>, &'a MessageName>);

impl<'a> Known<'a> {
    fn extend(&mut self, messages: impl Iterator<Item = &'a MessageName>) {
        self.0
            .extend(messages.map(|message| (number(message), message)));
    }

    fn contains(&self, message: &MessageName) -> bool {
        self.0.get(&number(message)) == Some(&message)
    }

    fn nearest(&self, wanted: u32) -> Option<&'a MessageName> {
        let below = self.0.range(..Some(wanted)).next_back();
        let around = below.into_iter().chain(self.0.range(Some(wanted)..).next());
        let distances =
            around.filter_map(|(known, name)| Some(((*known)?.abs_diff(wanted), *name)));
        distances.min().map(|(_, name)| name)
    }
}

fn named(arguments: &Arguments) -> impl Iterator<Item = &MessageName> {
    arguments.values().iter().flat_map(|value| match value {
        Value::Messages(messages) => messages.as_slice(),
        _ => &[],
    })
}

/// Returns the messages in a step's table, such as `| from | processing of M1 |`, with their row
/// indexes. The first cell of each row is a key and is skipped.
fn in_rows(table: &Table) -> impl Iterator<Item = (usize, MessageName)> {
    table.rows.iter().enumerate().flat_map(|(number, row)| {
        let words = row.iter().skip(1).flat_map(|cell| cell.split([' ', ',']));
        let messages = words.filter(|word| {
            word.strip_prefix('M')
                .is_some_and(|number| number.parse::<u32>().is_ok())
        });
        messages.map(move |word| (number, MessageName::new(word)))
    })
}

fn complaint(
    step: usize,
    row: Option<usize>,
    message: &MessageName,
    known: &Known<'_>,
) -> Complaint {
    let nearest = number(message).and_then(|wanted| known.nearest(wanted));
    let help = match nearest {
        Some(nearest) => format!(
            "did you mean `{nearest}`? Otherwise, declare it first: `Given the message {message}`"
        ),
        None => format!("declare it first: `Given the message {message}`"),
    };
    Complaint {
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
