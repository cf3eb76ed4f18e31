//! What is made of a proof: its answer, its files, and the list of accepted variants.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use super::ProveArguments;
use crate::cli::{Halt, Surroundings};
use crate::gherkin::Exit;
use crate::prove::{Accepted, Answer, Results, VariantKind};

/// What was tried.
pub(super) struct Proved {
    /// The kinds of which all were.
    pub(super) whole: Vec<VariantKind>,
    /// The kinds of which all variants are known, and those variants.
    pub(super) known: Option<(Vec<VariantKind>, BTreeSet<String>)>,
    pub(super) interrupted: bool,
    pub(super) results: Results,
}

/// Writes what was found, and writes or compares the list of accepted variants, of which all
/// are missed that are gone where all was tried.
pub(super) fn conclude(
    arguments: &ProveArguments,
    accepted: Option<&Accepted>,
    tried: &Proved,
    directory: &Path,
    surroundings: &mut Surroundings,
) -> Result<Exit, Halt> {
    let Proved { whole, results, .. } = tried;
    let file = results
        .write(directory)
        .map_err(|error| Halt::broken(miette::miette!("cannot write the results: {error}")))?;
    let answer = Answer { results };
    let mut text = format!("\n{}{}{}", answer.gaps(), answer.slow(), answer.unused());
    text += &answer.table();
    text += &answer.score();
    let _ = writeln!(text, "results: {}", file.display());
    let _ = writeln!(
        text,
        "page:    {}",
        file.with_file_name("report.html").display()
    );
    surroundings.say(&text);
    let found = Accepted::of(results);
    if tried.interrupted {
        return Ok(Exit::Interrupted);
    }
    let mut exit = answer.exit();
    if let Some(accepted) = accepted {
        let regressions = accepted.regressions(&found, whole);
        for regression in &regressions {
            surroundings.say(&format!("worse than accepted: {regression}\n"));
        }
        exit = if regressions.is_empty() {
            Exit::Passed
        } else {
            Exit::Failed
        };
    }
    if let Some(file) = arguments.list(arguments.accept.as_ref()) {
        let mut list = so_far(arguments, &file)?.updated(found, whole, results.took);
        if let Some((kinds, known)) = &tried.known {
            list.drop_gone(kinds, known);
        }
        list.write(&file)
            .map_err(|error| Halt::broken(miette::miette!("{error}")))?;
        if let Some(page) = &arguments.figures {
            write_figures(&list, &results.system, page)?;
        }
        surroundings.say(&format!("accepted: {}\n", file.display()));
    }
    Ok(exit)
}

/// The list that is to be added to; an empty one where there is none yet.
pub(super) fn so_far(arguments: &ProveArguments, file: &Path) -> Result<Accepted, Halt> {
    let list = file.exists().then(|| Accepted::read(file)).transpose();
    let list = list.map_err(|error| Halt::invalid(miette::miette!("{error}")))?;
    Ok(list.unwrap_or_default().by_manifest(&arguments.digest()?))
}

fn write_figures(list: &Accepted, system: &str, page: &Path) -> Result<(), Halt> {
    let (_, text) = with_figures(list, system, page)?;
    let name = page.display();
    fs::write(page, text)
        .map_err(|error| Halt::broken(miette::miette!("cannot write {name}: {error}")))
}

/// A page as it is, and as it would be with the figures of the list.
pub(super) fn with_figures(
    list: &Accepted,
    system: &str,
    page: &Path,
) -> Result<(String, String), Halt> {
    let name = page.display();
    let text = fs::read_to_string(page)
        .map_err(|error| Halt::invalid(miette::miette!("cannot read {name}: {error}")))?;
    let filled = list.figures_in(&text, system).map_err(|lacking| {
        Halt::invalid(miette::miette!(
            "{name} has no place for figures: it needs {lacking}"
        ))
    })?;
    Ok((text, filled))
}
