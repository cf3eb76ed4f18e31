//! `rehearse init`: creates a manifest from a Compose file or from command-line options.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use clap::Args;
use rehearsal_gherkin::Exit;

use super::record::{RecordArguments, record};
use super::{Application, CommandError, Console, MANIFEST};
use crate::init::{Compose, Draft, Flags, InitError, from_compose, from_flags};

#[derive(Clone, Debug, Args)]
pub(super) struct InitArguments {
    /// Generate the manifest from this Docker Compose file
    #[arg(long, value_name = "FILE", conflicts_with_all = ["process", "queue", "database", "external", "prepare", "env"])]
    from: Option<PathBuf>,
    /// Add a process, such as 'worker=python3 worker.py' (can be repeated)
    #[arg(long, value_name = "NAME=COMMAND")]
    process: Vec<String>,
    /// Add a queue server (sqs, redis or amqp) and its queues, such as sqs:orders,shipping
    ///
    /// Redis queues have three forms. `redis:jobs` is a list. `redis:jobs+processing` is a list
    /// whose in-flight jobs move to the list `processing`. `redis:jobs@workers` is a stream with
    /// the consumer group `workers`.
    #[arg(long, value_name = "KIND")]
    queue: Option<String>,
    /// Add a database (only postgres is supported)
    #[arg(long, value_name = "KIND")]
    database: Option<String>,
    /// Add a stub for an external HTTP service (can be repeated)
    #[arg(long, value_name = "NAME")]
    external: Vec<String>,
    /// Command that sets up a new database, for example by running migrations (can be repeated)
    #[arg(long, value_name = "COMMAND")]
    prepare: Vec<String>,
    /// Set an environment variable for every process (can be repeated)
    #[arg(long, value_name = "NAME=VALUE")]
    env: Vec<String>,
    /// HTTP request or queue message that submits a job
    ///
    /// Use 'POST /orders {"item": "${message.name}"}' for a request, or 'orders {"id":
    /// "${message.key}"}' to send directly to the queue `orders`.
    #[arg(long, value_name = "REQUEST")]
    submit: Option<String>,
    /// Name of the system [default: the name of the directory or Compose project]
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Path of the manifest to create
    #[arg(long, value_name = "FILE", default_value = MANIFEST)]
    manifest: PathBuf,
    /// Overwrite an existing manifest
    #[arg(long)]
    force: bool,
    /// Write the manifest without running the system
    ///
    /// You can complete the manifest later with `rehearse record --write`.
    #[arg(long)]
    no_record: bool,
}

pub(super) fn init<A: Application>(
    application: &A,
    arguments: &InitArguments,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let path = &arguments.manifest;
    if path.exists() && !arguments.force {
        return Err(CommandError::invalid(miette::miette!(
            help = "use `--force` to overwrite it, or `rehearse record --write` to add missing entries",
            "{} already exists",
            path.display()
        )));
    }
    let draft = draft(arguments)?;
    let text = draft.to_yaml();
    fs::write(path, &text).map_err(|error| {
        CommandError::harness_error(miette::miette!("cannot write {}: {error}", path.display()))
    })?;
    let mut output = format!("wrote {}\n", path.display());
    for note in draft.notes() {
        let _ = writeln!(output, "- {note}");
    }
    console.print(&output);
    if arguments.no_record {
        console.print("run `rehearse record --write` to complete the manifest\n");
        return Ok(Exit::Passed);
    }
    record(
        application,
        &RecordArguments::for_new_manifest(path),
        console,
    )
}

fn draft(arguments: &InitArguments) -> Result<Draft, CommandError> {
    let to_command_error = |error: InitError| {
        let InitError { message, help } = error;
        CommandError::invalid(if help.is_empty() {
            miette::miette!("{message}")
        } else {
            miette::miette!(help = help, "{message}")
        })
    };
    if let Some(file) = &arguments.from {
        let env_vars: BTreeMap<String, String> = std::env::vars().collect();
        let compose = Compose::read(file, &env_vars)
            .map_err(|error| CommandError::invalid(miette::miette!("{error}")))?;
        let compose = match &arguments.name {
            Some(name) => compose.with_name(name),
            None => compose,
        };
        return from_compose(&compose, arguments.submit.as_deref()).map_err(to_command_error);
    }
    let root = match arguments.manifest.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent.to_owned(),
        _ => Path::new(".").to_owned(),
    };
    let dir = fs::canonicalize(&root).unwrap_or_else(|_| root.clone());
    let dir = dir
        .file_name()
        .map(|name| name.to_string_lossy().into_owned());
    let flags = Flags {
        name: arguments
            .name
            .clone()
            .or(dir)
            .unwrap_or_else(|| "system".to_owned()),
        root,
        processes: arguments.process.clone(),
        queue: arguments.queue.clone(),
        database: arguments.database.clone(),
        external: arguments.external.clone(),
        prepare: arguments.prepare.clone(),
        environment: arguments.env.clone(),
        submit: arguments.submit.clone(),
    };
    from_flags(&flags).map_err(to_command_error)
}
