//! The options that determine which tests `rehearse explore` runs. These options are saved in the
//! run directory, so that `--resume` continues with the same tests.

use std::path::Path;

use clap::{Args, Command, FromArgMatches as _};
use rehearsal_core::ids::RoleName;
use rehearsal_gherkin::{RunInfo, RunOptions};
use rehearsal_manifest::Manifest;
use rehearsal_run::Shard;
use rehearsal_run::accepted::{read_json, write_json};
use rehearsal_verdict::{FaultKind, Guarantee, JudgeError, Request};
use serde::{Deserialize, Serialize};

use super::{CommandError, ExploreArguments};

const FILE: &str = "options.json";
const DEFAULT_FAULTS: &str = "default";

#[derive(Clone, Debug, PartialEq, Eq, Args, Serialize, Deserialize)]
pub(super) struct ScopeArguments {
    /// Faults to inject, separated by commas
    #[arg(long, value_name = "FAULT", default_value = DEFAULT_FAULTS, value_delimiter = ',',
        long_help = fault_help())]
    fault: Vec<String>,
    /// Test only this process (can be repeated)
    #[arg(long, value_name = "PROCESS")]
    process: Vec<String>,
    /// Test only this job type or sample (can be repeated)
    #[arg(long, value_name = "NAME")]
    job: Vec<String>,
    /// Number of messages to submit in each test [default: 1, or as many as the fault needs]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    messages: Option<u32>,
    /// Number of faults per test: 1, or 2 to also test pairs of faults
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=2))]
    depth: u8,
    /// Test at most N pairs of faults
    ///
    /// The calls that only recovery makes come first, and the other pairs are chosen at random.
    /// This limit does not apply if --for is given.
    #[arg(long, value_name = "N", default_value_t = 400)]
    pairs: usize,
    /// Stop starting control runs and tests after this time, such as 10m
    #[arg(long = "for", value_name = "TIME")]
    until: Option<String>,
    /// Whether to inject each fault once or on every attempt
    #[arg(long, value_name = "TIMES", default_value = "once")]
    times: Frequency,
    /// Test every call, and take no shortcuts
    ///
    /// This adds every read, equivalent crash points, and the calls at startup and while idle. Time
    /// is skipped only in careful steps.
    #[arg(long)]
    thorough: bool,
    /// Wait in real time instead of skipping the time in which nothing runs
    ///
    /// Work that is unfinished after `limits.idle` is then not awaited any longer.
    #[arg(long)]
    real_time: bool,
    /// Split the tests into N shards and run only shard K (see `rehearse merge`)
    #[arg(long, value_name = "K/N")]
    shard: Option<Shard>,
    /// Seed for the random number generator
    #[arg(long, value_name = "N",
        value_parser = crate::cli::number::parse_unsigned, default_value_t = 1)]
    pub(super) seed: u64,
}

fn fault_help() -> String {
    let names = |is_default: bool| {
        let faults = FaultKind::ALL.into_iter();
        let faults = faults.filter(|fault| FaultKind::DEFAULT.contains(fault) == is_default);
        faults.map(FaultKind::name).collect::<Vec<_>>().join(", ")
    };
    format!(
        "Faults to inject, separated by commas\n\n`default` is {}. `all` adds {}. The name of a \
         guarantee selects its default faults, unless a fault has that name: {}.",
        names(true),
        names(false),
        Guarantee::ALL.map(Guarantee::name).join(", ")
    )
}

/// How often a fault is injected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Frequency {
    Once,
    Every,
}

impl ScopeArguments {
    pub(super) fn save(&self, run: &Path) -> Result<(), CommandError> {
        write_json(&run.join(FILE), self).map_err(CommandError::harness_error)
    }

    pub(super) fn read(run: &Path) -> Result<Self, CommandError> {
        read_json(&run.join(FILE)).map_err(CommandError::invalid)
    }

    pub(super) fn processes(&self) -> Vec<RoleName> {
        self.process
            .iter()
            .map(|name| name.as_str().into())
            .collect()
    }

    /// Returns the arguments that a single test needs, apart from its faults.
    pub(super) fn to_args(&self) -> Vec<String> {
        let messages = self.messages.map(|count| format!("--messages={count}"));
        let flags = [
            (self.times == Frequency::Every, "--times=every"),
            (self.thorough, "--thorough"),
            (self.real_time, "--real-time"),
        ];
        let flags = flags.into_iter().filter(|(is_set, _)| *is_set);
        let processes = self.process.iter().map(|name| format!("--process={name}"));
        let flags = flags.map(|(_, flag)| flag.to_owned());
        processes.chain(messages).chain(flags).collect()
    }

    /// Returns the arguments that select the jobs and the faults, unless they are the default.
    pub(super) fn to_selection_args(&self) -> Vec<String> {
        let faults =
            (self.fault != [DEFAULT_FAULTS]).then(|| format!("--fault={}", self.fault.join(",")));
        let pairs = [
            format!("--depth={}", self.depth),
            format!("--pairs={}", self.pairs),
            format!("--seed={}", self.seed),
        ];
        let jobs = self.job.iter().map(|name| format!("--job={name}"));
        jobs.chain(faults)
            .chain(pairs.into_iter().filter(|_| self.depth > 1))
            .collect()
    }

    /// Returns all arguments that make the tests differ from those of a default run.
    pub(super) fn describe(&self, point: Option<&str>) -> Vec<String> {
        let limits = [
            point.map(|id| format!("--point={id}")),
            self.until.as_ref().map(|time| format!("--for={time}")),
            self.shard.map(Shard::to_arg),
        ];
        let limits = limits.into_iter().flatten().collect();
        [self.to_selection_args(), self.to_args(), limits].concat()
    }

    pub(super) fn jobs(&self) -> &[String] {
        &self.job
    }

    pub(super) fn is_every_time(&self) -> bool {
        self.times == Frequency::Every
    }

    pub(super) fn fault_kinds(&self) -> Result<Vec<FaultKind>, CommandError> {
        let mut fault_kinds = Vec::new();
        for name in &self.fault {
            if name == "all" {
                fault_kinds.extend(FaultKind::ALL);
                continue;
            }
            if name == DEFAULT_FAULTS {
                fault_kinds.extend(FaultKind::defaults(self.is_every_time()));
                continue;
            }
            let selected = FaultKind::selected_by(name).map_err(|error| {
                CommandError::invalid(miette::miette!("invalid value for `--fault`: {error}"))
            })?;
            fault_kinds.extend(selected);
        }
        fault_kinds.sort_unstable();
        fault_kinds.dedup();
        Ok(fault_kinds)
    }

    /// Returns the options that were saved in the directory `run`, for use with `--resume`. Fails
    /// unless `self` matches either the saved options or the defaults. `--for` is exempt from this
    /// check, and a new value for it replaces the saved one.
    pub(super) fn merge_with_saved(&self, run: &Path) -> Result<Self, CommandError> {
        let earlier = Self::read(run)?;
        let no_args = Self::augment_args(Command::new("explore")).get_matches_from(["explore"]);
        let defaults = Self::from_arg_matches(&no_args).expect("each option has a default");
        let matches_options = |other: &Self| {
            *other
                == Self {
                    until: other.until.clone(),
                    shard: other.shard,
                    ..self.clone()
                }
        };
        let is_other_shard = self.shard.is_some_and(|shard| earlier.shard != Some(shard));
        if is_other_shard || !matches_options(&defaults) && !matches_options(&earlier) {
            return Err(CommandError::invalid(miette::miette!(
                help = "remove the other options; `--resume` reuses the original ones",
                "cannot resume: the options differ from those in {}",
                run.join(FILE).display()
            )));
        }
        let until = self.until.clone().or(earlier.until.clone());
        Ok(Self { until, ..earlier })
    }
}

/// Validates the options and converts them into a `Request` for the exploration.
pub(super) fn build_request(
    arguments: &ExploreArguments,
    scope: &ScopeArguments,
    manifest: &Manifest,
    run: &RunInfo,
) -> Result<Request, CommandError> {
    let fault_kinds = scope.fault_kinds()?;
    let processes = scope.processes();
    JudgeError::check_processes(&processes, manifest).map_err(|error| {
        let help = error.help().unwrap_or_default();
        CommandError::invalid(miette::miette!(help = help, "{error} for `--process`"))
    })?;
    let until = scope.until.as_deref().map(|text| {
        rehearsal_core::duration::parse_nonzero(text).map_err(|error| {
            CommandError::invalid(miette::miette!(
                help = "use a duration such as 30s, 10m or 1h",
                "invalid value `{text}` for `--for`: {error}"
            ))
        })
    });
    let until = until.transpose()?;
    // If a single test is selected, its ID decides instead of `--depth`. The ID of a pair has a
    // `-`.
    let is_pair = arguments.point.as_ref().map(|id| id.contains('-'));
    Ok(Request {
        run: run.id.to_string(),
        messages: scope.messages,
        backlog: Request::BACKLOG,
        processes,
        fault_kinds,
        job_names: scope.job.clone(),
        thorough: scope.thorough,
        each_call: false,
        each_site: true,
        real_time: scope.real_time,
        point: arguments.point.clone(),
        only: Vec::new(),
        reuse: !arguments.no_reuse,
        inspect: arguments.inspect,
        measures_cpu: arguments.timings,
        keep: arguments.keep.keep,
        every: scope.is_every_time(),
        pairs: is_pair.unwrap_or(scope.depth > 1).then_some(match until {
            Some(_) => usize::MAX,
            None => scope.pairs,
        }),
        until,
        jobs: arguments.jobs.unwrap_or_else(RunOptions::default_jobs),
        shard: scope.shard,
        seed: scope.seed,
        directory: run.directory.clone(),
    })
}
