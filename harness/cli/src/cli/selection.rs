//! The options that select scenarios.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::{Args, CommandFactory as _};
use regex::Regex;
use rehearsal_gherkin::{Order, PathFilter, Scenario, Selection, SelectionError};
use rehearsal_run::Exit;
use rehearsal_run::shards::{Command, ShardFile};

use super::{CommandError, Console, FEATURES, ManifestArgument};

#[derive(Clone, Debug, Args)]
pub(super) struct SelectionArguments {
    /// Scenarios to select [default: features/ next to the manifest]
    ///
    /// Each value is a feature file, a directory or `FILE:LINE`. Use @LIST to read the values from
    /// a file named LIST, one per line.
    #[arg(value_name = "SELECTION")]
    paths: Vec<String>,
    /// Select scenarios by tag expression, such as '@slow and not @docker'
    ///
    /// If you repeat this option, a scenario must match every expression.
    #[arg(long, short, value_name = "EXPRESSION")]
    tags: Vec<String>,
    /// Select scenarios whose name matches this regular expression (can be repeated)
    #[arg(long, short, value_name = "REGEX")]
    name: Vec<String>,
    /// Split the scenarios into N shards and select only shard K (see `rehearse merge`)
    #[arg(long, value_name = "K/N")]
    shard: Option<String>,
    /// Order in which scenarios start: `defined` (as written) or `random:SEED`
    #[arg(long, value_name = "ORDER", default_value = "defined")]
    order: String,
}

impl SelectionArguments {
    pub(super) fn pick(&self, manifest: &ManifestArgument) -> Result<Picked, CommandError> {
        let default_dir = manifest.sibling(FEATURES);
        if self.paths.is_empty() && !default_dir.exists() {
            let default_dir = default_dir.display();
            if !manifest.path().exists() {
                return Err(CommandError::invalid(miette::miette!(
                    help = "change to your project's directory, or create a manifest with `rehearse init`",
                    "cannot find the manifest `{}` or the directory `{default_dir}`",
                    manifest.path().display()
                )));
            }
            return Err(CommandError::invalid(miette::miette!(
                help = "add scenarios there, pass a feature file, or use `rehearse explore`, which \
                     needs no scenarios",
                "cannot find the features directory `{default_dir}`"
            )));
        }
        let selection = self.selection(&default_dir)?;
        let is_full_suite = !selection.has_filters()
            && matches!(selection.paths.as_slice(), [PathFilter::Path(path)] if *path == default_dir);
        match selection.select() {
            Ok(scenarios) => Ok(Picked::Scenarios(scenarios, is_full_suite)),
            Err(SelectionError::EmptyRerunList { path }) => Ok(Picked::EmptyRerunList(path)),
            Err(error) => Err(to_command_error(error)),
        }
    }

    /// Like [`Self::pick`], but allows a missing features directory. A project that only uses
    /// `explore` has no scenarios.
    pub(super) fn pick_if_any(&self, manifest: &ManifestArgument) -> Result<Picked, CommandError> {
        if self.paths.is_empty() && !manifest.sibling(FEATURES).exists() {
            return Ok(Picked::Scenarios(Vec::new(), true));
        }
        self.pick(manifest)
    }

    /// Returns the arguments that choose the scenarios.
    pub(super) fn to_args(&self) -> Vec<String> {
        let tags = self.tags.iter().map(|tags| format!("--tags={tags}"));
        let names = self.name.iter().map(|name| format!("--name={name}"));
        let shard = self.shard.iter().map(|shard| format!("--shard={shard}"));
        let paths = self.paths.iter().cloned();
        paths.chain(tags).chain(names).chain(shard).collect()
    }

    /// Describes the selected shard for `rehearse merge` and `--resume`.
    pub(super) fn shard(
        &self,
        manifest: &ManifestArgument,
        system: &str,
    ) -> Result<ShardFile, CommandError> {
        let mut selection = self.selection(&manifest.sibling(FEATURES))?;
        let shard = ShardFile::new(Command::Run, system, selection.shard.take())
            .with_sources(&manifest.path());
        selection.order = Order::Defined;
        let all = selection.select().map_err(to_command_error)?;
        Ok(shard.with_work(all.iter().map(|scenario| scenario.fingerprint())))
    }

    fn selection(&self, default_dir: &Path) -> Result<Selection, CommandError> {
        let names = self.name.iter().map(|name| {
            Regex::new(name).map_err(|error| {
                let help = "use a valid regular expression; escape special characters with `\\`";
                CommandError::invalid(miette::miette!(
                    help = help,
                    "invalid value `{name}` for `--name`: {error}"
                ))
            })
        });
        let paths = if self.paths.is_empty() {
            vec![PathFilter::Path(default_dir.to_owned())]
        } else {
            parse_all::<PathFilter>(&self.paths)?
        };
        Ok(Selection {
            paths,
            tags: parse_all(&self.tags)?,
            names: names.collect::<Result<_, _>>()?,
            shard: self
                .shard
                .as_deref()
                .map(str::parse)
                .transpose()
                .map_err(CommandError::invalid)?,
            order: self.order.parse::<Order>().map_err(CommandError::invalid)?,
        })
    }
}

/// The result of a selection.
pub(super) enum Picked {
    /// The selected scenarios, and whether they are the whole suite.
    Scenarios(Vec<Arc<Scenario>>, bool),
    /// The user passed `@LIST` to rerun failed scenarios, but the list file at this path is empty.
    EmptyRerunList(PathBuf),
}

/// Reports that the rerun list is empty.
pub(super) fn report_empty_rerun_list(path: &Path, console: &mut Console) -> Exit {
    console.print(&format!(
        "nothing to rerun: `{}` is empty because the last run passed\n",
        path.display()
    ));
    Exit::Passed
}

/// Converts `error` to a `CommandError`. If a missing path resembles a command name, suggests that
/// command.
fn to_command_error(error: SelectionError) -> CommandError {
    let SelectionError::Missing { path } = &error else {
        return CommandError::invalid(error);
    };
    match similar_command(path) {
        Some(command) if path.as_os_str() == command.as_str() => {
            CommandError::invalid(miette::miette!(
                help = format!("put the command before any options: `rehearse {command} …`"),
                "expected a feature file, found the command `{command}`"
            ))
        }
        Some(command) => CommandError::invalid(miette::miette!(
            help = format!("did you mean the command `rehearse {command}`?"),
            "{error}"
        )),
        None => CommandError::invalid(error),
    }
}

/// Returns the name of a command that equals `path` or differs from it only by a typo.
fn similar_command(path: &Path) -> Option<String> {
    let word = path.to_str()?;
    let command = super::Arguments::command();
    let names: Vec<String> = command
        .get_subcommands()
        .map(|command| command.get_name().to_owned())
        .collect();
    // Allow fewer typos in a short name such as `run`, because two edits would turn it into many
    // unrelated words.
    let max_distance = |name: &String| if name.len() > 3 { 2 } else { 1 };
    let is_similar = |name: &String| strsim::damerau_levenshtein(name, word) <= max_distance(name);
    names.into_iter().find(is_similar)
}

/// Parses each value of an option that selects scenarios.
pub(super) fn parse_all<T: std::str::FromStr<Err = SelectionError>>(
    texts: &[String],
) -> Result<Vec<T>, CommandError> {
    let parse = |text: &String| text.parse().map_err(CommandError::invalid);
    texts.iter().map(parse).collect()
}
