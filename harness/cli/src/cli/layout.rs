//! Arranges the help, so that a newcomer meets the few commands and options that most runs need.

use std::fmt::Write as _;

use clap::{Arg, Command};

const COMMAND_GROUPS: [(&str, &[&str]); 4] = [
    (
        "Commands",
        &["init", "harvest", "explore", "rollout", "run", "demo"],
    ),
    ("Write scenarios", &["scenario", "steps", "check", "mutate"]),
    ("Read results", &["show", "explain", "analyze", "merge"]),
    (
        "Tools",
        &[
            "clean",
            "serve",
            "lsp",
            "schema",
            "completions",
            "man",
            "help",
        ],
    ),
];

/// Options under one heading, by their long names.
struct OptionGroup {
    heading: &'static str,
    common: &'static [&'static str],
    /// Only `--help` shows these, and `-h` does not.
    rare: &'static [&'static str],
}

const OPTION_GROUPS: [OptionGroup; 4] = [
    OptionGroup {
        heading: "System",
        common: &["manifest"],
        rare: &["driver", "no-cache", "no-reuse", "real-time"],
    },
    OptionGroup {
        heading: "Selection",
        common: &[
            "fault", "job", "process", "point", "thorough", "tags", "name", "only", "mutant",
        ],
        rare: &[
            "messages",
            "depth",
            "pairs",
            "times",
            "shard",
            "targeted-only",
            "list",
            "format",
        ],
    },
    OptionGroup {
        heading: "Execution",
        common: &["jobs", "for", "fail-fast", "repeat"],
        rare: &["seed", "order", "resume", "inspect", "idle-timeout"],
    },
    OptionGroup {
        heading: "Results",
        common: &["check", "accept", "report"],
        rare: &[
            "reports",
            "keep-runs",
            "keep",
            "timings",
            "verbose",
            "quiet",
        ],
    },
];

/// The options of `init` describe a system instead of a run.
const INIT_GROUPS: [OptionGroup; 3] = [
    OptionGroup {
        heading: "System",
        common: &["from", "process", "queue", "uses", "database", "prepare"],
        rare: &["external", "env", "env-file", "driver"],
    },
    OptionGroup {
        heading: "Workload",
        common: &["submit", "submit-command"],
        rare: &["header"],
    },
    OptionGroup {
        heading: "Manifest",
        common: &["force"],
        rare: &["name", "manifest", "no-record"],
    },
];

pub(super) fn arrange(root: Command) -> Command {
    // The root takes the options of `run`, whose own help describes them.
    let template = format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n\n{}{{after-help}}",
        list_commands(&root)
    );
    root.help_template(template).mut_subcommands(|command| {
        let groups: &[OptionGroup] = match command.get_name() {
            "init" => &INIT_GROUPS,
            "explore" | "rollout" | "harvest" | "run" | "mutate" | "merge" => &OPTION_GROUPS,
            _ => &[],
        };
        command.mut_args(|option| place(option, groups))
    })
}

/// clap has no headings for subcommands.
fn list_commands(root: &Command) -> String {
    let header = root.get_styles().get_header();
    let literal = root.get_styles().get_literal();
    let mut text = String::new();
    for (heading, names) in COMMAND_GROUPS {
        let _ = writeln!(text, "{header}{heading}:{header:#}");
        for command in names.iter().filter_map(|name| root.find_subcommand(name)) {
            let about = command.get_about().unwrap_or_default();
            let _ = writeln!(
                text,
                "  {literal}{:13}{literal:#}{about}",
                command.get_name()
            );
        }
        text.push('\n');
    }
    text + "For the options of a command, run `rehearse COMMAND -h`. For the version, run `rehearse -V`."
}

fn place(option: Arg, groups: &[OptionGroup]) -> Arg {
    let name = option.get_long().unwrap_or_default();
    for group in groups {
        let is_rare = group.rare.contains(&name);
        if is_rare || group.common.contains(&name) {
            return option.help_heading(group.heading).hide_short_help(is_rare);
        }
    }
    option
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::root_command;

    /// The height of a terminal window on a laptop.
    const SCREEN_LINES: usize = 36;

    #[test]
    fn every_command_is_listed_once() {
        let root = root_command();
        let mut defined: Vec<&str> = root.get_subcommands().map(Command::get_name).collect();
        let mut listed = COMMAND_GROUPS.map(|(_, names)| names).concat();
        defined.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, defined);
    }

    #[test]
    fn short_help_fits_on_one_screen() {
        let mut root = root_command().term_width(100);
        root.build();
        for command in root.get_subcommands().chain([&root]) {
            let help = command.clone().render_help().to_string();
            assert!(help.lines().count() <= SCREEN_LINES, "{help}");
        }
    }
}
