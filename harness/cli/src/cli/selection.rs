//! The options that select scenarios.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::{Args, CommandFactory as _};
use regex::Regex;
use rehearsal_gherkin::{Exit, Order, Scenario, Selection, SelectionError, Selector};

use super::{FEATURES, Halt, ManifestArgument, Surroundings};
use crate::mutate::fingerprint;
use crate::shards::{Command, ShardFile};

#[derive(Clone, Debug, Args)]
pub(super) struct SelectionArguments {
    /// Feature files, directories, FILE:LINE, or @LIST for a file that lists one of these per line
    /// [default: features/ next to the manifest]
    #[arg(value_name = "SELECTION")]
    paths: Vec<String>,
    /// Select scenarios by tag expression, such as '@slow and not @docker' (if repeated, all must
    /// match)
    #[arg(long, short, value_name = "EXPRESSION")]
    tags: Vec<String>,
    /// Select scenarios whose name matches this pattern (if repeated, any may match)
    #[arg(long, short, value_name = "REGEX")]
    name: Vec<String>,
    /// Select only shard K of N (combine the results with `rehearse merge`)
    #[arg(long, value_name = "K/N")]
    shard: Option<String>,
    /// Order in which scenarios start: defined or random:SEED
    #[arg(long, value_name = "ORDER", default_value = "defined")]
    order: String,
}

impl SelectionArguments {
    pub(super) fn pick(&self, manifest: &ManifestArgument) -> Result<Picked, Halt> {
        let usual = manifest.beside(FEATURES);
        if self.paths.is_empty() && !usual.exists() {
            let usual = usual.display();
            if !manifest.path().exists() {
                return Err(Halt::invalid(miette::miette!(
                    help = "change to your project's directory, or create a manifest with `rehearse init`",
                    "cannot find the manifest `{}` or the directory `{usual}`",
                    manifest.path().display()
                )));
            }
            return Err(Halt::invalid(miette::miette!(
                help = "add scenarios there, pass a feature file, or use `rehearse explore`, which \
                     needs no scenarios",
                "cannot find the features directory `{usual}`"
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

    /// Like [`Self::pick`], but allows a missing features directory, because `explore` needs no
    /// scenarios.
    pub(super) fn pick_if_any(&self, manifest: &ManifestArgument) -> Result<Picked, Halt> {
        if self.paths.is_empty() && !manifest.beside(FEATURES).exists() {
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
                let help = "use a valid regular expression; escape special characters with `\\`";
                Halt::invalid(miette::miette!(
                    help = help,
                    "invalid value `{name}` for `--name`: {error}"
                ))
            })
        });
        let places = if self.paths.is_empty() {
            vec![Selector::Path(usual.to_owned())]
        } else {
            all::<Selector>(&self.paths)?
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

/// The result of a selection.
pub(super) enum Picked {
    /// The selected scenarios, and whether they are the whole suite.
    Scenarios(Vec<Arc<Scenario>>, bool),
    /// The rerun list at this path is empty.
    NothingAgain(PathBuf),
}

/// Reports that the rerun list is empty.
pub(super) fn nothing_again(path: &Path, surroundings: &mut Surroundings) -> Exit {
    surroundings.say(&format!(
        "nothing to rerun: `{}` is empty because the last run passed\n",
        path.display()
    ));
    Exit::Passed
}

/// Converts a selection error, with a hint if the path looks like a command.
fn unpicked(error: SelectionError) -> Halt {
    let SelectionError::Missing { path } = &error else {
        return Halt::invalid(error);
    };
    match mistyped(path) {
        Some(command) if path.as_os_str() == command.as_str() => Halt::invalid(miette::miette!(
            help = format!("put the command before any options: `rehearse {command} …`"),
            "expected a feature file, found the command `{command}`"
        )),
        Some(command) => Halt::invalid(miette::miette!(
            help = format!("did you mean the command `rehearse {command}`?"),
            "{error}"
        )),
        None => Halt::invalid(error),
    }
}

/// Returns the command that `path` is probably a typo of.
fn mistyped(path: &Path) -> Option<String> {
    let word = path.to_str()?;
    let command = super::Arguments::command();
    let names: Vec<String> = command
        .get_subcommands()
        .map(|command| command.get_name().to_owned())
        .collect();
    // Allow fewer typos in short names, which resemble many words.
    let slip = |name: &String| if name.len() > 3 { 2 } else { 1 };
    let near = |name: &String| strsim::damerau_levenshtein(name, word) <= slip(name);
    names.into_iter().find(near)
}
