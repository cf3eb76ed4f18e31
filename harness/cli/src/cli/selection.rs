//! Which scenarios a command is about.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::{Args, CommandFactory as _};
use regex::Regex;
use rehearsal_gherkin::{Exit, Order, Scenario, Selection, SelectionError, Selector};

use super::{FEATURES, Halt, ManifestArgument, Surroundings};
use crate::prove::fingerprint;
use crate::shards::{Command, ShardFile};

/// Which scenarios.
#[derive(Clone, Debug, Args)]
pub(super) struct SelectionArguments {
    /// Feature files, directories, `FILE:LINE`, or @LIST with one of these a line [default:
    /// features/ beside the manifest]
    #[arg(value_name = "SELECTION")]
    places: Vec<String>,
    /// Only scenarios with these tags: '@slow and not @docker'; several must all hold
    #[arg(long, short, value_name = "EXPRESSION")]
    tags: Vec<String>,
    /// Only scenarios whose name matches; of several, any
    #[arg(long, short, value_name = "REGEX")]
    name: Vec<String>,
    /// Only the K-th of N shares
    #[arg(long, value_name = "K/N")]
    shard: Option<String>,
    /// In which order they start: defined, or random:SEED
    #[arg(long, value_name = "ORDER", default_value = "defined")]
    order: String,
}

impl SelectionArguments {
    pub(super) fn pick(&self, manifest: &ManifestArgument) -> Result<Picked, Halt> {
        let usual = manifest.beside(FEATURES);
        if self.places.is_empty() && !usual.exists() {
            let usual = usual.display();
            if !manifest.path().exists() {
                return Err(Halt::invalid(miette::miette!(
                    help = "go to the directory of the system, or begin with `rehearse init`",
                    "there is neither a manifest `{}` nor a directory `{usual}`",
                    manifest.path().display()
                )));
            }
            return Err(Halt::invalid(miette::miette!(
                help =
                    "write scenarios there, or name a feature file; `rehearse explore` needs none",
                "there is no `{usual}`, where the features of this manifest are looked for"
            )));
        }
        let selection = self.selection(&usual)?;
        let whole = !selection.narrows()
            && matches!(selection.places.as_slice(), [Selector::Path(path)] if *path == usual);
        match selection.pick() {
            Ok(scenarios) => Ok(Picked::Scenarios(scenarios, whole)),
            Err(SelectionError::NothingAgain { path }) => Ok(Picked::NothingAgain(path)),
            Err(error) => Err(unpicked(error)),
        }
    }

    /// The same, where it is fine that there are no features yet: a system that is explored
    /// needs none.
    pub(super) fn pick_if_any(&self, manifest: &ManifestArgument) -> Result<Picked, Halt> {
        if self.places.is_empty() && !manifest.beside(FEATURES).exists() {
            return Ok(Picked::Scenarios(Vec::new(), true));
        }
        self.pick(manifest)
    }

    /// Describes this shard for `rehearse merge`, if `--shard` was given.
    pub(super) fn shard(
        &self,
        manifest: &ManifestArgument,
        system: &str,
    ) -> Result<Option<ShardFile>, Halt> {
        let mut selection = self.selection(&manifest.beside(FEATURES))?;
        let Some(shard) = selection.shard.take() else {
            return Ok(None);
        };
        selection.order = Order::Defined;
        let all = selection.pick().map_err(unpicked)?;
        let all = all.iter().map(|scenario| fingerprint(scenario));
        Ok(Some(ShardFile::new(Command::Run, system, Some(shard), all)))
    }

    fn selection(&self, usual: &Path) -> Result<Selection, Halt> {
        fn all<T: std::str::FromStr<Err = SelectionError>>(
            texts: &[String],
        ) -> Result<Vec<T>, Halt> {
            let parsed = texts.iter().map(|text| text.parse());
            parsed.collect::<Result<_, _>>().map_err(Halt::invalid)
        }
        let names = self.name.iter().map(|name| {
            Regex::new(name).map_err(|error| {
                let help = "write a regular expression, or escape its special characters with `\\`";
                Halt::invalid(miette::miette!(help = help, "`--name {name}`: {error}"))
            })
        });
        let places = if self.places.is_empty() {
            vec![Selector::Path(usual.to_owned())]
        } else {
            all::<Selector>(&self.places)?
        };
        Ok(Selection {
            places,
            tags: all(&self.tags)?,
            names: names.collect::<Result<_, _>>()?,
            shard: self
                .shard
                .as_deref()
                .map(str::parse)
                .transpose()
                .map_err(Halt::invalid)?,
            order: self.order.parse::<Order>().map_err(Halt::invalid)?,
        })
    }
}

/// What a selection comes to.
pub(super) enum Picked {
    /// These scenarios, and whether they are all that there are.
    Scenarios(Vec<Arc<Scenario>>, bool),
    /// The list of what did not pass is empty.
    NothingAgain(PathBuf),
}

/// Says of an empty list that there is nothing to do.
pub(super) fn nothing_again(path: &Path, surroundings: &mut Surroundings) -> Exit {
    surroundings.say(&format!(
        "nothing is to run again: `{}` is empty, as all passed that ran last\n",
        path.display()
    ));
    Exit::Passed
}

/// Why nothing was selected; a command may have been meant.
fn unpicked(error: SelectionError) -> Halt {
    let SelectionError::Missing { path } = &error else {
        return Halt::invalid(error);
    };
    match mistyped(path) {
        Some(command) if path.as_os_str() == command.as_str() => Halt::invalid(miette::miette!(
            help = format!("write the command first: `rehearse {command} …`"),
            "`{command}` is a command, and stands where a feature file is expected"
        )),
        Some(command) => Halt::invalid(miette::miette!(
            help = format!("did you mean the command `rehearse {command}`?"),
            "{error}"
        )),
        None => Halt::invalid(error),
    }
}

/// A path that is probably meant to be a command.
fn mistyped(path: &Path) -> Option<String> {
    let word = path.to_str()?;
    let command = super::Arguments::command();
    let names: Vec<String> = command
        .get_subcommands()
        .map(|command| command.get_name().to_owned())
        .collect();
    // Short words are near to many.
    let slip = |name: &String| if name.len() > 3 { 2 } else { 1 };
    let near = |name: &String| strsim::damerau_levenshtein(name, word) <= slip(name);
    names.into_iter().find(near)
}
