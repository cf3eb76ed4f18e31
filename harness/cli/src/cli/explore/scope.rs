//! The options that decide which points there are. A run keeps them: resumed with others, it
//! would drop what it has found.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::path::Path;

use clap::{Args, Command, FromArgMatches as _};
use rehearsal_core::ids::{MessageName, RoleName};
use rehearsal_gherkin::{RunInfo, RunOptions};
use rehearsal_manifest::{Manifest, nearest};
use serde::{Deserialize, Serialize};

use super::{ExploreArguments, Halt};
use crate::accepted::{Accepted, read_json, write_json};
use crate::explore::gate::PointKind;
use crate::explore::{Request, Strike, read_outcomes};

const FILE: &str = "options.json";

#[derive(Clone, Debug, PartialEq, Eq, Args, Serialize, Deserialize)]
pub(super) struct Scope {
    /// What is done at each point: kill, terminate, lost-request, lost-reply, refused, twice,
    /// delivered-twice, delayed, paused; several, or `all`
    #[arg(
        long,
        value_name = "EFFECT",
        default_value = "kill",
        value_delimiter = ','
    )]
    effect: Vec<String>,
    /// Only points of this process; several
    #[arg(long, value_name = "PROCESS")]
    process: Vec<String>,
    /// How many messages each rehearsal submits
    #[arg(long, value_name = "N", default_value = "1")]
    messages: NonZeroUsize,
    /// The message whose calls are struck
    #[arg(long, value_name = "MESSAGE", default_value = "M1")]
    of: String,
    /// How many faults strike one rehearsal: 1, or 2 for pairs of them too
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=2))]
    depth: u8,
    /// How many pairs of faults are tried at most, chosen by the seed; all, where `--for` says
    /// how long
    #[arg(long, value_name = "N", default_value_t = 400)]
    pairs: usize,
    /// Begin no further point after this time: 10m
    #[arg(long = "for", value_name = "TIME")]
    until: Option<String>,
    /// How often a fault strikes its message: once, or `every` time it passes there (poison)
    #[arg(long, value_name = "TIMES", default_value = "once")]
    times: Often,
    /// Try also boundaries that are one to a process that dies there
    #[arg(long)]
    unmerged: bool,
    /// Every random choice comes from it
    #[arg(long, value_name = "N",
        value_parser = crate::cli::figure::whole, default_value_t = 1)]
    pub(super) seed: u64,
}

/// How often a fault strikes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Often {
    Once,
    Every,
}

impl Scope {
    pub(super) fn keep(&self, run: &Path) -> Result<(), Halt> {
        write_json(&run.join(FILE), self).map_err(Halt::broken)
    }

    pub(super) fn read(run: &Path) -> Result<Self, Halt> {
        read_json(&run.join(FILE)).map_err(Halt::invalid)
    }

    /// The accepted results of the effects and processes that these options select.
    pub(super) fn select(&self, all: &Accepted<PointKind>) -> Result<Accepted<PointKind>, Halt> {
        let effects = strikes(self)?;
        let processes: Vec<RoleName> = self.process.iter().map(|it| it.as_str().into()).collect();
        let mut selected = all.clone();
        selected
            .results
            .retain(|_, entry| entry.kind.is_selected(&effects, &processes));
        Ok(selected)
    }

    /// Those of an earlier run, unless these contradict them. Only its time may be another.
    pub(super) fn resumed(&self, run: &Path) -> Result<Self, Halt> {
        let earlier = Self::read(run)?;
        let none = Self::augment_args(Command::new("explore")).get_matches_from(["explore"]);
        let usual = Self::from_arg_matches(&none).expect("each option has a default");
        let is = |other: &Self| {
            *other
                == Self {
                    until: other.until.clone(),
                    ..self.clone()
                }
        };
        if !is(&usual) && !is(&earlier) {
            return Err(Halt::invalid(miette::miette!(
                help = "leave them out: the run's own are taken",
                "--resume: the run had other options, see {}",
                run.join(FILE).display()
            )));
        }
        let until = self.until.clone().or(earlier.until.clone());
        Ok(Self { until, ..earlier })
    }
}

/// What is asked for, checked.
pub(super) fn request(
    arguments: &ExploreArguments,
    scope: &Scope,
    manifest: &Manifest,
    run: &RunInfo,
) -> Result<Request, Halt> {
    let (strikes, processes) = (strikes(scope)?, processes(scope, manifest)?);
    let until = scope.until.as_deref().map(|written| {
        rehearsal_core::duration::parse_nonzero(written).map_err(|fault| {
            Halt::invalid(miette::miette!(
                help = "write 30s, 10m, 1h",
                "--for: `{written}`: {fault}"
            ))
        })
    });
    let until = until.transpose()?;
    let messages = u32::try_from(scope.messages.get()).unwrap_or(u32::MAX);
    let number = scope
        .of
        .strip_prefix('M')
        .and_then(|of| of.parse::<u32>().ok());
    if number.is_none_or(|number| number == 0 || number > messages) {
        return Err(Halt::invalid(miette::miette!(
            help = format!("the messages are M1 to M{messages}; `--messages` says how many"),
            "--of: `{}` is none of the messages",
            scope.of
        )));
    }
    let done = match &arguments.resume {
        None => BTreeMap::new(),
        Some(run) => read_outcomes(&arguments.system.run_directory(run))
            .map_err(|error| Halt::invalid(miette::miette!("--resume: {error}")))?,
    };
    Ok(Request {
        run: run.id.to_string(),
        messages,
        of: MessageName::new(scope.of.as_str()),
        processes,
        strikes,
        unmerged: scope.unmerged,
        every: scope.times == Often::Every,
        pairs: (scope.depth > 1).then_some(match until {
            Some(_) => usize::MAX,
            None => scope.pairs,
        }),
        until,
        jobs: arguments.jobs.unwrap_or_else(RunOptions::default_jobs),
        shard: arguments.shard,
        seed: scope.seed,
        directory: run.directory.clone(),
        done,
    })
}

fn strikes(scope: &Scope) -> Result<Vec<Strike>, Halt> {
    let mut strikes = Vec::new();
    for effect in &scope.effect {
        if effect == "all" {
            strikes.extend(Strike::ALL);
            continue;
        }
        let strike: Strike = effect
            .parse()
            .map_err(|error| Halt::invalid(miette::miette!("--effect: {error}")))?;
        strikes.push(strike);
    }
    strikes.sort_unstable();
    strikes.dedup();
    Ok(strikes)
}

fn processes(scope: &Scope, manifest: &Manifest) -> Result<Vec<RoleName>, Halt> {
    let mut processes = Vec::new();
    for process in &scope.process {
        let role = RoleName::new(process.as_str());
        if !manifest.processes.contains_key(&role) {
            let known = manifest.processes.keys().map(RoleName::as_str);
            let help = match nearest(process, known.clone()) {
                Some(nearest) => format!("did you mean `{nearest}`?"),
                None => format!("known: {}", known.collect::<Vec<_>>().join(", ")),
            };
            return Err(Halt::invalid(miette::miette!(
                help = help,
                "--process: the manifest has no process `{process}`"
            )));
        }
        processes.push(role);
    }
    Ok(processes)
}
