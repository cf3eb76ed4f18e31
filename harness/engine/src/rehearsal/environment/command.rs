//! Runs the manifest's `build` and `prepare` commands.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use rehearsal_manifest::{Command, Manifest};
use rehearsal_process::{Child, Logs, ProcessSpec, StartError, Variables, override_variable};

use super::EnvironmentError;

pub(super) fn display_command(command: &Command) -> String {
    command
        .words
        .iter()
        .map(|word| {
            word.render(&|name: &str| Some(format!("${{{name}}}")))
                .unwrap_or_default()
        })
        .collect::<Vec<_>>()
        .join(" ")
}

/// Returns the variables that `build` commands inherit in addition to those that all processes do.
///
/// Without them, a `cargo build` in the manifest would compile everything again with other settings
/// than the `cargo test` or `cargo run` that started the harness.
pub(super) fn toolchain_variables(environment: &Variables) -> Variables {
    const NAMES: [&str; 5] = [
        "CARGO_HOME",
        "CARGO_INCREMENTAL",
        "RUSTFLAGS",
        "RUSTUP_HOME",
        "RUSTUP_TOOLCHAIN",
    ];
    let mut variables = environment.clone();
    variables.retain(|name, _| NAMES.iter().any(|known| name == known));
    variables
}

/// One run of a command.
pub(super) struct Invocation {
    section: &'static str,
    /// The file and line of the command.
    manifest: String,
    command: String,
    log: PathBuf,
    timeout: Duration,
}

impl Invocation {
    /// Fills in the placeholders of a command. Its variables override those in `environment`.
    pub(super) fn new(
        manifest: &Manifest,
        section: &'static str,
        command: &Command,
        values: &BTreeMap<String, String>,
        mut environment: Variables,
        log: PathBuf,
    ) -> Result<(Self, ProcessSpec), EnvironmentError> {
        let line = command.line.map(|line| format!(":{line}"));
        let place = format!("{}{}", manifest.path.display(), line.unwrap_or_default());
        let rendered = command
            .render(&|name: &str| values.get(name).cloned())
            .map_err(|source| EnvironmentError::Placeholder {
                section,
                manifest: place.clone(),
                source,
            })?;
        let (program, arguments) = rendered
            .words
            .split_first()
            .expect("a command has a program");
        for (name, value) in &rendered.environment {
            override_variable(&mut environment, name, value);
        }
        let spec = ProcessSpec {
            name: section.to_owned(),
            program: PathBuf::from(program),
            arguments: arguments.iter().map(OsString::from).collect(),
            environment,
            directory: manifest.root.clone(),
            logs: Logs::combined(&log),
            account: None,
            memory: None,
            namespace: false,
            routes: None,
            files: None,
        };
        let invocation = Self {
            section,
            manifest: place,
            command: rendered.words.join(" "),
            log,
            timeout: manifest.limits.build,
        };
        Ok((invocation, spec))
    }

    /// Waits for the command to exit.
    pub(super) async fn wait(
        self,
        started: Result<Child, StartError>,
    ) -> Result<(), EnvironmentError> {
        let Self {
            section,
            manifest,
            command,
            log,
            timeout,
        } = self;
        let log = log.display().to_string();
        let child = match started {
            Ok(child) => child,
            Err(source) => {
                return Err(EnvironmentError::Command {
                    section,
                    manifest,
                    source,
                });
            }
        };
        let Ok(outcome) = tokio::time::timeout(timeout, child.exited()).await else {
            child.kill().await;
            return Err(EnvironmentError::CommandTimedOut {
                section,
                manifest,
                command,
                timeout,
                log,
            });
        };
        if outcome.is_success() {
            return Ok(());
        }
        let output = child.logs().last_lines(20).join("\n");
        Err(EnvironmentError::CommandFailed {
            section,
            manifest,
            command,
            outcome,
            output,
            log,
        })
    }
}
