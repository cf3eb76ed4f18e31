//! Generates a manifest from command-line options and the programs' source code.

use std::path::PathBuf;

use rehearsal_manifest::split_command;

use super::draft::{Dependency, DependencyKind, Draft, Process, Program, RedisQueue};
use super::values::{add_queue, external_service_name};
use super::{InitError, scan, submit};

/// The options of `rehearse init`.
#[derive(Clone, Debug, Default)]
pub struct Flags {
    pub name: String,
    /// The directory that contains the programs.
    pub root: PathBuf,
    /// The processes, each as `NAME=COMMAND`.
    pub processes: Vec<String>,
    /// `sqs`, `redis` or `amqp`, optionally with queue names, as in `sqs:orders,shipping`.
    pub queue: Option<String>,
    /// The database kind. Only `postgres` is supported.
    pub database: Option<String>,
    /// The names of external services.
    pub external: Vec<String>,
    /// Commands that prepare the database.
    pub prepare: Vec<String>,
    /// Variables for all processes, each as `NAME=VALUE`.
    pub environment: Vec<String>,
    /// The request or queue message that submits a job.
    pub submit: Option<String>,
}

/// Words in a variable name that indicate an address.
const ADDRESS_WORDS: &[&str] = &["URL", "URI", "ENDPOINT", "BASE", "ADDRESS"];

/// Generates a manifest from the options.
///
/// # Errors
/// If an option is invalid, or it is unclear how messages are submitted.
pub fn from_flags(flags: &Flags) -> Result<Draft, InitError> {
    let mut draft = Draft {
        name: flags.name.clone(),
        ..Draft::default()
    };
    add_dependencies(&mut draft, flags)?;
    let explicit_env = explicit_env(flags)?;
    for command in &flags.prepare {
        let args = split(command)?;
        // Only the database is running when `prepare` commands run.
        let is_available =
            |(_, value): &&(String, String)| !value.contains("${") || value.contains("${database.");
        let mut program = Program {
            environment: explicit_env.iter().filter(is_available).cloned().collect(),
            args,
        };
        for variable in scan::variables(&flags.root, &program.args) {
            if program
                .environment
                .iter()
                .any(|(known, _)| *known == variable)
            {
                continue;
            }
            let value = guess_value(&mut draft, &variable, false);
            if let Some(value) = value.filter(|value| value.contains("${database.")) {
                program.environment.push((variable, value));
            }
        }
        add_default_database_url(&draft, &mut program.environment);
        draft.prepare.push(program);
    }
    for process in &flags.processes {
        let process = read_process(&mut draft, flags, &explicit_env, process)?;
        draft.processes.push(process);
    }
    if draft.processes.is_empty() {
        return Err(InitError::new(
            "no processes were given",
            "add `--process 'worker=python3 worker.py'` for each program, or use `--from \
             compose.yaml`",
        ));
    }
    let default_queue = |dependency: &mut Dependency| {
        if let DependencyKind::Sqs(queues) = &mut dependency.kind
            && queues.is_empty()
        {
            queues.push("jobs".to_owned());
        }
    };
    draft.dependencies.iter_mut().for_each(default_queue);
    if draft.dependencies.is_empty() {
        return Err(InitError::new(
            "no dependencies were given",
            "add at least one, such as `--queue sqs:NAME`, `--queue redis`, `--database \
             postgres` or `--external NAME`",
        ));
    }
    assign_consumers(&mut draft);
    let (submit, entry_process) = submit::parse(&draft, flags.submit.as_deref())?;
    draft.submit = submit;
    if let Some(entry_process) = entry_process {
        remove_other_listeners(&mut draft, &entry_process);
    }
    Ok(draft)
}

/// Decides which process consumes the Redis and AMQP queues, because `rehearse record` cannot
/// detect this reliably. If there is only one process, that process is the consumer. Otherwise,
/// this function adds a note that asks the user to choose.
fn assign_consumers(draft: &mut Draft) {
    let queue_names = |one: &Dependency| match &one.kind {
        DependencyKind::Amqp(queues) => queues
            .iter()
            .map(|it| format!("{}/{it}", one.name))
            .collect(),
        DependencyKind::Redis(queues) => {
            let names = queues
                .iter()
                .map(|queue| format!("{}/{}", one.name, queue.name()));
            names.collect()
        }
        _ => Vec::new(),
    };
    let queues: Vec<String> = draft.dependencies.iter().flat_map(queue_names).collect();
    if queues.is_empty() {
        return;
    }
    if let [only] = draft.processes.as_mut_slice() {
        only.consumes = queues;
        return;
    }
    draft.notes.push(format!(
        "cannot determine which process consumes {}; add `consumes: [{}]` to that process",
        queues.join(" and "),
        queues[0]
    ));
}

/// Removes variables such as `PORT` from every process except `entry_process`, which accepts
/// submissions. Processes that share a source file all appear to read `PORT`, but usually only one
/// listens.
fn remove_other_listeners(draft: &mut Draft, entry_process: &str) {
    let Draft {
        processes, notes, ..
    } = draft;
    for process in processes
        .iter_mut()
        .filter(|process| process.name != entry_process)
    {
        let is_port = |value: &str| value == "${port}" || value == "${listen}";
        let environment = &mut process.program.environment;
        let ports: Vec<String> = environment
            .iter()
            .filter(|(_, value)| is_port(value))
            .map(|(name, _)| format!("${name}"))
            .collect();
        if ports.is_empty() {
            continue;
        }
        environment.retain(|(_, value)| !is_port(value));
        process.listens = false;
        notes.push(format!(
            "`{}` appears to read {}, but only `{entry_process}` is assumed to listen on a \
             port; if both do, add `listens: true` and set that variable",
            process.name,
            ports.join(" and ")
        ));
    }
}

/// Adds `DATABASE_URL` if no other variable points to the database.
fn add_default_database_url(draft: &Draft, environment: &mut Vec<(String, String)>) {
    let has_database = draft
        .dependencies
        .iter()
        .any(|one| one.kind == DependencyKind::Postgres);
    let is_set = environment
        .iter()
        .any(|(_, value)| value.contains("${database."));
    if has_database && !is_set {
        environment.push(("DATABASE_URL".to_owned(), "${database.url}".to_owned()));
    }
}

fn add_dependencies(draft: &mut Draft, flags: &Flags) -> Result<(), InitError> {
    let dependency = |name: &str, kind: DependencyKind| Dependency {
        name: name.to_owned(),
        kind,
        image: None,
        comment: None,
    };
    match flags.database.as_deref() {
        None => {}
        Some("postgres" | "postgresql") => {
            draft
                .dependencies
                .push(dependency("database", DependencyKind::Postgres));
        }
        Some(other) => {
            return Err(InitError::new(
                format!("unsupported database `{other}`"),
                "use `--database postgres`",
            ));
        }
    }
    if let Some(queue) = &flags.queue {
        let (kind, names) = queue.split_once(':').unwrap_or((queue, ""));
        let names = names.split(',').filter(|name| !name.is_empty());
        let names: Vec<String> = names.map(str::to_owned).collect();
        match kind {
            "sqs" => draft
                .dependencies
                .push(dependency("queue", DependencyKind::Sqs(names))),
            "amqp" | "rabbitmq" => draft
                .dependencies
                .push(dependency("broker", DependencyKind::Amqp(names))),
            "redis" => {
                let queues = names.iter().map(|name| RedisQueue::parse(name)).collect();
                draft
                    .dependencies
                    .push(dependency("redis", DependencyKind::Redis(queues)));
            }
            other => {
                return Err(InitError::new(
                    format!("unsupported queue kind `{other}`"),
                    "use sqs, redis or amqp, followed by the queue names, as in `--queue \
                     sqs:orders,shipping`; see `rehearse init --help`",
                ));
            }
        }
    }
    for name in &flags.external {
        draft
            .dependencies
            .push(dependency(name, DependencyKind::External));
    }
    Ok(())
}

fn explicit_env(flags: &Flags) -> Result<Vec<(String, String)>, InitError> {
    let pairs = flags.environment.iter().map(|pair| {
        let split = pair.split_once('=').ok_or_else(|| {
            InitError::new(
                format!("`--env {pair}` has no value"),
                "use `--env NAME=VALUE`",
            )
        });
        split.map(|(name, value)| (name.to_owned(), value.to_owned()))
    });
    pairs.collect()
}

fn split(command: &str) -> Result<Vec<String>, InitError> {
    let words = split_command(command);
    words.map_err(|error| {
        InitError::new(
            format!("invalid command `{command}`: {error}"),
            "use shell quoting rules",
        )
    })
}

fn read_process(
    draft: &mut Draft,
    flags: &Flags,
    explicit_env: &[(String, String)],
    spec: &str,
) -> Result<Process, InitError> {
    let (name, command) = spec.split_once('=').ok_or_else(|| {
        InitError::new(
            format!("`--process {spec}` has no command"),
            "use NAME=COMMAND, as in `--process 'worker=python3 worker.py'`",
        )
    })?;
    let args = split(command)?;
    let mut process = Process {
        name: name.to_owned(),
        ..Process::default()
    };
    let mut environment: Vec<(String, String)> = explicit_env.to_vec();
    for variable in scan::variables(&flags.root, &args) {
        if environment.iter().any(|(known, _)| *known == variable) {
            continue;
        }
        match guess_value(draft, &variable, true) {
            Some(value) => {
                process.listens |= value == "${port}" || value == "${listen}";
                environment.push((variable, value));
            }
            None => draft.notes.push(format!(
                "`{name}` reads ${variable}; if it is required, set it with `--env {variable}=VALUE`"
            )),
        }
    }
    add_default_database_url(draft, &mut environment);
    process.program = Program { args, environment };
    Ok(process)
}

/// Guesses the value of a variable from its name. If the name looks like the URL of an unknown
/// service and `may_add` is true, also adds a stub for that service.
fn guess_value(draft: &mut Draft, variable: &str, may_add: bool) -> Option<String> {
    let upper = variable.to_uppercase();
    let words: Vec<&str> = upper.split('_').collect();
    let has = |any: &[&str]| words.iter().any(|word| any.contains(word));
    let is_address = has(ADDRESS_WORDS) || has(&["DSN"]);
    let database = draft
        .dependencies
        .iter()
        .any(|one| one.kind == DependencyKind::Postgres);
    if database
        && (has(&["DATABASE", "POSTGRES", "POSTGRESQL", "PG", "DB", "DSN"])
            || upper.starts_with("PG"))
    {
        let part = match words.last().copied().unwrap_or_default() {
            "HOST" | "PGHOST" => "host",
            "PORT" | "PGPORT" => "port",
            "USER" | "USERNAME" | "PGUSER" => "user",
            "PASSWORD" | "PGPASSWORD" => "password",
            "NAME" | "PGDATABASE" => "name",
            _ => "url",
        };
        return Some(format!("${{database.{part}}}"));
    }
    if draft
        .dependencies
        .iter()
        .any(|one| matches!(one.kind, DependencyKind::Amqp(_)))
        && let Some(part) = super::values::broker_placeholder(&upper)
    {
        return Some(format!("${{broker.{part}}}"));
    }
    let redis = draft
        .dependencies
        .iter()
        .any(|one| matches!(one.kind, DependencyKind::Redis(_)));
    if redis && has(&["REDIS", "VALKEY", "BROKER"]) {
        let part = match words.last().copied().unwrap_or_default() {
            "HOST" => "host",
            "PORT" => "port",
            _ => "url",
        };
        return Some(format!("${{redis.{part}}}"));
    }
    if let Some(value) = guess_queue_value(draft, &upper, &words) {
        return Some(value);
    }
    match words.last().copied().unwrap_or_default() {
        "PORT" => return Some("${port}".to_owned()),
        "LISTEN" | "BIND" | "ADDR" => return Some("${listen}".to_owned()),
        _ => {}
    }
    let name = external_service_name(variable, "");
    let declared = draft.dependencies.iter().any(|one| {
        one.kind == DependencyKind::External
            && (one.name == name || one.name.to_uppercase() == upper)
    });
    if declared {
        let known = draft.dependencies.iter();
        let mut own = known.filter(|one| one.name == name || one.name.to_uppercase() == upper);
        return own.next().map(|one| format!("${{{}.url}}", one.name));
    }
    if is_address && may_add && !upper.starts_with("AWS") {
        draft.dependencies.push(Dependency {
            name: name.clone(),
            kind: DependencyKind::External,
            image: None,
            comment: Some(format!("Stub for the external service in ${variable}.")),
        });
        return Some(format!("${{{name}.url}}"));
    }
    None
}

/// Guesses the value of a variable that refers to the SQS endpoint or to a queue.
fn guess_queue_value(draft: &mut Draft, upper: &str, words: &[&str]) -> Option<String> {
    let found = draft
        .dependencies
        .iter_mut()
        .find_map(|one| match &mut one.kind {
            DependencyKind::Sqs(queues) => Some((one.name.clone(), queues)),
            _ => None,
        });
    let (name, queues) = found?;
    let mentions_queue = words
        .iter()
        .any(|word| ["QUEUE", "SQS", "QUEUES"].contains(word));
    if (mentions_queue && words.contains(&"ENDPOINT")) || upper.starts_with("AWS_ENDPOINT_URL") {
        return Some(format!("${{{name}.url}}"));
    }
    let to_variable_name = |queue: &String| queue.to_uppercase().replace('-', "_");
    let filler = ["QUEUE", "SQS", "URL", "NAME", "AWS"];
    let rest: Vec<&str> = words
        .iter()
        .copied()
        .filter(|word| !filler.contains(word))
        .collect();
    let rest = rest.join("_");
    let known = queues
        .iter()
        .find(|queue| to_variable_name(queue) == rest)
        .cloned();
    let queue = match known {
        Some(queue) => queue,
        None if !mentions_queue => return None,
        None if rest.is_empty() => queues.first().cloned().unwrap_or_else(|| "jobs".to_owned()),
        None if queues.len() == 1 => queues[0].clone(),
        None => rest.to_lowercase().replace('_', "-"),
    };
    add_queue(queues, &queue);
    let part = if words.last() == Some(&"NAME") {
        "name"
    } else {
        "url"
    };
    Some(format!("${{{name}.{queue}.{part}}}"))
}

#[cfg(test)]
mod tests;
