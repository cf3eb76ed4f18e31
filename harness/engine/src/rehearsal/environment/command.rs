//! Runs the manifest's `build` and `prepare` commands.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;

use rehearsal_manifest::{Command, Manifest};
use rehearsal_process::{Child, Logs, ProcessSpec, Registry, Variables};
use rehearsal_proxy::intercept::SharedRoute;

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

/// Runs a command and waits for it to exit. Its connections to stable addresses take `routes`.
#[expect(clippy::too_many_arguments, reason = "the arguments are unrelated")]
pub(super) async fn run_command(
    manifest: &Manifest,
    command: &Command,
    section: &'static str,
    values: &BTreeMap<String, String>,
    mut environment: Variables,
    log: PathBuf,
    registry: &Registry,
    routes: &[SharedRoute],
) -> Result<(), EnvironmentError> {
    let line = command.line.map(|line| format!(":{line}"));
    let manifest_path = format!("{}{}", manifest.path.display(), line.unwrap_or_default());
    let rendered = command
        .render(&|name: &str| values.get(name).cloned())
        .map_err(|source| EnvironmentError::Placeholder {
            section,
            manifest: manifest_path.clone(),
            source,
        })?;
    let command_line = rendered.words.join(" ");
    let (program, arguments) = rendered
        .words
        .split_first()
        .expect("a command has a program");
    let overrides = rendered.environment.iter();
    environment.extend(overrides.map(|(name, value)| (name.into(), value.into())));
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
    };
    let child = Child::start(spec, registry)
        .await
        .map_err(|source| EnvironmentError::Command {
            section,
            manifest: manifest_path.clone(),
            source,
        })?;
    for route in routes {
        route.set_process(child.pid());
    }
    let timeout = manifest.limits.build;
    let Ok(outcome) = tokio::time::timeout(timeout, child.exited()).await else {
        child.kill().await;
        return Err(EnvironmentError::CommandTimedOut {
            section,
            manifest: manifest_path,
            command: command_line,
            timeout,
            log: log.display().to_string(),
        });
    };
    if outcome.is_success() {
        return Ok(());
    }
    Err(EnvironmentError::CommandFailed {
        section,
        manifest: manifest_path,
        command: command_line,
        outcome,
        output: child.logs().last_lines(20).join("\n"),
        log: log.display().to_string(),
    })
}
