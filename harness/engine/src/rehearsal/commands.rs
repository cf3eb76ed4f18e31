//! Runs operator commands and the `submit` command. Each command has its own proxies, so its calls
//! appear in the history.
//!
//! To the coordinator, each run of a command is a new *incarnation* (one start of a process) of the
//! role `operator`. Its *wiring* is its proxies and placeholder values, and its *placement* is the
//! host or container in which it runs. No supervisor restarts it, so this module records its start
//! and exit.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use rehearsal_checker::history::{Event, ExitCause};
use rehearsal_core::driver::ContainerSettings;
use rehearsal_core::ids::Incarnation;
use rehearsal_manifest::{Command, OPERATOR, Version};
use rehearsal_process::{Child, ExitOutcome, Logs, ProcessSpec, Registry};

use super::coordinator::Coordinator;
use super::dependencies::Dependencies;
use super::environment::excerpt;
use super::error::RehearsalError;
use super::network::Member;
use super::process_error::ProcessError;
use super::processes::Processes;
use super::resources::Resources;
use super::wiring::Wiring;

/// The result of an operator command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OperatorOutput {
    /// The full command line.
    pub command: String,
    pub outcome: ExitOutcome,
    /// Standard output.
    pub output: Vec<u8>,
    /// Standard error.
    pub stderr: String,
    /// Whether the harness has killed it, because its time was up.
    pub is_timed_out: bool,
}

/// The occasion for a command.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Operating,
    /// Like `prepare`, a migration runs on this machine unless it names an image.
    Migrating,
}

/// Runs commands under the role name `operator`.
pub(super) struct Commands {
    coordinator: Coordinator,
    dependencies: Arc<Dependencies>,
    processes: Processes,
    registry: Registry,
    directory: PathBuf,
    started: AtomicU32,
}

impl Commands {
    pub(super) fn new(resources: &Resources) -> Self {
        Self {
            coordinator: resources.coordinator.clone(),
            dependencies: Arc::clone(&resources.dependencies),
            processes: resources.processes.clone(),
            registry: resources.environment.registry().clone(),
            directory: resources.directory.clone(),
            started: AtomicU32::new(0),
        }
    }

    /// Continues the numbers of the `earlier` commands, which are part of their names.
    pub(super) fn continue_after(&self, earlier: &Self) {
        let count = earlier.started.load(Ordering::Relaxed);
        self.started.store(count, Ordering::Relaxed);
    }

    /// Runs a command with additional placeholder `values`, and kills it after `timeout`.
    pub(super) async fn run(
        &self,
        command: &Command,
        values: Vec<(&str, String)>,
        timeout: Duration,
    ) -> Result<OperatorOutput, RehearsalError> {
        self.run_for(Purpose::Operating, command, values, timeout)
            .await
    }

    /// Returns the version whose commands the client and the operator run.
    pub(super) fn version(&self) -> Version {
        self.processes.version(&OPERATOR.into())
    }

    /// Runs the migration of the new version.
    pub(super) async fn migrate(&self) -> Result<(), RehearsalError> {
        let manifest = self.coordinator.manifest().of(Version::New);
        let timeout = manifest.limits.build;
        for command in manifest.migration() {
            let result = self
                .run_for(Purpose::Migrating, command, Vec::new(), timeout)
                .await?;
            if !result.outcome.is_success() {
                let stdout = String::from_utf8_lossy(&result.output);
                let lines = stdout.lines().chain(result.stderr.lines());
                return Err(RehearsalError::Migration {
                    command: result.command,
                    outcome: result.outcome,
                    output: excerpt(&lines.map(str::to_owned).collect::<Vec<_>>()),
                });
            }
        }
        Ok(())
    }

    async fn run_for(
        &self,
        purpose: Purpose,
        command: &Command,
        values: Vec<(&str, String)>,
        timeout: Duration,
    ) -> Result<OperatorOutput, RehearsalError> {
        let incarnation = Incarnation {
            role: OPERATOR.into(),
            instance: 1,
            start: self.started.fetch_add(1, Ordering::Relaxed) + 1,
        };
        let listen_ip = self.processes.driver().host_address();
        let mut wiring = Wiring::open(
            &self.coordinator,
            &self.dependencies,
            &incarnation,
            listen_ip,
        )
        .await?;
        wiring.apply_overrides(self.processes.overrides(), &incarnation);
        for (name, value) in values {
            wiring.set(name, value);
        }
        let base = self
            .directory
            .join("processes")
            .join(incarnation.to_string());
        let logs = Logs::capturing(&base);
        let version = match purpose {
            Purpose::Operating => self.version(),
            Purpose::Migrating => Version::New,
        };
        let spec = wiring.render_command(
            self.coordinator.manifest().of(version),
            &incarnation,
            command,
            logs.clone(),
        )?;
        let command_line = std::iter::once(spec.program.display().to_string())
            .chain(
                spec.arguments
                    .iter()
                    .map(|word| word.to_string_lossy().into_owned()),
            )
            .collect::<Vec<_>>()
            .join(" ");
        let settings = ContainerSettings {
            image: command.image.clone(),
            ..ContainerSettings::default()
        };
        let settings =
            (purpose == Purpose::Operating || command.image.is_some()).then_some(settings);
        let deadline = Instant::now() + timeout;
        let (outcome, code) = self
            .run_once(&incarnation, settings, spec, wiring, timeout)
            .await?;
        let output = logs.captured();
        let stderr = fs::read_to_string(&logs.stderr).unwrap_or_default();
        let history = self.coordinator.history();
        history.append(Event::Operator {
            command: command_line.clone(),
            code,
            output: history.blob(&output).into(),
        });
        Ok(OperatorOutput {
            command: command_line,
            outcome,
            output,
            stderr,
            is_timed_out: code.is_none() && Instant::now() >= deadline,
        })
    }

    /// Runs a command and waits for it to exit and for its connections to close. Returns the
    /// outcome and the exit code. Without `settings`, it runs on this machine whatever the driver is.
    async fn run_once(
        &self,
        incarnation: &Incarnation,
        settings: Option<ContainerSettings>,
        mut spec: ProcessSpec,
        wiring: Wiring,
        timeout: Duration,
    ) -> Result<(ExitOutcome, Option<i32>), RehearsalError> {
        let placement = self
            .processes
            .driver()
            .placement()
            .await
            .map_err(ProcessError::from)?;
        let is_isolated = settings.is_some() && !placement.is_host();
        let member = Member {
            is_isolated,
            ..wiring.member(&*placement)
        };
        let attached = self
            .dependencies
            .attach(&member, &mut spec, settings.unwrap_or_default());
        let settings = attached.map_err(ProcessError::from)?;
        // Register before the start, because the calls of an unregistered process are dropped.
        self.coordinator
            .processes()
            .register(incarnation, &wiring.gate);
        let started = if is_isolated || placement.is_host() {
            placement.start(spec, &settings).await
        } else {
            Child::start(spec, &self.registry).await
        };
        let child = match started {
            Ok(started) => started,
            Err(error) => {
                self.coordinator.processes().unregister(incarnation);
                return Err(ProcessError::from(error).into());
            }
        };
        self.coordinator
            .processes()
            .record_started(incarnation, child.pid().as_raw());
        let exited = tokio::select! {
            exited = tokio::time::timeout(timeout, child.exited()) => exited.ok(),
            () = self.dependencies.redirects.wait_for_stuck_command() => None,
        };
        let outcome = match exited {
            Some(outcome) => outcome,
            None => child.kill().await,
        };
        // Requests can still arrive from the socket buffers. None may be forwarded once the exit is
        // in the history.
        wiring.gate.close().await;
        self.coordinator.outages().detach(incarnation);
        let code = match outcome {
            ExitOutcome::Code(code) => Some(code),
            ExitOutcome::Signal(_) | ExitOutcome::Unknown => None,
        };
        // A command is meant to exit. Without a cause, its exit would count as unexpected.
        self.coordinator.processes().record_exited(
            incarnation,
            code,
            None,
            Some(ExitCause::Requested),
        );
        // A dependency may still be answering a call. Its reply must be in the history before the
        // scenario continues. A suspended server never answers, and only a later step can resume it.
        if tokio::time::timeout(timeout, wiring.drain()).await.is_err() {
            let reason = format!(
                "the connections of {incarnation} were still open {timeout:?} after it exited"
            );
            self.coordinator
                .history()
                .append(Event::HarnessError { reason });
        }
        self.coordinator.processes().record_drained(incarnation);
        Ok((outcome, code))
    }
}
