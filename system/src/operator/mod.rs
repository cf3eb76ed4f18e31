//! Operator commands. Each command that changes state runs in one transaction and is recorded in
//! the `operator_actions` table.

mod show;

use std::io::{self, Write};

use crate::config::{self, OperatorCommand, Resolution};
use crate::reconciler::{Reconciler, ReconcilerError};
use crate::store::operator::{CommandResult, Rejection};
use crate::store::{Store, StoreError};

/// An error from an operator command.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OperatorError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Reconciler(#[from] ReconcilerError),
    #[error("cannot write to standard output")]
    Output(#[from] io::Error),
    /// The command is not allowed in the quarantine record's current state.
    #[error("`{subject}`: {}", describe(*.rejection))]
    Rejected {
        /// The job ID or `MessageId`.
        subject: String,
        rejection: Rejection,
    },
}

/// Explains why a command was rejected and what to do next.
fn describe(rejection: Rejection) -> &'static str {
    match rejection {
        Rejection::NotInQuarantine => "no quarantine record has this ID; see `operator list`",
        Rejection::AlreadyClosed => {
            "the record has already been replayed or resolved; see `operator show`"
        }
        Rejection::NoCause => "a replay needs a recorded cause; use `operator cause` first",
        Rejection::NotResolved => {
            "the outcome is unknown; check the external service, then run `operator resolve`"
        }
        Rejection::Done => "the job was resolved as done; nothing is left to replay",
        Rejection::NoJob => "the message has no job, so there is nothing to resolve or replay",
    }
}

pub(crate) async fn run(settings: config::Operator) -> Result<(), OperatorError> {
    let store = Store::connect(&settings.database, "operator", 2).await?;
    match settings.command {
        OperatorCommand::List { json } => list(&store, json).await,
        OperatorCommand::Show { subject, json } => show::show(&store, &subject, json).await,
        OperatorCommand::Cause { subject, cause } => {
            check_result(&subject, store.record_cause(&subject, &cause).await?)
        }
        OperatorCommand::Resolve {
            subject,
            resolution,
            checked,
        } => {
            let result = match resolution {
                Resolution::Done => store.resolve_done(&subject, &checked).await?,
                Resolution::NotDone => store.resolve_not_done(&subject, &checked).await?,
            };
            check_result(&subject, result)
        }
        OperatorCommand::Replay { subject } => {
            check_result(&subject, store.replay(&subject).await?)
        }
        OperatorCommand::Reconcile { reconciler, json } => reconcile(store, reconciler, json).await,
        OperatorCommand::Status { json } => status(&store, json).await,
        OperatorCommand::Pause => Ok(store.pause_fleet().await?),
        OperatorCommand::Resume => Ok(store.resume_fleet().await?),
        OperatorCommand::Outbox {
            outbox: settings,
            json,
        } => outbox(&store, settings, json).await,
    }
}

fn check_result(subject: &str, result: CommandResult) -> Result<(), OperatorError> {
    result.map_err(|rejection| OperatorError::Rejected {
        subject: subject.to_owned(),
        rejection,
    })
}

async fn list(store: &Store, json: bool) -> Result<(), OperatorError> {
    let records = store.quarantined().await?;
    if json {
        return print_json(&records);
    }
    let mut out = io::stdout().lock();
    for record in &records {
        let subject = record
            .job_id
            .map_or_else(|| record.message_id.clone(), |job| job.to_string());
        let state = match (&record.resolution, record.replayed_at) {
            (_, Some(_)) => "replayed",
            (Some(resolution), None) => resolution,
            (None, None) => "open",
        };
        writeln!(
            out,
            "{subject}  {:15}  {} failed  at {}  {state}",
            record.label,
            record.counted,
            record.last_stage.as_deref().unwrap_or("-"),
        )?;
    }
    Ok(())
}

async fn reconcile(
    store: Store,
    settings: config::Reconciler,
    json: bool,
) -> Result<(), OperatorError> {
    let reconciler = Reconciler::open(store, settings).await?;
    let outcome = reconciler.run_once().await;
    reconciler.close().await?;
    let counts = outcome?;
    if json {
        return print_json(&counts);
    }
    writeln!(
        io::stdout(),
        "{} already finished, {} failed, {} quarantined, {} waiting",
        counts.ended,
        counts.failed,
        counts.quarantined,
        counts.waiting
    )?;
    Ok(())
}

async fn status(store: &Store, json: bool) -> Result<(), OperatorError> {
    let fleet = store.fleet_status().await?;
    if json {
        return print_json(&fleet);
    }
    let mut out = io::stdout().lock();
    write!(out, "{}", fleet.mode)?;
    if let Some(reason) = &fleet.reason {
        write!(out, ": {reason}")?;
    }
    if let Some(left) = fleet.trial_left {
        write!(out, ", {left} messages left in the trial")?;
    }
    if let Some(since) = fleet.since {
        write!(out, ", since {since}")?;
    }
    writeln!(
        out,
        "\n{} workers, {} in flight, {} pending, {} in quarantine",
        fleet.workers, fleet.in_flight, fleet.pending, fleet.in_quarantine
    )?;
    Ok(())
}

async fn outbox(store: &Store, settings: config::Outbox, json: bool) -> Result<(), OperatorError> {
    let backlog = store.backlog(settings.outbox_lag).await?;
    if json {
        return print_json(&backlog);
    }
    let age = backlog.oldest_unsent_seconds.unwrap_or_default();
    writeln!(
        io::stdout(),
        "{} unsent (oldest: {age:.1}s{}), {} unsendable",
        backlog.unsent,
        if backlog.lagging { ", lagging" } else { "" },
        backlog.unsendable
    )?;
    Ok(())
}

fn print_json(value: &impl serde::Serialize) -> Result<(), OperatorError> {
    let mut out = io::stdout().lock();
    serde_json::to_writer_pretty(&mut out, value).map_err(io::Error::from)?;
    writeln!(out)?;
    Ok(())
}
