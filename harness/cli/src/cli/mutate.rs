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
use rehearsal_gherkin::report::terminal::results::plural;
use rehearsal_gherkin::report::update_latest;
use rehearsal_gherkin::{
    PathFilter, Plan, Project as _, RunInfo, RunOptions, Scenario, Selection, SelectionError,
};
use rehearsal_run::accepted::{FileError, write_file};
use rehearsal_run::shards::{Command, ShardFile, Shards};
use rehearsal_run::{Exit, Shard};

use super::options::{
    AcceptArguments, AcceptedFiles, DEFAULT_FILE, SystemArguments, accepted_file,
    report_regressions,
};
use super::{Application, CommandError, Console, FEATURES, ManifestArgument};
use crate::mutate::gate::{self, AcceptedMutants};
use crate::mutate::{
    MutantKind, MutateError, Progress, Request, Results, Summary, fingerprint,
    manifest_fingerprint, mutate as run, static_mutants, unused, update_page,
};

/// The values of `--only`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Category {
    /// Run each scenario without its faults, to check that it depends on them
    Controls,
    /// Enable the bugs listed under `mutants` in the manifest
    Code,
    /// Make the proxy skip, repeat or corrupt the system's calls
    Protocol,
    /// Change each numeric setting by 1
    Settings,
    /// Add 1 to each total (a named count) that the system reports
    Totals,
}

impl Category {
    fn kinds(self) -> &'static [MutantKind] {
        match self {
            Self::Controls => &[MutantKind::Control, MutantKind::Line],
            Self::Code => &[MutantKind::Code],
            Self::Protocol => &[MutantKind::Protocol],
            Self::Settings => &[MutantKind::Setting],
            Self::Totals => &[MutantKind::Total],
        }
    }
}

#[derive(Clone, Debug, Args)]
pub(super) struct MutateArguments {
    /// Scenarios to use [default: features/ next to the manifest]
    ///
    /// Each value is a feature file, a directory or `FILE:LINE`. Use @LIST to read the values from
    /// a file named LIST, one per line.
    #[arg(value_name = "SELECTION")]
    paths: Vec<String>,
    #[command(flatten)]
    system: SystemArguments,
    /// Test only these kinds of mutant, separated by commas [default: all]
    #[arg(long, value_name = "KIND", value_delimiter = ',')]
    only: Vec<Category>,
    /// Use only scenarios that match this tag expression
    ///
    /// If you repeat this option, a scenario must match every expression.
    #[arg(long, value_name = "EXPRESSION")]
    tags: Vec<String>,
    /// Test only mutants whose name contains this text (can be repeated)
    #[arg(long, value_name = "TEXT")]
    mutant: Vec<String>,
    /// Test each mutant only with the scenarios that are expected to catch it
    ///
    /// A mutant without expected scenarios is tested with all selected scenarios.
    #[arg(long)]
    targeted_only: bool,
    /// Time to wait for a mutated system to become idle
    ///
    /// For a slow scenario, the timeout is raised to at least twice the scenario's normal duration.
    /// A scenario that times out is retried once, with a timeout that is three times as long.
    #[arg(long, value_name = "DURATION", default_value = "7s", value_parser = parse_idle_timeout)]
    idle_timeout: Duration,
    /// Number of scenarios to run in parallel [default: two per CPU core]
    #[arg(long, short, value_name = "N", value_parser = super::number::parse_positive)]
    jobs: Option<NonZeroUsize>,
    /// Split the mutants into N shards and test only shard K (see `rehearse merge`)
    #[arg(long, value_name = "K/N")]
    shard: Option<Shard>,
    /// Reuse the results of the interrupted run in the directory RUN, and test only the rest
    ///
    /// Pass the same selection and options as for that run.
    #[arg(long, value_name = "RUN", conflicts_with = "current")]
    resume: Option<PathBuf>,
    #[command(flatten)]
    gate: AcceptArguments,
    /// Test only mutants whose saved result is missing or out of date (requires --accept)
    ///
    /// A result is out of date if its scenario or the manifest has changed. Missed mutants are
    /// always tested again.
    #[arg(long, requires = "accept")]
    stale: bool,
    /// Check that the results saved in FILE are up to date, without running any tests
    ///
    /// FILE has the same default as for --check.
    #[arg(long, value_name = "FILE", num_args = 0..=1, default_missing_value = DEFAULT_FILE,
        group = "accepted-results", conflicts_with_all = ["check", "shard", "paths", "only", "mutant", "tags"])]
    current: Option<PathBuf>,
    /// Markdown file that contains a table of the results
    ///
    /// --accept updates the table, and --current checks that it is up to date. Mark the table's
    /// position with `<!-- mutation results: SYSTEM -->` and `<!-- end of mutation results -->`.
    #[arg(long, value_name = "FILE", requires = "accepted-results")]
    results_page: Option<PathBuf>,
    /// Seed for the random number generator
    #[arg(long, value_name = "N",
        value_parser = super::number::parse_unsigned, default_value_t = 1)]
    seed: u64,
}

impl MutateArguments {
    /// Returns whether all scenarios are selected.
    fn is_full_suite(&self) -> bool {
        let default_path = self.system.manifest.sibling(FEATURES);
        let is_default =
            |paths: &[String]| matches!(paths, [only] if Path::new(only) == default_path);
        self.tags.is_empty() && (self.paths.is_empty() || is_default(&self.paths))
    }
}

/// Applies `--check`, `--accept` and `--results-page` to the results.
struct AcceptedResultsUpdater<'a> {
    gate: AcceptedFiles<MutantKind>,
    manifest: &'a ManifestArgument,
    results_page: Option<&'a Path>,
}

/// Describes which mutants a run was meant to test. This distinguishes a removed mutant from one
/// that was just not selected.
struct Coverage {
    /// The kinds for which the run tested every mutant.
    complete_kinds: Vec<MutantKind>,
    /// The selected kinds and all their mutants, tested or not. `None` if the full list is unknown.
    generated: Option<(Vec<MutantKind>, BTreeSet<String>)>,
}

impl<'a> AcceptedResultsUpdater<'a> {
    /// Validates the `--check`, `--accept` and `--results-page` files before the run starts, so
    /// that a wrong path is reported immediately.
    fn new(
        gate: &AcceptArguments,
        manifest: &'a ManifestArgument,
        results_page: Option<&'a Path>,
        system: &str,
    ) -> Result<Self, CommandError> {
        let updater = Self {
            gate: gate.open(manifest)?,
            manifest,
            results_page,
        };
        if let (Some(list), Some(page)) = (updater.load_output()?, results_page) {
            render_results_page(&list, system, page)?;
        }
        Ok(updater)
    }

    /// Loads the results that `--accept` will update. They are empty if the file does not exist
    /// yet.
    fn load_output(&self) -> Result<Option<AcceptedMutants>, CommandError> {
        let Some(file) = &self.gate.output else {
            return Ok(None);
        };
        let list = file
            .exists()
            .then(|| AcceptedMutants::read(file))
            .transpose();
        let mut list = list.map_err(CommandError::invalid)?.unwrap_or_default();
        gate::set_manifest(&mut list, &manifest_digest(self.manifest)?);
        Ok(Some(list))
    }

    /// Checks and saves the results as requested, and returns the exit status.
    fn apply(
        &self,
        results: &Results,
        Coverage {
            complete_kinds,
            generated,
        }: &Coverage,
        console: &mut Console,
    ) -> Result<Exit, CommandError> {
        let found = gate::to_accepted(results);
        let exit = match &self.gate.accepted {
            Some(accepted) => {
                let regressions =
                    accepted.regressions(&found, |_, kind| complete_kinds.contains(kind));
                report_regressions(&regressions, console)
            }
            None => Summary { results }.exit(),
        };
        if let (Some(mut list), Some(file)) = (self.load_output()?, &self.gate.output) {
            gate::update(&mut list, found, complete_kinds, results.duration);
            if let Some((kinds, names)) = generated {
                list.results
                    .retain(|name, entry| !kinds.contains(&entry.kind) || names.contains(name));
            }
            list.write(file).map_err(CommandError::harness_error)?;
            if let Some(page) = self.results_page {
                let (_, text) = render_results_page(&list, &results.system, page)?;
                write_file(page, &text).map_err(CommandError::harness_error)?;
            }
            console.print(&format!("wrote accepted results to {}\n", file.display()));
        }
        Ok(exit)
    }
}

fn manifest_digest(manifest: &ManifestArgument) -> Result<String, CommandError> {
    let path = manifest.path();
    let text = fs::read_to_string(&path).map_err(|error| {
        CommandError::invalid(miette::miette!("cannot read {}: {error}", path.display()))
    })?;
    Ok(manifest_fingerprint(&text))
}

/// Writes the results into a run's directory and prints them.
fn report(results: &Results, run: &Path, console: &mut Console) -> Result<(), CommandError> {
    let file = results.write(run).map_err(CommandError::harness_error)?;
    let summary = Summary { results };
    let mut text = format!("\n{}{}{}", summary.gaps(), summary.slow(), summary.unused());
    text += &summary.table();
    text += &summary.score();
    let _ = writeln!(text, "results: {}", file.display());
    let _ = writeln!(text, "report:  {}", run.join("report.html").display());
    console.print(&text);
    Ok(())
}

fn parse_idle_timeout(text: &str) -> Result<Duration, String> {
    let parsed = rehearsal_core::duration::parse(text)
        .ok()
        .filter(|duration| !duration.is_zero());
    parsed.ok_or_else(|| "expected a positive duration with a unit, such as `15s`".to_owned())
}

/// Saves the progress of a run, so that it can be resumed or merged if it is killed.
struct Journal {
    directory: PathBuf,
    shard: ShardFile,
    /// The scenarios and name filters, on which all shards must agree.
    selection: Vec<String>,
    results: Results,
}

impl Journal {
    /// Creates the run's directory with the results that `--resume` provides.
    fn start(
        arguments: &MutateArguments,
        info: &RunInfo,
        scenarios: &[Arc<Scenario>],
    ) -> Result<Self, CommandError> {
        let mut shard = ShardFile::new(Command::Mutate, &info.system, arguments.shard)
            .with_sources(&arguments.system.manifest.path());
        let mut selection: Vec<String> = scenarios.iter().map(|it| fingerprint(it)).collect();
        selection.extend(arguments.mutant.iter().cloned());
        let mut results = Results::default();
        if let Some(earlier) = &arguments.resume {
            let earlier = arguments.system.run_directory(earlier);
            shard = shard.resuming(&earlier).map_err(CommandError::invalid)?;
            results = Results::read(&earlier).map_err(CommandError::invalid)?;
            results.retain_reusable(&selection);
        }
        results.system.clone_from(&info.system);
        let (directory, reports) = (info.directory.clone(), arguments.system.reports());
        let written = results.save(&directory).and_then(|()| {
            shard.write(&directory)?;
            update_latest(&reports, info.id.as_str())
                .map_err(|error| FileError::new("write to", &reports, error))
        });
        written.map_err(CommandError::harness_error)?;
        Ok(Self {
            directory,
            shard,
            selection,
            results,
        })
    }

    fn record(&mut self, progress: &Progress<'_>) -> Result<(), FileError> {
        match progress {
            Progress::Planned(keys) => {
                let work = self.selection.iter().chain(*keys).cloned();
                self.shard.clone().with_work(work).write(&self.directory)
            }
            Progress::Settled(result) => {
                let mutants = &mut self.results.mutants;
                mutants.retain(|mutant| mutant.key() != result.key());
                mutants.push((*result).clone());
                self.results.save(&self.directory)
            }
            _ => Ok(()),
        }
    }
}

pub(super) fn mutate<A: Application>(
    application: &A,
    arguments: &MutateArguments,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let manifest = &arguments.system.manifest;
    let suite = application
        .suite(&manifest.path())
        .map_err(CommandError::invalid)?;
    let info = arguments
        .system
        .new_run(&suite.manifest().name, arguments.seed);
    let results_page = arguments.results_page.as_deref();
    let updater =
        AcceptedResultsUpdater::new(&arguments.gate, manifest, results_page, &info.system)?;
    let mut scenarios = selection(arguments)?
        .select()
        .map_err(CommandError::invalid)?;
    scenarios.retain(|scenario| suite.skip_reason(&info, &scenario.tags).is_none());
    let library = suite.step_library().compile();
    let library =
        library.map_err(|errors| CommandError::harness_error(miette::miette!("{errors}")))?;
    Plan::new(&scenarios, &library, info.seed).map_err(CommandError::invalid)?;
    if let Some(list) = &arguments.current {
        let list = accepted_file::<MutantKind>(list, manifest);
        return check_current(arguments, &suite, &scenarios, &list, console);
    }
    let mut request = build_request(arguments, updater.load_output()?);
    let mut journal = Journal::start(arguments, &info, &scenarios)?;
    request.done.clone_from(&journal.results.mutants);
    console.print(&format!(
        "mutation testing {}: {}, {} in parallel, seed {}\n",
        suite.manifest().name,
        plural(scenarios.len(), "scenario"),
        parallel_jobs(&suite, request.jobs),
        info.seed,
    ));
    let interrupt = console.interrupt.clone();
    let mut on_progress = |progress: Progress<'_>| {
        if let Err(error) = journal.record(&progress) {
            console.report(&miette::miette!("{error}"));
        }
        console.print(&describe_progress(&progress));
    };
    let mutation_run = run(
        &suite,
        &scenarios,
        &info,
        &request,
        &interrupt,
        &mut on_progress,
    );
    let mutation_run = mutation_run.map_err(|error| to_command_error(&error))?;
    let results = Results {
        system: suite.manifest().name.clone(),
        baseline: mutation_run.baseline,
        unused: if arguments.is_full_suite() {
            unused(suite.manifest(), &scenarios, &library)
        } else {
            Vec::new()
        },
        mutants: mutation_run.results,
        not_applicable: mutation_run.not_applicable,
        duration: mutation_run.duration,
        incomplete: Vec::new(),
    };
    report(&results, &info.directory, console)?;
    if mutation_run.interrupted {
        return Ok(Exit::Interrupted);
    }
    ShardFile::finish(&info.directory).map_err(CommandError::harness_error)?;
    let is_full_suite = arguments.is_full_suite();
    let is_partial = arguments.shard.is_some() || !arguments.mutant.is_empty() || arguments.stale;
    let coverage = Coverage {
        complete_kinds: if is_full_suite && !is_partial {
            request.kinds.clone()
        } else {
            Vec::new()
        },
        generated: is_full_suite.then_some((request.kinds, mutation_run.all_keys)),
    };
    updater.apply(&results, &coverage, console)
}

fn parallel_jobs(suite: &Suite, requested: NonZeroUsize) -> NonZeroUsize {
    if suite.manifest().is_serial() {
        NonZeroUsize::MIN
    } else {
        requested
    }
}

/// Combines the results of all shards and prints the report.
pub(super) fn merge(
    shards: &Shards,
    system: &SystemArguments,
    gate: &AcceptArguments,
    results_page: Option<&Path>,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let mut results = Results::merge(&shards.directories()).map_err(CommandError::invalid)?;
    results.incomplete = shards.gaps();
    let updater =
        AcceptedResultsUpdater::new(gate, &system.manifest, results_page, &results.system)?;
    let (reports, id) = (system.reports(), rehearsal_gherkin::new_run_id());
    report(&results, &reports.join(id.as_str()), console)?;
    update_latest(&reports, id.as_str()).map_err(|error| {
        CommandError::harness_error(FileError::new("write to", &reports, error))
    })?;
    let is_complete = results.incomplete.is_empty();
    let has_results = |kind: &MutantKind| results.mutants.iter().any(|one| one.kind == *kind);
    let complete_kinds = MutantKind::ALL.into_iter().filter(has_results);
    let complete_kinds = complete_kinds.filter(|_| is_complete).collect();
    updater.apply(
        &results,
        &Coverage {
            complete_kinds,
            generated: None,
        },
        console,
    )
}

fn selection(arguments: &MutateArguments) -> Result<Selection, CommandError> {
    fn all<T: std::str::FromStr<Err = SelectionError>>(
        texts: &[String],
    ) -> Result<Vec<T>, CommandError> {
        let parsed = texts.iter().map(|text| text.parse());
        parsed
            .collect::<Result<_, _>>()
            .map_err(CommandError::invalid)
    }
    let default_path = || {
        arguments
            .system
            .manifest
            .sibling(FEATURES)
            .display()
            .to_string()
    };
    let paths = if arguments.paths.is_empty() {
        &[default_path()][..]
    } else {
        &arguments.paths
    };
    Ok(Selection {
        paths: all::<PathFilter>(paths)?,
        tags: all(&arguments.tags)?,
        ..Selection::default()
    })
}

fn build_request(arguments: &MutateArguments, accepted: Option<AcceptedMutants>) -> Request {
    let only = if arguments.only.is_empty() {
        Category::value_variants()
    } else {
        &arguments.only
    };
    let kinds = only.iter().flat_map(|category| category.kinds());
    Request {
        kinds: kinds.copied().collect(),
        names: arguments.mutant.clone(),
        jobs: arguments.jobs.unwrap_or_else(RunOptions::default_jobs),
        idle_timeout: arguments.idle_timeout,
        shard: arguments.shard,
        try_other_scenarios: !arguments.targeted_only,
        skip_current: accepted.filter(|_| arguments.stale),
        done: Vec::new(),
    }
}

fn describe_progress(progress: &Progress<'_>) -> String {
    match progress {
        Progress::Baseline { scenarios } => {
            format!(
                "running {} without mutations\n",
                plural(*scenarios, "scenario")
            )
        }
        Progress::BaselineFailed { scenario, outcome } => {
            let cause = outcome.cause().and_then(|it| it.message.lines().next());
            format!(
                "{}  skipping {} because it does not pass without mutations: {}\n",
                outcome.verdict,
                scenario.location(),
                cause.unwrap_or("it did not run"),
            )
        }
        Progress::RoundStarted { runs, mutants } => {
            format!(
                "testing {} in {}\n",
                plural(*mutants, "mutant"),
                plural(*runs, "run")
            )
        }
        Progress::Tested {
            mutant,
            scenario,
            mark,
            done: (done, total),
        } => format!(
            "[{done:>4}/{total}] {mark:<15} {}: {}  {}\n",
            mutant.kind,
            mutant.name,
            scenario.location()
        ),
        Progress::Planned(_) | Progress::Settled(_) => String::new(),
    }
}

fn to_command_error(error: &MutateError) -> CommandError {
    match error {
        MutateError::Interrupted => {
            CommandError::interrupted("interrupted before any mutant was tested")
        }
        MutateError::Harness { .. } => CommandError::harness_error(miette::miette!("{error}")),
        MutateError::UnknownScenario { .. } => CommandError::invalid(miette::miette!(
            help = "use a feature file (`features/retry.feature`), FILE:LINE, or `FEATURE: part of a \
             scenario name`",
            "{error}"
        )),
        MutateError::NoEffect { .. } => CommandError::invalid(miette::miette!(
            help = "under `mutants` in the manifest, set the environment variable that enables the \
             mutant, such as `environment: { MUTANT: \"${{mutant}}\" }`",
            "{error}"
        )),
        MutateError::NoMutants => CommandError::invalid(miette::miette!(
            help = "check the values of `--only` and `--mutant`; `--only controls` needs at least one \
             scenario that injects a fault",
            "{error}"
        )),
        MutateError::Manifest(error) => {
            CommandError::invalid(miette::miette!("{}", error.to_plain_text()))
        }
        MutateError::Invalid(_) => CommandError::invalid(miette::miette!("{error}")),
    }
}

/// Checks that the accepted results are up to date, without running anything (`--current`).
fn check_current(
    arguments: &MutateArguments,
    suite: &Suite,
    scenarios: &[Arc<Scenario>],
    file: &Path,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let mut list = AcceptedMutants::read(file).map_err(CommandError::invalid)?;
    let (name, page) = (file.display(), arguments.results_page.as_deref());
    if list.results.is_empty() {
        return Err(CommandError::invalid(miette::miette!(
            help = "create the results with `rehearse mutate --accept`",
            "{name} contains no mutants"
        )));
    }
    let known = static_mutants(suite, scenarios).map_err(|error| to_command_error(&error))?;
    let mut stale = gate::stale(&list, &known, scenarios);
    if gate::set_manifest(&mut list, &manifest_digest(&arguments.system.manifest)?) {
        stale.push("all results: the manifest has changed".to_owned());
    }
    if let Some(page) = page {
        let (text, updated) = render_results_page(&list, &suite.manifest().name, page)?;
        if text != updated {
            stale.push(format!(
                "{}: the table does not match the accepted results",
                page.display()
            ));
        }
    }
    if stale.is_empty() {
        let count = list.results.len();
        console.print(&format!("{name} is up to date: {count} mutants\n"));
        return Ok(Exit::Passed);
    }
    for line in &stale {
        console.print(&format!("stale: {line}\n"));
    }
    let results_page = page.map(|page| format!(" --results-page {}", page.display()));
    console.print(&format!(
        "to update, run: rehearse mutate --only {} --stale --accept {name}{}\n",
        only_flag_value(&list),
        results_page.unwrap_or_default(),
    ));
    Ok(Exit::Failed)
}

/// Returns a value for `--only` that selects every kind of mutant that occurs in `list`.
fn only_flag_value(list: &AcceptedMutants) -> String {
    let listed = Category::value_variants().iter();
    let listed = listed.filter(|category| {
        category
            .kinds()
            .iter()
            .any(|kind| gate::has_kind(list, *kind))
    });
    let names =
        listed.filter_map(|category| Some(category.to_possible_value()?.get_name().to_owned()));
    names.collect::<Vec<_>>().join(",")
}

/// Returns two versions of the Markdown file `page`: its current text, and its text after updating
/// the results table.
fn render_results_page(
    list: &AcceptedMutants,
    system: &str,
    page: &Path,
) -> Result<(String, String), CommandError> {
    let name = page.display();
    let text = fs::read_to_string(page)
        .map_err(|error| CommandError::invalid(miette::miette!("cannot read {name}: {error}")))?;
    let updated = update_page(list, &text, system).map_err(|markers| {
        CommandError::invalid(miette::miette!(
            "cannot find the results table in {name}: add the markers {markers}"
        ))
    })?;
    Ok((text, updated))
}
