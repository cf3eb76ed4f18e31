//! Runs the commands that the manifest lists under `operator`. They stand for the actions of a
//! human operator.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use rehearsal_core::ids::MessageName;
use rehearsal_manifest::lookup;
use rehearsal_manifest::{Manifest, Observation};
use rehearsal_process::ExitOutcome;
use serde_json::Value;

use super::client::Client;
use super::commands::OperatorOutput;
use super::coordinator::Coordinator;
use super::dependencies::Dependencies;
use super::error::RehearsalError;
use super::messages::{Contents, message_placeholders};
use super::observer::Observer;
use super::process_error::ProcessError;
use super::resources::Resources;

/// The timeout for an operator command.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);

/// The reason why an operator command or an observation produced no usable value.
#[derive(Debug, thiserror::Error)]
pub enum OperatorError {
    #[error("`{command}` {outcome}: {stderr}")]
    Failed {
        command: String,
        outcome: ExitOutcome,
        /// Standard error.
        stderr: String,
    },
    #[error("`{command}` printed invalid JSON: {source}")]
    NotJson {
        command: String,
        source: serde_json::Error,
    },
    #[error("the observation `{observation}` of {message} is not valid base64: {source}")]
    NotBase64 {
        observation: String,
        message: MessageName,
        source: base64::DecodeError,
    },
    /// A process returned an error response.
    #[error("{0}")]
    Response(String),
    #[error("{0} has no job ID because the system did not accept the submission")]
    NoJob(MessageName),
}

/// Runs operator commands and reads observations.
pub struct Operator {
    manifest: Arc<Manifest>,
    coordinator: Coordinator,
    contents: Arc<Contents>,
    dependencies: Arc<Dependencies>,
    observer: Arc<Observer>,
    client: Arc<Client>,
}

impl Operator {
    pub(super) fn new(resources: &Resources, observer: Arc<Observer>, client: Arc<Client>) -> Self {
        Self {
            manifest: Arc::clone(&resources.manifest),
            coordinator: resources.coordinator.clone(),
            contents: Arc::clone(&resources.contents),
            dependencies: Arc::clone(&resources.dependencies),
            observer,
            client,
        }
    }

    /// Runs an operator command and waits for it to exit.
    ///
    /// # Errors
    /// Fails if the command cannot be started. A nonzero exit code is not an error.
    pub async fn run_command(
        &self,
        name: &str,
        message: Option<&MessageName>,
        argument: Option<&str>,
    ) -> Result<OperatorOutput, RehearsalError> {
        let mut values = vec![("argument", argument.unwrap_or_default().to_owned())];
        if let Some(message) = message {
            values.extend(message_placeholders(message));
            let job = self.observer.job_of(message);
            values.push(("message.job", job.unwrap_or_default()));
        }
        let command = &self.manifest.operator[name].command;
        let commands = self.client.commands();
        commands.run(command, values, COMMAND_TIMEOUT).await
    }

    /// Reads one of the manifest's observations for a message.
    ///
    /// # Errors
    /// Returns the outer error if the harness cannot make the request. Returns the inner error if
    /// the system provides no usable value.
    pub async fn observe(
        &self,
        name: &str,
        message: &MessageName,
    ) -> Result<Result<Option<Vec<u8>>, OperatorError>, RehearsalError> {
        let Some(job) = self.observer.job_of(message) else {
            return Ok(Err(OperatorError::NoJob(message.clone())));
        };
        let observation = self.manifest.observations[name].clone();
        match observation {
            Observation::Query { query, base64 } => {
                self.coordinator
                    .outages()
                    .wait_until_usable(&query.dependency)
                    .await;
                let value = self
                    .dependencies
                    .query_value(&query.dependency, &query.query, Some(&job))
                    .await?;
                Ok(decode_value(name, message, value, base64))
            }
            Observation::Operator {
                command,
                path,
                base64,
            } => {
                let result = self.run_command(&command, Some(message), None).await?;
                if !result.outcome.is_success() {
                    let OperatorOutput {
                        command,
                        outcome,
                        stderr,
                        ..
                    } = result;
                    return Ok(Err(OperatorError::Failed {
                        command,
                        outcome,
                        stderr,
                    }));
                }
                let parsed: Value = match serde_json::from_slice(&result.output) {
                    Ok(parsed) => parsed,
                    Err(source) => {
                        let command = result.command;
                        return Ok(Err(OperatorError::NotJson { command, source }));
                    }
                };
                let value = lookup::lookup_body(&parsed, &path);
                Ok(decode_value(name, message, value, base64))
            }
            Observation::Request { role, path, json } => {
                let mut values = BTreeMap::from(message_placeholders(message));
                values.insert("message.job", job.clone());
                values.extend(
                    self.contents
                        .kind(message)
                        .map(|kind| ("message.kind", kind)),
                );
                let path = path
                    .render(&|name: &str| values.get(name).cloned())
                    .map_err(|source| ProcessError::Placeholder {
                        role: role.clone(),
                        source,
                    })?;
                let result = self.client.get_json(&role, &path, &json).await?;
                Ok(result
                    .map(|value| value.map(String::into_bytes))
                    .map_err(OperatorError::Response))
            }
        }
    }
}

/// Decodes the value of an observation. Line breaks in base64 are ignored.
fn decode_value(
    observation: &str,
    message: &MessageName,
    value: Option<String>,
    base64: bool,
) -> Result<Option<Vec<u8>>, OperatorError> {
    let Some(mut value) = value else {
        return Ok(None);
    };
    if !base64 {
        return Ok(Some(value.into_bytes()));
    }
    value.retain(|character| !character.is_ascii_whitespace());
    let decoded = base64::engine::general_purpose::STANDARD.decode(&value);
    decoded
        .map(Some)
        .map_err(|source| OperatorError::NotBase64 {
            observation: observation.to_owned(),
            message: message.clone(),
            source,
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decodes_multiline_base64_and_rejects_invalid() {
        let value =
            |text: &str, base64| decode_value("kept", &"M1".into(), Some(text.to_owned()), base64);
        assert_eq!(value("YWJj\nZA==\n", true).unwrap().unwrap(), b"abcd");
        assert_eq!(value("YWJj", false).unwrap().unwrap(), b"YWJj");
        assert!(
            decode_value("kept", &"M1".into(), None, true)
                .unwrap()
                .is_none()
        );
        assert!(matches!(
            value("no!", true),
            Err(OperatorError::NotBase64 { .. })
        ));
    }
}
