//! Adds the dependencies, processes and `prepare` commands that command-line options describe.

use std::collections::BTreeMap;
use std::path::Path;

use rehearsal_core::env_file::parse_env_file;

use super::compose::split_words;
use super::draft::{
    Draft, Environment, Listens, Process, Todo, has_placeholder, literal, manifest_name,
};
use super::services::is_command_gap;
use super::unproxied::{OTHER_BROKERS, unproxied_message, unproxied_server};
use super::{InitError, Options};

pub(super) fn add_dependencies(draft: &mut Draft, options: &Options) -> Result<(), InitError> {
    match options.database.as_deref() {
        None => {}
        Some("postgres" | "postgresql") => _ = draft.find_or_add("postgres"),
        Some("mysql" | "mariadb") => _ = draft.find_or_add("mysql"),
        Some(other) => add_unproxied(
            draft,
            other,
            "use `--database postgres` or `--database mysql`",
        )?,
    }
    if let Some(queue) = &options.queue {
        let (kind, names) = queue.split_once(':').unwrap_or((queue, ""));
        let protocol = match kind {
            "sqs" => Some("sqs"),
            "amqp" | "rabbitmq" => Some("amqp"),
            "redis" | "valkey" => Some("redis"),
            "kafka" => Some("kafka"),
            _ => None,
        };
        if let Some(protocol) = protocol {
            let index = draft.find_or_add(protocol);
            let names = names.split(',').filter(|name| !name.is_empty());
            draft.dependencies[index]
                .queues
                .extend(names.map(str::to_owned));
        } else {
            let help = "use sqs, redis, amqp or kafka and the queue names, as in `--queue sqs:orders,shipping`";
            add_unproxied(draft, kind, help)?;
        }
    }
    for name in &options.external {
        if !draft
            .dependencies
            .iter()
            .any(|dependency| dependency.name == *name)
        {
            draft.add(name, "http");
        }
    }
    Ok(())
}

fn add_unproxied(draft: &mut Draft, kind: &str, help: &str) -> Result<(), InitError> {
    let (server, _) = unproxied_server(kind).ok_or_else(|| {
        let help = format!("{help}; to run another server without a proxy, see {OTHER_BROKERS}");
        InitError::new(format!("unknown kind of server `{kind}`"), help)
    })?;
    let name = manifest_name(kind);
    if draft.processes.iter().any(|process| process.name == name) {
        return Ok(());
    }
    let gap = format!(
        "fill in the `command` that starts {server} on `${{port}}`, and pass \
         `${{process.{name}.address}}` to its clients"
    );
    draft.processes.push(Process {
        name,
        listens: Some(Listens::Assigned),
        is_unproxied: true,
        todos: vec![Todo::Check(unproxied_message(server)), Todo::Gap(gap)],
        ..Process::default()
    });
    Ok(())
}

/// Adds each `--process`, and applies `environment`. A process from a Compose file gets the new
/// command.
pub(super) fn add_processes(
    draft: &mut Draft,
    options: &Options,
    environment: &Environment,
) -> Result<(), InitError> {
    for spec in &options.process {
        let (name, command) = spec.split_once('=').ok_or_else(|| {
            InitError::new(
                format!("`--process {spec}` has no command"),
                "use NAME=COMMAND, as in `--process 'worker=python3 worker.py'`",
            )
        })?;
        let name = manifest_name(name);
        let args = split(command)?;
        if let Some(known) = draft
            .processes
            .iter_mut()
            .find(|process| process.name == name)
        {
            known.args = args;
            known.todos.retain(|todo| !is_command_gap(todo));
        } else {
            draft.processes.push(Process {
                name,
                args,
                ..Process::default()
            });
        }
    }
    for process in draft
        .processes
        .iter_mut()
        .filter(|process| !process.is_unproxied)
    {
        process.environment.extend(environment.clone());
        if process.texts().any(|text| has_placeholder(text)) {
            process.listens = Some(Listens::Assigned);
        }
    }
    for command in draft
        .prepare
        .iter_mut()
        .filter(|command| !command.name.is_empty())
    {
        command.environment.extend(environment.clone());
    }
    Ok(())
}

/// Adds each `--prepare`, which gets the image and the variables of the worker. Turns on the cache.
pub(super) fn add_prepare(
    draft: &mut Draft,
    options: &Options,
    root: &Path,
) -> Result<(), InitError> {
    for line in &options.prepare {
        draft
            .prepare
            .push(draft.command_like_worker("prepare", split(line)?));
    }
    if draft.prepare.is_empty() {
        return Ok(());
    }
    for command in &mut draft.prepare {
        // Rails before 7.1 loads its schema and its seeds only if it has to create the database.
        if let Some(index) = command.args.iter().position(|word| word == "db:prepare") {
            let has_schema = ["db/schema.rb", "db/structure.sql"]
                .iter()
                .any(|file| root.join(file).exists());
            let tasks = [
                if has_schema {
                    "db:schema:load"
                } else {
                    "db:migrate"
                },
                "db:seed",
            ];
            command.args.splice(index..=index, tasks.map(str::to_owned));
            draft.notes.insert(format!(
                "`db:prepare` has become `{}`, because the database exists already and is empty",
                tasks.join(" ")
            ));
        }
        // No process is running yet.
        let of_process = ["${process.", "${port}", "${listen}", "${scratch}"];
        command.environment.retain(|name, value| {
            let placeholder = of_process
                .iter()
                .find(|placeholder| value.contains(**placeholder));
            draft.notes.extend(placeholder.map(|_| {
                format!(
                    "`prepare` does not get `{name}`, because its placeholder has a value only \
                     during a test; if `prepare` needs it, set it under its `environment`"
                )
            }));
            placeholder.is_none()
        });
        // This turns the cache on. The harness sees by itself which files a command reads.
        command.inputs = Some(Vec::new());
    }
    Ok(())
}

/// Returns the variables of `--env-file` and `--env`, as templates.
pub(super) fn environment(
    options: &Options,
    env: &BTreeMap<String, String>,
) -> Result<Environment, InitError> {
    let mut environment = Environment::new();
    for file in &options.env_file {
        let text = rehearsal_core::text::read(file).map_err(|error| {
            InitError::new(
                format!("cannot read {}: {error}", file.display()),
                "check the path in `--env-file`",
            )
        })?;
        // It would count as an unset variable, so `${scratch}/media` would become the real `/media`.
        if text.contains("${scratch}") {
            return Err(InitError::new(
                format!(
                    "{} uses `${{scratch}}`, but an env file has no placeholders",
                    file.display()
                ),
                "pass that variable as `--env 'NAME=${scratch}/path'`",
            ));
        }
        let variables = parse_env_file(&text, env).into_iter();
        environment.extend(variables.map(|(name, value)| (name, literal(&value))));
    }
    for pair in &options.env {
        let (name, value) = pair.split_once('=').ok_or_else(|| {
            InitError::new(
                format!("`--env {pair}` has no value"),
                "use `--env NAME=VALUE`",
            )
        })?;
        let value = if value.contains("${") {
            value.to_owned()
        } else {
            literal(value)
        };
        environment.insert(name.to_owned(), value);
    }
    Ok(environment)
}

pub(super) fn split(command: &str) -> Result<Vec<String>, InitError> {
    let words = split_words(command).filter(|words| !words.is_empty());
    words.ok_or_else(|| {
        InitError::new(
            format!("the command `{command}` is empty or has an unclosed quote"),
            "use shell quoting rules",
        )
    })
}
