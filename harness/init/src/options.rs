//! The command-line options that describe a system.

use std::path::PathBuf;

use rehearsal_core::driver::{CONTAINERS, DRIVERS};

/// The description of a system on the command line.
#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
pub struct Options {
    /// Generate the manifest from this Docker Compose file or Procfile (can be repeated)
    ///
    /// Later files override earlier ones. Without `--from` and `--process`, the Compose file in the
    /// current directory is used, or else the Procfile.
    #[arg(long, value_name = "FILE")]
    pub from: Vec<PathBuf>,
    /// Add a process, such as 'worker=python3 worker.py' (can be repeated)
    #[arg(long, value_name = "NAME=COMMAND")]
    pub process: Vec<String>,
    /// Add a queue server (sqs, redis, amqp or kafka) and its queues, such as sqs:orders,shipping
    ///
    /// This is needed only with `--no-record`, for placeholders, or to submit to a queue.
    ///
    /// `sqs:orders+dead` moves a message to the dead-letter queue `dead` after three receives.
    ///
    /// Redis queues have three forms. `redis:jobs` is a list. `redis:jobs+processing` is a list
    /// whose in-flight jobs move to the list `processing`. `redis:jobs@workers` is a stream with
    /// the consumer group `workers`.
    #[arg(long, value_name = "KIND")]
    pub queue: Option<String>,
    /// Name the worker library, such as celery or sidekiq [default: detected from the commands]
    #[arg(long, value_name = "NAME")]
    pub uses: Option<String>,
    /// Add a database (postgres or mysql) [default: observed]
    #[arg(long, value_name = "KIND")]
    pub database: Option<String>,
    /// Add a stub for an external HTTP service (can be repeated) [default: observed]
    #[arg(long, value_name = "NAME")]
    pub external: Vec<String>,
    /// Command that sets up a new database, for example by running migrations (can be repeated)
    #[arg(long, value_name = "COMMAND")]
    pub prepare: Vec<String>,
    /// Set an environment variable for every process and command (can be repeated)
    #[arg(long, value_name = "NAME=VALUE")]
    pub env: Vec<String>,
    /// Set the variables in this file, such as .env (can be repeated)
    #[arg(long, value_name = "FILE")]
    pub env_file: Vec<PathBuf>,
    /// Run the services of a Compose file in their images, or on this machine
    #[arg(long, value_name = "NAME", value_parser = DRIVERS.to_vec(), default_value = CONTAINERS)]
    pub driver: String,
    /// HTTP request or queue message that submits a job
    ///
    /// Use 'POST /orders {"item": "${message.name}"}' for a request, or 'orders {"id":
    /// "${message.key}"}' to send directly to the queue `orders`.
    #[arg(long, value_name = "REQUEST")]
    pub submit: Option<String>,
    /// Add a header to the request in `--submit`, such as 'Authorization: Bearer test' (can be repeated)
    ///
    /// With 'Idempotency-Key: ${message.key}', a repeated request must have no further effect.
    #[arg(long, value_name = "NAME: VALUE", requires = "submit")]
    pub header: Vec<String>,
    /// Command that submits a job, such as 'python3 enqueue.py ${message.key}'
    ///
    /// The command gets the environment variables of the worker.
    #[arg(long, value_name = "COMMAND", conflicts_with = "submit")]
    pub submit_command: Option<String>,
    /// Name of the system [default: the name of the directory or Compose project]
    #[arg(long, value_name = "NAME")]
    pub name: Option<String>,
}

impl Options {
    /// Returns whether any option differs from its default on the command line.
    pub fn describe_system(&self) -> bool {
        let defaults = Self {
            driver: CONTAINERS.to_owned(),
            ..Self::default()
        };
        *self != defaults
    }
}
