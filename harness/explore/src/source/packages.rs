//! Infers the application's installed packages from the commands that start it.

use std::path::Path;

use rehearsal_manifest::presets::built_in;
use rehearsal_manifest::{Manifest, Template, TemplatePart};

/// The options whose value is a module of the application. Others can name a plugin.
const MODULE_OPTIONS: [&str; 4] = ["-A", "--app", "--settings", "--module"];
/// The ends of the names of such variables.
const MODULE_VARIABLES: [&str; 2] = ["SETTINGS_MODULE", "_APP"];
/// Frameworks and launchers. The presets name the worker libraries.
const FRAMEWORKS: &str = "aiohttp bundle coverage daphne django dotenv fastapi faststream faust flask \
    flower granian gunicorn honcho hypercorn litestar nameko next nodemon npm pipenv pm2 pnpm poetry \
    puma quart rackup rails rake sanic tornado tsx twisted unicorn uv uvicorn uwsgi waitress yarn";

/// Returns the packages that the processes name as their application. They run in `root`.
pub(super) fn infer(manifest: &Manifest, root: &Path) -> Vec<String> {
    let mut modules = Vec::new();
    let mut programs = Vec::new();
    for process in manifest.processes.values() {
        let arguments: Vec<String> = process.command.words.iter().map(literal_text).collect();
        let line = arguments.join(" ");
        // This also splits a shell's script, and `--app=shop`.
        let words: Vec<&str> = line.split([' ', '=']).collect();
        for pair in words.windows(2) {
            if is_application(pair[0], pair[1]) {
                modules.push(top_level(pair[1]));
            }
        }
        for (name, value) in &process.command.environment {
            if is_module_variable(name) {
                modules.push(top_level(&literal_text(value)));
            }
        }
        // A program that is given a file of the project only runs the application.
        if !words.iter().skip(1).any(|word| root.join(word).is_file()) {
            programs.extend(program(&words));
        }
    }
    // The same holds for one that is given a module, even if no list knows that program.
    let mut packages = if modules.is_empty() {
        programs
    } else {
        modules
    };
    packages.retain(|name| !is_library(name));
    packages
}

fn literal_text(template: &Template) -> String {
    let parts = template.parts.iter().map(|part| match part {
        TemplatePart::Text(text) => text.as_str(),
        TemplatePart::Placeholder(_) => "$",
    });
    parts.collect()
}

fn is_module_variable(name: &str) -> bool {
    MODULE_VARIABLES.iter().any(|end| name.ends_with(*end))
}

/// Returns whether `word` names a module of the application, if it follows `previous`.
fn is_application(previous: &str, word: &str) -> bool {
    let is_identifier = |part: &str| {
        part.starts_with(char::is_alphabetic)
            && part
                .chars()
                .all(|letter| letter.is_alphanumeric() || "_()".contains(letter))
    };
    if !word.split(['.', ':']).all(is_identifier) {
        return false;
    }
    if MODULE_OPTIONS.contains(&previous) || is_module_variable(previous) {
        return true;
    }
    // These are the forms of `uvicorn shop:app` and `dramatiq shop.tasks`.
    let is_entry_point =
        word.contains(':') || (word.contains('.') && is_library(&top_level(previous)));
    is_entry_point && !previous.starts_with('-')
}

/// Returns the package of `python -m shop`, or of an installed script such as `bin/shop`.
fn program(words: &[&str]) -> Option<String> {
    let module = words.windows(2).find(|pair| pair[0] == "-m");
    module
        .map(|pair| pair[1])
        .or(words.first().copied())
        .map(top_level)
}

fn top_level(word: &str) -> String {
    let name = word.rsplit('/').next().unwrap_or(word);
    name.split(['.', ':']).next().unwrap_or(name).to_owned()
}

/// Returns whether `name` is a framework, a worker library, or an adapter such as `django_rq`.
pub(super) fn is_library(name: &str) -> bool {
    let delimited = |text: &str| format!("_{}_", text.to_lowercase().replace('-', "_"));
    FRAMEWORKS.split(' ').any(|framework| framework == name)
        || built_in()
            .iter()
            .any(|preset| delimited(name).contains(&delimited(&preset.name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn packages(keys: &str) -> String {
        let manifest = format!(
            r#"
version: 1
name: shop
dependencies:
  database: {{ protocol: postgres, provide: embedded }}
  queue: {{ protocol: sqs, provide: embedded, queues: {{ orders: {{}} }} }}
messages:
  submit: {{ queue: queue/orders, body: {{}} }}
processes:
  worker: {{ command: [worker, "${{database.url}}", "${{queue.url}}"], consumes: queue/orders }}
  other: {{ {keys} }}
"#
        );
        let manifest = Manifest::parse(Path::new("rehearsal.yaml"), &manifest).unwrap();
        let mut found = infer(&manifest, Path::new("/nowhere"));
        // Every test manifest has this process.
        found.retain(|name| name != "worker");
        found.join(" ")
    }

    #[test]
    fn a_command_names_the_application_and_never_its_libraries() {
        for (command, expected) in [
            ("celery -A store.celery worker", "store"),
            (
                "python -m celery --app=store beat -S redbeat:Scheduler",
                "store",
            ),
            ("gunicorn -k gevent.Worker store.wsgi:app", "store"),
            ("dramatiq store.tasks", "store"),
            ("newserver store:app", "store"),
            ("python -m store.worker", "store"),
            ("store work", "store"),
            ("rq worker requests", ""),
            ("python -m django rqworker", ""),
            ("dramatiq django_dramatiq.setup", ""),
        ] {
            assert_eq!(
                packages(&format!("command: '{command}'")),
                expected,
                "{command}"
            );
        }
    }

    #[test]
    fn a_settings_variable_names_the_application() {
        let keys = "command: django-admin, environment: { DJANGO_SETTINGS_MODULE: store.settings }";
        assert_eq!(packages(keys), "store");
    }
}
