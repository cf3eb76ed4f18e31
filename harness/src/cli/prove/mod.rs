//! `rehearse prove`: what a suite is worth.

mod conclusion;
mod current;

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, ValueEnum};

use self::conclusion::{Proved, conclude, so_far, with_figures};
use super::{Application, FEATURES, Halt, ManifestArgument, REPORTS, Surroundings};
use crate::deployment::DriverKind;
use crate::gherkin::{
    Exit, Plan, Project as _, RunInfo, RunOptions, Selection, SelectionError, Selector, Shard,
    new_run_id,
};
use crate::prove::{
    Accepted, Progress, ProveError, Request, Results, VariantKind, merge, of_manifest,
    prove as run, unused,
};

/// Where accepted variants are listed.
const ACCEPTED: &str = "rehearsal-proved.json";

/// What stands for that list where no file is named.
const USUAL: &str = "<beside the manifest>";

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
    manifest: ManifestArgument,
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
    /// Only the K-th of N shares of the variants
    #[arg(long, value_name = "K/N")]
    shard: Option<Shard>,
    /// Try nothing: put the results of all shares together, each a directory of a run or its
    /// prove.json
    #[arg(long, value_name = "RUN", num_args = 1.., conflicts_with_all = ["shard", "places", "only", "variant", "tags"])]
    merge: Vec<PathBuf>,
    /// Fail where anything is worse than this list of accepted variants says, and nowhere else
    /// [default: rehearsal-proved.json beside the manifest]
    #[arg(long, value_name = "FILE", num_args = 0..=1, default_missing_value = USUAL, hide_default_value = true)]
    check: Option<PathBuf>,
    /// Write what is found to the list of accepted variants; what was not tried stays as it is
    /// there [default: as for --check]
    #[arg(long, value_name = "FILE", num_args = 0..=1, default_missing_value = USUAL, hide_default_value = true, group = "list")]
    accept: Option<PathBuf>,
    /// With --accept: try only what the list lacks, has as not seen, or has from a scenario or a
    /// manifest that changed since
    #[arg(long, requires = "accept", conflicts_with = "merge")]
    stale: bool,
    /// Try nothing: fail where the list of accepted variants lacks one, has one that is gone, or
    /// rests on a scenario or a manifest that changed since [default: as for --check]
    #[arg(long, value_name = "FILE", num_args = 0..=1, default_missing_value = USUAL, hide_default_value = true,
        group = "list", conflicts_with_all = ["check", "merge", "shard", "places", "only", "variant", "tags"])]
    current: Option<PathBuf>,
    /// The page of Markdown with the figures of the list, between `<!-- figures of SYSTEM -->`
    /// and `<!-- end of figures -->`: --accept writes them, --current compares them
    #[arg(long, value_name = "FILE", requires = "list")]
    figures: Option<PathBuf>,
    /// Where each run gets a directory for its results [default: reports beside the manifest]
    #[arg(long, value_name = "DIR")]
    reports: Option<PathBuf>,
    /// How processes are run: processes or containers [default: as the manifest says]
    #[arg(long, value_name = "DRIVER")]
    driver: Option<DriverKind>,
    /// Every random choice comes from it
    #[arg(long, value_name = "N",
        value_parser = super::figure::whole, default_value_t = 1)]
    seed: u64,
}

impl ProveArguments {
    /// Whether no scenario was left out.
    fn is_whole_suite(&self) -> bool {
        let usual = self.manifest.beside(FEATURES);
        let whole = |places: &[String]| matches!(places, [only] if Path::new(only) == usual);
        self.tags.is_empty() && (self.places.is_empty() || whole(&self.places))
    }

    /// What tells this manifest from another.
    fn digest(&self) -> Result<String, Halt> {
        let path = self.manifest.path();
        let text = std::fs::read_to_string(&path).map_err(|error| {
            Halt::invalid(miette::miette!("cannot read {}: {error}", path.display()))
        })?;
        Ok(of_manifest(&text))
    }

    /// Refuses a list or a page that could not be written to once everything was tried.
    fn check_outputs(&self, system: &str) -> Result<(), Halt> {
        let Some(file) = self.list(self.accept.as_ref()) else {
            return Ok(());
        };
        let list = so_far(self, &file)?;
        if let Some(page) = &self.figures {
            with_figures(&list, system, page)?;
        }
        Ok(())
    }

    /// A list of accepted variants that was asked for.
    fn list(&self, asked: Option<&PathBuf>) -> Option<PathBuf> {
        let file = asked?;
        Some(if file == Path::new(USUAL) {
            self.manifest.beside(ACCEPTED)
        } else {
            file.clone()
        })
    }
}

fn patience(text: &str) -> Result<Duration, String> {
    let read = crate::gherkin::read_duration(text).filter(|duration| !duration.is_zero());
    read.ok_or_else(|| "write a duration above zero, with its unit: `15s`".to_owned())
}

pub(super) fn prove<A: Application>(
    application: &A,
    arguments: &ProveArguments,
    surroundings: &mut Surroundings,
) -> Result<Exit, Halt> {
    let suite = application
        .suite(&arguments.manifest.path())
        .map_err(Halt::invalid)?;
    arguments.check_outputs(&suite.manifest().name)?;
    let accepted = arguments.list(arguments.check.as_ref());
    let accepted = accepted.as_deref().map(Accepted::read).transpose();
    let accepted = accepted.map_err(|error| Halt::invalid(miette::miette!("{error}")))?;
    let usual = || arguments.manifest.beside(REPORTS);
    let reports = arguments.reports.clone().unwrap_or_else(usual);
    let id = new_run_id();
    let info = RunInfo {
        directory: reports.join(id.as_str()),
        id,
        seed: arguments.seed,
        system: suite.manifest().name.clone(),
        whole: false,
        real_time: false,
        driver: arguments.driver.as_ref().map(ToString::to_string),
    };
    if !arguments.merge.is_empty() {
        let tried = merged(arguments)?;
        let accepted = accepted.as_ref();
        return conclude(arguments, accepted, &tried, &info.directory, surroundings);
    }
    let mut scenarios = selection(arguments)?.pick().map_err(Halt::invalid)?;
    scenarios.retain(|scenario| suite.leaves_out(&info, &scenario.tags).is_none());
    let vocabulary = suite.vocabulary().compile();
    let vocabulary = vocabulary.map_err(|errors| Halt::broken(miette::miette!("{errors}")))?;
    Plan::new(&scenarios, &vocabulary, info.seed).map_err(Halt::invalid)?;
    if let Some(list) = arguments.list(arguments.current.as_ref()) {
        return current::check(arguments, &suite, &scenarios, &list, surroundings);
    }
    let request = request(arguments)?;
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
        shard: arguments.shard.and_then(share),
        unused: if arguments.is_whole_suite() {
            unused(suite.manifest(), &scenarios, &vocabulary)
        } else {
            Vec::new()
        },
        variants: course.results,
        textless: course.textless,
        took: course.took,
    };
    let is_whole_suite = arguments.is_whole_suite();
    let is_part = arguments.shard.is_some() || !arguments.variant.is_empty() || arguments.stale;
    let tried = Proved {
        whole: if is_whole_suite && !is_part {
            request.kinds.clone()
        } else {
            Vec::new()
        },
        known: is_whole_suite.then_some((request.kinds, course.known)),
        interrupted: course.interrupted,
        results,
    };
    let accepted = accepted.as_ref();
    conclude(arguments, accepted, &tried, &info.directory, surroundings)
}

fn share(shard: Shard) -> Option<(u32, u32)> {
    Some((shard.number.try_into().ok()?, shard.of.try_into().ok()?))
}

/// The results of earlier runs as those of one.
fn merged(arguments: &ProveArguments) -> Result<Proved, Halt> {
    let results = merge(&arguments.merge);
    let results = results.map_err(|error| Halt::invalid(miette::miette!("{error}")))?;
    let of_kind = |kind: &VariantKind| results.variants.iter().any(|one| one.kind == *kind);
    let whole = VariantKind::ALL.into_iter().filter(of_kind).collect();
    Ok(Proved {
        whole,
        known: None,
        interrupted: false,
        results,
    })
}

fn selection(arguments: &ProveArguments) -> Result<Selection, Halt> {
    fn all<T: std::str::FromStr<Err = SelectionError>>(texts: &[String]) -> Result<Vec<T>, Halt> {
        let parsed = texts.iter().map(|text| text.parse());
        parsed.collect::<Result<_, _>>().map_err(Halt::invalid)
    }
    let usual = || arguments.manifest.beside(FEATURES).display().to_string();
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

fn request(arguments: &ProveArguments) -> Result<Request, Halt> {
    let only = if arguments.only.is_empty() {
        What::value_variants()
    } else {
        &arguments.only
    };
    let kinds = only.iter().flat_map(|what| what.kinds());
    let list = arguments.list(arguments.accept.as_ref());
    let beyond = list.filter(|_| arguments.stale);
    Ok(Request {
        kinds: kinds.copied().collect(),
        names: arguments.variant.clone(),
        jobs: arguments.jobs.unwrap_or_else(RunOptions::default_jobs),
        patience: arguments.patience,
        shard: arguments.shard,
        others: !arguments.meant_only,
        beyond: beyond.map(|file| so_far(arguments, &file)).transpose()?,
    })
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
        ProveError::Interrupted => Halt {
            exit: Exit::Interrupted,
            report: miette::miette!("interrupted before anything was tried"),
        },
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
