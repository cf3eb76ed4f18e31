//! Adds the dependencies, processes and `prepare` commands that command-line options describe.

use std::path::Path;

use indexmap::IndexMap;

use super::addresses::Addresses;
use super::compose::split_words;
use super::draft::{Draft, Environment, Listens, Process, Todo, manifest_name};
use super::services::{add_preparation, is_pull_request};
use super::unproxied::{OTHER_BROKERS, unproxied_message, unproxied_server};
use super::{InitError, Options, listen, scan, variables};

pub(super) fn add_dependencies(draft: &mut Draft, options: &Options) -> Result<(), InitError> {
    match options.database.as_deref() {
        None => {}
        Some("postgres" | "postgresql") => _ = draft.find_or_add("postgres"),
        Some(other) => add_unproxied(draft, other, "use `--database postgres`")?,
    }
    if let Some(queue) = &options.queue {
        let (kind, names) = queue.split_once(':').unwrap_or((queue, ""));
        let protocol = match kind {
            "sqs" => Some("sqs"),
            "amqp" | "rabbitmq" => Some("amqp"),
            "redis" | "valkey" => Some("redis"),
            _ => None,
        };
        if let Some(protocol) = protocol {
            let index = draft.find_or_add(protocol);
            let names = names.split(',').filter(|name| !name.is_empty());
            draft.dependencies[index]
                .queues
                .extend(names.map(str::to_owned));
        } else {
            let help =
                "use sqs, redis or amqp and the queue names, as in `--queue sqs:orders,shipping`";
            add_unproxied(draft, kind, help)?;
        }
    }
    for name in &options.external {
        if !draft.dependencies.iter().any(|it| it.name == *name) {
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
    if draft.processes.iter().any(|it| it.name == name) {
        return Ok(());
    }
    let gap = format!(
        "fill in the `command` that starts {server} on `${{port}}`, and pass \
         `${{process.{name}.address}}` to its clients"
    );
    draft.processes.push(Process {
        name,
        listens: Some(Listens::Assigned),
        needs: Some(Vec::new()),
        is_unproxied: true,
        todos: vec![Todo::Check(unproxied_message(server)), Todo::Gap(gap)],
        ..Process::default()
    });
    Ok(())
}

/// Adds each `--process`, and applies `--env`. A process from a Compose file gets the new command.
pub(super) fn add_processes(
    draft: &mut Draft,
    options: &Options,
    root: &Path,
) -> Result<(), InitError> {
    let mut environment = explicit_environment(options)?;
    if !draft.in_containers {
        convert_addresses(draft, &mut environment);
    }
    for process in draft.processes.iter_mut().filter(|it| !it.is_unproxied) {
        process.environment.extend(environment.clone());
    }
    for spec in &options.process {
        let (name, command) = spec.split_once('=').ok_or_else(|| {
            InitError::new(
                format!("`--process {spec}` has no command"),
                "use NAME=COMMAND, as in `--process 'worker=python3 worker.py'`",
            )
        })?;
        let name = manifest_name(name);
        if let Some(known) = draft.processes.iter_mut().find(|it| it.name == name) {
            known.args = split(command)?;
            known.todos.retain(|todo| !is_pull_request(todo));
            if let Some(Listens::Fixed(port)) = known.listens.take() {
                listen::on_port(known, port);
            }
            continue;
        }
        let process = read_command(draft, name, command, &environment, root)?;
        draft.processes.push(process);
    }
    for process in draft.processes.iter_mut().filter(|it| !it.is_unproxied) {
        if process.texts().any(|it| listen::has_placeholder(it)) {
            process.listens = Some(Listens::Assigned);
        }
    }
    Ok(())
}

/// Replaces the addresses of real servers. Values with a placeholder stay as they are.
fn convert_addresses(draft: &mut Draft, environment: &mut Environment) {
    let mut process = Process {
        environment: environment.clone(),
        ..Process::default()
    };
    process.environment.retain(|_, value| !value.contains('$'));
    let hosts = IndexMap::new();
    Addresses { draft, hosts }.convert(&mut process);
    draft.todos.extend(process.todos);
    for (name, value) in process.environment {
        if environment.get(&name).is_none_or(|it| !it.contains('$')) {
            environment.insert(name, value);
        }
    }
}

/// Adds each `--prepare`. With a Compose file, it runs in the image of a process.
pub(super) fn add_prepare(
    draft: &mut Draft,
    options: &Options,
    root: &Path,
) -> Result<(), InitError> {
    for line in &options.prepare {
        let model = draft.worker();
        let mut command = Process {
            name: "prepare".to_owned(),
            args: split(line)?,
            image: model.and_then(|it| it.image.clone()),
            environment: model.map(|it| it.environment.clone()).unwrap_or_default(),
            ..Process::default()
        };
        if command.image.is_none() {
            // A copy of the draft keeps stubs that only this command mentions out of the manifest.
            let mut copy = draft.clone();
            let mut explicit = explicit_environment(options)?;
            convert_addresses(&mut copy, &mut explicit);
            command = read_command(&mut copy, command.name, line, &explicit, root)?;
            command.todos.clear();
            replace_stopped_servers(&mut command, &copy);
        }
        add_preparation(draft, command, None);
    }
    Ok(())
}

/// Only databases run during `prepare`, but settings often require every variable to be set.
fn replace_stopped_servers(command: &mut Process, draft: &Draft) {
    let before = command.environment.clone();
    for one in draft
        .dependencies
        .iter()
        .filter(|it| it.protocol != "postgres")
    {
        let url = format!("{}://127.0.0.1:1", one.protocol.replace("sqs", "http"));
        let address = [("url", &*url), ("host", "127.0.0.1"), ("port", "1")];
        let login = ["user", "password", "vhost"].map(|part| (part, "none"));
        for (part, dummy) in address.into_iter().chain(login) {
            for value in command.environment.values_mut() {
                *value = value.replace(&one.placeholder(part), dummy);
            }
        }
    }
    if command.environment != before {
        let text = "only databases run during `prepare`, so the other addresses are dummy values";
        command.todos.push(Todo::Check(text.to_owned()));
    }
}

/// Returns a process that sets the variables that its source files read.
fn read_command(
    draft: &mut Draft,
    name: String,
    command: &str,
    explicit: &Environment,
    root: &Path,
) -> Result<Process, InitError> {
    let mut process = Process {
        name,
        args: split(command)?,
        environment: explicit.clone(),
        ..Process::default()
    };
    let mut unknown = Vec::new();
    // A variable can name a source file too, as in `DJANGO_SETTINGS_MODULE=shop.settings`.
    let words: Vec<String> = process.texts().cloned().collect();
    let variables = scan::variables(root, &words).into_iter();
    // A host can add the dependency that the other variables refer to.
    let (hosts, others): (Vec<_>, Vec<_>) = variables.partition(|it| it.ends_with("HOST"));
    for variable in hosts.into_iter().chain(others) {
        if explicit.contains_key(&variable) {
            continue;
        }
        match variables::guess(draft, &variable) {
            Some(value) => _ = process.environment.insert(variable, value),
            None => unknown.push(format!("${variable}")),
        }
    }
    if !unknown.is_empty() {
        process.todos.push(Todo::Check(format!(
            "reads {}; set any that are required under `environment`, or with `--env NAME=VALUE`",
            unknown.join(", ")
        )));
    }
    Ok(process)
}

fn explicit_environment(options: &Options) -> Result<Environment, InitError> {
    let pair = |pair: &String| match pair.split_once('=') {
        Some((name, value)) => Ok((name.to_owned(), value.to_owned())),
        None => Err(InitError::new(
            format!("`--env {pair}` has no value"),
            "use `--env NAME=VALUE`",
        )),
    };
    options.env.iter().map(pair).collect()
}

pub(super) fn split(command: &str) -> Result<Vec<String>, InitError> {
    let words = split_words(command).filter(|it| !it.is_empty());
    words.ok_or_else(|| {
        InitError::new(
            format!("the command `{command}` is empty or has an unclosed quote"),
            "use shell quoting rules",
        )
    })
}
