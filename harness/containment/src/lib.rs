//! Keeps the processes of a rehearsal from reaching or changing anything outside it.
//!
//! A seccomp filter makes the kernel stop each system call that names a network address, and ask the
//! harness. The filter is inherited and cannot be removed, so it does not matter how a program is
//! linked or what it does to its environment. If the harness dies, those calls fail.
//!
//! ```text
//! connect("db:5432") ──▶ filter ──▶ supervisor ──▶ policy: pass, redirect or refuse
//!                                       └──▶ connects the process's own socket to the proxy
//! ```
//!
//! | Module | Job |
//! |---|---|
//! | `policy` | Decides where an address leads. It makes no system calls. |
//! | `names` | Gives each host name a loopback address, and answers DNS queries. |
//! | `scope` | Holds what the processes of one rehearsal share, and what they have been refused. |
//! | `files` | Gives each rehearsal a view of the files, and has the kernel refuse all other writes. |
//! | `file_log` | Keeps the files that processes have used, on which a cached result depends. |
//! | `container` | Has the program that installs the filter inside a container. |
//! | `linux` | Installs the filter and carries out the decisions. |
//!
//! This prevents accidents, and is not a sandbox. For example, a second thread could change an
//! address after the supervisor has read it.

#![cfg_attr(not(target_os = "linux"), allow(dead_code))]

mod container;
mod file_log;
mod files;
mod hooks;
#[cfg(target_os = "linux")]
mod linux;
mod machine;
mod names;
mod policy;
mod scope;
mod unavailable;

pub use container::{Helper, LAUNCHER, LaunchError};
pub use file_log::{FileLog, FileLogWriter, FileNote, FileNotes, FileUse};
pub use files::{
    Change, Confinement, Layers, Refusal, RefusalCause, Sharing, Tree, View, Views, has_landlock,
    is_tool_cache,
};
pub use hooks::{GoHooks, SocketWrite};
#[cfg(target_os = "linux")]
pub use linux::{check, contain_launcher, contain_this_thread, needs_helper};
pub use machine::Machine;
pub use policy::{Table, Target};
pub use scope::{Event, Report, Routes, Scope};
pub use unavailable::Unavailable;

/// Always fails. The crate builds on this platform only for the commands that start no process.
#[cfg(not(target_os = "linux"))]
pub fn check() -> Result<(), Unavailable> {
    Err(Unavailable::Platform)
}

/// Always fails, as [`check`] does.
#[cfg(not(target_os = "linux"))]
pub fn contain_this_thread(_: Routes) -> std::io::Result<()> {
    Err(std::io::Error::other(Unavailable::Platform))
}

/// Always fails, as [`check`] does.
#[cfg(not(target_os = "linux"))]
pub fn contain_launcher(
    _: std::os::unix::net::UnixStream,
    _: i32,
    routes: Routes,
    _: Option<Helper>,
) -> Result<(), LaunchError> {
    Ok(contain_this_thread(routes)?)
}

#[cfg(not(target_os = "linux"))]
pub fn needs_helper() -> bool {
    false
}
