//! The `help`, `man`, `completions` and `schema` commands.

use clap::{Args, Command, CommandFactory as _};
use clap_complete::Shell;
use rehearsal_manifest::{nearest, reference_page, schema as manifest_schema};
use rehearsal_run::Exit;

use super::{Arguments, CommandError, Console};

#[derive(Clone, Debug, Args)]
pub(super) struct CompletionsArguments {
    /// Shell to generate completions for
    #[arg(value_name = "SHELL")]
    shell: Shell,
}

#[derive(Clone, Debug, Args)]
pub(super) struct TopicArguments {
    /// Command to describe, or `manifest` for the manifest reference
    #[arg(value_name = "TOPIC")]
    topic: Option<String>,
}

#[derive(Clone, Debug, Args)]
pub(super) struct ManArguments {
    /// Command to describe
    #[arg(value_name = "COMMAND")]
    topic: Option<String>,
}

pub(super) fn schema(console: &mut Console) -> Result<Exit, CommandError> {
    let text = serde_json::to_string_pretty(&manifest_schema());
    let text = text.map_err(|error| CommandError::harness_error(miette::miette!("{error}")))?;
    write(console, format!("{text}\n").as_bytes())
}

pub(super) fn completions(
    arguments: &CompletionsArguments,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let mut text = Vec::new();
    clap_complete::generate(
        arguments.shell,
        &mut Arguments::command(),
        "rehearse",
        &mut text,
    );
    write(console, &text)
}

pub(super) fn man(arguments: &ManArguments, console: &mut Console) -> Result<Exit, CommandError> {
    let mut command = super::root_command();
    command.build();
    let command = match &arguments.topic {
        None => command,
        Some(name) => {
            let name = name.as_str();
            let found = find(&command, name)?.clone();
            found.display_name(format!("rehearse-{name}"))
        }
    };
    let mut text = Vec::new();
    clap_mangen::Man::new(command)
        .render(&mut text)
        .map_err(|error| CommandError::from_output_error(&error))?;
    write(console, &text)
}

pub(super) fn help(
    arguments: &TopicArguments,
    mut command: Command,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    command.build();
    let text = match arguments.topic.as_deref() {
        Some("manifest") => reference_page(),
        None => command.render_long_help().to_string(),
        Some(name) => find(&command, name)?.clone().render_long_help().to_string(),
    };
    write(console, text.as_bytes())
}

fn find<'c>(command: &'c Command, name: &str) -> Result<&'c Command, CommandError> {
    command.find_subcommand(name).ok_or_else(|| {
        let names = command.get_subcommands().map(Command::get_name);
        let known: Vec<&str> = names.chain(["manifest"]).collect();
        let help = match nearest(name, known.iter().copied()) {
            Some(nearest) => format!("did you mean `{nearest}`?"),
            None => format!("available topics: {}", known.join(", ")),
        };
        CommandError::invalid(miette::miette!(help = help, "unknown topic `{name}`"))
    })
}

pub(super) fn write(console: &mut Console, text: &[u8]) -> Result<Exit, CommandError> {
    let written = console.out.write_all(text);
    written
        .and_then(|()| console.out.flush())
        .map_err(|error| CommandError::from_output_error(&error))?;
    Ok(Exit::Passed)
}
