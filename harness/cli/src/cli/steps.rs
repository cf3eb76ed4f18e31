//! `rehearse steps`: lists the steps that scenarios can use.

use std::fmt::Write as _;

use clap::Args;
use indexmap::IndexSet;
use rehearsal_gherkin::{CompiledLibrary, Project as _, Step, StepKind, StepText, Suggestion};
use rehearsal_run::Exit;
use serde::Serialize;

use super::{Application, CommandError, Console, ManifestArgument};

#[derive(Clone, Debug, Args)]
pub(super) struct StepsArguments {
    #[command(flatten)]
    manifest: ManifestArgument,
    /// Show the complete steps that come closest to these words
    ///
    /// The output also lists matching names from the manifest, such as stages and processes.
    #[arg(value_name = "WORD")]
    words: Vec<String>,
    /// Print the steps as JSON
    #[arg(long)]
    json: bool,
}

#[derive(Serialize)]
struct ListedStep<'a> {
    group: &'a str,
    kinds: Vec<StepKind>,
    expression: &'a str,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    aliases: &'a [String],
    doc: &'a str,
    example: &'a str,
    location: String,
}

pub(super) fn steps(
    application: &Application,
    arguments: &StepsArguments,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let has_no_manifest = !arguments.manifest.is_available();
    let project = if has_no_manifest {
        application.placeholder_suite()
    } else {
        application.suite(&arguments.manifest.path())
    };
    let project = project.map_err(CommandError::invalid)?;
    let library = project
        .step_library()
        .compile()
        .map_err(|errors| CommandError::harness_error(miette::miette!("{errors}")))?;
    let words: Vec<String> = arguments
        .words
        .iter()
        .map(|word| word.to_lowercase())
        .collect();
    let suggestions = search(&library, &arguments.words.join(" "));
    let steps: Vec<&Step<_>> = if words.is_empty() {
        library.steps().iter().collect()
    } else {
        let indexes: IndexSet<usize> = suggestions
            .iter()
            .map(|suggestion| suggestion.step)
            .collect();
        indexes
            .into_iter()
            .map(|index| &library.steps()[index])
            .collect()
    };
    let text = if arguments.json {
        let entries: Vec<ListedStep<'_>> = steps.into_iter().map(entry).collect();
        let text = serde_json::to_string_pretty(&entries);
        text.map_err(|error| CommandError::harness_error(miette::miette!("{error}")))? + "\n"
    } else {
        let mut text = if words.is_empty() {
            list(&steps)
        } else {
            let doc = |suggestion: &Suggestion| &library.steps()[suggestion.step].doc;
            let describe = |suggestion: &Suggestion| {
                format!(
                    "{} {}\n    {}\n",
                    suggestion.kind,
                    suggestion.text,
                    doc(suggestion)
                )
            };
            suggestions.iter().map(describe).collect()
        };
        let mut has_match = !steps.is_empty();
        // If the user has no manifest, the names of processes, stages and queues come from a
        // placeholder project, so do not list them.
        let names_by_parameter = library.names().filter(|_| !has_no_manifest);
        for (kind, names) in names_by_parameter {
            let doc = |name: &str| {
                library
                    .name_description(kind, name)
                    .unwrap_or_default()
                    .to_owned()
            };
            let is_match = |name: &String| {
                let text = format!("{name} {}", doc(name)).to_lowercase();
                words.iter().all(|word| text.contains(word))
            };
            let matching: Vec<&String> = names.iter().filter(|name| is_match(name)).collect();
            if words.is_empty() || !matching.is_empty() {
                has_match = true;
                text += &format_names(kind, &matching, doc);
            }
        }
        if !has_match {
            let words = arguments.words.join(" ");
            let help = "run `rehearse steps` to list all steps";
            return Err(CommandError::invalid(miette::miette!(
                help = help,
                "no step or name matches `{words}`"
            )));
        }
        if words.is_empty() {
            text += BUILT_IN_PARAMETERS;
            if has_no_manifest {
                text += "\nNo manifest was found, so the names of your processes, stages and queues are \
                 not listed.\n";
            }
        }
        text
    };
    console
        .out
        .write_all(text.as_bytes())
        .map_err(|error| CommandError::from_output_error(&error))?;
    Ok(Exit::Passed)
}

/// Formats the possible values of one step parameter. If any value has a description, each value
/// gets its own line. Otherwise, all values are on one line.
fn format_names(kind: &str, names: &[&String], doc: impl Fn(&str) -> String) -> String {
    if names.iter().all(|name| doc(name).is_empty()) {
        let names: Vec<&str> = names.iter().map(|name| name.as_str()).collect();
        return format!("{{{kind}}}: {}\n", names.join(", "));
    }
    let width = names
        .iter()
        .map(|name| name.chars().count())
        .max()
        .unwrap_or(0);
    let lines = names.iter().map(|name| {
        let line = format!("    {name:width$}  {}", doc(name));
        format!("{}\n", line.trim_end())
    });
    format!("{{{kind}}}:\n{}", lines.collect::<String>())
}

const BUILT_IN_PARAMETERS: &str = "\
{duration}: 2s, 150 ms, 2 seconds
{signal}: SIGKILL, SIGTERM, SIGSTOP …
{message}: M3
{messages}: M1; M1 to M5; M1, M2 and M4; all messages
{target}: M1 to M5 or each message (counted per message); any message (counted together)
{times}: once; twice; 3 times; the first 3 times; the 2nd time; every time
{count}: 3; exactly 3; 2 to 4; at least 2; no
{int}: 3   {float}: 0.5   {word}: a single word, or text in quotes   {string}: \"in quotes\"
";

fn entry<W>(step: &Step<W>) -> ListedStep<'_> {
    ListedStep {
        group: &step.group,
        kinds: std::iter::once(step.kind)
            .chain(step.also.iter().copied())
            .collect(),
        expression: &step.expression,
        aliases: &step.aliases,
        doc: &step.doc,
        example: &step.example,
        location: format!("{}:{}", step.location.file(), step.location.line()),
    }
}

/// Returns the valid steps that come closest to `words`, as the hints for an undefined step do.
fn search<W>(library: &CompiledLibrary<W>, words: &str) -> Vec<Suggestion> {
    library.search(None, words, None, |suggestion| {
        library.accepts(&StepText::new(suggestion.kind, suggestion.text.clone()))
    })
}

/// Formats the steps by group, in the order in which they were defined.
fn list<W>(steps: &[&Step<W>]) -> String {
    let mut groups: Vec<&str> = Vec::new();
    for step in steps {
        if !groups.contains(&step.group.as_str()) {
            groups.push(&step.group);
        }
    }
    let mut text = String::new();
    for group in groups {
        let _ = writeln!(text, "{group}");
        for step in steps.iter().filter(|step| step.group == group) {
            let also: Vec<String> = step
                .also
                .iter()
                .map(|kind| format!(" (or {kind})"))
                .collect();
            let _ = writeln!(text, "  {}{} {}", step.kind, also.concat(), step.expression);
            for line in step.doc.lines() {
                let _ = writeln!(text, "      {line}");
            }
            for (number, line) in step.example.lines().enumerate() {
                let head = if number == 0 { "e.g. " } else { "     " };
                let _ = writeln!(text, "      {head}{line}");
            }
        }
        text.push('\n');
    }
    text
}
