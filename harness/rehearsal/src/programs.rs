//! Finds the commands of a manifest whose program does not exist.

use std::ffi::OsStr;
use std::path::Path;

use rehearsal_core::driver::CONTAINERS;
use rehearsal_manifest::{Command, Manifest};

/// The extensions of the scripts that an interpreter gets as its first argument.
const SCRIPTS: [&str; 6] = ["py", "js", "mjs", "rb", "php", "sh"];

/// Describes each missing program or script. `path` is the value of `PATH`.
pub(crate) fn missing(manifest: &Manifest, path: &OsStr) -> Vec<String> {
    // The programs of an image are not on this machine.
    let is_local = |image: &Option<String>| image.is_none() || manifest.driver != CONTAINERS;
    let processes = manifest
        .processes
        .iter()
        .filter(|(_, process)| is_local(&process.container.settings.image))
        .map(|(role, process)| (format!("processes.{role}"), &process.command));
    let operator = manifest
        .operator
        .iter()
        .map(|(name, operator_command)| (format!("operator.{name}"), &operator_command.command));
    let prepare = manifest
        .prepare
        .iter()
        .map(|command| ("prepare".to_owned(), command));
    let submits = manifest
        .messages
        .submits()
        .filter_map(|submit| submit.command());
    let messages = submits
        .chain(&manifest.messages.setup)
        .map(|command| ("messages".to_owned(), command));
    let built = processes.chain(operator).chain(prepare).chain(messages);
    // A build can create any file, so only its first program has to exist already.
    let commands: Vec<_> = match manifest.build.first() {
        Some(first) => vec![("build".to_owned(), first)],
        None => built
            .filter(|(_, command)| is_local(&command.image))
            .collect(),
    };
    let describe = |(key, command): (String, &Command)| {
        let file = missing_file(command, &manifest.root, path)?;
        Some(format!("cannot find `{file}`, which `{key}` runs"))
    };
    commands.into_iter().filter_map(describe).collect()
}

/// Returns the command's program if it is missing, or else its script if that is missing, such as
/// `worker.py` in `python worker.py`. A command that sets its own `PATH` is assumed to find its
/// program there.
fn missing_file(command: &Command, root: &Path, path: &OsStr) -> Option<String> {
    // A word with a placeholder is known only in a rehearsal.
    let word = |index: usize| command.words.get(index)?.render(&|_| None).ok();
    let program = word(0)?;
    let exists = if program.contains('/') {
        root.join(&program).is_file()
    } else {
        let mut directories = std::env::split_paths(path);
        command.environment.contains_key("PATH")
            || directories.any(|directory| root.join(directory).join(&program).is_file())
    };
    let is_missing_script = |name: &String| {
        let extension = Path::new(name).extension();
        extension.is_some_and(|extension| SCRIPTS.iter().any(|script| extension == *script))
            && !root.join(name).exists()
    };
    if exists {
        word(1).filter(is_missing_script)
    } else {
        Some(program)
    }
}

#[cfg(test)]
mod tests {
    use rehearsal_manifest::Template;

    use super::*;

    #[test]
    fn finds_a_missing_program_or_script() {
        let missing = |line: &str| {
            let command = Command {
                words: line
                    .split(' ')
                    .map(|word| Template::parse(word).unwrap())
                    .collect(),
                environment: [].into(),
                inputs: None,
                image: None,
                line: None,
            };
            missing_file(&command, Path::new("."), OsStr::new("/bin"))
        };
        for line in [
            "sh -c true",
            "${scratch}/tool",
            "src/lib.rs",
            "sh ${scratch}/a.py",
        ] {
            assert_eq!(missing(line), None, "{line}");
        }
        for (line, file) in [
            ("shh", "shh"),
            ("bin/sh", "bin/sh"),
            ("sh wroker.py", "wroker.py"),
        ] {
            assert_eq!(missing(line).unwrap(), file);
        }
    }
}
