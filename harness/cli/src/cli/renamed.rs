//! Replaces old spellings of commands, flags and flag values before the arguments are parsed.
//!
//! The old spellings are listed in [`rehearsal_core::renamed`].

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;

use clap::{Arg, Command};
use rehearsal_core::renamed::{COMMANDS, FLAG_VALUES, FLAGS, Rename, warning};

use super::environment::variable_name;

/// The subcommands whose positional argument is the name of another subcommand.
const TOPIC_COMMANDS: [&str; 2] = ["help", "man"];

/// A command line that uses only current spellings.
#[derive(Debug, Default)]
pub(super) struct Rewritten {
    pub(super) args: Vec<OsString>,
    /// One warning for each old spelling that was used.
    pub(super) warnings: Vec<String>,
}

/// Rewrites `args`, which start with the program name. `env` looks up an environment variable.
pub(super) fn rewrite(
    root: &Command,
    args: impl IntoIterator<Item = OsString>,
    env: impl Fn(&str) -> Option<OsString>,
) -> Rewritten {
    let mut rewritten = Rewritten {
        args: args.into_iter().collect(),
        warnings: Vec::new(),
    };
    let index = subcommand_index(root, &rewritten.args);
    let Some(name) = rewritten.args.get(index).cloned() else {
        return rewritten;
    };
    let name = rewritten.replace(COMMANDS, "", &name);
    let Some(command) = root.find_subcommand(&name) else {
        return rewritten;
    };
    rewritten.args[index] = name;
    let rest = rewritten.args.split_off(index + 1);
    let rest = rewritten.rewrite_args(command, rest);
    rewritten.push_variables(command, &rest, env);
    rewritten.args.extend(rest);
    rewritten
}

impl Rewritten {
    /// Rewrites the arguments that follow the subcommand.
    fn rewrite_args(&mut self, command: &Command, args: Vec<OsString>) -> Vec<OsString> {
        let scope = command.get_name();
        let mut output = Vec::new();
        // Holds the previous argument if it is a flag, because the current argument may be its
        // value.
        let mut previous_flag: Option<OsString> = None;
        let mut after_separator = false;
        for arg in args {
            let open_flag = previous_flag.take();
            after_separator |= arg == "--";
            output.push(match (split_flag(&arg), open_flag) {
                (Some((flag, value)), _) if !after_separator => {
                    let flag = self.replace(FLAGS, scope, flag);
                    previous_flag = value.is_none().then(|| flag.clone());
                    match value {
                        Some(value) => join_flag(&flag, &self.replace_values(scope, &flag, value)),
                        None => flag,
                    }
                }
                (_, Some(flag)) => self.replace_values(scope, &flag, &arg),
                _ if TOPIC_COMMANDS.contains(&scope) => self.replace(COMMANDS, "", &arg),
                _ => arg,
            });
        }
        output
    }

    /// Converts environment variables to flags if they use an old name or value. The command line
    /// overrides both variables, and the new variable overrides the old one.
    fn push_variables(
        &mut self,
        command: &Command,
        args: &[OsString],
        env: impl Fn(&str) -> Option<OsString>,
    ) {
        let scope = command.get_name();
        let options = args.iter().take_while(|arg| *arg != "--");
        let given: Vec<_> = options.filter_map(|arg| Some(split_flag(arg)?.0)).collect();
        for option in command.get_arguments() {
            let Some(flag) = long_flag(option).filter(|flag| !given.contains(&flag.as_ref()))
            else {
                continue;
            };
            let variable = variable_name(&flag);
            let current = env(&variable);
            let value = current.clone().or_else(|| {
                let mut renames = FLAGS
                    .iter()
                    .filter(|it| it.scope == scope && it.new == flag);
                renames.find_map(|rename| {
                    let old_variable = variable_name(rename.old);
                    env(&old_variable).inspect(|_| self.warn(&old_variable, &variable))
                })
            });
            let Some(value) = value else { continue };
            let value = self.replace_values(scope, flag.as_ref(), &value);
            if current.as_ref() == Some(&value) {
                // The variable's name and value are both current, so clap can read it directly.
                continue;
            }
            match (option.get_action().takes_values(), value.to_str()) {
                (false, Some("false")) => {}
                (false, Some("true")) => self.args.push(flag.into()),
                _ => self.args.push(join_flag(flag.as_ref(), &value)),
            }
        }
    }

    /// Replaces each old value in a comma-separated list.
    fn replace_values(&mut self, command: &str, flag: &OsStr, values: &OsStr) -> OsString {
        let flag = flag.to_string_lossy();
        let scope = format!("{command} {flag}");
        let values = values.as_bytes().split(|byte| *byte == b',');
        let values = values.map(OsStr::from_bytes).map(|value| {
            find(FLAG_VALUES, &scope, value).map_or(value, |Rename { old, new, .. }| {
                self.warn(&format!("{flag} {old}"), &format!("{flag} {new}"));
                OsStr::new(new)
            })
        });
        values.collect::<Vec<_>>().join(OsStr::new(","))
    }

    fn replace(&mut self, table: &[Rename], scope: &str, name: &OsStr) -> OsString {
        let Some(rename) = find(table, scope, name) else {
            return name.to_owned();
        };
        self.warn(rename.old, rename.new);
        rename.new.into()
    }

    fn warn(&mut self, old: &str, new: &str) {
        let text = warning(old, new);
        if !self.warnings.contains(&text) {
            self.warnings.push(text);
        }
    }
}

fn find<'t>(table: &'t [Rename], scope: &str, old: &OsStr) -> Option<&'t Rename> {
    table.iter().find(|it| it.scope == scope && old == it.old)
}

/// Returns the index of the first argument after the program name and any global options.
fn subcommand_index(root: &Command, args: &[OsString]) -> usize {
    let mut index = 1;
    while let Some((flag, value)) = args.get(index).and_then(|arg| split_flag(arg)) {
        let mut globals = root.get_arguments().filter(|it| it.is_global_set());
        let Some(option) = globals.find(|it| long_flag(it).is_some_and(|it| *flag == *it)) else {
            break;
        };
        index += 1 + usize::from(value.is_none() && option.get_action().takes_values());
    }
    index
}

fn long_flag(option: &Arg) -> Option<String> {
    option.get_long().map(|long| format!("--{long}"))
}

/// Splits `--flag` or `--flag=value`. Returns `None` for any other argument.
fn split_flag(arg: &OsStr) -> Option<(&OsStr, Option<&OsStr>)> {
    let mut parts = arg.as_bytes().splitn(2, |byte| *byte == b'=');
    let flag = parts.next().filter(|flag| flag.starts_with(b"--"))?;
    Some((OsStr::from_bytes(flag), parts.next().map(OsStr::from_bytes)))
}

fn join_flag(flag: &OsStr, value: &OsStr) -> OsString {
    [flag, value].join(OsStr::new("="))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::cli::Arguments;
    use rehearsal_explore::FaultKind;

    /// Returns the rewritten command line, without the program name, and the warnings.
    fn rewrite_line(line: &str, env: &[(&str, &str)]) -> (String, Vec<String>) {
        let args = ["rehearse"].into_iter().chain(line.split_whitespace());
        let lookup = |name: &str| Some(env.iter().find(|it| it.0 == name)?.1.into());
        let rewritten = rewrite(&Arguments::command(), args.map(OsString::from), lookup);
        let line = rewritten.args[1..].join(OsStr::new(" "));
        (line.into_string().unwrap(), rewritten.warnings)
    }

    #[track_caller]
    fn assert_unchanged(line: &str, env: &[(&str, &str)]) {
        assert_eq!(rewrite_line(line, env), (line.to_owned(), Vec::new()));
    }

    fn find_option(command: &str, flag: &str) -> Option<Arg> {
        let root = Arguments::command();
        let mut options = root.find_subcommand(command)?.get_arguments();
        options
            .find(|it| long_flag(it).as_deref() == Some(flag))
            .cloned()
    }

    #[test]
    fn rewrites_every_command() {
        for Rename { old, new, .. } in COMMANDS {
            assert!(Arguments::command().find_subcommand(new).is_some(), "{new}");
            assert!(Arguments::command().find_subcommand(old).is_none(), "{old}");
            for prefix in [
                "",
                "--color never ",
                "--color=never ",
                "help ",
                "man ",
                "help --color never ",
                "help -- ",
            ] {
                let expected = (format!("{prefix}{new}"), vec![warning(old, new)]);
                assert_eq!(rewrite_line(&format!("{prefix}{old}"), &[]), expected);
            }
            for prefix in ["run", "steps", "a.feature", "--name", "--verbose", "--"] {
                assert_unchanged(&format!("{prefix} {old}"), &[]);
            }
        }
    }

    #[test]
    fn rewrites_every_flag() {
        for Rename { scope, old, new } in FLAGS {
            assert!(find_option(scope, new).is_some(), "{new}");
            assert!(find_option(scope, old).is_none(), "{old}");
            for suffix in ["", " x", "=x", "=a=b,c"] {
                let expected = (format!("{scope} {new}{suffix}"), vec![warning(old, new)]);
                assert_eq!(
                    rewrite_line(&format!("{scope} {old}{suffix}"), &[]),
                    expected
                );
            }
            assert_unchanged(&format!("{scope} -- {old}"), &[]);
            assert_unchanged(&format!("{scope} --manifest={old}"), &[]);
            assert_unchanged(&format!("run {old}"), &[]);
        }
    }

    #[test]
    fn rewrites_every_variable() {
        for Rename { scope, old, new } in FLAGS {
            let (old_name, new_name) = (variable_name(old), variable_name(new));
            let takes_value = find_option(scope, new).unwrap().get_action().takes_values();
            let suffix = if takes_value { "=true" } else { "" };
            let warnings = vec![warning(&old_name, &new_name)];
            let env = [(old_name.as_str(), "true")];
            assert_eq!(
                rewrite_line(&format!("{scope} -- x"), &env),
                (format!("{scope} {new}{suffix} -- x"), warnings.clone())
            );
            if !takes_value {
                let disabled = rewrite_line(scope, &[(&old_name, "false")]);
                assert_eq!(disabled, ((*scope).to_owned(), warnings));
            }
            assert_unchanged(&format!("{scope} {new}{suffix}"), &env);
            assert_unchanged(scope, &[(&old_name, "true"), (&new_name, "false")]);
            assert_unchanged("run", &env);
        }
    }

    #[test]
    fn rewrites_every_value() {
        for Rename { scope, old, new } in FLAG_VALUES {
            let (command, flag) = scope.split_once(' ').unwrap();
            let values = find_option(command, flag).unwrap().get_possible_values();
            let is_valid = |value: &str| match flag {
                "--fault" => value.parse::<FaultKind>().is_ok(),
                _ => values.iter().any(|it| it.get_name() == value),
            };
            assert!(is_valid(new) && !is_valid(old), "{scope} {old}");
            let warnings = vec![warning(&format!("{flag} {old}"), &format!("{flag} {new}"))];
            for template in [" {}", "={}", " x,{},y", "={},{}"] {
                let line = |value| format!("{scope}{}", template.replace("{}", value));
                assert_eq!(rewrite_line(&line(old), &[]), (line(new), warnings.clone()));
            }
            assert_eq!(
                rewrite_line(command, &[(&variable_name(flag), old)]),
                (format!("{scope}={new}"), warnings)
            );
            assert_unchanged(command, &[(&variable_name(flag), new)]);
            assert_unchanged(&format!("{scope} x {old}"), &[]);
            assert_unchanged(&format!("{command} --manifest {old}"), &[]);
            assert_unchanged(&format!("{command} -- {flag} {old}"), &[]);
        }
    }

    #[test]
    fn rewrites_command_flags_and_values_together() {
        let (line, warnings) = rewrite_line("prove --only wire --meant-only --only wire", &[]);
        assert_eq!(
            line,
            "mutate --only protocol --targeted-only --only protocol"
        );
        assert_eq!(warnings.len(), 3);
        let (line, warnings) = rewrite_line("explore", &[("REHEARSE_EFFECT", "kill,twice")]);
        assert_eq!(line, "explore --fault=kill,duplicated");
        assert_eq!(warnings.len(), 2);
    }

    #[test]
    fn preserves_values_that_are_not_utf8() {
        let value = OsStr::from_bytes(b"\xff,a");
        let Rename { scope, old, new } = FLAGS[0];
        let args = [
            "rehearse".into(),
            scope.into(),
            join_flag(old.as_ref(), value),
        ];
        let rewritten = rewrite(&Arguments::command(), args, |_| None);
        assert_eq!(rewritten.args[2], join_flag(new.as_ref(), value));
    }
}
