//! Assertions on totals and per-message counts. Each assertion reads a snapshot that is taken when
//! the system is idle.

use std::collections::BTreeSet;
use std::sync::Arc;

use rehearsal_checker::history::Event;
use rehearsal_core::ids::MessageName;
use rehearsal_gherkin::{Row, StepDefinition, StepError, StepIssue, StepKind, Table};
use rehearsal_manifest::{Manifest, built_in_totals, nearest};

use super::count::Count;
use super::{Messages, ScenarioWorld, Step, StepResult};

pub(super) const TOTALS: &str = "the totals are";

pub(super) fn definitions(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        StepDefinition::when("the system is idle")
            .with_synonyms("wait until done idle finished settled settles calm")
            .also(StepKind::Then)
            .doc(
                "Waits until the system has no work left. Steps that check counts do this \
                 automatically.",
            )
            .example("When the system is idle")
            .run(async |world: &mut ScenarioWorld| world.snapshot().await.map(drop)),
        StepDefinition::then(TOTALS)
            .with_synonyms("count counts number table")
            .doc(
                "Compares totals with a table. Put a label in parentheses (`quarantined (attempt \
                 limit)`), and add totals with `+` (`completed + quarantined`). Each value is a \
                 number or a range such as `10 to 20`, `at most 20` or `at least 10`.",
            )
            .example("Then the totals are")
            .read_and_run(
                manifest,
                |manifest: &Manifest, table: Option<Table>| {
                    expected_totals(manifest, table.as_ref())
                },
                compare,
            ),
        StepDefinition::then("{messages} has/have {count} {total}")
            .with_synonyms("counter count number after for")
            .doc("Compares a total for each message with a number or a range.")
            .example("Then M3 has 3 attempts started")
            .run(check_per_message)
            .with_check(
                manifest,
                |manifest: &Manifest, _: Messages, _: Count, total: String| {
                    check_observed(manifest, &total)
                },
            ),
        StepDefinition::then("{messages} was/were received/delivered {count} time(s)")
            .with_synonyms("redelivered delivery retried again redelivery")
            .doc(
                "Counts how often a queue delivered each message. Accepts a number or a range \
                 such as `2 to 4`, `at least 2` or `at most 4`.",
            )
            .example("Then M3 was received 2 to 4 times")
            .run(check_deliveries),
    ]
}

/// Returns the steps that check one total without a table.
pub(super) fn single_totals(manifest: &Arc<Manifest>) -> Vec<Step> {
    let one = |total: String, count: Count| {
        let terms = vec![(total.clone(), None)];
        Ok::<_, StepError>(vec![Expected {
            name: total,
            terms,
            count,
        }])
    };
    let is_zero =
        move |total: &'static str| move |_: &Manifest| one(total.to_owned(), Count::exactly(0));
    vec![
        StepDefinition::then("there is/are {count} {total}")
            .alias("{count} {total}")
            .with_synonyms("total number count has")
            .doc("Compares one total with a number or a range.")
            .example("Then there are no dead letters")
            .read_and_run(
                manifest,
                move |_: &Manifest, count: Count, total: String| one(total, count),
                compare,
            ),
        StepDefinition::then("the queue is empty")
            .also(StepKind::When)
            .alias("no message(s) is/are left in queue")
            .with_synonyms("drained nothing remains")
            .doc("Checks that no queue holds a message. Dead-letter queues and output queues (`consumed: false`) do not count.")
            .example("Then the queue is empty")
            .read_and_run(manifest, is_zero(built_in_totals::LEFT_IN_QUEUE), compare),
    ]
}

async fn compare(world: &mut ScenarioWorld, expected: Vec<Expected>) -> StepResult {
    let snapshot = world.snapshot().await?;
    let mut rows = Vec::new();
    let mut differing = Vec::new();
    for one in expected {
        let mut actual = 0;
        for (total, label) in &one.terms {
            check_observable(world, total)?;
            actual += snapshot.total(total, label.as_deref());
        }
        let row = one.count.row(&one.name, actual);
        if !row.is_match() {
            differing.extend(one.terms.into_iter().map(|(total, _)| total));
        }
        rows.push(row);
    }
    if rows.iter().all(Row::is_match) {
        return Ok(());
    }
    Err(StepError::mismatch("the totals differ", rows)
        .with_entries(total_evidence(world, &differing)))
}

/// Waits until the system is idle and returns one total.
pub(crate) async fn total_when_idle(
    world: &mut ScenarioWorld,
    total: &str,
) -> Result<i64, StepError> {
    check_total(world.manifest(), total, None)?;
    check_observable(world, total)?;
    world.check_attempts_recorded(&super::call_count::total_dependencies(
        world.manifest(),
        total,
    ))?;
    Ok(world.snapshot().await?.total(total, None))
}

async fn check_per_message(
    world: &mut ScenarioWorld,
    messages: Messages,
    expected: Count,
    total: String,
) -> StepResult {
    world.check_countable(&messages, expected).await?;
    let Some(counts) = world
        .wait_until_idle()
        .await?
        .observer()
        .total_of_each(&total, &messages)
    else {
        return check_observed(world.manifest(), &total);
    };
    for (message, actual) in messages.iter().zip(counts) {
        let result = expected.check(format!("{total} of {message}"), actual);
        result.map_err(|error| error.with_entries(evidence_for(world, &total, Some(message))))?;
    }
    Ok(())
}

/// Checks how often each message was delivered. This includes deliveries that were matched to their
/// message later.
async fn check_deliveries(
    world: &mut ScenarioWorld,
    messages: Messages,
    expected: Count,
) -> StepResult {
    world.check_countable(&messages, expected).await?;
    world.snapshot().await?;
    world.check_queues_observable()?;
    let deliveries: Vec<usize> = world.running().await?.observer().ledger(|ledger| {
        let accounts = messages.iter().map(|message| ledger.accounts.get(message));
        accounts
            .map(|found| found.map_or(0, |account| account.delivered.len()))
            .collect()
    });
    for (message, actual) in messages.iter().zip(deliveries) {
        let is_receive = |event: &Event| matches!(event, Event::Delivered { message: Some(subject), .. } if subject == message);
        let result = expected.check(format!("receives of {message}"), actual);
        result.map_err(|error| error.with_entries(world.find_entries(is_receive)))?;
    }
    Ok(())
}

/// Checks that the harness can measure `total` if it counts queue messages.
///
/// A manifest with `background.settle` but no queues may have a broker without a proxy. The total
/// would always be zero, so this check fails. Without `settle`, the system has no queues and zero
/// is correct.
fn check_observable(world: &ScenarioWorld, total: &str) -> StepResult {
    let queue_totals = [
        built_in_totals::LEFT_IN_QUEUE,
        built_in_totals::DEAD_LETTERS,
    ];
    if queue_totals.contains(&total) && world.manifest().settle.is_some() {
        world.check_queues_observable()?;
    }
    Ok(())
}

/// Returns the names of the totals in a table.
pub(super) fn total_names(manifest: &Manifest, table: Option<&Table>) -> Vec<String> {
    let rows = expected_totals(manifest, table).unwrap_or_default();
    let terms = rows.into_iter().flat_map(|row| row.terms);
    terms.map(|(total, _)| total).collect()
}

/// Checks that the harness counts this total itself (`observed` in the manifest). A total that only
/// the system reports cannot be broken down by message.
fn check_observed(manifest: &Manifest, total: &str) -> StepResult {
    let is_observed = [
        built_in_totals::EXTERNAL_REQUESTS,
        built_in_totals::EXTERNAL_REPETITIONS,
    ]
    .contains(&total)
        || manifest
            .totals
            .get(total)
            .is_some_and(|total| total.observed.is_some());
    if is_observed {
        return Ok(());
    }
    Err(StepError::invalid(format!(
        "cannot count `{total}` per message: the manifest does not define `observed` for it"
    )))
}

fn no_labels_error(total: &str, label: &str) -> StepError {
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
    count: Count,
}

/// Parses a totals table. On failure, returns at least one error.
fn expected_totals(
    manifest: &Manifest,
    table: Option<&Table>,
) -> Result<Vec<Expected>, Vec<StepIssue>> {
    let Some(pairs) = table.and_then(Table::pairs) else {
        let first = manifest.totals.keys().next();
        let total = first.map_or(built_in_totals::LEFT_IN_QUEUE, String::as_str);
        let missing = StepError::invalid("this step requires a table of totals").with_help(
            format!("add a row for each total, such as `| {total} | 0 |`"),
        );
        return Err(vec![missing.into()]);
    };
    let mut expected = Vec::new();
    let mut errors = Vec::new();
    let mut names = BTreeSet::new();
    for (row, (name, value)) in pairs.into_iter().enumerate() {
        if !names.insert(name) {
            let duplicate = StepError::invalid(format!("`{name}` appears twice in this table"));
            errors.push(StepIssue::from(duplicate).at_row(row));
        }
        match expected_total(manifest, name, value) {
            Ok(total) => expected.push(total),
            Err(error) => errors.push(StepIssue::from(error).at_row(row)),
        }
    }
    if errors.is_empty() {
        Ok(expected)
    } else {
        Err(errors)
    }
}

fn expected_total(manifest: &Manifest, name: &str, value: &str) -> Result<Expected, StepError> {
    let count = value.parse().map_err(|_| {
        StepError::invalid(format!(
            "invalid value `{value}` for total `{name}`: expected a non-negative integer or a \
             range"
        ))
        .with_help(
            "use a value such as `4`, `10 to 20`, `at most 20` or `at least 10`; `at least 0` \
             cannot fail",
        )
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
        count,
    })
}

/// Checks that `total` exists and, if `label` is given, that the total has that label.
pub(super) fn check_total(manifest: &Manifest, total: &str, label: Option<&str>) -> StepResult {
    let built_in = built_in_totals::ALL.contains(&total);
    let definition = manifest.totals.get(total);
    if !built_in && definition.is_none() {
        let names = manifest.totals.keys().map(String::as_str);
        let known: Vec<&str> = names.chain(built_in_totals::ALL.iter().copied()).collect();
        let available = format!("available totals: {}", known.join(", "));
        let help = match nearest(total, known) {
            Some(nearest) => format!("did you mean `{nearest}`? ({available})"),
            None => available,
        };
        return Err(StepError::invalid(format!("unknown total `{total}`")).with_help(help));
    }
    let Some(label) = label else {
        return Ok(());
    };
    let labels = definition.map_or(&[][..], |total| &total.labels);
    if labels.is_empty() {
        return Err(no_labels_error(total, label));
    }
    if labels.iter().any(|known| known == label) {
        return Ok(());
    }
    let known: Vec<&str> = labels.iter().map(String::as_str).collect();
    let available = format!("available labels: {}", known.join(", "));
    let help = match nearest(label, known) {
        Some(nearest) => format!("did you mean `{total} ({nearest})`? ({available})"),
        None => available,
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
fn total_evidence(world: &ScenarioWorld, totals: &[String]) -> Vec<u64> {
    let each = totals.iter().map(|total| evidence_for(world, total, None));
    each.flatten().collect()
}

/// Returns the sequence numbers of the stage hits and external requests that count toward `total`.
/// If `subject` is given, only those of that message count. Without a `subject` and without any
/// hits or requests, returns the entry that last recorded the value of the total.
fn evidence_for(world: &ScenarioWorld, total: &str, subject: Option<&MessageName>) -> Vec<u64> {
    let manifest = Arc::clone(world.manifest());
    let observed = manifest
        .totals
        .get(total)
        .and_then(|total| total.observed.as_ref());
    let is_relevant =
        |message: &Option<MessageName>| subject.is_none() || message.as_ref() == subject;
    let counts = |event: &Event| match event {
        Event::Stage { stage, message, .. } => {
            is_relevant(message) && observed.is_some_and(|observed| observed.delta(stage) != 0)
        }
        Event::Performed {
            write,
            repeated,
            message,
            ..
        } => {
            is_relevant(message)
                && (*write && total == built_in_totals::EXTERNAL_REQUESTS
                    || *repeated && total == built_in_totals::EXTERNAL_REPETITIONS)
        }
        _ => false,
    };
    let entries = world.find_entries(counts);
    if !entries.is_empty() || subject.is_some() {
        return entries;
    }
    let reported = world.find_entries(
        |event| matches!(event, Event::Counted { total: subject, .. } if subject == total),
    );
    reported.into_iter().next_back().into_iter().collect()
}

/// Returns the latest history entry about the progress of a message.
pub(super) fn latest_entry(world: &ScenarioWorld, message: &MessageName) -> Vec<u64> {
    let is_progress = |event: &Event| match event {
        Event::Stage {
            message: Some(subject),
            ..
        }
        | Event::Delivered {
            message: Some(subject),
            ..
        }
        | Event::Deleted {
            message: Some(subject),
            ..
        }
        | Event::Accepted {
            message: subject, ..
        } => subject == message,
        _ => false,
    };
    world
        .find_entries(is_progress)
        .into_iter()
        .next_back()
        .into_iter()
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rehearsal_checker::check::story::MANIFEST;

    fn table(rows: &[[&str; 2]]) -> Table {
        Table {
            rows: rows
                .iter()
                .map(|row| row.iter().map(ToString::to_string).collect())
                .collect(),
            lines: (1..=rows.len()).collect(),
        }
    }

    fn table_errors(rows: &[[&str; 2]]) -> Vec<(Option<usize>, String, Option<String>)> {
        match expected_totals(&MANIFEST, Some(&table(rows))) {
            Ok(_) => Vec::new(),
            Err(errors) => errors
                .into_iter()
                .map(|error| (error.row, error.message, error.help))
                .collect(),
        }
    }

    #[test]
    fn rejects_unknown_totals_and_labels() {
        assert!(
            table_errors(&[
                ["tries", "4"],
                ["shipments + put aside (late)", "at most 2"]
            ])
            .is_empty()
        );
        let errors = table_errors(&[
            ["tries", "4"],
            ["shipmens", "1"],
            ["shipments (late)", "0"],
            ["left in queue (x)", "0"],
            ["put aside (late)", "none"],
        ]);
        let rows: Vec<Option<usize>> = errors.iter().map(|(row, ..)| *row).collect();
        assert_eq!(rows, [Some(1), Some(2), Some(3), Some(4)]);
        let lines: Vec<&str> = errors
            .iter()
            .flat_map(|(_, message, help)| [Some(message.as_str()), help.as_deref()])
            .flatten()
            .collect();
        insta::assert_snapshot!(lines.join("\n"));
        assert!(expected_totals(&MANIFEST, None).is_err());
    }

    #[test]
    fn parses_label_in_parentheses() {
        assert_eq!(split_label("completed"), ("completed", None));
        assert_eq!(
            split_label("quarantined (attempt limit)"),
            ("quarantined", Some("attempt limit"))
        );
    }
}
