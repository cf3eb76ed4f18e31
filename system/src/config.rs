//! The settings of each role, read from flags or environment variables.
//!
//! The *fleet* is the set of all workers. See `store::fleet` for its modes.

use std::net::SocketAddr;
use std::time::Duration;

use clap::{Args, Subcommand};
use reqwest::Url;

use crate::{duration, http};

/// Database settings, shared by all roles.
#[derive(Args, Clone)]
pub(crate) struct Database {
    /// PostgreSQL connection URL. Add `?sslmode=verify-full` to require TLS.
    #[arg(
        id = "database_url",
        long = "database-url",
        env = "DATABASE_URL",
        hide_env_values = true
    )]
    pub(crate) url: String,
    /// Timeout for running a statement or acquiring a connection.
    #[arg(id = "database_timeout", long = "database-timeout", env = "DATABASE_TIMEOUT", default_value = "5s", value_parser = duration::parse)]
    pub(crate) timeout: Duration,
    /// Maximum delay between retries while the database is unavailable.
    #[arg(id = "database_retry", long = "database-retry", env = "DATABASE_RETRY", default_value = "1s", value_parser = duration::parse)]
    pub(crate) max_retry_delay: Duration,
    /// Idle time after which a pooled connection is pinged before use.
    #[arg(id = "database_ping_after", long = "database-ping-after", env = "DATABASE_PING_AFTER", default_value = "1s", value_parser = duration::parse)]
    pub(crate) ping_after: Duration,
}

/// SQS client settings. The region and credentials come from the usual AWS sources.
#[derive(Args, Clone)]
pub(crate) struct Sqs {
    /// SQS endpoint URL. The default is AWS, in the configured region.
    #[arg(id = "queue_endpoint", long = "queue-endpoint", env = "QUEUE_ENDPOINT", value_parser = http::parse_base_url)]
    pub(crate) endpoint: Option<Url>,
    /// Timeout for an SQS call, not counting the long-poll wait.
    #[arg(id = "queue_timeout", long = "queue-timeout", env = "QUEUE_TIMEOUT", default_value = "5s", value_parser = duration::parse)]
    pub(crate) timeout: Duration,
    /// Delay after a failed receive.
    #[arg(id = "queue_pause", long = "queue-pause", env = "QUEUE_PAUSE", default_value = "1s", value_parser = duration::parse)]
    pub(crate) pause: Duration,
}

/// Settings for reading documents.
#[derive(Args, Clone)]
pub(crate) struct Documents {
    /// Base URL of the document store. Documents are read with `GET {url}/documents/{reference}`.
    #[arg(long, env = "DOCUMENT_STORE_URL")]
    pub(crate) document_store_url: String,
    /// Timeout for reading a document.
    #[arg(long, env = "DOCUMENT_TIMEOUT", default_value = "10s", value_parser = duration::parse)]
    pub(crate) document_timeout: Duration,
    /// Maximum size of a document, in bytes. The download of a larger one is abandoned.
    #[arg(long, env = "MAX_DOCUMENT_BYTES", default_value_t = 16 << 20)]
    pub(crate) max_document_bytes: usize,
}

/// Settings of the `api` role.
#[derive(Args)]
pub(crate) struct Api {
    #[command(flatten)]
    pub(crate) database: Database,
    /// Address to listen on.
    #[arg(long, env = "LISTEN", default_value = "127.0.0.1:8080")]
    pub(crate) listen: SocketAddr,
    /// Maximum number of database connections.
    #[arg(long, env = "DATABASE_CONNECTIONS", default_value_t = 8)]
    pub(crate) database_connections: u32,
    #[command(flatten)]
    pub(crate) outbox: Outbox,
}

/// Settings for monitoring the outbox.
#[derive(Args, Clone, Copy)]
pub(crate) struct Outbox {
    /// Report the outbox as lagging if an unsent row is older than this.
    #[arg(long, env = "OUTBOX_LAG", default_value = "1m", value_parser = duration::parse)]
    pub(crate) outbox_lag: Duration,
}

/// Settings of the `publisher` role.
#[derive(Args)]
pub(crate) struct Publisher {
    #[command(flatten)]
    pub(crate) database: Database,
    #[command(flatten)]
    pub(crate) sqs: Sqs,
    /// URL of the job queue.
    #[arg(long, env = "QUEUE_URL")]
    pub(crate) queue_url: String,
    /// How often to poll the outbox while it is empty.
    #[arg(long, env = "POLL_INTERVAL", default_value = "200ms", value_parser = duration::parse)]
    pub(crate) poll_interval: Duration,
    /// Maximum number of rows to send in one call (1 to 10).
    #[arg(long, env = "PUBLISH_BATCH", default_value_t = 1,
          value_parser = clap::value_parser!(u8).range(1..=10))]
    pub(crate) batch: u8,
    /// Initial delay after a transient send failure. Doubles each time, up to one minute.
    #[arg(long, env = "PUBLISH_BACKOFF", default_value = "500ms", value_parser = duration::parse)]
    pub(crate) backoff: Duration,
}

/// Limits on quarantine. All workers stop when a limit is reached.
#[derive(Args, Clone, Copy)]
pub(crate) struct Quarantine {
    /// Maximum number of open quarantine records. Workers stop instead of adding more.
    #[arg(long, env = "QUARANTINE_CAPACITY", default_value_t = 1000)]
    pub(crate) quarantine_capacity: u32,
    /// Stop all workers if more than this percentage of the last 50 jobs were quarantined, with any
    /// label. Use 100 to disable the check.
    #[arg(long, env = "QUARANTINE_SHARE", default_value_t = 20,
          value_parser = clap::value_parser!(u32).range(1..=100))]
    pub(crate) quarantine_share: u32,
}

/// Settings of the `worker` role.
#[derive(Args, Clone)]
pub(crate) struct Worker {
    #[command(flatten)]
    pub(crate) database: Database,
    #[command(flatten)]
    pub(crate) sqs: Sqs,
    /// URL of the job queue.
    #[arg(long, env = "QUEUE_URL")]
    pub(crate) queue_url: String,
    #[command(flatten)]
    pub(crate) documents: Documents,
    /// Base URL of the external service, which is notified with `POST {url}/notifications`.
    #[arg(long, env = "EXTERNAL_URL")]
    pub(crate) external_url: String,
    /// Header in which to send the job ID as an idempotency key. A write with an unknown outcome is
    /// never retried, even with this header.
    #[arg(long, env = "EXTERNAL_IDEMPOTENCY_HEADER", default_value = "")]
    pub(crate) external_idempotency_header: String,
    /// Timeout for the external service. After a timeout, the outcome of the write is unknown.
    #[arg(long, env = "EXTERNAL_TIMEOUT", default_value = "10s", value_parser = duration::parse)]
    pub(crate) external_timeout: Duration,
    /// Status codes with which the external service guarantees that it did not perform the write.
    #[arg(
        long,
        env = "EXTERNAL_NOT_PERFORMED",
        default_value = "429,503",
        value_delimiter = ','
    )]
    pub(crate) external_not_performed: Vec<u16>,
    /// Number of failed attempts after which a job is quarantined.
    #[arg(long, env = "ATTEMPT_LIMIT", default_value_t = 3,
          value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) attempt_limit: u32,
    /// Maximum number of messages in flight.
    #[arg(long, env = "CONCURRENCY", default_value_t = 1,
          value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub(crate) concurrency: u32,
    /// Visibility timeout of a received message. The worker extends it while the job runs.
    #[arg(long, env = "VISIBILITY_TIMEOUT", default_value = "30s", value_parser = duration::parse)]
    pub(crate) visibility_timeout: Duration,
    /// Long-poll wait for each receive (at most `20s`).
    #[arg(long, env = "WAIT_TIME", default_value = "20s", value_parser = duration::parse)]
    pub(crate) wait_time: Duration,
    /// Initial delay after a failed attempt. Doubles each time, up to 15 minutes, and is rounded up
    /// to whole seconds.
    #[arg(long, env = "RETRY_BACKOFF", default_value = "10s", value_parser = duration::parse)]
    pub(crate) retry_backoff: Duration,
    /// Time limit for reading a document and extracting its text.
    #[arg(long, env = "JOB_DEADLINE", default_value = "5m", value_parser = duration::parse)]
    pub(crate) job_deadline: Duration,
    /// Length of a trial, in messages. After a crash with several messages in flight, each worker
    /// takes one message at a time. The trial ends when this many in a row finish without a crash.
    #[arg(long, env = "TRIAL_LENGTH", default_value_t = 5,
          value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) trial_length: u32,
    /// Declare an outage after calls to one dependency fail for this many different jobs. Also
    /// check the health of all dependencies after this many different jobs crash a worker.
    #[arg(long, env = "OUTAGE_AFTER", default_value_t = 3,
          value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) outage_after: u32,
    /// Only crashes within this period can trigger a health check.
    #[arg(long, env = "CRASH_WINDOW", default_value = "1m", value_parser = duration::parse)]
    pub(crate) crash_window: Duration,
    /// Path of the health endpoint on each dependency. Only a 2xx status counts as healthy.
    #[arg(long, env = "PROBE_PATH", default_value = "/healthz")]
    pub(crate) probe_path: String,
    /// How often a paused or stopped worker checks whether it can resume.
    #[arg(long, env = "PROBE_INTERVAL", default_value = "1s", value_parser = duration::parse)]
    pub(crate) probe_interval: Duration,
    /// Timeout for a health probe.
    #[arg(long, env = "PROBE_TIMEOUT", default_value = "2s", value_parser = duration::parse)]
    pub(crate) probe_timeout: Duration,
    /// Minimum pause after an outage, even if the dependency's health probe succeeds.
    #[arg(long, env = "OUTAGE_PAUSE", default_value = "5s", value_parser = duration::parse)]
    pub(crate) outage_pause: Duration,
    #[command(flatten)]
    pub(crate) quarantine: Quarantine,
    /// Expected number of extra receives per message, for example because a worker shut down. Used
    /// only to warn if `maxReceiveCount` is too low.
    #[arg(long, env = "EXPECTED_EXTRA_RECEIVES", default_value_t = 3)]
    pub(crate) expected_extra_receives: u32,
    /// How long this process counts as alive after its last heartbeat, by the database's clock.
    #[arg(long, env = "LEASE", default_value = "15s", value_parser = duration::parse)]
    pub(crate) lease: Duration,
    /// How long work in flight may continue after SIGTERM.
    #[arg(long, env = "GRACE", default_value = "20s", value_parser = duration::parse)]
    pub(crate) grace: Duration,
}

/// Settings shared by the `reconciler` role and `operator reconcile`.
#[derive(Args, Clone)]
pub(crate) struct Reconciler {
    #[command(flatten)]
    pub(crate) sqs: Sqs,
    /// URL of the dead-letter queue.
    #[arg(long, env = "DEAD_LETTER_URL")]
    pub(crate) dead_letter_url: String,
    #[command(flatten)]
    pub(crate) documents: Documents,
    /// Long-poll wait for each receive (at most `20s`).
    #[arg(long, env = "WAIT_TIME", default_value = "20s", value_parser = duration::parse)]
    pub(crate) wait_time: Duration,
    #[command(flatten)]
    pub(crate) quarantine: Quarantine,
    /// Delay before checking a dead letter again, if a worker may still finish the job.
    #[arg(long, env = "RECONCILE_AGAIN", default_value = "30s", value_parser = duration::parse)]
    pub(crate) recheck_after: Duration,
    /// How long this process counts as alive after its last heartbeat, by the database's clock.
    #[arg(long, env = "LEASE", default_value = "15s", value_parser = duration::parse)]
    pub(crate) lease: Duration,
}

/// Settings of the `reconciler` role.
#[derive(Args)]
pub(crate) struct ReconcilerRole {
    #[command(flatten)]
    pub(crate) database: Database,
    #[command(flatten)]
    pub(crate) reconciler: Reconciler,
}

/// Settings of the `operator` role.
#[derive(Args)]
pub(crate) struct Operator {
    #[command(flatten)]
    pub(crate) database: Database,
    #[command(subcommand)]
    pub(crate) command: OperatorCommand,
}

/// The operator's subcommands.
#[derive(Subcommand)]
pub(crate) enum OperatorCommand {
    /// List quarantine records.
    List {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Show a quarantine record with its attempts, its content and any events reported later.
    Show {
        /// Job ID, or the SQS `MessageId` if the message has no job.
        subject: String,
        /// Print JSON, with the exact content encoded as base64.
        #[arg(long)]
        json: bool,
    },
    /// Record why a job failed. This is required before a replay.
    Cause {
        /// Job ID.
        subject: String,
        /// Description of the cause.
        cause: String,
    },
    /// Record whether the external service performed a job's write.
    Resolve {
        /// Job ID.
        subject: String,
        /// The result of your check.
        #[arg(value_enum)]
        resolution: Resolution,
        /// A note on what you checked.
        #[arg(long, default_value = "")]
        checked: String,
    },
    /// Enqueue a quarantined job again. The attempt count is reset, but earlier attempts are kept.
    Replay {
        /// Job ID.
        subject: String,
    },
    /// Reconcile the messages in the dead-letter queue, then exit.
    Reconcile {
        #[command(flatten)]
        reconciler: Reconciler,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Show whether workers are running, paused or stopped, and count the workers and jobs.
    Status {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Pause all workers until you run `resume`.
    Pause,
    /// Resume all paused or stopped workers.
    Resume,
    /// Show the outbox backlog.
    Outbox {
        #[command(flatten)]
        outbox: Outbox,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

/// The result of an operator's check of the external service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Resolution {
    /// The write was performed. Completes the job without another write.
    Done,
    /// The write was not performed. Allows a replay.
    #[value(alias = "not done", alias = "not_done")]
    NotDone,
}
