//! Runs the manifest's `build` and `prepare` commands.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rehearsal_core::duration::describe;
use rehearsal_core::redact::printable;
use rehearsal_core::stack_trace::FRAME;
use rehearsal_manifest::{Command, Manifest};
use rehearsal_process::{
    Child, Logs, ProcessSpec, Registry, StartError, Variables, override_variable,
};
use rehearsal_proxy::dependency::ProgressFn;

use super::EnvironmentError;

/// How often a command that is still running is reported.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(20);
/// The number of lines that the error of a failed command shows.
const MAX_OUTPUT_LINES: usize = 20;
/// A stack trace of Rails or Spring can have this many lines.
const MAX_TRACE_LINES: usize = 400;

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

/// Runs `build` commands.
pub(super) struct Builder<'a> {
    /// See [`toolchain_variables`].
    pub(super) toolchain: Variables,
    /// The directory of the logs.
    pub(super) logs: &'a Path,
    pub(super) registry: &'a Registry,
    pub(super) report: &'a ProgressFn,
}

impl Builder<'_> {
    /// Runs the commands of `manifest`, each after `adjust` has changed how it starts.
    pub(super) async fn run(
        &self,
        manifest: &Manifest,
        log: &str,
        adjust: impl Fn(&mut ProcessSpec),
    ) -> Result<(), EnvironmentError> {
        let values = BTreeMap::from([("root".to_owned(), manifest.root_for_commands())]);
        for command in &manifest.build {
            (self.report)(&format!("building: {}", display_command(command)));
            let variables = self.toolchain.clone();
            let log = self.logs.join(log);
            let (invocation, mut spec) =
                Invocation::new(manifest, "build", command, &values, variables, log)?;
            adjust(&mut spec);
            let started = Child::start(spec, self.registry).await;
            invocation
                .wait(started, std::future::pending(), self.report)
                .await?;
        }
        Ok(())
    }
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

    /// Waits for the command to exit, and tells `report` if that takes long. Kills it if `is_stuck` completes.
    pub(super) async fn wait(
        self,
        started: Result<Child, StartError>,
        is_stuck: impl Future<Output = ()>,
        report: &ProgressFn,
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
        let progress = async {
            let mut waited = Duration::ZERO;
            loop {
                tokio::time::sleep(PROGRESS_INTERVAL).await;
                waited += PROGRESS_INTERVAL;
                let last = child.logs().last_lines(1).pop();
                let last = last.map_or("it has printed nothing".to_owned(), |line| {
                    format!("its last line is: {}", printable(line.trim()))
                });
                let waited = describe(waited);
                report(&format!(
                    "still waiting for `{command}` after {waited}; {last}"
                ));
            }
        };
        let exited = tokio::select! {
            exited = tokio::time::timeout(timeout, child.exited()) => Some(exited),
            () = is_stuck => None,
            () = progress => None,
        };
        let Some(exited) = exited else {
            child.kill().await;
            return Err(EnvironmentError::CommandStopped {
                section,
                manifest,
                command,
                log,
            });
        };
        let Ok(outcome) = exited else {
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
        let output = excerpt(&child.logs().last_lines(MAX_TRACE_LINES));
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

/// Returns the end of a command's output. Node.js, Ruby and Java print an error before its stack trace, so
/// only the first frames of a trace are kept.
pub(in crate::rehearsal) fn excerpt(lines: &[String]) -> String {
    const MAX_FRAMES: usize = 3;
    let mut kept = Vec::new();
    let mut frames = 0;
    for line in lines {
        frames = if FRAME.is_match(line) { frames + 1 } else { 0 };
        if frames <= MAX_FRAMES {
            kept.push(line.as_str());
        } else if frames == MAX_FRAMES + 1 {
            kept.push("    …");
        }
    }
    kept[kept.len().saturating_sub(MAX_OUTPUT_LINES)..].join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_stack_trace_does_not_hide_its_error() {
        for frame in ["    at run (app.js:1:2)", "/gems/rake.rb:12:in `run'"] {
            let mut lines = vec!["Error: APP_SECRET is missing".to_owned()];
            lines.extend(vec![frame.to_owned(); 50]);
            lines.push("exit".to_owned());
            let expected = format!("{}\n{frame}\n{frame}\n{frame}\n    …\nexit", lines[0]);
            assert_eq!(excerpt(&lines), expected);
        }
    }
}
