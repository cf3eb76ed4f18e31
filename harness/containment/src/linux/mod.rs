//! Enforces the policy with a seccomp listener. See `seccomp_unotify(2)`.

mod address;
mod caller;
mod datagrams;
mod files;
mod filter;
mod inspector;
mod launcher;
mod listener;
mod sockets;
mod supervisor;
mod writes;

use std::sync::mpsc;
use std::{fs, io, thread};

use nix::errno::Errno;
use nix::unistd::Uid;

use self::inspector::Inspector;
pub use self::launcher::{contain_launcher, needs_helper};
use self::listener::Listener;
use self::sockets::Access;
use self::supervisor::Supervisor;
use crate::scope::Routes;
use crate::unavailable::Unavailable;

/// Checks that this machine can contain host processes.
///
/// # Errors
/// Returns the reason if it cannot.
pub fn check() -> Result<(), Unavailable> {
    let ptrace_scope = fs::read_to_string("/proc/sys/kernel/yama/ptrace_scope");
    match ptrace_scope.as_deref().map(str::trim) {
        Ok("2") if !Uid::effective().is_root() => return Err(Unavailable::PtraceScope),
        Ok("3") => return Err(Unavailable::PtraceScope),
        _ => {}
    }
    // A filter cannot be removed, so try it on a thread that then ends.
    let trial = thread::spawn(|| Listener::install(&filter::program(Access::Borrow)?));
    match trial.join().expect("installing a filter does not panic") {
        Ok(listener) if listener.can_add_files() => Ok(()),
        Ok(_) | Err(Errno::EINVAL | Errno::ENOSYS) => Err(Unavailable::Platform),
        Err(Errno::EBUSY) => Err(Unavailable::Supervised),
        Err(other) => Err(Unavailable::Forbidden(other)),
    }
}

/// Makes the calling thread, and every process that it starts from now on, follow `routes`.
///
/// This cannot be undone, so call it on a thread that exists only to start one process. The
/// supervisor ends when that thread and all those processes have ended.
///
/// # Errors
/// Fails if the filter cannot be installed, which [`check`] explains.
pub fn contain_this_thread(routes: Routes) -> io::Result<()> {
    contain_with(routes, Access::available())
}

fn contain_with(routes: Routes, access: Access) -> io::Result<()> {
    let filter = filter::program_for(access, routes.table())?;
    let (sender, receiver) = mpsc::channel();
    // The supervisor starts first. Otherwise it would inherit the filter, and wait for itself.
    thread::Builder::new()
        .name(format!("contain {}", routes.table().process))
        .spawn(move || {
            if let Ok(listener) = receiver.recv() {
                Supervisor::new(listener, routes, access, Inspector::Direct).run();
            }
        })?;
    let listener = Listener::install(&filter)?;
    sender.send(listener).map_err(io::Error::other)
}

#[cfg(test)]
mod tests;
