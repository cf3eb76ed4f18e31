//! Reads commands and their environment variables.

use std::collections::BTreeMap;

use rehearsal_core::redact::redactor;

use crate::error::problem::ManifestErrorKind;
use crate::keys::{ValueType, keys};
use crate::reader::context::Context;
use crate::reader::placeholders::Placeholders;
use crate::reader::table::Table;
use crate::reader::tls::check_variable;
use crate::reader::value::{
    child_path, item_path, list, mapping, read_each, template, text, wrong_type,
};
use crate::values::command_line::{CommandLineError, split_command_line};
use crate::values::template::{Lookup, Template, TemplatePart, UnknownPlaceholder, render_table};
use crate::yaml::node::{Node, Value};

/// A program with its arguments and environment, which may contain placeholders.
#[derive(Clone, Debug)]
pub struct Command {
    /// The program, followed by its arguments. A program path that contains `/` is relative to the
    /// manifest's directory.
    pub words: Vec<Template>,
    /// Variables to set, in addition to the few that are inherited from the harness.
    pub environment: BTreeMap<String, Template>,
    /// The files, directories and globs that a `prepare` command reads, if it declares them.
    pub inputs: Option<Vec<String>>,
    /// The image in which the container driver runs the command, unless it is a process.
    pub image: Option<String>,
    /// The line on which the manifest defines the command.
    pub line: Option<usize>,
}

impl Command {
    /// Returns the names of all placeholders in the arguments and the environment.
    pub fn placeholders(&self) -> impl Iterator<Item = &str> {
        let templates = self.words.iter().chain(self.environment.values());
        templates.flat_map(Template::placeholders)
    }

    /// Substitutes all placeholders.
    pub fn render(&self, lookup: &Lookup<'_>) -> Result<RenderedCommand, UnknownPlaceholder> {
        Ok(RenderedCommand {
            words: self
                .words
                .iter()
                .map(|word| word.render(lookup))
                .collect::<Result<_, _>>()?,
            environment: render_table(&self.environment, lookup)?,
        })
    }
}

/// A command after placeholder substitution.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RenderedCommand {
    /// The program, followed by its arguments.
    pub words: Vec<String>,
    /// Variables to set, in addition to the few that are inherited from the harness.
    pub environment: BTreeMap<String, String>,
}

keys! {
    CommandKeys: "command", "Commands";

    /// The program and its arguments, as a string or a list. A program path that contains `/` is
    /// relative to the manifest.
    COMMAND("command") {
        shape: AnyOf(&[Text, List(&Scalar)]),
        default: Required,
        example: "[bin/shop, worker]",
    }
    /// Environment variables to set. Values can contain placeholders. Only a few basic variables
    /// are inherited from your shell.
    ENVIRONMENT("environment") {
        shape: Map(&Scalar),
        default: Described("none"),
        example: "{ POLL_INTERVAL: 20ms }",
    }
    /// With the container driver: the image that contains the program. Not for `build`.
    IMAGE("image") {
        shape: Text,
        default: Described("`prepare` runs on this machine, and others in a minimal image"),
        example: "registry.example/shop:7",
    }
    /// Under `prepare`: the files, directories and globs that determine the command's result,
    /// relative to the manifest. If every command has `inputs`, the databases are cached.
    INPUTS("inputs") {
        shape: List(&Text),
        default: Described("no caching"),
        example: "[migrations, requirements.txt]",
    }
}

/// Reads a list of commands. Each is a string, a list of words, or a mapping with `command` and
/// `environment`. Only the list with the title [`PREPARE`] can have `inputs`.
pub(crate) fn read_commands<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: &str,
    placeholders: &Placeholders,
) -> Option<Vec<Command>> {
    let items = list(cx, node, title)?;
    let is_prepare = title == PREPARE;
    let is_migration = title == super::rollout::MIGRATE;
    read_each(items.iter().enumerate(), |(index, item)| {
        let title = item_path(title, index);
        if matches!(item.value, Value::Table(_)) {
            let table = Table::read(cx, item, CommandKeys::ALL, title)?;
            if !is_prepare {
                reject_inputs(cx, &table);
            }
            if !is_prepare && !is_migration {
                table.reject(
                    cx,
                    &[CommandKeys::IMAGE],
                    "a command that is not under `build`",
                );
            }
            let inputs = table.if_set(cx, CommandKeys::INPUTS, read_inputs);
            let command = read_command(cx, &table, placeholders)?;
            Some(Command {
                inputs: inputs?,
                ..command
            })
        } else {
            let words = read_words(cx, item, &title, placeholders)?;
            Some(Command {
                words,
                environment: BTreeMap::new(),
                inputs: None,
                image: None,
                line: Some(cx.source.locate(item.span).line),
            })
        }
    })
}

/// The title of the `prepare` commands in error messages.
pub(crate) const PREPARE: &str = "`prepare`";

pub(crate) fn reject_inputs<'n>(cx: &mut Context<'n>, table: &Table<'n>) {
    table.reject(cx, &[CommandKeys::INPUTS], "a `prepare` command");
}

fn read_inputs<'n>(cx: &mut Context<'n>, node: &'n Node, key_path: &str) -> Option<Vec<String>> {
    read_each(list(cx, node, key_path)?, |item| {
        text(cx, item, key_path).map(str::to_owned)
    })
}

/// Reads the `command`, `environment` and `image` keys of a mapping.
pub(crate) fn read_command<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    placeholders: &Placeholders,
) -> Option<Command> {
    let image = table.get(CommandKeys::IMAGE);
    let command = read_command_in(cx, table, placeholders, image);
    let image = table
        .text(cx, CommandKeys::IMAGE)?
        .map(|(name, _)| name.to_owned());
    Some(Command { image, ..command? })
}

/// Reads a command that may run in an image. Its program then need not exist on this machine.
pub(crate) fn read_command_in<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    placeholders: &Placeholders,
    image: Option<&Node>,
) -> Option<Command> {
    let key_path = table.key_path(CommandKeys::COMMAND);
    let words = table
        .require(cx, CommandKeys::COMMAND)
        .and_then(|node| Some((read_words(cx, node, &key_path, placeholders)?, node)));
    if let Some((words, node)) = &words
        && !cx.has_build
        && image.is_none()
    {
        check_program(cx, node, words);
    }
    let environment = table.or_default(cx, CommandKeys::ENVIRONMENT, |cx, node, path| {
        read_environment(cx, node, path, placeholders)
    });
    let (words, node) = words?;
    Some(Command {
        words,
        environment: environment?,
        inputs: None,
        image: None,
        line: Some(cx.source.locate(node.span).line),
    })
}

fn read_words<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    key_path: &str,
    placeholders: &Placeholders,
) -> Option<Vec<Template>> {
    match &node.value {
        Value::Text(line) => match split_command_line(line) {
            Ok(words) => read_each(&words, |word| cx.template(node.span, word, placeholders)),
            Err(error) => cx.fail(node.span, ManifestErrorKind::CommandLine { error }),
        },
        Value::List(items) => {
            let words: Vec<_> =
                read_each(items, |item| template(cx, item, key_path, placeholders))?;
            if words.first().is_none_or(|program| program.parts.is_empty()) {
                let kind = ManifestErrorKind::CommandLine {
                    error: CommandLineError::Empty,
                };
                return cx.fail(node.span, kind);
            }
            Some(words)
        }
        _ => wrong_type(
            cx,
            node,
            key_path.to_owned(),
            "a string or a list of arguments",
        ),
    }
}

/// Reports an error if the program is given as a path that does not exist.
fn check_program(cx: &mut Context<'_>, node: &Node, words: &[Template]) {
    let Some([TemplatePart::Text(program)]) = words.first().map(|word| word.parts.as_slice())
    else {
        return;
    };
    let path = cx.root.join(program);
    if program.contains('/') && cx.has_project && !path.is_file() {
        let path = path.components().collect();
        let span = cx.source.narrow(node.span, program);
        cx.report(span, ManifestErrorKind::ProgramNotFound { path });
    }
}

fn read_environment<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: &str,
    placeholders: &Placeholders,
) -> Option<BTreeMap<String, Template>> {
    read_each(mapping(cx, node, title)?, |(name, key, value)| {
        let is_valid = name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
            && name
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "_.".contains(c));
        if !is_valid {
            let name = name.to_owned();
            cx.report(key, ManifestErrorKind::VariableName { name });
        }
        let Some(template) = template(cx, value, &child_path(title, name), placeholders) else {
            // The error quotes the value, and a `$` is common in a password.
            if let Value::Text(written) = &value.value {
                redactor().guess_variable(name, written);
            }
            return None;
        };
        check_variable(cx, value.span, name, &template)?;
        is_valid.then(|| (name.to_owned(), template))
    })
}

/// The type of value that [`read_commands`] accepts.
pub(crate) const COMMAND_LIST: ValueType = ValueType::List(&COMMAND);
/// The type of one of its items.
pub(crate) const COMMAND: ValueType = ValueType::AnyOf(&[
    ValueType::Text,
    ValueType::List(&ValueType::Scalar),
    ValueType::Table(CommandKeys::ALL),
]);
