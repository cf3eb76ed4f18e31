//! Runs one incarnation of a process in a container, watches it and captures its output.

use std::ffi::OsStr;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use rehearsal_containment::LaunchError;
use testcontainers::bollard::errors::Error as ApiError;
use testcontainers::bollard::models::{HostConfigLogConfig, ResourcesUlimits};
use testcontainers::bollard::query_parameters::{
    InspectContainerOptions, KillContainerOptionsBuilder, WaitContainerOptionsBuilder,
};
use testcontainers::core::{AccessMode, Mount};
use testcontainers::{ContainerRequest, GenericImage, ImageExt as _};
use tokio::io::unix::AsyncFd;
use tokio::task::JoinHandle;
use tokio_util::task::TaskTracker;

use super::engine::{Engine, blocking};
use super::error::{EngineError, has_status, is_missing};
use super::image::{self, Image};
use super::launcher::{Channel, Launcher};
use super::output::{Copied, spawn_copy};
use super::pause::PauseContainer;
use crate::child::{Child, Control, ProcessSpec, ProcessState, Recipient, Shared, StartError};
use crate::driver::ContainerSettings;
use crate::exit::ExitOutcome;
use crate::kernel;
use crate::kill;
use crate::procfs;
use crate::procfs::{StartTime, Stat};
use crate::variables::{RUN_ID_VARIABLE, Variables};

/// The directory where a host program is mounted in the container.
const PROGRAM_DIRECTORY: &str = "/program";
/// How often to check whether the process is suspended. The harness has to poll, because the `wait`
/// system call only works for the harness's own children.
const POLL_INTERVAL: Duration = Duration::from_millis(4);
/// The time to wait for SIGSTOP to take effect. An uninterruptible system call can delay it.
const STOP_TIMEOUT: Duration = Duration::from_millis(500);
/// How often to check whether a process has stopped after SIGSTOP. It has usually stopped by the
/// first check.
const STOP_POLL_INTERVAL: Duration = Duration::from_micros(200);
/// The time to wait for remaining output after the process exits.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(5);
/// The time to wait for descendants to exit after SIGKILL.
const DESCENDANT_KILL_TIMEOUT: Duration = Duration::from_secs(5);
/// If signal N kills a container's process, the engine reports this value plus N as the exit code.
const SIGNAL_EXIT_BASE: i64 = 128;

/// Starts an incarnation in a new container. The container shares the network namespace of `pause`,
/// which is an idle container that keeps the network address across restarts.
pub(super) async fn start(
    engine: &Engine,
    launcher: &Launcher,
    tasks: &TaskTracker,
    pause: &PauseContainer,
    container_name: &str,
    spec: ProcessSpec,
    settings: &ContainerSettings,
) -> Result<Child, StartError> {
    spec.register_secrets();
    let (stdout, stderr) = spec.logs.open().map_err(|(path, source)| StartError::Log {
        name: spec.name.clone(),
        path,
        source,
    })?;
    let container = launch(engine, launcher, pause, container_name, &spec, settings).await?;
    let pump = spawn_copy(engine, &container, stdout, stderr, Copied::default());
    let inspected = engine
        .docker()
        .inspect_container(&container, None::<InspectContainerOptions>)
        .await;
    let pid = inspected.ok().and_then(|inspected| inspected.state?.pid);
    let process = pid.and_then(|pid| HostProcess::find(i32::try_from(pid).ok()?, &container));
    let pid = process
        .as_ref()
        .map_or(Pid::from_raw(0), |process| process.pid);
    let started = procfs::stat(pid).map_or(StartTime(0), |stat| stat.started);
    let control = ContainerControl {
        engine: engine.clone(),
        id: container.clone(),
        process: process.clone(),
        killed: Arc::default(),
    };
    let killed = Arc::clone(&control.killed);
    let shared = Arc::new(Shared::new(spec.name, pid, started, spec.logs, control));
    let child = Child::new(&shared);
    let watcher = Watcher {
        engine: engine.clone(),
        container,
        shared,
        process,
        killed,
        pump,
    };
    tasks.spawn_on(watcher.run(), &engine.runtime);
    let logs = child.logs().clone();
    engine.registry().log_limiter().watch(logs, child.exited());
    Ok(child)
}

/// Starts the container, and returns its ID once the program has started.
async fn launch(
    engine: &Engine,
    launcher: &Launcher,
    pause: &PauseContainer,
    container_name: &str,
    spec: &ProcessSpec,
    settings: &ContainerSettings,
) -> Result<String, StartError> {
    let engine_error = |source: EngineError| StartError::Engine {
        name: spec.name.clone(),
        source: Box::new(source),
    };
    let uncontained = |error| engine_error(EngineError::Uncontained(error));
    let (program, mount) = program(spec, settings, engine.registry().environment())?;
    let arguments: Vec<_> = spec
        .arguments
        .iter()
        .map(|word| word.to_string_lossy().into_owned())
        .collect();
    let image_name = settings.image.as_deref().unwrap_or(Image::Process.name());
    let (repository, tag) = image::split(image_name);
    let image = GenericImage::new(repository, tag);
    let start = |request| {
        let request = configure(request, mount, engine, pause, spec, settings);
        engine.launch("start a process", container_name, request)
    };
    let Some(routes) = spec.routes.clone() else {
        let request = image.with_entrypoint(&program).with_cmd(arguments);
        return start(request).await.map_err(engine_error);
    };
    // The process may connect only to its `routes`, so the container starts with the launcher.
    // `release` lets the launcher run the program once it is contained.
    routes.record_container(pause.address());
    let channel = Channel::open(engine, container_name).map_err(uncontained)?;
    let command = std::iter::once(program.clone()).chain(arguments);
    let request = launcher.wrap(image, command, &channel);
    let container = start(request).await.map_err(engine_error)?;
    let Err(error) = launcher.release(&container, channel, routes).await else {
        return Ok(container);
    };
    engine.remove_container(&container).await;
    Err(match error {
        LaunchError::Containment(source) => uncontained(source),
        LaunchError::Program(source) => StartError::Launch {
            name: spec.name.clone(),
            reason: format!(
                "cannot run `{program}` in the image `{image_name}`: {source}; check that the \
                 image has this program and its interpreter"
            ),
            source,
        },
    })
}

/// Returns the program's path in the container. If the program is a file on the host, also returns
/// the bind mount for it.
fn program(
    spec: &ProcessSpec,
    settings: &ContainerSettings,
    machine: &Variables,
) -> Result<(String, Option<Mount>), StartError> {
    let configured = spec.program.to_string_lossy().into_owned();
    let on_host = if configured.contains('/') {
        Some(spec.directory.join(&spec.program))
    } else {
        find_installed(spec, machine)
    };
    let Some(on_host) = on_host.filter(|_| settings.image.is_none()) else {
        return Ok((configured, None));
    };
    let file = on_host
        .canonicalize()
        .map_err(|source| StartError::Launch {
            name: spec.name.clone(),
            reason: format!(
                "`{configured}` was not found in {}; check that it has been built",
                spec.directory.display()
            ),
            source,
        })?;
    let inside = Path::new(PROGRAM_DIRECTORY).join(file.file_name().unwrap_or(file.as_os_str()));
    let inside = inside.display().to_string();
    let mount = Mount::bind_mount(file.display().to_string(), inside.clone())
        .with_access_mode(AccessMode::ReadOnly);
    Ok((inside, Some(mount)))
}

/// Looks for the program on the machine's `PATH`. The system's own directories are those of the image.
fn find_installed(spec: &ProcessSpec, machine: &Variables) -> Option<PathBuf> {
    let directories = std::env::split_paths(machine.get(OsStr::new("PATH"))?);
    directories
        .filter(|directory| {
            !["/bin", "/usr/bin"]
                .map(Path::new)
                .contains(&directory.as_path())
        })
        .map(|directory| spec.directory.join(directory).join(&spec.program))
        .find(|file| file.is_file())
}

/// Adds the namespaces, limits, variables and mounts of a process to `request`.
fn configure(
    request: ContainerRequest<GenericImage>,
    mount: Option<Mount>,
    engine: &Engine,
    pause: &PauseContainer,
    spec: &ProcessSpec,
    settings: &ContainerSettings,
) -> ContainerRequest<GenericImage> {
    let pause_namespace = format!("container:{}", pause.id());
    let is_built_in_image = settings.image.is_none();
    let memory = spec.memory;
    let cpus = settings.cpus;
    let mut request = request
        .with_labels(engine.labels.for_purpose("process"))
        .with_host_config_modifier(move |host| {
            host.network_mode = Some(pause_namespace.clone());
            if is_built_in_image {
                // Share the pause container's PID namespace. Otherwise the process would be PID 1
                // and would ignore signals that it does not handle.
                host.pid_mode = Some(pause_namespace.clone());
                // Sharing the IPC namespace and disabling seccomp reduces the startup time by a
                // third. This is acceptable, because the program has neither kind of isolation when
                // it runs on the host.
                host.ipc_mode = Some(pause_namespace.clone());
                host.security_opt = Some(vec!["seccomp=unconfined".to_owned()]);
            }
            host.publish_all_ports = Some(false);
            host.memory = memory.and_then(|bytes| i64::try_from(bytes).ok());
            // `memory_swap` limits memory plus swap, so setting it equal to `memory` disables swap.
            host.memory_swap = host.memory;
            #[expect(
                clippy::cast_possible_truncation,
                reason = "the number of CPUs is small"
            )]
            {
                host.nano_cpus = cpus.map(|cpus| (cpus * 1e9) as i64);
            }
            host.log_config = Some(HostConfigLogConfig {
                typ: Some("json-file".to_owned()),
                config: None,
            });
            host.ulimits = Some(vec![ResourcesUlimits {
                name: Some("core".to_owned()),
                soft: Some(0),
                hard: Some(0),
            }]);
        });
    for (name, value) in &spec.environment {
        request = request.with_env_var(name.to_string_lossy(), value.to_string_lossy());
    }
    request = request.with_env_var(RUN_ID_VARIABLE, engine.labels.run());
    if let Some(mount) = mount {
        request = request.with_mount(mount);
    }
    for path in &settings.shared {
        request = request.with_mount(mount_at_same_path(path));
    }
    if let Some(library) = &settings.library {
        let mount = mount_at_same_path(library).with_access_mode(AccessMode::ReadOnly);
        request = request.with_mount(mount);
    }
    if let Some(certificates) = engine.registry().certificates() {
        let mount = mount_at_same_path(&certificates);
        request = request.with_mount(mount.with_access_mode(AccessMode::ReadOnly));
    }
    request
}

pub(super) fn mount_at_same_path(path: &Path) -> Mount {
    let path = path.display().to_string();
    Mount::bind_mount(path.clone(), path)
}

/// A container's main process as seen from the host.
#[derive(Clone, Debug)]
struct HostProcess {
    pid: Pid,
    handle: Arc<OwnedFd>,
}

impl HostProcess {
    /// Returns the host process with this PID, if it exists and belongs to `container`. An engine
    /// in another PID namespace reports PIDs that may match unrelated processes here.
    fn find(pid: i32, container: &str) -> Option<Self> {
        let pid = Pid::from_raw(pid);
        // Open the handle first. If the check came first, another process could get the same PID
        // before the handle is opened.
        let handle = Arc::new(kernel::open_process(pid).ok()?);
        is_in_container(pid, container).then_some(Self { pid, handle })
    }
}

/// Returns whether the process with this host PID runs in `container`.
fn is_in_container(pid: Pid, container: &str) -> bool {
    std::fs::read_to_string(format!("/proc/{pid}/cgroup"))
        .is_ok_and(|groups| groups.contains(container))
}

/// Signals a container's process directly if possible, and otherwise through the engine.
#[derive(Debug)]
struct ContainerControl {
    engine: Engine,
    id: String,
    process: Option<HostProcess>,
    /// Whether the harness sent SIGKILL directly, without the engine.
    killed: Arc<AtomicBool>,
}

impl Control for ContainerControl {
    fn deliver(&self, signal: Signal, recipient: Recipient) -> Result<(), Errno> {
        let Some(process) = &self.process else {
            return self.signal_via_engine(signal);
        };
        if procfs::ignores(process.pid, signal) {
            return Err(Errno::ENOTSUP);
        }
        // SIGSTOP and SIGCONT apply to every process in the container, like `docker pause` and
        // `docker unpause`.
        if signal == Signal::SIGSTOP {
            return self.stop(process);
        }
        if recipient == Recipient::Group || signal == Signal::SIGCONT {
            for pid in procfs::tree(process.pid) {
                if pid != process.pid {
                    let _ = kill(pid, signal);
                }
            }
        }
        self.signal_directly(process, signal)
    }
}

impl ContainerControl {
    /// Suspends the process and its descendants, parents first. A child suspended between `vfork`
    /// and `exec` would block its parent, so the parent could not be suspended.
    fn stop(&self, process: &HostProcess) -> Result<(), Errno> {
        self.signal_directly(process, Signal::SIGSTOP)?;
        let mut stopped = vec![process.pid];
        loop {
            await_stop(stopped[stopped.len() - 1]);
            let mut descendants = procfs::tree(process.pid).into_iter();
            let Some(next) = descendants.find(|pid| !stopped.contains(pid)) else {
                return Ok(());
            };
            let _ = kill(next, Signal::SIGSTOP);
            stopped.push(next);
        }
    }

    fn signal_directly(&self, process: &HostProcess, signal: Signal) -> Result<(), Errno> {
        match kernel::signal_process(&process.handle, signal) {
            Ok(()) => {
                if signal == Signal::SIGKILL {
                    self.killed.store(true, Ordering::SeqCst);
                }
                Ok(())
            }
            // The process has already exited. `Watcher` will report the exit.
            Err(Errno::ESRCH) => Ok(()),
            Err(_) => self.signal_via_engine(signal),
        }
    }

    fn signal_via_engine(&self, signal: Signal) -> Result<(), Errno> {
        let options = KillContainerOptionsBuilder::new()
            .signal(signal.as_str())
            .build();
        let response = blocking(self.engine.host(), async |docker| {
            docker.kill_container(&self.id, Some(options)).await
        });
        match response {
            Ok(Ok(())) => Ok(()),
            // The container has already exited or been removed. `Watcher` will report the exit.
            Ok(Err(error)) if has_status(&error, 409) || is_missing(&error) => Ok(()),
            Ok(Err(_)) => Err(Errno::EPERM),
            Err(_) => Err(Errno::EIO),
        }
    }
}

/// Blocks until a process stops or exits, or the timeout expires.
fn await_stop(pid: Pid) {
    let started_at = Instant::now();
    let is_running = |stat: Stat| !stat.is_dead() && !stat.is_stopped();
    while procfs::stat(pid).is_some_and(is_running) && started_at.elapsed() < STOP_TIMEOUT {
        std::thread::sleep(STOP_POLL_INTERVAL);
    }
}

/// Watches an incarnation until it exits, and then removes its container.
struct Watcher {
    engine: Engine,
    container: String,
    shared: Arc<Shared>,
    process: Option<HostProcess>,
    killed: Arc<AtomicBool>,
    pump: JoinHandle<Copied>,
}

impl Watcher {
    async fn run(self) {
        if let Some(process) = &self.process {
            self.wait_for_exit(process).await;
            self.kill_descendants().await;
        }
        // If the harness sent SIGKILL itself, it knows the exit status. Report the exit now instead
        // of waiting for the engine to notice it.
        if self.killed.load(Ordering::SeqCst) {
            self.shared
                .publish_exit(ExitOutcome::Signal(Signal::SIGKILL as i32));
        }
        let outcome = exit_outcome(&self.engine, &self.container).await;
        let _ = tokio::time::timeout(OUTPUT_TIMEOUT, self.pump).await;
        self.shared.publish_exit(outcome);
        self.engine.remove_container(&self.container).await;
    }

    /// Kills the container's remaining processes without waiting for the engine to do so.
    async fn kill_descendants(&self) {
        let container = self.container.clone();
        let started = self.shared.started;
        let kill_all = move || {
            let is_descendant =
                |pid| procfs::started_since(pid, started) && is_in_container(pid, &container);
            kill::kill_all(DESCENDANT_KILL_TIMEOUT, is_descendant, || {});
        };
        let _ = tokio::task::spawn_blocking(kill_all).await;
    }

    /// Waits until the process exits. Until then, updates the shared state whenever the process is
    /// suspended or resumed.
    async fn wait_for_exit(&self, process: &HostProcess) {
        #[expect(
            deprecated,
            reason = "the replacement is unsafe, and this descriptor outlives the registration"
        )]
        let Ok(handle) = AsyncFd::new(Arc::clone(&process.handle)) else {
            return;
        };
        let mut tick = tokio::time::interval(POLL_INTERVAL);
        loop {
            tokio::select! {
                biased;
                _ = handle.readable() => return,
                _ = tick.tick() => {
                    if let Some(stat) = procfs::stat(process.pid).filter(|stat| !stat.is_dead()) {
                        self.shared.publish(if stat.is_stopped() { ProcessState::Stopped } else { ProcessState::Running });
                    }
                }
            }
        }
    }
}

/// Waits for the engine to report a container's exit status.
pub(super) async fn exit_outcome(engine: &Engine, container: &str) -> ExitOutcome {
    let options = WaitContainerOptionsBuilder::new()
        .condition("not-running")
        .build();
    let docker = engine.docker();
    let mut waiting = Box::pin(docker.wait_container(container, Some(options)));
    let code = match waiting.next().await {
        Some(Ok(ended)) => ended.status_code,
        Some(Err(ApiError::DockerContainerWaitError { code, .. })) => code,
        Some(Err(_)) | None => return ExitOutcome::Unknown,
    };
    let Ok(code) = i32::try_from(code) else {
        return ExitOutcome::Unknown;
    };
    match i64::from(code) - SIGNAL_EXIT_BASE {
        number @ 1..=64 => ExitOutcome::Signal(i32::try_from(number).unwrap_or_default()),
        _ => ExitOutcome::Code(code),
    }
}
