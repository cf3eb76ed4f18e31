//! Assertions on totals and per-message counts. They all use one snapshot, taken when the system is
//! idle.

use std::collections::BTreeSet;
use std::sync::Arc;

use rehearsal_checker::history::Event;
use rehearsal_core::ids::MessageName;
use rehearsal_gherkin::{Objection, Phrase, Row, StepError, StepKind, Table};
use rehearsal_manifest::{Manifest, built_in_totals, nearest};

use super::figure::Figure;
use super::{Messages, ScenarioWorld, Step, StepResult};

pub(super) const TOTALS: &str = "the totals are";

pub(super) fn pack(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        Phrase::when("the system is idle")
            .alias("the system becomes idle")
            .known_as("wait until done idle finished settled settles calm")
            .also(StepKind::Then)
            .doc("Waits until the system has no work left. Steps that check counts do this automatically.")
            .example("When the system is idle")
            .run(async |world: &mut ScenarioWorld| world.snapshot().await.map(drop)),
        Phrase::then(TOTALS)
            .known_as("there are empty count counts left none no messages jobs number")
            .doc("Compares totals with a table. Put a label in parentheses (`quarantined (attempt \
             limit)`), and add totals with `+` (`completed + quarantined`). Each value is a \
             number or a range such as `10 to 20`, `at most 20` or `at least 10`.")
            .example("Then the totals are")
            .read_and_run(manifest, |manifest: &Manifest, table: Option<Table>| expected_totals(manifest, table.as_ref()), compare),
        Phrase::then("{messages} has/have {count} {total}")
            .doc("Compares a total for each message with a number or a range.")
            .example("Then M3 has 3 attempts started")
            .run(of_each)
            .checked(manifest, |manifest: &Manifest, _: Messages, _: Figure, total: String| check_witnessed(manifest, &total)),
        Phrase::then("{messages} was/were received/delivered {count} time(s)")
            .known_as("delivered redelivered delivery retried again attempts redelivery")
            .doc("Counts how often a queue delivered each message. Accepts a number or a range such \
             as `2 to 4`, `at least 2` or `at most 4`.")
            .example("Then M3 was received 2 to 4 times")
            .run(received),
        Phrase::then("{messages} finished as {state}")
            .alias("{messages} is/are {state}")
            .alias("{messages} has/have finished as {state}")
            .known_as("finished done finally")
            .doc("Checks that each message is in this terminal state, and has reached no other since \
             it was last replayed.")
            .example("Then M4 and M5 finished as completed")
            .run(async |world: &mut ScenarioWorld, messages: Messages, end: String| {
                world.check_declared(&messages)?;
                let other = world.at_rest().await?.ledger(|ledger| {
                    let ended = ledger.ended(&end);
                    messages.iter().find(|message| !ended.contains(message)).cloned()
                });
                other.map_or(Ok(()), |message| {
                    let error = StepError::failed(format!("{message} did not finish as {end}"));
                    Err(error.shown_by(last_of(world, &message)))
                })
            }),
    ]
}

async fn compare(world: &mut ScenarioWorld, expected: Vec<Expected>) -> StepResult {
    let snapshot = world.snapshot().await?;
    let (mut rows, mut differing) = (Vec::new(), Vec::new());
    for one in expected {
        let mut seen = 0;
        for (total, label) in &one.terms {
            check_seen(world, total)?;
            seen += snapshot.total(total, label.as_deref());
        }
        let row = one.figure.row(&one.name, seen);
        if !row.agrees() {
            differing.extend(one.terms.into_iter().map(|(total, _)| total));
        }
        rows.push(row);
    }
    if rows.iter().all(Row::agrees) {
        return Ok(());
    }
    Err(StepError::differs("the totals differ", rows).shown_by(counted(world, &differing)))
}

/// Waits until the system is idle and returns one total.
pub(crate) async fn total_when_idle(
    world: &mut ScenarioWorld,
    total: &str,
) -> Result<i64, StepError> {
    check_total(world.manifest(), total, None)?;
    check_seen(world, total)?;
    world.check_attempts_seen(&super::calls::counted_by_total(world.manifest(), total))?;
    Ok(world.snapshot().await?.total(total, None))
}

async fn of_each(
    world: &mut ScenarioWorld,
    messages: Messages,
    expected: Figure,
    total: String,
) -> StepResult {
    world.check_countable(&messages, expected).await?;
    let Some(figures) = world.at_rest().await?.total_of_each(&total, &messages) else {
        return check_witnessed(world.manifest(), &total);
    };
    for (message, seen) in messages.iter().zip(figures) {
        let judged = expected.judge(format!("{total} of {message}"), seen);
        judged.map_err(|error| error.shown_by(counted_of(world, &total, Some(message))))?;
    }
    Ok(())
}

/// Checks delivery counts, including deliveries from before the queue message was correlated.
async fn received(world: &mut ScenarioWorld, messages: Messages, expected: Figure) -> StepResult {
    world.check_countable(&messages, expected).await?;
    world.snapshot().await?;
    world.check_queues_are_seen()?;
    let received: Vec<usize> = world.running().await?.ledger(|ledger| {
        let accounts = messages.iter().map(|message| ledger.accounts.get(message));
        accounts
            .map(|it| it.map_or(0, |account| account.delivered.len()))
            .collect()
    });
    for (message, seen) in messages.iter().zip(received) {
        let is_receive = |event: &Event| matches!(event, Event::Delivered { message: Some(of), .. } if of == message);
        let judged = expected.judge(format!("receives of {message}"), seen);
        judged.map_err(|error| error.shown_by(world.cite(is_receive)))?;
    }
    Ok(())
}

/// Checks that a queue total is observable. A manifest with `settle` may use a broker that has no
/// proxy. For a system without any queue, these totals are simply zero.
fn check_seen(world: &ScenarioWorld, total: &str) -> StepResult {
    let of_queues = [
        built_in_totals::LEFT_IN_QUEUE,
        built_in_totals::DEAD_LETTERS,
    ];
    if of_queues.contains(&total) && world.manifest().settle.is_some() {
        world.check_queues_are_seen()?;
    }
    Ok(())
}

/// Returns the names of the totals in a table.
pub(super) fn named_in(manifest: &Manifest, table: Option<&Table>) -> Vec<String> {
    let rows = expected_totals(manifest, table).unwrap_or_default();
    let terms = rows.into_iter().flat_map(|row| row.terms);
    terms.map(|(total, _)| total).collect()
}

/// Checks that the harness observes the total, which is required to count it per message.
fn check_witnessed(manifest: &Manifest, total: &str) -> StepResult {
    let witnessed = [
        built_in_totals::OUTSIDE_REQUESTS,
        built_in_totals::OUTSIDE_REPETITIONS,
    ]
    .contains(&total)
        || manifest
            .totals
            .get(total)
            .is_some_and(|total| total.witness.is_some());
    if witnessed {
        return Ok(());
    }
    Err(StepError::invalid(format!(
        "cannot count `{total}` per message: the manifest does not define `observed` for it"
    )))
}

fn not_split(total: &str, label: &str) -> StepError {
    StepError::invalid(format!(
        "cannot select label `{label}`: total `{total}` has no labels"
    ))
    .with_help(format!(
        "use `{total}` without a label, or add `labels` and `observed.by` to it in the manifest"
    ))
}

/// One row of a totals table.
#[derive(Debug)]
struct Expected {
    /// The first cell, as written.
    name: String,
    /// The totals to add up, each with an optional label.
    terms: Vec<(String, Option<String>)>,
    figure: Figure,
}

/// Parses a totals table. On failure, returns at least one error.
fn expected_totals(
    manifest: &Manifest,
    table: Option<&Table>,
) -> Result<Vec<Expected>, Vec<Objection>> {
    let Some(pairs) = table.and_then(Table::pairs) else {
        let missing = StepError::invalid("this step requires a table of totals")
            .with_help("add a row for each total, such as `| completed | 4 |`");
        return Err(vec![missing.into()]);
    };
    let (mut expected, mut objections) = (Vec::new(), Vec::new());
    let mut names = BTreeSet::new();
    for (row, (name, value)) in pairs.into_iter().enumerate() {
        if !names.insert(name) {
            let twice = StepError::invalid(format!("`{name}` appears twice in this table"));
            objections.push(Objection::from(twice).at(row));
        }
        match expected_total(manifest, name, value) {
            Ok(total) => expected.push(total),
            Err(error) => objections.push(Objection::from(error).at(row)),
        }
    }
    if objections.is_empty() {
        Ok(expected)
    } else {
        Err(objections)
    }
}

fn expected_total(manifest: &Manifest, name: &str, value: &str) -> Result<Expected, StepError> {
    let figure = value.parse().map_err(|_| {
        StepError::invalid(format!(
            "invalid value `{value}` for total `{name}`: expected a non-negative integer or a range"
        ))
        .with_help("use a value such as `4`, `10 to 20`, `at most 20` or `at least 10`")
    })?;
    let mut terms = Vec::new();
    for term in name.split(" + ") {
        let (total, label) = split_label(term);
        check_total(manifest, total, label)?;
        terms.push((total.to_owned(), label.map(str::to_owned)));
    }
    Ok(Expected {
        name: name.to_owned(),
        terms,
        figure,
    })
}

/// Checks that the total and its label, if any, exist.
pub(super) fn check_total(manifest: &Manifest, total: &str, label: Option<&str>) -> StepResult {
    let built_in = built_in_totals::ALL.contains(&total);
    let of_manifest = manifest.totals.get(total);
    if !built_in && of_manifest.is_none() {
        let names = manifest.totals.keys().map(String::as_str);
        let known: Vec<&str> = names.chain(built_in_totals::ALL.iter().copied()).collect();
        let known_are = format!("available totals: {}", known.join(", "));
        let help = match nearest(total, known) {
            Some(nearest) => format!("did you mean `{nearest}`? ({known_are})"),
            None => known_are,
        };
        return Err(StepError::invalid(format!("unknown total `{total}`")).with_help(help));
    }
    let Some(label) = label else {
        return Ok(());
    };
    let labels = of_manifest.map_or(&[][..], |total| &total.labels);
    if labels.is_empty() {
        return Err(not_split(total, label));
    }
    if labels.iter().any(|known| known == label) {
        return Ok(());
    }
    let known: Vec<&str> = labels.iter().map(String::as_str).collect();
    let known_are = format!("available labels: {}", known.join(", "));
    let help = match nearest(label, known) {
        Some(nearest) => format!("did you mean `{total} ({nearest})`? ({known_are})"),
        None => known_are,
    };
    Err(StepError::invalid(format!("`{total}` has no label `{label}`")).with_help(help))
}

/// Splits a name such as `quarantined (attempt limit)` into the total and its label.
fn split_label(name: &str) -> (&str, Option<&str>) {
    match name
        .strip_suffix(')')
        .and_then(|rest| rest.split_once(" ("))
    {
        Some((total, label)) => (total, Some(label)),
        None => (name, None),
    }
}

/// Returns the history entries that these totals were computed from.
fn counted(world: &ScenarioWorld, totals: &[String]) -> Vec<u64> {
    let each = totals.iter().map(|total| counted_of(world, total, None));
    each.flatten().collect()
}

fn counted_of(world: &ScenarioWorld, total: &str, of: Option<&MessageName>) -> Vec<u64> {
    let manifest = Arc::clone(world.manifest());
    let witness = manifest
        .totals
        .get(total)
        .and_then(|total| total.witness.as_ref());
    let is_of = |message: &Option<MessageName>| of.is_none() || message.as_ref() == of;
    let counts = |event: &Event| match event {
        Event::Stage { stage, message, .. } => {
            is_of(message) && witness.is_some_and(|witness| witness.step(stage) != 0)
        }
        Event::Performed {
            write,
            repeated,
            message,
            ..
        } => {
            is_of(message)
                && (*write && total == built_in_totals::OUTSIDE_REQUESTS
                    || *repeated && total == built_in_totals::OUTSIDE_REPETITIONS)
        }
        _ => false,
    };
    let seen = world.cite(counts);
    if !seen.is_empty() || of.is_some() {
        return seen;
    }
    let told = world.cite(|event| matches!(event, Event::Counted { total: of, .. } if of == total));
    told.into_iter().next_back().into_iter().collect()
}

/// Returns the latest history entry about the progress of a message.
fn last_of(world: &ScenarioWorld, message: &MessageName) -> Vec<u64> {
    let is_step = |event: &Event| match event {
        Event::Stage {
            message: Some(of), ..
        }
        | Event::Delivered {
            message: Some(of), ..
        }
        | Event::Deleted {
            message: Some(of), ..
        }
        | Event::Accepted { message: of, .. } => of == message,
        _ => false,
    };
    world
        .cite(is_step)
        .into_iter()
        .next_back()
        .into_iter()
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rehearsal_checker::judge::story::MANIFEST;

    fn table(rows: &[[&str; 2]]) -> Table {
        Table {
            rows: rows
                .iter()
                .map(|row| row.iter().map(ToString::to_string).collect())
                .collect(),
            lines: (1..=rows.len()).collect(),
        }
    }

    fn told(rows: &[[&str; 2]]) -> Vec<(Option<usize>, String, Option<String>)> {
        match expected_totals(&MANIFEST, Some(&table(rows))) {
            Ok(_) => Vec::new(),
            Err(objections) => objections
                .into_iter()
                .map(|objection| (objection.row, objection.message, objection.help))
                .collect(),
        }
    }

    #[test]
    fn totals_and_their_labels_must_be_there() {
        assert!(
            told(&[
                ["tries", "4"],
                ["shipments + put aside (late)", "at most 2"]
            ])
            .is_empty()
        );
        let told = told(&[
            ["tries", "4"],
            ["shipmens", "1"],
            ["shipments (late)", "0"],
            ["left in queue (x)", "0"],
            ["put aside (late)", "none"],
        ]);
        let rows: Vec<Option<usize>> = told.iter().map(|(row, ..)| *row).collect();
        assert_eq!(rows, [Some(1), Some(2), Some(3), Some(4)]);
        let lines: Vec<&str> = told
            .iter()
            .flat_map(|(_, message, help)| [Some(message.as_str()), help.as_deref()])
            .flatten()
            .collect();
        insta::assert_snapshot!(lines.join("\n"));
        assert!(expected_totals(&MANIFEST, None).is_err());
    }

    #[test]
    fn a_label_stands_in_parentheses() {
        assert_eq!(split_label("completed"), ("completed", None));
        assert_eq!(
            split_label("quarantined (attempt limit)"),
            ("quarantined", Some("attempt limit"))
        );
    }
}
