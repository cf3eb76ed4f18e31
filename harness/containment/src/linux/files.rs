//! Notes which files a process uses, on which a cached result or a snapshot depends.

use std::io;
use std::path::PathBuf;

use nix::libc::{self, c_long};

use super::caller::Caller;
use super::listener::Request;
use super::writes::{Action, WriteCall, write_calls};
use crate::file_log::FileUse;

/// A system call that takes a path, and changes no file unless it opens one.
struct FileCall {
    number: c_long,
    /// The index of the path among the arguments. If it is 1, a directory comes first.
    path: usize,
    /// `None` if the flags of open(2) follow the path.
    usage: Option<FileUse>,
}

const fn check(number: c_long, path: usize) -> FileCall {
    FileCall {
        number,
        path,
        usage: Some(FileUse::Checked),
    }
}

const fn read(number: c_long, path: usize) -> FileCall {
    FileCall {
        usage: Some(FileUse::Read),
        ..check(number, path)
    }
}

const fn open(number: c_long, path: usize) -> FileCall {
    FileCall {
        usage: None,
        ..check(number, path)
    }
}

/// `stat` counts too, because Python does not open a module whose compiled form is up to date.
const FILE_CALLS: &[FileCall] = &[
    open(libc::SYS_openat, 1),
    read(libc::SYS_openat2, 1),
    read(libc::SYS_execve, 0),
    read(libc::SYS_execveat, 1),
    check(libc::SYS_newfstatat, 1),
    check(libc::SYS_statx, 1),
    check(libc::SYS_faccessat, 1),
    check(libc::SYS_faccessat2, 1),
    check(libc::SYS_readlinkat, 1),
    check(libc::SYS_chdir, 0),
    #[cfg(target_arch = "x86_64")]
    open(libc::SYS_open, 0),
    #[cfg(target_arch = "x86_64")]
    check(libc::SYS_readlink, 0),
    #[cfg(target_arch = "x86_64")]
    check(libc::SYS_stat, 0),
    #[cfg(target_arch = "x86_64")]
    check(libc::SYS_lstat, 0),
    #[cfg(target_arch = "x86_64")]
    check(libc::SYS_access, 0),
];

/// After one of these calls, a path no longer tells which file is meant.
const REMAPPING_CALLS: [c_long; 5] = [
    libc::SYS_chroot,
    libc::SYS_pivot_root,
    libc::SYS_mount,
    libc::SYS_move_mount,
    libc::SYS_open_by_handle_at,
];

/// Returns the numbers of the system calls that [`uses`] must see.
pub(super) fn noted_calls() -> impl Iterator<Item = c_long> {
    let reads = FILE_CALLS.iter().map(|call| call.number);
    let writes = write_calls().map(|call| call.number);
    reads.chain(writes).chain(REMAPPING_CALLS)
}

/// Returns the numbers of those calls that can open a file for reading.
pub(super) fn opening_calls() -> impl Iterator<Item = c_long> {
    let reads = FILE_CALLS
        .iter()
        .filter(|call| call.usage != Some(FileUse::Checked));
    reads.map(|call| call.number)
}

/// Returns the absolute paths that `request` names, each with its use.
///
/// # Errors
/// If it is not known which files the process uses.
pub(super) fn uses(request: &Request, caller: &Caller) -> io::Result<Vec<(PathBuf, FileUse)>> {
    if let Some(call) = FILE_CALLS.iter().find(|call| call.number == request.call) {
        return Ok(Vec::from_iter(call.read(request, caller)?));
    }
    let call = WriteCall::of(request).ok_or(io::ErrorKind::Unsupported)?;
    let Some(path) = call.path_at(call.path, request, caller)? else {
        return Ok(Vec::new());
    };
    Ok(match call.action {
        Action::Link | Action::Rename => {
            let source = call.path_at(call.path / 2, request, caller)?;
            // A rename can also exchange its two files.
            let both = source.into_iter().chain([path]);
            both.map(|path| (path, FileUse::Renamed)).collect()
        }
        Action::Symlink => {
            let target = caller.read_path(request.arguments[0]).unwrap_or_default();
            let target = (path.with_file_name(target), FileUse::Linked);
            vec![target, (path, FileUse::Checked)]
        }
        // Each of these calls at least tells whether its file exists.
        _ => vec![(path, FileUse::Checked)],
    })
}

impl FileCall {
    /// Returns the absolute path and its use, or `None` if the call names no file.
    fn read(&self, request: &Request, caller: &Caller) -> io::Result<Option<(PathBuf, FileUse)>> {
        let directory = if self.path == 0 {
            libc::AT_FDCWD
        } else {
            request.int(0)
        };
        let path = caller.absolute_path(directory, request.arguments[self.path])?;
        let usage = self.usage.unwrap_or_else(|| {
            let flags = request.int(self.path + 1);
            if flags & libc::O_ACCMODE != libc::O_WRONLY {
                FileUse::Read
            } else if flags & (libc::O_APPEND | libc::O_TRUNC) == libc::O_APPEND {
                FileUse::Appended
            } else {
                FileUse::Written
            }
        });
        Ok(path.map(|path| (path, usage)))
    }
}
