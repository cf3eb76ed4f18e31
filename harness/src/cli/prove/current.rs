//! `prove --current`: whether what was accepted still fits the suite. Runs nothing.

use std::path::Path;
use std::sync::Arc;

use clap::ValueEnum as _;

use super::conclusion::with_figures;
use super::{ProveArguments, What, halt};
use crate::cli::{Halt, Surroundings};
use crate::gherkin::{Exit, Scenario};
use crate::prove::{Accepted, known};
use crate::suite::Suite;

pub(super) fn check(
    arguments: &ProveArguments,
    suite: &Suite,
    scenarios: &[Arc<Scenario>],
    file: &Path,
    surroundings: &mut Surroundings,
) -> Result<Exit, Halt> {
    let list = Accepted::read(file).map_err(|error| Halt::invalid(miette::miette!("{error}")))?;
    let (name, page) = (file.display(), arguments.figures.as_deref());
    if list.variants.is_empty() {
        return Err(Halt::invalid(miette::miette!(
            help = "`rehearse prove --accept` makes the list",
            "{name} lists no variant"
        )));
    }
    let known = known(suite, scenarios).map_err(|error| halt(&error))?;
    let mut stale = list.stale(&known, scenarios);
    if list.is_of_another(&arguments.digest()?) {
        stale.push("all of it: the manifest has changed".to_owned());
    }
    if let Some(page) = page {
        let (text, filled) = with_figures(&list, &suite.manifest().name, page)?;
        if text != filled {
            stale.push(format!(
                "{}: its figures are not the list's",
                page.display()
            ));
        }
    }
    if stale.is_empty() {
        let count = list.variants.len();
        surroundings.say(&format!("{name} is current: {count} variants\n"));
        return Ok(Exit::Passed);
    }
    for line in &stale {
        surroundings.say(&format!("stale: {line}\n"));
    }
    let figures = page.map(|page| format!(" --figures {}", page.display()));
    surroundings.say(&format!(
        "bring it up to date: rehearse prove --only {} --stale --accept {name}{}\n",
        only(&list),
        figures.unwrap_or_default(),
    ));
    Ok(Exit::Failed)
}

/// The kinds that a list has, as `--only` takes them.
fn only(list: &Accepted) -> String {
    let listed = What::value_variants().iter();
    let listed = listed.filter(|what| what.kinds().iter().any(|kind| list.has(*kind)));
    let names = listed.filter_map(|what| Some(what.to_possible_value()?.get_name().to_owned()));
    names.collect::<Vec<_>>().join(",")
}
