//! The phrases that features may use. A step translates; what it does lives in
//! [`crate::rehearsal`].

mod ahead;
mod barrier;
mod call;
mod calls;
mod checks;
mod client;
mod durable;
mod fault;
mod figure;
mod fleet;
mod foreign;
mod instance;
mod log;
mod message;
mod operator;
mod outage;
mod partition;
mod plain;
mod process;
mod setting;
mod time;
mod total;
mod world;

use std::sync::Arc;

pub use world::ScenarioWorld;

use self::checks::{declared, instances, submitted, tags};
use self::foreign::PUTS;
use self::message::DECLARES;
use crate::gherkin::{Deed, Names, Objection, Step, StepError, Vocabulary};
use crate::manifest::Manifest;

/// All phrases, with the names that this manifest gives.
pub(crate) fn vocabulary(manifest: &Arc<Manifest>) -> Vocabulary<ScenarioWorld> {
    packs(manifest)
        .into_iter()
        .fold(Vocabulary::new(names(manifest)), Vocabulary::with)
        .checked_by(declared::check)
        .checked_by(submitted::check)
        .checked_by(|scenario, _| tags::check(scenario))
        .checked_by({
            let manifest = Arc::clone(manifest);
            move |scenario, steps| instances::check(&manifest, scenario, steps)
        })
        .explained_by(plain::Plain::of(manifest))
}

/// The names that phrases may use.
fn names(manifest: &Manifest) -> Names {
    let built_in = crate::manifest::built_in_totals::ALL
        .iter()
        .map(ToString::to_string);
    let stages = manifest
        .stages
        .iter()
        .filter_map(|(name, stage)| Some(("stage", name.as_str(), stage.doc.as_deref()?)));
    let settings = manifest
        .settings
        .iter()
        .filter_map(|(name, setting)| Some(("setting", name.as_str(), setting.doc.as_deref()?)));
    let told = |names: Names, (kind, name, doc): (&str, &str, &str)| names.meaning(kind, name, doc);
    let names = stages.chain(settings).fold(Names::new(), told);
    names
        .with("dependency", manifest.dependencies.keys())
        .with("stage", manifest.stages.keys())
        .with("setting", manifest.settings.keys())
        .with("kind", manifest.messages.kinds.keys())
        .with("process", manifest.processes.keys())
        .with("total", manifest.totals.keys().cloned().chain(built_in))
        .with("queue", manifest.queues().map(|(_, queue)| queue))
        .with("end", manifest.terminal.keys())
        .with("command", manifest.operator.keys())
        .with("observation", manifest.observations.keys())
}

fn packs(manifest: &Arc<Manifest>) -> Vec<Vec<Step<ScenarioWorld>>> {
    vec![
        setting::pack(manifest),
        message::pack(),
        faults(fault::pack(manifest)),
        faults(call::pack(manifest)),
        faults(outage::pack(manifest)),
        fleet::pack(),
        client::pack(),
        foreign::pack(),
        process::pack(),
        faults(partition::pack()),
        faults(instance::pack()),
        barrier::pack(),
        ahead::pack(),
        log::pack(manifest),
        time::pack(),
        total::pack(manifest),
        calls::pack(manifest),
        operator::pack(),
        durable::pack(manifest),
    ]
}

/// A pack whose phrases are faults, but for those that say otherwise.
fn faults(mut pack: Vec<Step<ScenarioWorld>>) -> Vec<Step<ScenarioWorld>> {
    for step in &mut pack {
        if step.deed == Deed::Plain {
            step.deed = Deed::Fault;
        }
    }
    pack
}

/// What speaks against a step: what would make it invalid when it runs.
fn objections<T>(result: Result<T, StepError>) -> Vec<Objection> {
    result.err().map(Objection::from).into_iter().collect()
}
