//! `rehearse mutate`: measures how many deliberate bugs the scenarios catch.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::{Args, ValueEnum};
use rehearsal::internal::suite::Suite;
use rehearsal_gherkin::report::terminal::ending::plural;
use rehearsal_gherkin::{
    Exit, Plan, Project as _, RunOptions, Scenario, Selection, SelectionError, Selector, Shard,
};

use super::options::{
    DEFAULT_FILE, Gate, GateArguments, SystemArguments, accepted_file, report_regressions,
};
use super::{Application, FEATURES, Halt, ManifestArgument, Surroundings};
use crate::accepted::write_file;
use crate::mutate::gate::{self, List};
use crate::mutate::{
    Answer, Progress, ProveError, Request, Results, VariantKind, figures_in, fingerprint, known,
    of_manifest, prove as run, unused,
};
use crate::shards::{Command, ShardFile};

/// The values of `--only`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum What {
    /// Remove the faults from each scenario, to check that they affect its result
    Controls,
    /// Enable the bugs listed under `mutants` in the manifest
    Code,
    /// Make the proxy skip, repeat or corrupt the system's calls
    Protocol,
    /// Change each numeric setting by 1
    Settings,
    /// Add 1 to each total that the system reports
    Totals,
}

impl What {
    fn kinds(self) -> &'static [VariantKind] {
        match self {
            Self::Controls => &[VariantKind::Control, VariantKind::Line],
            Self::Code => &[VariantKind::Defect],
            Self::Protocol => &[VariantKind::Wire],
            Self::Settings => &[VariantKind::Setting],
            Self::Totals => &[VariantKind::Claim],
        }
    }
}

#[derive(Clone, Debug, Args)]
pub(super) struct ProveArguments {
    /// Scenarios to use: feature files, directories, FILE:LINE or @LIST [default: features/ next to
    /// the manifest]
    #[arg(value_name = "SELECTION")]
    paths: Vec<String>,
    #[command(flatten)]
    system: SystemArguments,
    /// Test only these kinds of mutant, separated by commas [default: all]
    #[arg(long, value_name = "KIND", value_delimiter = ',')]
    only: Vec<What>,
    /// Use only scenarios that match this tag expression (if repeated, all must match)
    #[arg(long, value_name = "EXPRESSION")]
    tags: Vec<String>,
    /// Test only mutants whose name contains this text (if repeated, any may match)
    #[arg(long, value_name = "TEXT")]
    mutant: Vec<String>,
    /// Test each mutant only with the scenarios that target it, if there are any
    #[arg(long)]
    targeted_only: bool,
    /// Time to wait for a mutated system to become idle
    ///
    /// A slow scenario gets at least twice its normal run time. After a timeout, the scenario is
    /// retried once with three times the limit.
    #[arg(long, value_name = "DURATION", default_value = "7s", value_parser = parse_idle_timeout)]
    idle_timeout: Duration,
    /// Number of scenarios to run in parallel [default: two per CPU core]
    #[arg(long, short, value_name = "N", value_parser = super::number::parse_positive)]
    jobs: Option<NonZeroUsize>,
    /// Run only shard K of N (combine the results with `rehearse merge`)
    #[arg(long, value_name = "K/N")]
    shard: Option<Shard>,
    #[command(flatten)]
    gate: GateArguments,
    /// Test only mutants that are new, were not caught, or whose scenario or manifest has changed
    /// (requires --accept)
    #[arg(long, requires = "accept")]
    stale: bool,
    /// Check that this accepted-results file is up to date, without running anything [default: same
    /// as --check]
    #[arg(long, value_name = "FILE", num_args = 0..=1, default_missing_value = DEFAULT_FILE,
        group = "accepted-results", conflicts_with_all = ["check", "shard", "paths", "only", "mutant", "tags"])]
    current: Option<PathBuf>,
    /// Markdown file with a results table, which --accept updates and --current checks
    ///
    /// The table goes between `<!-- mutation results: SYSTEM -->` and `<!-- end of mutation results
    /// -->`.
    #[arg(long, value_name = "FILE", requires = "accepted-results")]
    results_page: Option<PathBuf>,
    /// Seed for the random number generator
    #[arg(long, value_name = "N",
        value_parser = super::number::parse_unsigned, default_value_t = 1)]
    seed: u64,
}

impl ProveArguments {
    /// Returns whether all scenarios are selected.
    fn is_whole_suite(&self) -> bool {
        let usual = self.system.manifest.beside(FEATURES);
        let whole = |places: &[String]| matches!(places, [only] if Path::new(only) == usual);
        self.tags.is_empty() && (self.paths.is_empty() || whole(&self.paths))
    }
}

/// Applies `--check`, `--accept` and `--results-page` to the results.
struct Conclusion<'a> {
    gate: Gate<VariantKind>,
    manifest: &'a ManifestArgument,
    figures: Option<&'a Path>,
}

/// The part of the mutants that a run covers.
struct Coverage {
    /// The kinds for which every mutant was tested.
    whole: Vec<VariantKind>,
    /// The kinds for which every mutant is known, and the names of those mutants.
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

    /// Loads the results that `--accept` will update. They are empty if the file does not exist
    /// yet.
    fn list_so_far(&self) -> Result<Option<List>, Halt> {
        let Some(file) = &self.gate.output else {
            return Ok(None);
        };
        let list = file.exists().then(|| List::read(file)).transpose();
        let mut list = list.map_err(Halt::invalid)?.unwrap_or_default();
        gate::set_manifest(&mut list, &digest(self.manifest)?);
        Ok(Some(list))
    }

    /// Checks and saves the results as requested, and returns the exit status.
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
            surroundings.say(&format!("wrote accepted results to {}\n", file.display()));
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
    let _ = writeln!(text, "report:  {}", run.join("report.html").display());
    surroundings.say(&text);
    Ok(())
}

fn parse_idle_timeout(text: &str) -> Result<Duration, String> {
    let read = rehearsal_core::duration::parse(text)
        .ok()
        .filter(|duration| !duration.is_zero());
    read.ok_or_else(|| "expected a positive duration with a unit, such as `15s`".to_owned())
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
    let figures = arguments.results_page.as_deref();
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
        "mutation testing {}: {}, {} in parallel, seed {}\n",
        suite.manifest().name,
        plural(scenarios.len(), "scenario"),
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
    let is_part = arguments.shard.is_some() || !arguments.mutant.is_empty() || arguments.stale;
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

/// Reports the combined results of the shards of a mutation run.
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
    let places = if arguments.paths.is_empty() {
        &[usual()][..]
    } else {
        &arguments.paths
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
        names: arguments.mutant.clone(),
        jobs: arguments.jobs.unwrap_or_else(RunOptions::default_jobs),
        patience: arguments.idle_timeout,
        shard: arguments.shard,
        others: !arguments.targeted_only,
        beyond: accepted.filter(|_| arguments.stale),
    }
}

fn told(progress: &Progress<'_>) -> String {
    match progress {
        Progress::Suite { scenarios } => {
            format!(
                "running {} without mutations\n",
                plural(*scenarios, "scenario")
            )
        }
        Progress::NotGreen { scenario, outcome } => {
            let cause = outcome.cause().and_then(|it| it.message.lines().next());
            format!(
                "{}  skipping {} because it does not pass without mutations: {}\n",
                outcome.verdict,
                scenario.selector(),
                cause.unwrap_or("it did not run"),
            )
        }
        Progress::Trying { tries, variants } => {
            format!(
                "testing {} in {}\n",
                plural(*variants, "mutant"),
                plural(*tries, "run")
            )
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
        ProveError::Interrupted => Halt::interrupted("interrupted before any mutant was tested"),
        ProveError::Broken { .. } => Halt::broken(miette::miette!("{error}")),
        ProveError::MeansNothing { .. } => Halt::invalid(miette::miette!(
            help = "use a feature file (`features/retry.feature`), FILE:LINE, or `FEATURE: part of a \
             scenario name`",
            "{error}"
        )),
        ProveError::ChangesNothing { .. } => Halt::invalid(miette::miette!(
            help = "set the variable that enables it under `mutants` in the manifest, such as \
             `environment: { MUTANT: \"${{mutant}}\" }`",
            "{error}"
        )),
        ProveError::Nothing => Halt::invalid(miette::miette!(
            help = "check `--only` and `--mutant`; controls also need at least one scenario with a fault",
            "{error}"
        )),
        ProveError::Defects(error) => Halt::invalid(miette::miette!("{}", error.plain())),
        ProveError::Invalid(_) => Halt::invalid(miette::miette!("{error}")),
    }
}

/// Checks that the accepted results are up to date, without running anything (`--current`).
fn check_current(
    arguments: &ProveArguments,
    suite: &Suite,
    scenarios: &[Arc<Scenario>],
    file: &Path,
    surroundings: &mut Surroundings,
) -> Result<Exit, Halt> {
    let mut list = List::read(file).map_err(Halt::invalid)?;
    let (name, page) = (file.display(), arguments.results_page.as_deref());
    if list.results.is_empty() {
        return Err(Halt::invalid(miette::miette!(
            help = "create the results with `rehearse mutate --accept`",
            "{name} contains no mutants"
        )));
    }
    let known = known(suite, scenarios).map_err(|error| halt(&error))?;
    let mut stale = gate::stale(&list, &known, scenarios);
    if gate::set_manifest(&mut list, &digest(&arguments.system.manifest)?) {
        stale.push("all results: the manifest has changed".to_owned());
    }
    if let Some(page) = page {
        let (text, filled) = with_figures(&list, &suite.manifest().name, page)?;
        if text != filled {
            stale.push(format!(
                "{}: the table does not match the accepted results",
                page.display()
            ));
        }
    }
    if stale.is_empty() {
        let count = list.results.len();
        surroundings.say(&format!("{name} is up to date: {count} mutants\n"));
        return Ok(Exit::Passed);
    }
    for line in &stale {
        surroundings.say(&format!("stale: {line}\n"));
    }
    let figures = page.map(|page| format!(" --results-page {}", page.display()));
    surroundings.say(&format!(
        "to update, run: rehearse mutate --only {} --stale --accept {name}{}\n",
        only(&list),
        figures.unwrap_or_default(),
    ));
    Ok(Exit::Failed)
}

/// Returns the `--only` value that selects the kinds in `list`.
fn only(list: &List) -> String {
    let listed = What::value_variants().iter();
    let listed = listed.filter(|what| what.kinds().iter().any(|kind| gate::has(list, *kind)));
    let names = listed.filter_map(|what| Some(what.to_possible_value()?.get_name().to_owned()));
    names.collect::<Vec<_>>().join(",")
}

/// Returns the current text of the page, and the text with an updated results table.
fn with_figures(list: &List, system: &str, page: &Path) -> Result<(String, String), Halt> {
    let name = page.display();
    let text = fs::read_to_string(page)
        .map_err(|error| Halt::invalid(miette::miette!("cannot read {name}: {error}")))?;
    let filled = figures_in(list, &text, system).map_err(|lacking| {
        Halt::invalid(miette::miette!(
            "cannot find the results table in {name}: add the markers {lacking}"
        ))
    })?;
    Ok((text, filled))
}
