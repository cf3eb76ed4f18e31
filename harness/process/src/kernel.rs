//! Linux-only system calls.
//!
//! On other platforms, these functions return `ENOSYS`. This lets the crate build there for
//! commands that only read files. Commands that start processes fail before they call any of these
//! functions.

#![expect(
    unsafe_code,
    reason = "no crate offers `vfork`, `exec` and `resident_limit` safely"
)]

pub use self::calls::*;

#[cfg(target_os = "linux")]
mod calls {
    use std::ffi::{CStr, c_char};
    use std::fs::File;
    use std::io;
    use std::net::{TcpListener, TcpStream};
    use std::os::fd::OwnedFd;

    use nix::errno::Errno;
    use nix::fcntl::{FallocateFlags, fallocate};
    use nix::libc;
    use nix::sched::{CloneFlags, clone, unshare};
    use nix::sys::resource::{Resource, getrlimit, setrlimit};
    use nix::sys::signal::Signal;
    use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
    use nix::unistd::{Gid, Pid, Uid};
    use rustix::process::{PidfdFlags, pidfd_open, pidfd_send_signal};
    use rustix::thread::{set_thread_gid, set_thread_groups, set_thread_uid};
    use socket2::{SockFilter, SockRef};

    /// Opens a pidfd, which is a file descriptor that refers to a process. The pidfd becomes
    /// readable when the process exits, and is not affected by PID reuse.
    pub(crate) fn open_process(pid: Pid) -> nix::Result<OwnedFd> {
        let pid = rustix::process::Pid::from_raw(pid.as_raw()).ok_or(Errno::EINVAL)?;
        let handle = pidfd_open(pid, PidfdFlags::NONBLOCK);
        handle
            .or_else(|_| pidfd_open(pid, PidfdFlags::empty()))
            .map_err(errno)
    }

    pub(crate) fn signal_process(handle: &OwnedFd, signal: Signal) -> nix::Result<()> {
        let signal = rustix::process::Signal::from_named_raw(signal as i32).ok_or(Errno::EINVAL)?;
        pidfd_send_signal(handle, signal).map_err(errno)
    }

    fn errno(error: rustix::io::Errno) -> Errno {
        Errno::from_raw(error.raw_os_error())
    }

    pub(crate) fn wait_for_child(pid: Pid, flags: WaitPidFlag) -> nix::Result<WaitStatus> {
        waitid(Id::Pid(pid), flags)
    }

    /// Makes the next child of this thread the first process in new PID and IPC namespaces.
    pub(crate) fn unshare_pids() -> nix::Result<()> {
        unshare(CloneFlags::CLONE_NEWPID | CloneFlags::CLONE_NEWIPC)
    }

    /// Starts a process that runs `child` on `stack`, and waits until that process calls `exec` or
    /// exits. If `child` returns, the process exits with code 127.
    ///
    /// # Safety
    /// The calling thread must block all signals. `child` must be async-signal-safe and must not
    /// overflow `stack`.
    pub(crate) unsafe fn vfork(
        child: impl Fn(),
        stack: &mut [u8],
        shares_memory: bool,
    ) -> nix::Result<Pid> {
        let mut flags = CloneFlags::CLONE_VFORK;
        flags.set(CloneFlags::CLONE_VM, shares_memory);
        let child = Box::new(|| {
            child();
            127
        });
        // SAFETY: guaranteed by the caller. The references that `child` captures stay valid,
        // because this thread is suspended until the new process calls `exec` or exits.
        unsafe { clone(child, stack, flags, Some(libc::SIGCHLD)) }
    }

    /// Replaces this process with `program`, and only returns on failure. Does not allocate.
    ///
    /// With glibc, a file that is not a binary and has no `#!` line is run by the shell.
    ///
    /// # Safety
    /// `arguments` and `variables` must be null-terminated arrays of valid C strings.
    pub(crate) unsafe fn exec(
        program: &CStr,
        arguments: &[*const c_char],
        variables: &[*const c_char],
    ) -> Errno {
        // SAFETY: guaranteed by the caller.
        unsafe { libc::execvpe(program.as_ptr(), arguments.as_ptr(), variables.as_ptr()) };
        Errno::last()
    }

    /// Switches user and group, and drops supplementary groups.
    ///
    /// Uses raw system calls, because in the child of a [`vfork`] the libc wrappers would also
    /// switch the parent's threads.
    pub(crate) fn change_account(user: Uid, group: Gid) -> nix::Result<()> {
        match set_thread_groups(&[]) {
            // In a user namespace, even root may not be permitted to drop supplementary groups.
            Ok(()) | Err(rustix::io::Errno::PERM) => {}
            Err(error) => return Err(errno(error)),
        }
        set_thread_gid(rustix::thread::Gid::from_raw(group.as_raw())).map_err(errno)?;
        set_thread_uid(rustix::thread::Uid::from_raw(user.as_raw())).map_err(errno)
    }

    pub(crate) fn die_with_parent() -> nix::Result<()> {
        nix::sys::prctl::set_pdeathsig(Signal::SIGKILL)
    }

    /// Sets the hard `RLIMIT_RSS` limit, in bytes.
    pub(crate) fn limit_resident_set(hard: u64) -> nix::Result<()> {
        let soft = getrlimit(Resource::RLIMIT_RSS).map_or(hard, |(soft, _)| soft.min(hard));
        setrlimit(Resource::RLIMIT_RSS, soft, hard)
    }

    /// Returns a process's hard `RLIMIT_RSS` limit in bytes, or `EPERM` if the process belongs to
    /// another user.
    pub(crate) fn resident_limit(pid: Pid) -> nix::Result<u64> {
        let mut limit = libc::rlimit64 {
            rlim_cur: 0,
            rlim_max: 0,
        };
        let pid = pid.as_raw();
        let unchanged = std::ptr::null();
        // SAFETY: the call only writes to `limit`.
        let result = unsafe { libc::prlimit64(pid, libc::RLIMIT_RSS, unchanged, &raw mut limit) };
        Errno::result(result).map(|_| limit.rlim_max)
    }

    /// Deallocates a byte range without changing the file's length.
    pub(crate) fn punch_hole(file: &File, offset: i64, length: i64) -> nix::Result<()> {
        let flags = FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE;
        fallocate(file, flags, offset, length)
    }

    /// Attaches a packet filter that drops new handshakes (SYN without ACK), so that clients
    /// retransmit them. See `SO_ATTACH_FILTER` in socket(7).
    pub fn drop_new_handshakes(listener: &TcpListener) -> io::Result<()> {
        SockRef::from(listener).attach_filter(&[
            // Load the TCP flags (byte 13) and keep only the SYN and ACK bits. Drop the packet if
            // SYN is set and ACK is not.
            SockFilter::new(0x30, 0, 0, 13),
            SockFilter::new(0x54, 0, 0, 0x12),
            SockFilter::new(0x15, 0, 1, 0x02),
            SockFilter::new(0x06, 0, 0, 0),
            SockFilter::new(0x06, 0, 0, u32::MAX),
        ])
    }

    pub fn detach_filter(stream: &TcpStream) -> io::Result<()> {
        SockRef::from(stream).detach_filter()
    }
}

#[cfg(not(target_os = "linux"))]
mod calls {
    use std::ffi::{CStr, c_char};
    use std::fs::File;
    use std::net::{TcpListener, TcpStream};
    use std::os::fd::OwnedFd;

    use nix::sys::signal::Signal;
    use nix::sys::wait::{WaitPidFlag, WaitStatus};
    use nix::unistd::{Gid, Pid, Uid};

    macro_rules! unsupported {
        ($($name:ident($($argument:ty),*) -> $result:ty;)*) => {
            $(pub(crate) fn $name($(_: $argument),*) -> nix::Result<$result> {
                Err(nix::errno::Errno::ENOSYS)
            })*
        };
    }

    unsupported! {
        open_process(Pid) -> OwnedFd;
        signal_process(&OwnedFd, Signal) -> ();
        wait_for_child(Pid, WaitPidFlag) -> WaitStatus;
        unshare_pids() -> ();
        change_account(Uid, Gid) -> ();
        die_with_parent() -> ();
        limit_resident_set(u64) -> ();
        resident_limit(Pid) -> u64;
        punch_hole(&File, i64, i64) -> ();
        drop_new_handshakes(&TcpListener) -> ();
        detach_filter(&TcpStream) -> ();
    }

    pub(crate) unsafe fn vfork(_: impl Fn(), _: &mut [u8], _: bool) -> nix::Result<Pid> {
        Err(nix::errno::Errno::ENOSYS)
    }

    pub(crate) unsafe fn exec(
        _: &CStr,
        _: &[*const c_char],
        _: &[*const c_char],
    ) -> nix::errno::Errno {
        nix::errno::Errno::ENOSYS
    }
}
