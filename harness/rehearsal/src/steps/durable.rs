//! What is durable at the end, as exploring compares it: counterexamples are written in
//! these phrases.

use std::sync::Arc;

use rehearsal_gherkin::{Objection, Phrase, Row, StepError, Table};
use rehearsal_manifest::Manifest;

use super::{ScenarioWorld, Step, StepResult};
use crate::durability::{Durability, NOTHING};

/// Where sequences begin: as in rehearsals of an exploration.
const LARGE: i64 = 700_000;

pub(super) fn pack(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        Phrase::given("database sequences start at a high offset")
            .doc("Sequences of every database begin at 700,000, so that no small number in a row is taken for an id.")
            .example("Given database sequences start at a high offset")
            .run(async |world: &mut ScenarioWorld| {
                world.plan("where sequences begin")?.survey(LARGE);
                Ok(())
            }),
        Phrase::then("the durable state is")
            .doc("Compares what is durable once everything is quiet and `limits.linger` is over: all rows of a table that name a message (`| table parcels | {\"id\":\"<M1>\"} |`, the columns that stand there; `\"<any>\"` is anything but null) or simply all of them (`| whole table accounts | {\"balance\":90} |`), all writes of a service (`| service partner | POST /labels of M1 |`), and how many messages a queue holds (`| queue queue/jobs | 0 |`). Where there should be none, write `nothing`.")
            .example("Then the durable state is")
            .read_and_run(manifest, |manifest: &Manifest, table: Option<Table>| read(manifest, table.as_ref()), compare),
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
    Err(StepError::differs("something else is durable", rows))
}

/// The places of a table, each with all that should be there.
fn read(manifest: &Manifest, table: Option<&Table>) -> Result<Vec<Durability>, Vec<Objection>> {
    let pairs = table.and_then(Table::pairs);
    let Some(pairs) = pairs.filter(|pairs| !pairs.is_empty()) else {
        let missing = StepError::invalid("a table of two columns belongs below this step")
            .with_help("write what is durable where: `| queue queue/jobs | 0 |`");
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
