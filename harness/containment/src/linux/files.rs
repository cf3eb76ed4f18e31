//! Notes which files a process uses, on which a cached result or a snapshot depends.

use std::io;
use std::path::PathBuf;

use nix::libc::{self, c_long};

use super::caller::Caller;
use super::listener::Request;
use crate::file_log::FileUse;

/// A system call that takes a path.
pub(super) struct FileCall {
    pub(super) number: c_long,
    /// The index of the path among the arguments. If it is 1, a directory comes first.
    path: usize,
    /// Whether the flags of open(2) follow the path.
    opens: bool,
}

const fn call(number: c_long, path: usize) -> FileCall {
    FileCall {
        number,
        path,
        opens: false,
    }
}

const fn call_with_flags(number: c_long, path: usize) -> FileCall {
    FileCall {
        opens: true,
        ..call(number, path)
    }
}

/// `stat` counts too, because Python does not open a module whose compiled form is up to date.
pub(super) const FILE_CALLS: &[FileCall] = &[
    call_with_flags(libc::SYS_openat, 1),
    call(libc::SYS_openat2, 1),
    call(libc::SYS_newfstatat, 1),
    call(libc::SYS_statx, 1),
    call(libc::SYS_faccessat, 1),
    call(libc::SYS_faccessat2, 1),
    call(libc::SYS_readlinkat, 1),
    call(libc::SYS_execve, 0),
    call(libc::SYS_chdir, 0),
    #[cfg(target_arch = "x86_64")]
    call(libc::SYS_readlink, 0),
    #[cfg(target_arch = "x86_64")]
    call_with_flags(libc::SYS_open, 0),
    #[cfg(target_arch = "x86_64")]
    call(libc::SYS_stat, 0),
    #[cfg(target_arch = "x86_64")]
    call(libc::SYS_lstat, 0),
    #[cfg(target_arch = "x86_64")]
    call(libc::SYS_access, 0),
];

impl FileCall {
    pub(super) fn of(request: &Request) -> Option<&'static Self> {
        FILE_CALLS.iter().find(|call| call.number == request.call)
    }

    /// Returns the absolute path and its use, or `None` if the call names no file.
    pub(super) fn read(
        &self,
        request: &Request,
        caller: &Caller,
    ) -> io::Result<Option<(PathBuf, FileUse)>> {
        let directory = if self.path == 0 {
            libc::AT_FDCWD
        } else {
            request.int(0)
        };
        let Some(path) = caller.absolute_path(directory, request.arguments[self.path])? else {
            return Ok(None);
        };
        let flags = request.int(self.path + 1);
        let usage = if !self.opens {
            FileUse::Checked
        } else if flags & libc::O_ACCMODE != libc::O_WRONLY {
            FileUse::Read
        } else if flags & (libc::O_APPEND | libc::O_TRUNC) == libc::O_APPEND {
            FileUse::Appended
        } else {
            FileUse::Written
        };
        Ok(Some((path, usage)))
    }
}
