//! Cleans up the resources of runs whose harness has exited. This is called a *sweep*.
//!
//! Each run lists its resources in a *record*, which is a subdirectory of `state_root`.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;
use rehearsal_core::ids::RunId;
use rehearsal_core::private_dir::{PrivateDir, remove_tree};

use crate::child::marker::Marker;
use crate::registry::{HARNESS_FILE, HarnessIdentity, LEFTOVERS_FILE, Leftover, belongs_to_run};
use crate::variables::{RUN_ID_VARIABLE, Variables};
use crate::{container, kill, procfs};

/// The time to wait for processes to exit after SIGKILL.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);

/// The result of a sweep.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SweepReport {
    /// The runs that were cleaned up.
    pub swept: Vec<SweptRun>,
    /// The runs that are still active and were skipped.
    pub alive: Vec<RunId>,
}

/// The result of cleaning up one run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SweptRun {
    pub run: RunId,
    /// The names of the killed processes and the removed container resources. A process is listed
    /// as `name (pid)`.
    pub killed: Vec<String>,
    /// The directories that were removed.
    pub removed: Vec<PathBuf>,
    /// Cleanup errors. If there are any, the run's record is kept for the next sweep.
    pub problems: Vec<String>,
}

impl SweptRun {
    pub(crate) fn failed(run: RunId, problem: &str) -> Self {
        Self {
            run,
            killed: Vec::new(),
            removed: Vec::new(),
            problems: vec![problem.to_owned()],
        }
    }
}

/// Cleans up every run in `state_root` whose harness has exited. This function blocks.
///
/// # Errors
/// Fails if the state root is not private or cannot be read. A missing root is not an error.
pub fn sweep(state_root: &Path) -> io::Result<SweepReport> {
    let mut report = SweepReport::default();
    if PrivateDir::open(state_root)
        .map_err(io::Error::other)?
        .is_none()
    {
        return Ok(report);
    }
    let root_lock = lock_root(state_root)?;
    let mut dead = Vec::new();
    for entry in fs::read_dir(state_root)? {
        let directory = entry?.path();
        if !matches!(PrivateDir::open(&directory), Ok(Some(_))) {
            continue;
        }
        match claim(&directory)? {
            Claim::Alive => report.alive.push(run_id(&directory)),
            Claim::Dead(lock) => dead.push((directory, lock)),
        }
    }
    drop(root_lock);
    dead.sort_by(|(left, _), (right, _)| left.cmp(right));
    report.alive.sort();
    report.swept = dead
        .iter()
        .map(|(directory, _lock)| clean(directory))
        .collect();
    Ok(report)
}

enum Claim {
    Alive,
    /// The harness has exited. Holds the run's `harness` file, if it exists. The file is locked to
    /// keep other sweeps away.
    Dead(Option<File>),
}

fn claim(directory: &Path) -> io::Result<Claim> {
    let file = match File::open(directory.join(HARNESS_FILE)) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Claim::Dead(None)),
        Err(error) => return Err(error),
    };
    match file.try_lock() {
        Ok(()) => Ok(Claim::Dead(Some(file))),
        Err(TryLockError::WouldBlock) => Ok(Claim::Alive),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

/// Takes the lock that prevents a run from starting while a sweep looks for dead runs.
pub(crate) fn lock_root(state_root: &Path) -> io::Result<File> {
    let file = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .open(state_root.join("lock"))?;
    file.lock()?;
    Ok(file)
}

fn run_id(directory: &Path) -> RunId {
    RunId::new(
        directory
            .file_name()
            .map_or_default(|name| name.to_string_lossy().into_owned()),
    )
}

/// Kills a run's processes, removes its other resources, and then removes its record.
///
/// The caller must have exclusive access to the record. The run's harness must be the caller or
/// must have exited.
pub(crate) fn clean(directory: &Path) -> SweptRun {
    let run = run_id(directory);
    let mut swept = SweptRun {
        run,
        killed: Vec::new(),
        removed: Vec::new(),
        problems: Vec::new(),
    };
    let (leftovers, unreadable) = read(&directory.join(LEFTOVERS_FILE));
    swept.problems.extend(unreadable);
    let run = swept.run.clone();
    // Remove containers first. Their processes are visible on the host and would otherwise be
    // killed one by one.
    remove_containers(&leftovers, directory, &mut swept);
    kill_processes(&leftovers, same_boot(directory), Some(&run), &mut swept);
    for leftover in &leftovers {
        if let Leftover::Server { directory, .. } = leftover {
            remove_shared_memory(directory);
        }
    }
    for leftover in &leftovers {
        if let Leftover::Directory { path } = leftover {
            remove(path, directory, &mut swept);
        }
    }
    if swept.problems.is_empty()
        && let Err(error) = remove_tree(directory)
    {
        swept
            .problems
            .push(format!("cannot remove {}: {error}", directory.display()));
    }
    swept
}

fn remove_containers(leftovers: &[Leftover], directory: &Path, swept: &mut SweptRun) {
    let state_root = directory.parent().unwrap_or(directory).to_string_lossy();
    for leftover in leftovers {
        if let Leftover::Engine { host } = leftover {
            let removed = container::remove_all(host, swept.run.as_str(), &state_root);
            swept.killed.extend(removed.resources);
            swept.problems.extend(removed.problems);
        }
    }
}

/// Lists container resources whose run no longer has a record in `state_root`. Each entry includes
/// the command that removes the resource.
///
/// The list is empty if there is no container engine. This function blocks.
pub fn unrecorded(state_root: &Path, environment: &Variables) -> Vec<String> {
    let host = container::host(environment);
    let socket = host.strip_prefix("unix://");
    if !socket.is_some_and(|socket| Path::new(socket).exists()) {
        return Vec::new();
    }
    container::unrecorded(&host, state_root)
}

fn read(path: &Path) -> (Vec<Leftover>, Vec<String>) {
    let Ok(text) = fs::read_to_string(path) else {
        return (Vec::new(), Vec::new());
    };
    let mut leftovers = Vec::new();
    let mut problems = Vec::new();
    // Ignore an incomplete last line from a killed harness. Only processes exist before they are
    // recorded, and cleanup also finds them by run ID.
    let complete_lines = text.rfind('\n').map_or("", |end| &text[..end]);
    for line in complete_lines.lines() {
        match serde_json::from_str(line) {
            Ok(leftover) => leftovers.push(leftover),
            Err(error) => {
                problems.push(format!("{}: cannot read `{line}`: {error}", path.display()));
            }
        }
    }
    (leftovers, problems)
}

/// Returns whether the run started after the machine's latest boot. If it did not, the process
/// start times in its record are meaningless.
fn same_boot(directory: &Path) -> bool {
    let harness = fs::read(directory.join(HARNESS_FILE)).ok();
    let harness: Option<HarnessIdentity> =
        harness.and_then(|bytes| serde_json::from_slice(&bytes).ok());
    match (harness, procfs::boot_id()) {
        (Some(harness), Ok(boot)) => harness.boot == boot,
        _ => false,
    }
}

fn kill_processes(
    leftovers: &[Leftover],
    same_boot: bool,
    run: Option<&RunId>,
    swept: &mut SweptRun,
) {
    let started_at = Instant::now();
    let mut seen = Vec::new();
    loop {
        let mut alive = find(leftovers, same_boot, run);
        alive.retain(|(pid, _)| *pid != Pid::this());
        if alive.is_empty() {
            return;
        }
        if started_at.elapsed() > KILL_TIMEOUT {
            let names: Vec<&str> = alive.iter().map(|(_, name)| name.as_str()).collect();
            swept
                .problems
                .push(format!("still running after SIGKILL: {}", names.join(", ")));
            return;
        }
        let pids: Vec<Pid> = alive.iter().map(|(pid, _)| *pid).collect();
        for (pid, name) in alive {
            if !seen.contains(&pid) {
                seen.push(pid);
                swept.killed.push(name);
            }
            if procfs::stat(pid).is_some_and(|stat| stat.group == pid) {
                let _ = killpg(pid, Signal::SIGKILL);
            }
            let _ = kill(pid, Signal::SIGKILL);
        }
        kill::wait(&pids);
    }
}

/// Returns the PID and display name of each live process of the run.
fn find(leftovers: &[Leftover], same_boot: bool, run: Option<&RunId>) -> Vec<(Pid, String)> {
    let marker = run.map(Marker::for_run);
    let belongs_to_this_run = |pid: Pid| {
        run.is_some_and(|run| procfs::has_variable(pid, RUN_ID_VARIABLE, run.as_str()))
            || marker.is_some_and(|marker| marker.matches_run(pid))
    };
    let mut found = Vec::new();
    for (pid, stat) in procfs::processes() {
        if stat.is_dead() {
            continue;
        }
        let recorded = leftovers.iter().find_map(|leftover| match leftover {
            Leftover::Process {
                name,
                pid: recorded,
                started,
            } => {
                (same_boot && *recorded == pid.as_raw() && *started == stat.started).then_some(name)
            }
            Leftover::Server {
                name,
                program,
                directory,
            } => (procfs::program(pid).as_ref() == Some(program)
                && procfs::directory(pid).as_ref() == Some(directory))
            .then_some(name),
            Leftover::Directory { .. } | Leftover::Engine { .. } => None,
        });
        if let Some(name) = recorded {
            found.push((pid, format!("{name} ({pid})")));
        } else if belongs_to_this_run(pid) {
            found.push((pid, format!("escaped process ({pid})")));
        }
    }
    found
}

/// Kills all processes of a server (see [`Leftover::Server`]) and removes the server's shared
/// memory. This function blocks.
pub fn kill_server(program: &Path, directory: &Path) {
    let program = program.to_owned();
    let directory = directory.to_owned();
    let server = Leftover::Server {
        name: String::new(),
        program,
        directory: directory.clone(),
    };
    let mut swept = SweptRun::failed(RunId::new(""), "");
    kill_processes(&[server], true, None, &mut swept);
    remove_shared_memory(&directory);
}

/// Removes the System V shared memory segment of a killed PostgreSQL server. The segment leaks
/// unless the server had its own IPC namespace.
///
/// The segment's key and ID are read from the server's `postmaster.pid` file. The segment is only
/// removed if no process is attached to it.
fn remove_shared_memory(data: &Path) {
    let lock = fs::read_to_string(data.join("postmaster.pid")).unwrap_or_default();
    let listed = fs::read_to_string("/proc/sysvipc/shm").unwrap_or_default();
    let Some((key, id)) = lock
        .lines()
        .nth(6)
        .and_then(|line| line.trim().split_once(char::is_whitespace))
    else {
        return;
    };
    let id = id.trim();
    let abandoned = listed.lines().any(|line| {
        let fields: Vec<&str> = line.split_ascii_whitespace().collect();
        // The columns are `key`, `shmid`, `perms`, `size`, `cpid`, `lpid` and `nattch` (the number
        // of attached processes), followed by others.
        fields.first() == Some(&key) && fields.get(1) == Some(&id) && fields.get(6) == Some(&"0")
    });
    if abandoned {
        // If `ipcrm` is not installed, the 56-byte segment remains until the next reboot.
        let mut remove = Command::new("ipcrm");
        remove
            .args(["-m", id])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let _ = remove.status();
    }
}

/// Returns whether `path` belongs to this user and has an allowed parent directory.
fn is_removable(path: &Path, record: &Path) -> bool {
    let temporary = std::env::temp_dir();
    // The watchdog runs without `TMPDIR`, so `temporary` may differ from the harness's temporary
    // directory. The directory two levels above `record` is therefore also allowed.
    let bases = [
        Some(record),
        record.ancestors().nth(2),
        Some(temporary.as_path()),
        Some(Path::new("/dev/shm")),
    ];
    let parent = path.parent().and_then(|parent| parent.canonicalize().ok());
    let library_bases = crate::library_bases();
    let mut bases = bases
        .into_iter()
        .flatten()
        .chain(library_bases.iter().map(PathBuf::as_path));
    bases.any(|base| base.canonicalize().is_ok_and(|base| Some(base) == parent))
        && PrivateDir::open(path).is_ok()
}

fn remove(path: &Path, record: &Path, swept: &mut SweptRun) {
    if fs::symlink_metadata(path).is_err_and(|error| error.kind() == io::ErrorKind::NotFound) {
        return;
    }
    if !belongs_to_run(path, &swept.run) || !is_removable(path, record) {
        swept.problems.push(format!(
            "skipped {} because it does not belong to this run",
            path.display()
        ));
        return;
    }
    match remove_tree(path) {
        Ok(()) => swept.removed.push(path.to_owned()),
        Err(error) => swept
            .problems
            .push(format!("cannot remove {}: {error}", path.display())),
    }
}
