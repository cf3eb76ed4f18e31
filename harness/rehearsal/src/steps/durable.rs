//! Steps that compare the final durable state. `rehearse explore` uses them in counterexamples.

use std::sync::Arc;

use rehearsal_gherkin::{Objection, Phrase, Row, StepError, Table};
use rehearsal_manifest::Manifest;

use super::{ScenarioWorld, Step, StepResult};
use crate::durability::{Durability, NOTHING};

/// The first value of database sequences, the same as in `rehearse explore`.
const LARGE: i64 = 700_000;

pub(super) fn pack(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        Phrase::given("database sequences start at a high offset")
            .doc(
                "Starts all database sequences at 700,000, so that a small number in a row is not \
             mistaken for an ID.",
            )
            .example("Given database sequences start at a high offset")
            .run(async |world: &mut ScenarioWorld| {
                world.plan("the start of database sequences")?.survey(LARGE);
                Ok(())
            }),
        Phrase::then("the durable state is")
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
                |manifest: &Manifest, table: Option<Table>| read(manifest, table.as_ref()),
                compare,
            ),
    ]
}

async fn compare(world: &mut ScenarioWorld, expected: Vec<Durability>) -> StepResult {
    world.at_rest().await?.linger().await;
    let durable = world.at_rest().await?.durable().await;
    let durable = durable.map_err(StepError::broken)?;
    let mut rows = Vec::new();
    for durability in &expected {
        let seen = durability.seen(&durable).map_err(StepError::invalid)?;
        rows.push(Row::new(durability.place(), durability.expected(), seen));
    }
    if rows.iter().all(Row::agrees) {
        return Ok(());
    }
    Err(StepError::differs("the durable state differs", rows))
}

/// Parses the step's table into one expectation for each store.
fn read(manifest: &Manifest, table: Option<&Table>) -> Result<Vec<Durability>, Vec<Objection>> {
    let pairs = table.and_then(Table::pairs);
    let Some(pairs) = pairs.filter(|pairs| !pairs.is_empty()) else {
        let missing = StepError::invalid("this step requires a table with two columns")
            .with_help("add a row for each expectation, such as `| queue queue/jobs | 0 |`");
        return Err(missing.into());
    };
    let mut places: Vec<Durability> = Vec::new();
    let mut wrong = Vec::new();
    for (row, (place, line)) in pairs.into_iter().enumerate() {
        let line = (line != NOTHING).then_some(line);
        let read = match places.iter_mut().find(|known| known.is_at(place)) {
            Some(known) => known.add(line),
            None => Durability::new(place, line).and_then(|new| {
                new.check(manifest)?;
                places.push(new);
                Ok(())
            }),
        };
        let objection = |error| Objection::from(StepError::invalid(error)).at(row);
        wrong.extend(read.err().map(objection));
    }
    if wrong.is_empty() {
        Ok(places)
    } else {
        Err(wrong)
    }
}
