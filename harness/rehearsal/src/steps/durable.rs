//! Steps that compare the final contents of tables, services and queues with expected values.

use std::sync::Arc;

use rehearsal_gherkin::{Row, StepDefinition, StepError, StepIssue, Table};
use rehearsal_manifest::Manifest;

use super::{ScenarioWorld, Step, StepResult};
use crate::durability::{ExpectedState, NOTHING};

/// The first value of database sequences.
const SEQUENCE_START: i64 = 700_000;

pub(super) fn definitions(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        StepDefinition::given("database sequences start at a high offset")
            .doc(
                "Advances database sequences by about 700,000, so that a small number in a row is \
                 not mistaken for an ID. A sequence with a small range advances less, and one with \
                 fewer than 100 values left does not change.",
            )
            .example("Given database sequences start at a high offset")
            .run(async |world: &mut ScenarioWorld| {
                world
                    .plan("the start of database sequences")?
                    .enable_survey(SEQUENCE_START);
                Ok(())
            }),
        StepDefinition::then("the durable state is")
            .doc(
                "Compares the durable state after the system is idle and `limits.observe` has \
             passed. `| table parcels | {\"id\":\"<M1>\"} |` compares the listed columns of all \
             rows that refer to a message, and `\"<any>\"` matches any value except null. `| \
             whole table accounts | {\"balance\":90} |` compares all rows. `| service partner | \
             POST /labels of M1 |` compares the writes to a service. `| queue queue/jobs | 0 |` \
             compares the number of messages in a queue. Write `nothing` to expect no rows or \
             writes.",
            )
            .example("Then the durable state is")
            .read_and_run(
                manifest,
                |manifest: &Manifest, table: Option<Table>| parse_table(manifest, table.as_ref()),
                compare,
            ),
    ]
}

async fn compare(world: &mut ScenarioWorld, expected: Vec<ExpectedState>) -> StepResult {
    world
        .wait_until_idle()
        .await?
        .wait_observation_period()
        .await;
    let durable = world.wait_until_idle().await?.durable().await;
    let durable = durable.map_err(StepError::harness_error)?;
    let mut rows = Vec::new();
    for expectation in &expected {
        let actual = expectation.actual(&durable).map_err(StepError::invalid)?;
        rows.push(Row::new(
            expectation.store(),
            expectation.expected(),
            actual,
        ));
    }
    if rows.iter().all(Row::is_match) {
        return Ok(());
    }
    Err(StepError::mismatch("the durable state differs", rows))
}

/// Parses the step's table into one expectation for each database table, service or queue.
fn parse_table(
    manifest: &Manifest,
    table: Option<&Table>,
) -> Result<Vec<ExpectedState>, Vec<StepIssue>> {
    let pairs = table.and_then(Table::pairs);
    let Some(pairs) = pairs.filter(|pairs| !pairs.is_empty()) else {
        let missing = StepError::invalid("this step requires a table with two columns")
            .with_help("add a row for each expectation, such as `| queue queue/jobs | 0 |`");
        return Err(missing.into());
    };
    let mut expectations: Vec<ExpectedState> = Vec::new();
    let mut errors = Vec::new();
    for (row, (store, line)) in pairs.into_iter().enumerate() {
        let line = (line != NOTHING).then_some(line);
        let result = match expectations.iter_mut().find(|known| known.is_for(store)) {
            Some(known) => known.add(line),
            None => ExpectedState::new(store, line).and_then(|new| {
                new.check(manifest)?;
                expectations.push(new);
                Ok(())
            }),
        };
        let row_error = |error| StepIssue::from(StepError::invalid(error)).at_row(row);
        errors.extend(result.err().map(row_error));
    }
    if errors.is_empty() {
        Ok(expectations)
    } else {
        Err(errors)
    }
}
