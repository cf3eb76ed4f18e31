//! `rehearse prove`: what a suite is worth.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::{Args, ValueEnum};
use rehearsal::internal::suite::Suite;
use rehearsal_gherkin::{
    Exit, Plan, Project as _, RunOptions, Scenario, Selection, SelectionError, Selector, Shard,
};

use super::options::{
    DEFAULT_FILE, Gate, GateArguments, SystemArguments, accepted_file, report_regressions,
};
use super::{Application, FEATURES, Halt, ManifestArgument, Surroundings};
use crate::accepted::write_file;
use crate::prove::gate::{self, List};
use crate::prove::{
    Answer, Progress, ProveError, Request, Results, VariantKind, figures_in, fingerprint, known,
    of_manifest, prove as run, unused,
};
use crate::shards::{Command, ShardFile};

/// What can be tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum What {
    /// Scenarios without their faults, and without each of them
    Controls,
    /// Defects of one's own, from the manifest
    Defects,
    /// Calls that misbehave as a broken system's would
    Wire,
    /// Settings that are off by one
    Settings,
    /// Claims of the manifest that are off by one
    Claims,
}

impl What {
    fn kinds(self) -> &'static [VariantKind] {
        match self {
            Self::Controls => &[VariantKind::Control, VariantKind::Line],
            Self::Defects => &[VariantKind::Defect],
            Self::Wire => &[VariantKind::Wire],
            Self::Settings => &[VariantKind::Setting],
            Self::Claims => &[VariantKind::Claim],
        }
    }
}

#[derive(Clone, Debug, Args)]
pub(super) struct ProveArguments {
    /// The suite: feature files, directories, `FILE:LINE`, or @LIST [default: features/ beside
    /// the manifest]
    #[arg(value_name = "SELECTION")]
    places: Vec<String>,
    #[command(flatten)]
    system: SystemArguments,
    /// What is tried; several [default: all]
    #[arg(long, value_name = "WHAT", value_delimiter = ',')]
    only: Vec<What>,
    /// Only scenarios with these tags; several must all hold
    #[arg(long, value_name = "EXPRESSION")]
    tags: Vec<String>,
    /// Only variants whose name has this in it; of several, any
    #[arg(long, value_name = "TEXT")]
    variant: Vec<String>,
    /// Do not try scenarios that are not meant for a defect
    #[arg(long)]
    meant_only: bool,
    /// How long a changed scenario waits for quiet, which a broken system may never become; at
    /// least twice what it takes as it is, and three times as long where that was not enough
    #[arg(long, value_name = "DURATION", default_value = "7s", value_parser = patience)]
    patience: Duration,
    /// How many scenarios run side by side [default: two for each core]
    #[arg(long, short, value_name = "N", value_parser = super::figure::from_one)]
    jobs: Option<NonZeroUsize>,
    /// Only the K-th of N shares of the variants; `rehearse merge` puts them together
    #[arg(long, value_name = "K/N")]
    shard: Option<Shard>,
    #[command(flatten)]
    gate: GateArguments,
    /// With --accept: try only what the list lacks, has as not seen, or has from a scenario or a
    /// manifest that changed since
    #[arg(long, requires = "accept")]
    stale: bool,
    /// Try nothing: fail where the list of accepted variants lacks one, has one that is gone, or
    /// rests on a scenario or a manifest that changed since [default: as for --check]
    #[arg(long, value_name = "FILE", num_args = 0..=1, default_missing_value = DEFAULT_FILE,
        group = "accepted-results", conflicts_with_all = ["check", "shard", "places", "only", "variant", "tags"])]
    current: Option<PathBuf>,
    /// The page of Markdown with the figures of the list, between `<!-- figures of SYSTEM -->`
    /// and `<!-- end of figures -->`: --accept writes them, --current compares them
    #[arg(long, value_name = "FILE", requires = "accepted-results")]
    figures: Option<PathBuf>,
    /// Every random choice comes from it
    #[arg(long, value_name = "N",
        value_parser = super::figure::whole, default_value_t = 1)]
    seed: u64,
}

impl ProveArguments {
    /// Whether no scenario was left out.
    fn is_whole_suite(&self) -> bool {
        let usual = self.system.manifest.beside(FEATURES);
        let whole = |places: &[String]| matches!(places, [only] if Path::new(only) == usual);
        self.tags.is_empty() && (self.places.is_empty() || whole(&self.places))
    }
}

/// What happens with the results of a proof: `--check`, `--accept` and `--figures`.
struct Conclusion<'a> {
    gate: Gate<VariantKind>,
    manifest: &'a ManifestArgument,
    figures: Option<&'a Path>,
}

/// How much of the suite a proof covers.
struct Coverage {
    /// The kinds of which all variants were tried.
    whole: Vec<VariantKind>,
    /// The kinds of which all variants are known, and the names of those variants.
    known: Option<(Vec<VariantKind>, BTreeSet<String>)>,
}

impl<'a> Conclusion<'a> {
    /// Rejects unusable files now, so that a long run is not wasted.
    fn new(
        gate: &GateArguments,
        manifest: &'a ManifestArgument,
        figures: Option<&'a Path>,
        system: &str,
    ) -> Result<Self, Halt> {
        let conclusion = Self {
            gate: gate.open(manifest)?,
            manifest,
            figures,
        };
        if let (Some(list), Some(page)) = (conclusion.list_so_far()?, figures) {
            with_figures(&list, system, page)?;
        }
        Ok(conclusion)
    }

    /// The list that `--accept` adds to. It is empty if its file does not exist yet.
    fn list_so_far(&self) -> Result<Option<List>, Halt> {
        let Some(file) = &self.gate.output else {
            return Ok(None);
        };
        let list = file.exists().then(|| List::read(file)).transpose();
        let mut list = list.map_err(Halt::invalid)?.unwrap_or_default();
        gate::set_manifest(&mut list, &digest(self.manifest)?);
        Ok(Some(list))
    }

    /// Compares the results with the accepted ones and writes them, as the gate asks.
    fn conclude(
        &self,
        results: &Results,
        Coverage { whole, known }: &Coverage,
        surroundings: &mut Surroundings,
    ) -> Result<Exit, Halt> {
        let found = gate::found(results);
        let exit = match &self.gate.accepted {
            Some(accepted) => {
                let regressions = accepted.regressions(&found, |_, kind| whole.contains(kind));
                report_regressions(&regressions, surroundings)
            }
            None => Answer { results }.exit(),
        };
        if let (Some(mut list), Some(file)) = (self.list_so_far()?, &self.gate.output) {
            gate::update(&mut list, found, whole, results.took);
            if let Some((kinds, names)) = known {
                list.results
                    .retain(|name, entry| !kinds.contains(&entry.kind) || names.contains(name));
            }
            list.write(file).map_err(Halt::broken)?;
            if let Some(page) = self.figures {
                let (_, text) = with_figures(&list, &results.system, page)?;
                write_file(page, &text).map_err(Halt::broken)?;
            }
            surroundings.say(&format!("accepted: {}\n", file.display()));
        }
        Ok(exit)
    }
}

fn digest(manifest: &ManifestArgument) -> Result<String, Halt> {
    let path = manifest.path();
    let text = fs::read_to_string(&path).map_err(|error| {
        Halt::invalid(miette::miette!("cannot read {}: {error}", path.display()))
    })?;
    Ok(of_manifest(&text))
}

/// Writes the results into a run's directory and prints them.
fn report(results: &Results, run: &Path, surroundings: &mut Surroundings) -> Result<(), Halt> {
    let file = results.write(run).map_err(Halt::broken)?;
    let answer = Answer { results };
    let mut text = format!("\n{}{}{}", answer.gaps(), answer.slow(), answer.unused());
    text += &answer.table();
    text += &answer.score();
    let _ = writeln!(text, "results: {}", file.display());
    let _ = writeln!(text, "page:    {}", run.join("report.html").display());
    surroundings.say(&text);
    Ok(())
}

fn patience(text: &str) -> Result<Duration, String> {
    let read = rehearsal_core::duration::parse(text)
        .ok()
        .filter(|duration| !duration.is_zero());
    read.ok_or_else(|| "write a duration above zero, with its unit: `15s`".to_owned())
}

pub(super) fn prove<A: Application>(
    application: &A,
    arguments: &ProveArguments,
    surroundings: &mut Surroundings,
) -> Result<Exit, Halt> {
    let manifest = &arguments.system.manifest;
    let suite = application.suite(&manifest.path()).map_err(Halt::invalid)?;
    let info = arguments
        .system
        .new_run(&suite.manifest().name, arguments.seed);
    let figures = arguments.figures.as_deref();
    let conclusion = Conclusion::new(&arguments.gate, manifest, figures, &info.system)?;
    let mut scenarios = selection(arguments)?.pick().map_err(Halt::invalid)?;
    scenarios.retain(|scenario| suite.leaves_out(&info, &scenario.tags).is_none());
    let vocabulary = suite.vocabulary().compile();
    let vocabulary = vocabulary.map_err(|errors| Halt::broken(miette::miette!("{errors}")))?;
    Plan::new(&scenarios, &vocabulary, info.seed).map_err(Halt::invalid)?;
    if let Some(list) = &arguments.current {
        let list = accepted_file::<VariantKind>(list, manifest);
        return check_current(arguments, &suite, &scenarios, &list, surroundings);
    }
    let request = request(arguments, conclusion.list_so_far()?);
    surroundings.say(&format!(
        "proving {}: {} scenarios, {} at a time, seed {}\n",
        suite.manifest().name,
        scenarios.len(),
        request.jobs,
        info.seed,
    ));
    let interrupt = surroundings.interrupt.clone();
    let mut tell = |progress: Progress<'_>| surroundings.say(&told(&progress));
    let course = run(&suite, &scenarios, &info, &request, &interrupt, &mut tell);
    let course = course.map_err(|error| halt(&error))?;
    let results = Results {
        system: suite.manifest().name.clone(),
        green: course.green.0,
        scenarios: course.green.1,
        unused: if arguments.is_whole_suite() {
            unused(suite.manifest(), &scenarios, &vocabulary)
        } else {
            Vec::new()
        },
        variants: course.results,
        textless: course.textless,
        took: course.took,
    };
    report(&results, &info.directory, surroundings)?;
    let work = scenarios.iter().map(|scenario| fingerprint(scenario));
    let work = work.chain(course.known.iter().chain(&request.names).cloned());
    let shard = ShardFile::new(Command::Prove, &info.system, arguments.shard, work);
    shard.write(&info.directory).map_err(Halt::broken)?;
    if course.interrupted {
        return Ok(Exit::Interrupted);
    }
    let is_whole_suite = arguments.is_whole_suite();
    let is_part = arguments.shard.is_some() || !arguments.variant.is_empty() || arguments.stale;
    let coverage = Coverage {
        whole: if is_whole_suite && !is_part {
            request.kinds.clone()
        } else {
            Vec::new()
        },
        known: is_whole_suite.then_some((request.kinds, course.known)),
    };
    conclusion.conclude(&results, &coverage, surroundings)
}

/// Reports the combined results of the shards of a proof.
pub(super) fn merge(
    runs: &[&Path],
    system: &SystemArguments,
    gate: &GateArguments,
    figures: Option<&Path>,
    surroundings: &mut Surroundings,
) -> Result<Exit, Halt> {
    let results = Results::merge(runs).map_err(Halt::invalid)?;
    let conclusion = Conclusion::new(gate, &system.manifest, figures, &results.system)?;
    let directory = system
        .reports()
        .join(rehearsal_gherkin::new_run_id().as_str());
    report(&results, &directory, surroundings)?;
    let of_kind = |kind: &VariantKind| results.variants.iter().any(|one| one.kind == *kind);
    let whole = VariantKind::ALL.into_iter().filter(of_kind).collect();
    conclusion.conclude(&results, &Coverage { whole, known: None }, surroundings)
}

fn selection(arguments: &ProveArguments) -> Result<Selection, Halt> {
    fn all<T: std::str::FromStr<Err = SelectionError>>(texts: &[String]) -> Result<Vec<T>, Halt> {
        let parsed = texts.iter().map(|text| text.parse());
        parsed.collect::<Result<_, _>>().map_err(Halt::invalid)
    }
    let usual = || {
        arguments
            .system
            .manifest
            .beside(FEATURES)
            .display()
            .to_string()
    };
    let places = if arguments.places.is_empty() {
        &[usual()][..]
    } else {
        &arguments.places
    };
    Ok(Selection {
        places: all::<Selector>(places)?,
        tags: all(&arguments.tags)?,
        ..Selection::default()
    })
}

fn request(arguments: &ProveArguments, accepted: Option<List>) -> Request {
    let only = if arguments.only.is_empty() {
        What::value_variants()
    } else {
        &arguments.only
    };
    let kinds = only.iter().flat_map(|what| what.kinds());
    Request {
        kinds: kinds.copied().collect(),
        names: arguments.variant.clone(),
        jobs: arguments.jobs.unwrap_or_else(RunOptions::default_jobs),
        patience: arguments.patience,
        shard: arguments.shard,
        others: !arguments.meant_only,
        beyond: accepted.filter(|_| arguments.stale),
    }
}

fn told(progress: &Progress<'_>) -> String {
    match progress {
        Progress::Suite { scenarios } => format!("{scenarios} scenarios as they are\n"),
        Progress::NotGreen { scenario, outcome } => {
            let cause = outcome.cause().and_then(|it| it.message.lines().next());
            format!(
                "{}  {} is not green as it is, and tells nothing: {}\n",
                outcome.verdict,
                scenario.selector(),
                cause.unwrap_or("it did not run"),
            )
        }
        Progress::Trying { tries, variants } => {
            format!("{tries} tries of {variants} variants\n")
        }
        Progress::Tried {
            variant,
            scenario,
            mark,
            done: (done, of),
        } => format!(
            "[{done:>4}/{of}] {mark:<15} {}: {}  {}\n",
            variant.kind,
            variant.name,
            scenario.selector()
        ),
    }
}

fn halt(error: &ProveError) -> Halt {
    match error {
        ProveError::Interrupted => Halt::interrupted("interrupted before anything was tried"),
        ProveError::Broken { .. } => Halt::broken(miette::miette!("{error}")),
        ProveError::MeansNothing { .. } => Halt::invalid(miette::miette!(
            help = "write a feature (`features/brake.feature`), a line of one, or `brake: a part of a name`",
            "{error}"
        )),
        ProveError::ChangesNothing { .. } => Halt::invalid(miette::miette!(
            help = "say under `defects`, in the manifest, what switches a defect on: `environment: { DEFECT: \"${{defect}}\" }`",
            "{error}"
        )),
        ProveError::Nothing => Halt::invalid(miette::miette!(
            help = "`--only` and `--variant` say what is tried; a suite without fault lines has no controls",
            "{error}"
        )),
        ProveError::Defects(error) => Halt::invalid(miette::miette!("{}", error.plain())),
        ProveError::Invalid(_) => Halt::invalid(miette::miette!("{error}")),
    }
}

/// `prove --current`: checks that the accepted results still fit the suite. Runs nothing.
fn check_current(
    arguments: &ProveArguments,
    suite: &Suite,
    scenarios: &[Arc<Scenario>],
    file: &Path,
    surroundings: &mut Surroundings,
) -> Result<Exit, Halt> {
    let mut list = List::read(file).map_err(Halt::invalid)?;
    let (name, page) = (file.display(), arguments.figures.as_deref());
    if list.results.is_empty() {
        return Err(Halt::invalid(miette::miette!(
            help = "`rehearse prove --accept` makes the list",
            "{name} lists no variant"
        )));
    }
    let known = known(suite, scenarios).map_err(|error| halt(&error))?;
    let mut stale = gate::stale(&list, &known, scenarios);
    if gate::set_manifest(&mut list, &digest(&arguments.system.manifest)?) {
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
        let count = list.results.len();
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
fn only(list: &List) -> String {
    let listed = What::value_variants().iter();
    let listed = listed.filter(|what| what.kinds().iter().any(|kind| gate::has(list, *kind)));
    let names = listed.filter_map(|what| Some(what.to_possible_value()?.get_name().to_owned()));
    names.collect::<Vec<_>>().join(",")
}

/// A page as it is, and as it would be with the figures of the list.
fn with_figures(list: &List, system: &str, page: &Path) -> Result<(String, String), Halt> {
    let name = page.display();
    let text = fs::read_to_string(page)
        .map_err(|error| Halt::invalid(miette::miette!("cannot read {name}: {error}")))?;
    let filled = figures_in(list, &text, system).map_err(|lacking| {
        Halt::invalid(miette::miette!(
            "{name} has no place for figures: it needs {lacking}"
        ))
    })?;
    Ok((text, filled))
}
