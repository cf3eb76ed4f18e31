//! Generates an initial manifest from a Compose file, command-line options, or both. Anything that
//! cannot be worked out becomes a `TODO` comment in the manifest.

mod addresses;
mod compose;
mod draft;
mod flags;
mod image;
mod library;
mod listen;
mod scan;
mod services;
mod submit;
mod substitute;
mod variables;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

pub use draft::Draft;

/// The page that explains how to run a server without a proxy.
const OTHER_BROKERS: &str = "\"Other brokers\" in docs/reference/queues.md";

/// The description of a system on the command line.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct Options {
    /// Generate the manifest from this Docker Compose file (can be repeated)
    ///
    /// Later files override earlier ones. Without `--from` and `--process`, the Compose file in the
    /// current directory is used.
    #[arg(long, value_name = "FILE")]
    pub from: Vec<PathBuf>,
    /// Add a process, such as 'worker=python3 worker.py' (can be repeated)
    #[arg(long, value_name = "NAME=COMMAND")]
    pub process: Vec<String>,
    /// Add a queue server (sqs, redis or amqp) and its queues, such as sqs:orders,shipping
    ///
    /// Redis queues have three forms. `redis:jobs` is a list. `redis:jobs+processing` is a list
    /// whose in-flight jobs move to the list `processing`. `redis:jobs@workers` is a stream with
    /// the consumer group `workers`.
    #[arg(long, value_name = "KIND")]
    pub queue: Option<String>,
    /// Name the worker library, such as celery or sidekiq [default: detected from the commands]
    #[arg(long, value_name = "NAME")]
    pub uses: Option<String>,
    /// Add a database (only postgres has a proxy)
    #[arg(long, value_name = "KIND")]
    pub database: Option<String>,
    /// Add a stub for an external HTTP service (can be repeated)
    #[arg(long, value_name = "NAME")]
    pub external: Vec<String>,
    /// Command that sets up a new database, for example by running migrations (can be repeated)
    #[arg(long, value_name = "COMMAND")]
    pub prepare: Vec<String>,
    /// Set an environment variable for every process (can be repeated)
    ///
    /// The address of a server, such as a mail server, is replaced with that of a dependency.
    #[arg(long, value_name = "NAME=VALUE")]
    pub env: Vec<String>,
    /// HTTP request or queue message that submits a job
    ///
    /// Use 'POST /orders {"item": "${message.name}"}' for a request, or 'orders {"id":
    /// "${message.key}"}' to send directly to the queue `orders`.
    #[arg(long, value_name = "REQUEST")]
    pub submit: Option<String>,
    /// Command that submits a job, such as 'python3 enqueue.py ${message.key}'
    ///
    /// The command gets the environment variables of the worker.
    #[arg(long, value_name = "COMMAND", conflicts_with = "submit")]
    pub submit_command: Option<String>,
    /// Name of the system [default: the name of the directory or Compose project]
    #[arg(long, value_name = "NAME")]
    pub name: Option<String>,
}

/// Generates a manifest for the directory `root`. `env` supplies the variables of Compose files.
///
/// # Errors
/// If an option is invalid, or a Compose file cannot be read.
pub fn generate(
    options: &Options,
    root: &Path,
    env: &BTreeMap<String, String>,
) -> Result<Draft, InitError> {
    let mut draft = Draft::default();
    let mut files = options.from.clone();
    if files.is_empty() && options.process.is_empty() {
        files.extend(compose::find_default().ok_or_else(|| {
            InitError::new(
                "found no Compose file, and no processes were given",
                "add `--process 'worker=python3 worker.py'` for each program, or use `--from FILE`",
            )
        })?);
    }
    if files.is_empty() {
        draft.name = directory_name(root);
    } else {
        services::convert(&compose::Compose::read(&files, env)?, root, &mut draft);
    }
    if let Some(name) = &options.name {
        draft.name.clone_from(name);
    }
    flags::add_dependencies(&mut draft, options)?;
    flags::add_processes(&mut draft, options, root)?;
    library::assign(&mut draft, options.uses.as_deref())?;
    variables::add_missing(&mut draft);
    flags::add_prepare(&mut draft, options, root)?;
    match &options.submit_command {
        Some(line) => draft.submit = submit::command(&draft, flags::split(line)?),
        None => submit::add(&mut draft, options.submit.as_deref())?,
    }
    draft.mark_gaps();
    Ok(draft)
}

fn directory_name(directory: &Path) -> String {
    let absolute = std::fs::canonicalize(directory).unwrap_or_default();
    let name = absolute.file_name().unwrap_or("system".as_ref());
    name.to_string_lossy().into_owned()
}

/// Invalid input to `rehearse init`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct InitError {
    pub message: String,
    /// A hint on how to fix the problem.
    pub help: String,
}

impl InitError {
    fn new(message: impl Into<String>, help: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            help: help.into(),
        }
    }
}
