//! Runs one incarnation of a process in a container, watches it and captures its output.

use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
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
use super::output::{Copied, pump};
use super::pause::PauseContainer;
use crate::child::{Child, Control, ProcessState, Shared, Start, StartError};
use crate::deaths;
use crate::driver::Room;
use crate::exit::ExitOutcome;
use crate::kernel;
use crate::procfs;
use crate::procfs::{StartTime, Stat};
use crate::variables::RUN_ID_VARIABLE;

/// The directory where a host program is mounted in the container.
const PROGRAMS: &str = "/program";
/// The interval for polling whether the process is suspended. It is not a child of the harness, so
/// `wait` does not report this.
const TICK: Duration = Duration::from_millis(4);
/// The time to wait for SIGSTOP to take effect. An uninterruptible system call can delay it.
const STOP: Duration = Duration::from_millis(500);
/// The interval for polling after SIGSTOP. The first poll usually succeeds.
const STOP_TICK: Duration = Duration::from_micros(200);
/// The time to wait for remaining output after the process exits.
const LAST_WORDS: Duration = Duration::from_secs(5);
/// The time to wait for descendants to exit after SIGKILL.
const OFFSPRING_DEATH: Duration = Duration::from_secs(5);
/// The engine reports an exit by signal N as this value plus N.
const SIGNALLED: i64 = 128;

/// Starts an incarnation in the namespaces of a pause container.
pub(super) async fn start(
    engine: &Engine,
    tasks: &TaskTracker,
    pause: &PauseContainer,
    container_name: &str,
    start: Start,
    room: &Room,
) -> Result<Child, StartError> {
    let refused = |source: EngineError| StartError::Engine {
        name: start.name.clone(),
        source: Box::new(source),
    };
    start.register_secrets();
    let (stdout, stderr) = start
        .logs
        .open()
        .map_err(|(path, source)| StartError::Log {
            name: start.name.clone(),
            path,
            source,
        })?;
    let request = request(engine, pause, &start, room)?;
    let container = engine
        .launch("start a process", container_name, request)
        .await
        .map_err(refused)?;
    let pump = pump(engine, &container, stdout, stderr, Copied::default());
    let seen = engine
        .docker()
        .inspect_container(&container, None::<InspectContainerOptions>)
        .await;
    let pid = seen.ok().and_then(|seen| seen.state?.pid);
    let body = pid.and_then(|pid| Body::find(i32::try_from(pid).ok()?, &container));
    let pid = body.as_ref().map_or(Pid::from_raw(0), |body| body.pid);
    let started = procfs::stat(pid).map_or(StartTime(0), |stat| stat.started);
    let inside = Inside {
        engine: engine.clone(),
        id: container.clone(),
        body: body.clone(),
        killed: Arc::default(),
    };
    let killed = Arc::clone(&inside.killed);
    let shared = Arc::new(Shared::new(start.name, pid, started, start.logs, inside));
    let child = Child::of(&shared);
    let watching = Watching {
        engine: engine.clone(),
        container,
        shared,
        body,
        killed,
        pump,
    };
    tasks.spawn_on(watching.run(), &engine.runtime);
    let logs = child.logs().clone();
    engine.registry().cut_logs().keep(logs, child.exited());
    Ok(child)
}

/// Returns the program's path in the container, and a bind mount if it comes from the host.
fn program(start: &Start, room: &Room) -> Result<(String, Option<Mount>), StartError> {
    let written = start.program.to_string_lossy().into_owned();
    if room.image.is_some() || !written.contains('/') {
        return Ok((written, None));
    }
    let on_host = start.directory.join(&start.program);
    let file = on_host
        .canonicalize()
        .map_err(|source| StartError::Launch {
            name: start.name.clone(),
            reason: format!(
                "`{written}` was not found in {}; check that it has been built",
                start.directory.display()
            ),
            source,
        })?;
    let inside = Path::new(PROGRAMS).join(file.file_name().unwrap_or(file.as_os_str()));
    let inside = inside.display().to_string();
    let mount = Mount::bind_mount(file.display().to_string(), inside.clone())
        .with_access_mode(AccessMode::ReadOnly);
    Ok((inside, Some(mount)))
}

fn request(
    engine: &Engine,
    pause: &PauseContainer,
    start: &Start,
    room: &Room,
) -> Result<ContainerRequest<GenericImage>, StartError> {
    let (program, mount) = program(start, room)?;
    let image = room.image.as_deref().unwrap_or(Image::Process.name());
    let (repository, tag) = image::split(image);
    let joined = format!("container:{}", pause.id());
    let ours = room.image.is_none();
    let (memory, cpus) = (start.memory, room.cpus);
    let mut request = GenericImage::new(repository, tag)
        .with_entrypoint(&program)
        .with_cmd(
            start
                .arguments
                .iter()
                .map(|word| word.to_string_lossy().into_owned()),
        )
        .with_labels(engine.labels.of("process"))
        .with_host_config_modifier(move |host| {
            host.network_mode = Some(joined.clone());
            if ours {
                // Share the PID namespace, because PID 1 ignores signals that it does not handle.
                host.pid_mode = Some(joined.clone());
                // Skipping the IPC mount and the seccomp filter cuts startup time by a third. The
                // program has neither when it runs on the host.
                host.ipc_mode = Some(joined.clone());
                host.security_opt = Some(vec!["seccomp=unconfined".to_owned()]);
            }
            host.publish_all_ports = Some(false);
            host.memory = memory.and_then(|bytes| i64::try_from(bytes).ok());
            // Setting both limits to the same value disables swap.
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
    for (name, value) in &start.environment {
        request = request.with_env_var(name.to_string_lossy(), value.to_string_lossy());
    }
    request = request.with_env_var(RUN_ID_VARIABLE, engine.labels.run());
    if let Some(mount) = mount {
        request = request.with_mount(mount);
    }
    if let Some(certificates) = engine.registry().certificates() {
        let path = certificates.display().to_string();
        let mount = Mount::bind_mount(path.clone(), path);
        request = request.with_mount(mount.with_access_mode(AccessMode::ReadOnly));
    }
    Ok(request)
}

/// A container's main process as seen from the host.
#[derive(Clone, Debug)]
struct Body {
    pid: Pid,
    handle: Arc<OwnedFd>,
}

impl Body {
    /// Returns the process if it is visible and belongs to the container. The engine may run in
    /// another PID namespace.
    fn find(pid: i32, container: &str) -> Option<Self> {
        let pid = Pid::from_raw(pid);
        // Open the handle before checking, so that the PID cannot be reused in between.
        let handle = Arc::new(kernel::open_process(pid).ok()?);
        is_in(pid, container).then_some(Self { pid, handle })
    }
}

/// Returns whether a host-visible process belongs to a container.
fn is_in(pid: Pid, container: &str) -> bool {
    std::fs::read_to_string(format!("/proc/{pid}/cgroup"))
        .is_ok_and(|groups| groups.contains(container))
}

/// Signals a container's process directly if possible, and otherwise through the engine.
#[derive(Debug)]
struct Inside {
    engine: Engine,
    id: String,
    body: Option<Body>,
    /// Whether SIGKILL was delivered directly.
    killed: Arc<AtomicBool>,
}

impl Control for Inside {
    fn deliver(&self, signal: Signal, group: bool) -> Result<(), Errno> {
        let Some(body) = &self.body else {
            return self.by_engine(signal);
        };
        if procfs::ignores(body.pid, signal) {
            return Err(Errno::ENOTSUP);
        }
        // Like the engine's pause and unpause, these signals apply to every process.
        if signal == Signal::SIGSTOP {
            return self.stop(body);
        }
        if group || signal == Signal::SIGCONT {
            for pid in procfs::tree(body.pid) {
                if pid != body.pid {
                    let _ = kill(pid, signal);
                }
            }
        }
        self.to_body(body, signal)
    }
}

impl Inside {
    /// Suspends the process and its descendants, parents first. Suspending a child between `vfork`
    /// and `exec` would keep its parent from ever stopping.
    fn stop(&self, body: &Body) -> Result<(), Errno> {
        self.to_body(body, Signal::SIGSTOP)?;
        let mut told = vec![body.pid];
        loop {
            await_stop(told[told.len() - 1]);
            let mut below = procfs::tree(body.pid).into_iter();
            let Some(next) = below.find(|pid| !told.contains(pid)) else {
                return Ok(());
            };
            let _ = kill(next, Signal::SIGSTOP);
            told.push(next);
        }
    }

    fn to_body(&self, body: &Body, signal: Signal) -> Result<(), Errno> {
        match kernel::signal_process(&body.handle, signal) {
            Ok(()) => {
                if signal == Signal::SIGKILL {
                    self.killed.store(true, Ordering::SeqCst);
                }
                Ok(())
            }
            // The process has exited, which the watcher is about to report.
            Err(Errno::ESRCH) => Ok(()),
            Err(_) => self.by_engine(signal),
        }
    }

    fn by_engine(&self, signal: Signal) -> Result<(), Errno> {
        let options = KillContainerOptionsBuilder::new()
            .signal(signal.as_str())
            .build();
        let asked = blocking(self.engine.host(), async |docker| {
            docker.kill_container(&self.id, Some(options)).await
        });
        match asked {
            Ok(Ok(())) => Ok(()),
            // The container has exited or been removed, which the watcher is about to report.
            Ok(Err(refusal)) if has_status(&refusal, 409) || is_missing(&refusal) => Ok(()),
            Ok(Err(_)) => Err(Errno::EPERM),
            Err(_) => Err(Errno::EIO),
        }
    }
}

/// Blocks until a process stops or exits, or the timeout expires.
fn await_stop(pid: Pid) {
    let begun = Instant::now();
    let goes_on = |stat: Stat| !stat.is_dead() && !stat.is_stopped();
    while procfs::stat(pid).is_some_and(goes_on) && begun.elapsed() < STOP {
        std::thread::sleep(STOP_TICK);
    }
}

/// Watches an incarnation until it exits, and then removes its container.
struct Watching {
    engine: Engine,
    container: String,
    shared: Arc<Shared>,
    body: Option<Body>,
    killed: Arc<AtomicBool>,
    pump: JoinHandle<Copied>,
}

impl Watching {
    async fn run(self) {
        if let Some(body) = &self.body {
            self.death(body).await;
            self.end_offspring().await;
        }
        // The exit status is already known, so do not wait for the engine to notice.
        if self.killed.load(Ordering::SeqCst) {
            self.shared.end(ExitOutcome::Signal(Signal::SIGKILL as i32));
        }
        let outcome = self.outcome().await;
        let _ = tokio::time::timeout(LAST_WORDS, self.pump).await;
        self.shared.end(outcome);
        self.engine.remove_container(&self.container).await;
    }

    /// Kills the container's remaining processes sooner than the engine would.
    async fn end_offspring(&self) {
        let (container, started) = (self.container.clone(), self.shared.started);
        let ending = move || {
            let is_meant = |pid| procfs::is_since(pid, started) && is_in(pid, &container);
            deaths::end_all(OFFSPRING_DEATH, is_meant, || {});
        };
        let _ = tokio::task::spawn_blocking(ending).await;
    }

    /// Publishes state changes until the process exits.
    async fn death(&self, body: &Body) {
        #[expect(
            deprecated,
            reason = "the replacement is unsafe, and this descriptor outlives the registration"
        )]
        let Ok(handle) = AsyncFd::new(Arc::clone(&body.handle)) else {
            return;
        };
        let mut tick = tokio::time::interval(TICK);
        loop {
            tokio::select! {
                biased;
                _ = handle.readable() => return,
                _ = tick.tick() => {
                    if let Some(stat) = procfs::stat(body.pid).filter(|stat| !stat.is_dead()) {
                        self.shared.publish(if stat.is_stopped() { ProcessState::Stopped } else { ProcessState::Running });
                    }
                }
            }
        }
    }

    /// Waits for the engine to report the exit status.
    async fn outcome(&self) -> ExitOutcome {
        let options = WaitContainerOptionsBuilder::new()
            .condition("not-running")
            .build();
        let docker = self.engine.docker();
        let mut waiting = Box::pin(docker.wait_container(&self.container, Some(options)));
        let code = match waiting.next().await {
            Some(Ok(ended)) => ended.status_code,
            Some(Err(ApiError::DockerContainerWaitError { code, .. })) => code,
            Some(Err(_)) | None => return ExitOutcome::Unknown,
        };
        let Ok(code) = i32::try_from(code) else {
            return ExitOutcome::Unknown;
        };
        match i64::from(code) - SIGNALLED {
            number @ 1..=64 => ExitOutcome::Signal(i32::try_from(number).unwrap_or_default()),
            _ => ExitOutcome::Code(code),
        }
    }
}
