//! The file descriptor through which the kernel asks about system calls.

#![expect(
    unsafe_code,
    reason = "no crate wraps these calls without `libseccomp`"
)]

use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd, FromRawFd as _, OwnedFd, RawFd};

use nix::errno::Errno;
use nix::libc::{self, c_int, c_long};

// These flags are from `linux/seccomp.h`, with the types of the fields that take them.
const FLAG_CONTINUE: u32 = 1;
const FLAG_SET_FD: u32 = 1;
const FLAG_SYNC_WAKE_UP: u64 = 1;

#[derive(Debug)]
pub(super) struct Listener(OwnedFd);

/// A system call that waits for a [`Reply`].
#[derive(Clone, Copy, Debug)]
pub(super) struct Request {
    id: u64,
    /// The ID of the calling thread, in the harness's PID namespace.
    pub(super) thread: i32,
    pub(super) call: c_long,
    pub(super) arguments: [u64; 6],
}

impl Request {
    /// Returns an argument of type `int`.
    #[expect(
        clippy::cast_possible_truncation,
        reason = "the kernel ignores the upper half"
    )]
    pub(super) fn int(&self, index: usize) -> c_int {
        self.arguments[index] as c_int
    }

    /// Returns the socket that the call is about.
    pub(super) fn descriptor(&self) -> RawFd {
        self.int(0)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reply {
    /// The kernel runs the call as the process made it.
    Continue,
    Return(usize),
    Fail(Errno),
}

impl From<std::io::Result<usize>> for Reply {
    /// Passes on the result of a call that the supervisor has made for the process.
    fn from(result: std::io::Result<usize>) -> Self {
        match result {
            Ok(value) => Self::Return(value),
            Err(error) => Self::Fail(Errno::try_from(error).unwrap_or(Errno::EINVAL)),
        }
    }
}

impl Listener {
    /// Installs `filter` on the calling thread. The listener is closed on `exec`, so no process can
    /// answer for itself, or keep it open after the harness has died.
    pub(super) fn install(filter: &[libc::sock_filter]) -> nix::Result<Self> {
        // Without this, only an administrator may install a filter.
        nix::sys::prctl::set_no_new_privs()?;
        let program = libc::sock_fprog {
            len: u16::try_from(filter.len()).map_err(|_| Errno::E2BIG)?,
            filter: filter.as_ptr().cast_mut(),
        };
        let install = |flags: libc::c_ulong| {
            let mode = libc::SECCOMP_SET_MODE_FILTER;
            // SAFETY: `program` describes `filter`, which the kernel only reads.
            Errno::result(unsafe {
                libc::syscall(libc::SYS_seccomp, mode, flags, &raw const program)
            })
        };
        // `SPEC_ALLOW` keeps older kernels from slowing the process down with Spectre mitigations.
        let flags = libc::SECCOMP_FILTER_FLAG_NEW_LISTENER | libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW;
        // Since Linux 5.19, a signal need not interrupt a call that is already being carried out.
        let descriptor = match install(flags | libc::SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV) {
            Err(Errno::EINVAL) => install(flags),
            result => result,
        }?;
        let descriptor = RawFd::try_from(descriptor).map_err(|_| Errno::EBADF)?;
        // SAFETY: the kernel has just created this descriptor.
        Ok(Self::new(unsafe { OwnedFd::from_raw_fd(descriptor) }))
    }

    pub(super) fn new(file: OwnedFd) -> Self {
        // Since Linux 6.6, this hands the processor straight to the supervisor and back.
        // SAFETY: this request takes a number, and no pointer.
        unsafe {
            libc::ioctl(
                file.as_raw_fd(),
                libc::SECCOMP_IOCTL_NOTIF_SET_FLAGS,
                FLAG_SYNC_WAKE_UP,
            )
        };
        Self(file)
    }

    /// Takes the next request. Fails if its caller was killed or interrupted in the meantime.
    pub(super) fn receive(&self) -> nix::Result<Request> {
        // SAFETY: the struct has only integers.
        let mut notice: libc::seccomp_notif = unsafe { std::mem::zeroed() };
        // SAFETY: the argument has the type of this request.
        unsafe { self.control(libc::SECCOMP_IOCTL_NOTIF_RECV, &mut notice) }?;
        Ok(Request {
            id: notice.id,
            thread: notice.pid.cast_signed(),
            call: notice.data.nr.into(),
            arguments: notice.data.args,
        })
    }

    /// Returns whether the caller still waits. If so, its thread ID has not been reused.
    pub(super) fn is_pending(&self, request: &Request) -> bool {
        let mut id = request.id;
        // SAFETY: the argument has the type of this request.
        unsafe { self.control(libc::SECCOMP_IOCTL_NOTIF_ID_VALID, &mut id) }.is_ok()
    }

    pub(super) fn reply(&self, request: &Request, reply: Reply) {
        let mut response = libc::seccomp_notif_resp {
            id: request.id,
            val: 0,
            error: 0,
            flags: 0,
        };
        match reply {
            Reply::Continue => response.flags = FLAG_CONTINUE,
            Reply::Return(value) => response.val = i64::try_from(value).unwrap_or(i64::MAX),
            Reply::Fail(error) => response.error = -(error as i32),
        }
        // This fails only if the caller has stopped waiting, such as after a kill.
        // SAFETY: the argument has the type of this request.
        let _ = unsafe { self.control(libc::SECCOMP_IOCTL_NOTIF_SEND, &mut response) };
    }

    /// Gives the caller a copy of `file`, in place of the descriptor `replaced` if there is one.
    /// Of the open(2) `flags`, only `O_CLOEXEC` counts. Returns the caller's descriptor.
    pub(super) fn add_file(
        &self,
        request: &Request,
        file: BorrowedFd<'_>,
        replaced: Option<RawFd>,
        flags: c_int,
    ) -> nix::Result<RawFd> {
        let mut addition = libc::seccomp_notif_addfd {
            id: request.id,
            flags: replaced.map_or(0, |_| FLAG_SET_FD),
            srcfd: file.as_raw_fd().cast_unsigned(),
            newfd: replaced.unwrap_or(0).cast_unsigned(),
            newfd_flags: (flags & libc::O_CLOEXEC).cast_unsigned(),
        };
        // SAFETY: the argument has the type of this request.
        unsafe { self.control(libc::SECCOMP_IOCTL_NOTIF_ADDFD, &mut addition) }
    }

    /// Returns whether the kernel has [`Self::add_file`], the newest feature that is required.
    pub(super) fn can_add_files(&self) -> bool {
        let unknown = Request {
            id: 0,
            thread: 0,
            call: 0,
            arguments: [0; 6],
        };
        self.add_file(&unknown, self.as_fd(), None, 0) == Err(Errno::ENOENT)
    }

    /// # Safety
    /// `T` must be the type that `operation` reads and writes.
    unsafe fn control<T>(&self, operation: libc::Ioctl, argument: &mut T) -> nix::Result<c_int> {
        loop {
            // SAFETY: the caller guarantees the type.
            let result = unsafe { libc::ioctl(self.0.as_raw_fd(), operation, &raw mut *argument) };
            match Errno::result(result) {
                Err(Errno::EINTR) => {}
                result => return result,
            }
        }
    }
}

impl AsFd for Listener {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}
