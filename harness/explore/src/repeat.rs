//! Repeats the tests with new damage, so that bad luck cannot fail the gate.

use std::collections::BTreeSet;
use std::sync::Arc;

use rehearsal_engine::rehearsal::Environment;
use rehearsal_manifest::sample::is_sample;
use rehearsal_run::Interrupt;
use rehearsal_verdict::gate::{AcceptedFindings, GatedRun};
use rehearsal_verdict::{Outcome, Request, TestCase};

use crate::driver::explore;

/// The subdirectory of a run for the repeated tests.
const DIRECTORY: &str = "repeat";

/// Runs the [suspects](AcceptedFindings::suspects) of `run` after fresh control runs, until there are none.
/// Returns their outcomes, for [`GatedRun::repeated`]. `on_start` gets the number of the first suspects.
pub fn repeat_suspects(
    environment: &Arc<Environment>,
    request: &Request,
    accepted: &AcceptedFindings,
    run: GatedRun<'_>,
    interrupt: &Interrupt,
    on_start: &mut dyn FnMut(usize),
) -> Vec<Outcome> {
    let mut repeated = Vec::new();
    for round in 1.. {
        let suspects = accepted.suspects(&GatedRun {
            repeated: &repeated,
            ..run
        });
        if suspects.is_empty() || interrupt.is_raised() {
            break;
        }
        if round == 1 {
            on_start(suspects.len());
        }
        let repeat = request_for(&suspects, request, round);
        // Without a further result, the earlier ones stand.
        let again = std::fs::create_dir(&repeat.directory)
            .ok()
            .and_then(|()| explore(environment, &repeat, None, interrupt, &mut |_| {}).ok());
        let outcomes = again.map_or_default(|again| again.outcomes);
        let is_complete = outcomes.len() >= suspects.len();
        repeated.extend(outcomes);
        if !is_complete {
            break;
        }
    }
    repeated
}

fn request_for(suspects: &[TestCase], request: &Request, round: u32) -> Request {
    // Each sample costs control runs of its own.
    let samples = suspects
        .iter()
        .flat_map(|test| {
            [
                test.kind.as_ref(),
                test.against.as_ref().or(test.kind.as_ref()),
            ]
        })
        .map(|kind| kind.cloned().filter(|kind| is_sample(kind)));
    let samples: Option<BTreeSet<String>> = samples.collect();
    Request {
        only: suspects.iter().map(TestCase::key).collect(),
        job_names: samples.into_iter().flatten().collect(),
        directory: request.directory.join(match round {
            1 => DIRECTORY.to_owned(),
            _ => format!("{DIRECTORY}-{round}"),
        }),
        shard: None,
        pairs: None,
        until: None,
        ..request.clone()
    }
}
