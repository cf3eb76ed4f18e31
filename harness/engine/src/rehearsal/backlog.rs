//! Measures the *backlog* of a background task: the number of items that it has yet to process.
//!
//! These measurements bypass the proxies and do not appear in the history.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rehearsal_core::ids::RoleName;
use rehearsal_core::redact::redactor;
use rehearsal_core::text::root_cause;
use rehearsal_manifest::lookup;
use rehearsal_manifest::{Backlog, Command, Manifest, PathStep};
use rehearsal_process::{Child, Logs, ProcessSpec};

use super::client::http_client;
use super::dependencies::Dependencies;
use super::environment::Environment;
use super::error::{BacklogError, RehearsalError};
use super::network::Member;
use super::process_error::ProcessError;
use super::processes::Processes;
use super::resources::Resources;

/// The timeout for reading a backlog over HTTP.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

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
    pub(super) async fn measure(&self, backlog: &Backlog) -> Result<Option<i64>, RehearsalError> {
        match backlog {
            Backlog::Query(query_source) => {
                let dependency = &query_source.dependency;
                let query = &query_source.query;
                let counts = self
                    .dependencies
                    .query_counts(dependency, query, None)
                    .await?;
                Ok(Some(counts.values().sum()))
            }
            Backlog::Command(command) => self.measure_by_command(command).await.map(Some),
            Backlog::Request { role, path, json } => {
                Ok(self.measure_by_request(role, path, json).await?)
            }
        }
    }

    async fn measure_by_command(&self, command: &Command) -> Result<i64, RehearsalError> {
        let mut values: BTreeMap<String, String> = self.dependencies.settings().clone();
        values.insert("root".to_owned(), self.manifest.root_for_commands());
        let rendered = command.render(&|name: &str| values.get(name).cloned());
        let rendered = rendered.map_err(|source| ProcessError::Placeholder {
            role: RoleName::new("backlog"),
            source,
        })?;
        let display = rendered.words.join(" ");
        let mut words = rendered.words.into_iter();
        let base = self.directory.join("processes").join("backlog");
        let logs = Logs::capturing(&base);
        // The log files are opened in append mode, so remove the previous measurement's output.
        let _ = fs::remove_file(&logs.stdout);
        let _ = fs::remove_file(&logs.stderr);
        let environment = rendered.environment.into_iter();
        // Without proxies, the command reaches only the processes and the allowed servers.
        let member = Member {
            is_isolated: false,
            proxies: &BTreeMap::new(),
            ports: &[],
            listen_port: None,
            fixed_port: None,
            values: &values,
        };
        let mut spec = ProcessSpec {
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
            routes: None,
            files: None,
        };
        self.dependencies.redirects.contain(&member, &mut spec);
        let child = Child::start(spec, self.environment.registry())
            .await
            .map_err(ProcessError::from)?;
        let timeout = self.manifest.limits.idle;
        let result = tokio::time::timeout(timeout, child.exited()).await;
        let stdout = String::from_utf8_lossy(&logs.captured()).into_owned();
        let Ok(outcome) = result else {
            child.kill().await;
            return Err(BacklogError::TimedOut {
                command: display,
                timeout,
                output: stdout.trim().to_owned(),
            }
            .into());
        };
        if !outcome.is_success() {
            let stderr = fs::read_to_string(&logs.stderr).unwrap_or_default();
            return Err(BacklogError::Command {
                command: display,
                outcome: outcome.to_string(),
                output: format!("{}{}", stdout.trim(), stderr.trim()),
            }
            .into());
        }
        Ok(parse_count(&format!("`{display}`"), &stdout)?)
    }

    async fn measure_by_request(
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
        let Some(address) = self.processes.direct_address(role).await else {
            return Ok(None);
        };
        let client = http_client();
        let request = client
            .get(format!("http://{address}{path}"))
            .timeout(REQUEST_TIMEOUT);
        let response = match request.send().await {
            Ok(response) => response,
            Err(error) if error.is_connect() => return Ok(None),
            Err(error) => return Err(failed(root_cause(&error))),
        };
        let status = response.status();
        if !status.is_success() {
            return Err(failed(format!("status {status}")));
        }
        let body: serde_json::Value = response
            .json()
            .await
            .map_err(|error| failed(root_cause(&error)))?;
        let found = lookup::lookup_body(&body, json).unwrap_or_else(|| body.to_string());
        parse_count(&format!("`GET {path}` on the {role}"), &found).map(Some)
    }
}

fn parse_count(probe: &str, output: &str) -> Result<i64, BacklogError> {
    output.trim().parse().map_err(|_| BacklogError::NotANumber {
        probe: probe.to_owned(),
        output: redactor().text(output.trim()).chars().take(200).collect(),
    })
}
