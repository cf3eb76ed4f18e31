//! Reads a `Procfile`, which has one `NAME: COMMAND` on each line.

use std::path::{Path, PathBuf};

use super::InitError;
use super::draft::{Draft, Listens, Process, literal, manifest_name};
use super::flags::split;
use super::listen::named_port;

const NAME: &str = "Procfile";

/// Returns the `Procfile` in the directory `root`, if there is one.
pub(super) fn find(root: &Path) -> Option<PathBuf> {
    Some(root.join(NAME)).filter(|path| path.is_file())
}

/// Returns whether `path` is a `Procfile`, or a variant such as `Procfile.dev`.
pub(super) fn is_procfile(path: &Path) -> bool {
    path.file_stem().is_some_and(|stem| stem == NAME)
}

/// Adds the processes in the file at `path`.
pub(super) fn read(path: &Path, draft: &mut Draft) -> Result<(), InitError> {
    let text = rehearsal_core::text::read(path).map_err(|error| {
        let message = format!("cannot read {}: {error}", path.display());
        InitError::new(message, "check the path in `--from`")
    })?;
    add(&text, draft).map_err(|(line, error)| InitError {
        message: format!("{}:{line}: {}", path.display(), error.message),
        ..error
    })
}

/// As on Heroku, `release` runs before the others, and `web` gets its port in `PORT`. An error comes with
/// the number of its line.
fn add(text: &str, draft: &mut Draft) -> Result<(), (usize, InitError)> {
    let lines = (1..).zip(text.lines().map(str::trim));
    for (number, line) in lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
        if line.contains('\u{a0}') && !line.contains(['"', '\'']) {
            let message = "the line has a no-break space, which does not separate words";
            return Err((
                number,
                InitError::new(message, "replace it with an ordinary space"),
            ));
        }
        let is_plain = |c: char| c.is_alphanumeric() || "-_.".contains(c);
        let is_entry = |(name, _): &(&str, &str)| !name.is_empty() && name.chars().all(is_plain);
        let (name, command) = line.split_once(':').filter(is_entry).ok_or_else(|| {
            let help = "write it as in `worker: bundle exec sidekiq`";
            (
                number,
                InitError::new("expected a name, a colon and a command", help),
            )
        })?;
        let mut process = Process {
            name: manifest_name(name),
            args: words(command.trim()).map_err(|error| (number, error))?,
            ..Process::default()
        };
        if name == "web" {
            let port = named_port(command);
            process.listens = Some(port.map_or(Listens::Assigned, Listens::Fixed));
            if port.is_none() {
                let port = "${port}".to_owned();
                process.environment.insert("PORT".to_owned(), port);
            }
        }
        match name {
            "release" => draft.prepare.push(process),
            _ => draft.processes.push(process),
        }
    }
    Ok(())
}

/// A command is for a shell, whose variables must not be taken for placeholders.
fn words(command: &str) -> Result<Vec<String>, InitError> {
    let first = command.split(' ').next().unwrap_or_default();
    let needs_shell = command.contains(['$', ';', '#', '`', '*', '~', '|', '&', '<', '>', '('])
        || first.contains('=')
        || ["exec", "cd", "source", "."].contains(&first);
    if needs_shell {
        return Ok(vec!["sh".to_owned(), "-c".to_owned(), literal(command)]);
    }
    split(command)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn release_prepares_and_web_gets_its_port() {
        let text = "# A shop.\nweb: puma -p ${PORT:-3000}\n\nworker: sidekiq -q mail\nrelease: rails db:migrate\n";
        let mut draft = Draft::default();
        add(text, &mut draft).unwrap();
        let [web, worker] = &draft.processes[..] else {
            panic!("{draft:?}")
        };
        assert_eq!(web.args, ["sh", "-c", "puma -p $${PORT:-3000}"]);
        assert_eq!(web.environment["PORT"], "${port}");
        assert_eq!(worker.args, ["sidekiq", "-q", "mail"]);
        assert_eq!(draft.prepare[0].args, ["rails", "db:migrate"]);
    }

    #[test]
    fn a_command_with_a_fixed_port_gets_no_other() {
        for (command, gets_port) in [
            ("bin/rails server -p 3000", false),
            ("uvicorn shop:app --port=8000", false),
            ("gunicorn shop:app --bind 0.0.0.0:8000", false),
            ("gunicorn shop:app --timeout 1200", true),
            ("serve -p $PORT --metrics :9100", true),
        ] {
            let mut draft = Draft::default();
            add(&format!("web: {command}"), &mut draft).unwrap();
            let environment = &draft.processes[0].environment;
            assert_eq!(environment.contains_key("PORT"), gets_port, "{command}");
        }
    }

    #[test]
    fn the_syntax_of_a_shell_gets_a_shell() {
        for command in ["migrate; serve", "exec serve", "serve # the API"] {
            assert_eq!(words(command).unwrap(), ["sh", "-c", command]);
        }
    }

    #[test]
    fn an_error_has_its_line() {
        for line in ["rails db:migrate", "worker:", "worker: echo 'a"] {
            let text = format!("web: puma\n{line}");
            assert_eq!(
                add(&text, &mut Draft::default()).unwrap_err().0,
                2,
                "{line}"
            );
        }
    }

    #[test]
    fn rejects_what_only_looks_like_a_command() {
        for text in [
            "web: puma\nworker: sidekiq\u{a0}-q mail",
            "web: puma\n\u{1b}[32mworker: sidekiq",
        ] {
            assert_eq!(add(text, &mut Draft::default()).unwrap_err().0, 2, "{text}");
        }
    }
}
