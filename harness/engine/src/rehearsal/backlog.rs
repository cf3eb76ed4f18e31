//! Measures how much background work is waiting. These queries bypass the proxies and the history.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rehearsal_core::ids::RoleName;
use rehearsal_core::redact::redactor;
use rehearsal_manifest::lookup;
use rehearsal_manifest::{Backlog, Command, Manifest, PathStep};
use rehearsal_process::{Child, Logs, Start};

use super::client::{http_client, innermost};
use super::dependencies::Dependencies;
use super::environment::Environment;
use super::error::{BacklogError, RehearsalError};
use super::process_error::ProcessError;
use super::processes::Processes;
use super::resources::Resources;

/// The timeout for an HTTP backlog request.
const PATIENCE: Duration = Duration::from_secs(10);

/// Measures the backlogs that the manifest declares.
pub(super) struct BacklogProbe {
    manifest: Arc<Manifest>,
    environment: Arc<Environment>,
    dependencies: Arc<Dependencies>,
    processes: Processes,
    directory: PathBuf,
}

impl BacklogProbe {
    pub(super) fn new(resources: &Resources) -> Self {
        Self {
            manifest: Arc::clone(&resources.manifest),
            environment: Arc::clone(&resources.environment),
            dependencies: Arc::clone(&resources.dependencies),
            processes: resources.processes.clone(),
            directory: resources.directory.clone(),
        }
    }

    /// Returns the size of a backlog, or `None` if the process that reports it is not running.
    pub(super) async fn waiting(&self, backlog: &Backlog) -> Result<Option<i64>, RehearsalError> {
        match backlog {
            Backlog::Query(claim) => {
                let (dependency, query) = (&claim.dependency, &claim.query);
                let figure = self.dependencies.figure(dependency, query, None).await?;
                Ok(Some(figure.values().sum()))
            }
            Backlog::Command(command) => self.waiting_by_command(command).await.map(Some),
            Backlog::Request { role, path, json } => {
                Ok(self.waiting_by_request(role, path, json).await?)
            }
        }
    }

    async fn waiting_by_command(&self, command: &Command) -> Result<i64, RehearsalError> {
        let mut values: BTreeMap<String, String> = self.dependencies.settings().clone();
        values.insert("root".to_owned(), self.manifest.root_for_commands());
        let rendered = command.render(&|name: &str| values.get(name).cloned());
        let rendered = rendered.map_err(|source| ProcessError::Placeholder {
            role: RoleName::new("backlog"),
            source,
        })?;
        let shown = rendered.words.join(" ");
        let mut words = rendered.words.into_iter();
        let base = self.directory.join("processes").join("backlog");
        let logs = Logs::capturing(&base);
        // Logs are appended to, so remove the output of the previous measurement.
        let _ = fs::remove_file(&logs.stdout);
        let _ = fs::remove_file(&logs.stderr);
        let environment = rendered.environment.into_iter();
        let start = Start {
            name: "backlog".to_owned(),
            program: PathBuf::from(words.next().expect("a command has a program")),
            arguments: words.map(OsString::from).collect(),
            environment: environment
                .map(|(name, value)| (name.into(), value.into()))
                .collect(),
            directory: self.manifest.root.clone(),
            logs: logs.clone(),
            account: None,
            memory: None,
            namespace: false,
        };
        let child = Child::start(start, self.environment.registry())
            .await
            .map_err(ProcessError::from)?;
        let within = self.manifest.limits.quiet;
        let ended = tokio::time::timeout(within, child.exited()).await;
        let printed = String::from_utf8_lossy(&logs.captured()).into_owned();
        let Ok(outcome) = ended else {
            child.kill().await;
            return Err(BacklogError::Late {
                command: shown,
                within,
                output: printed.trim().to_owned(),
            }
            .into());
        };
        if !outcome.is_success() {
            let errors = fs::read_to_string(&logs.stderr).unwrap_or_default();
            return Err(BacklogError::Command {
                command: shown,
                outcome: outcome.to_string(),
                output: format!("{}{}", printed.trim(), errors.trim()),
            }
            .into());
        }
        Ok(number(&format!("`{shown}`"), &printed)?)
    }

    async fn waiting_by_request(
        &self,
        role: &RoleName,
        path: &str,
        json: &[PathStep],
    ) -> Result<Option<i64>, BacklogError> {
        let failed = |reason: String| BacklogError::Request {
            role: role.clone(),
            path: path.to_owned(),
            reason,
        };
        let Some(behind) = self.processes.behind(role).await else {
            return Ok(None);
        };
        let client = http_client();
        let asking = client
            .get(format!("http://{behind}{path}"))
            .timeout(PATIENCE);
        let answer = match asking.send().await {
            Ok(answer) => answer,
            Err(error) if error.is_connect() => return Ok(None),
            Err(error) => return Err(failed(innermost(&error))),
        };
        let status = answer.status();
        if !status.is_success() {
            return Err(failed(format!("status {status}")));
        }
        let body: serde_json::Value = answer
            .json()
            .await
            .map_err(|error| failed(innermost(&error)))?;
        let found = lookup::lookup_body(&body, json).unwrap_or_else(|| body.to_string());
        number(&format!("`GET {path}` on the {role}"), &found).map(Some)
    }
}

fn number(asked: &str, seen: &str) -> Result<i64, BacklogError> {
    seen.trim().parse().map_err(|_| BacklogError::NotANumber {
        asked: asked.to_owned(),
        seen: redactor().text(seen.trim()).chars().take(200).collect(),
    })
}
