//! Looks at each system call that changes a file, before the kernel runs it.
//!
//! The kernel enforces the confinement. This module notes what will become of the write, so that a
//! refusal can be named. It also closes three gaps:
//!
//! - Landlock does not cover modes, owners and times, so such a change is refused here.
//! - An overlay cannot rename one of its older directories, or move a file to another overlay.
//! - In a user namespace, an overlay cannot change a file of another user or group.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::libc::{self, c_int, c_long};
use rehearsal_core::private_dir::remove_tree;

use super::caller::Caller;
use super::listener::{Reply, Request};
use crate::files::{
    Confinement, Refusal, RefusalCause, Tree, Zone, is_optional, is_tool_cache, mirror,
};

/// The flags of open(2) with which a call can change a file.
pub(super) const WRITE_FLAGS: c_int = libc::O_WRONLY | libc::O_RDWR | libc::O_CREAT | libc::O_TRUNC;
/// `libc` does not have this number on all platforms, although it is the same on each.
const SYS_FCHMODAT2: c_long = 452;

/// What a call does with its path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// The flags of open(2) are the argument with this index.
    Open(usize),
    /// The flags are the first field of the `open_how` that follows the path.
    OpenHow,
    /// It opens the file as `creat` does.
    Overwrite,
    CreateDirectory,
    /// It creates a socket or another special file.
    Create,
    /// It creates a symbolic link, whose target is the first argument.
    Symlink,
    Remove,
    /// It changes the size, mode, owner, times or attributes of a file, and follows a link.
    Modify,
    /// Like `Modify`, but it changes a link itself.
    ModifyLink,
    /// The path is the new name, and the old one comes before it.
    Link,
    /// Likewise.
    Rename,
}

/// A system call that can change a file.
#[derive(Debug)]
pub(super) struct WriteCall {
    pub(super) number: c_long,
    pub(super) action: Action,
    /// The index of the path among the arguments.
    pub(super) path: usize,
    /// Whether the descriptor of a directory comes before each path.
    has_directory: bool,
}

const fn plain(number: c_long, action: Action, path: usize) -> WriteCall {
    WriteCall {
        number,
        action,
        path,
        has_directory: false,
    }
}

const fn at(number: c_long, action: Action, path: usize) -> WriteCall {
    WriteCall {
        has_directory: true,
        ..plain(number, action, path)
    }
}

const COMMON_CALLS: &[WriteCall] = &[
    at(libc::SYS_openat, Action::Open(2), 1),
    at(libc::SYS_openat2, Action::OpenHow, 1),
    at(libc::SYS_mkdirat, Action::CreateDirectory, 1),
    at(libc::SYS_mknodat, Action::Create, 1),
    at(libc::SYS_symlinkat, Action::Symlink, 2),
    at(libc::SYS_unlinkat, Action::Remove, 1),
    at(libc::SYS_linkat, Action::Link, 3),
    at(libc::SYS_renameat2, Action::Rename, 3),
    at(libc::SYS_fchmodat, Action::Modify, 1),
    at(SYS_FCHMODAT2, Action::Modify, 1),
    at(libc::SYS_fchownat, Action::Modify, 1),
    at(libc::SYS_utimensat, Action::Modify, 1),
    plain(libc::SYS_truncate, Action::Modify, 0),
    plain(libc::SYS_setxattr, Action::Modify, 0),
    plain(libc::SYS_removexattr, Action::Modify, 0),
    plain(libc::SYS_lsetxattr, Action::ModifyLink, 0),
    plain(libc::SYS_lremovexattr, Action::ModifyLink, 0),
];
#[cfg(target_arch = "x86_64")]
const OLD_CALLS: &[WriteCall] = &[
    plain(libc::SYS_open, Action::Open(1), 0),
    plain(libc::SYS_creat, Action::Overwrite, 0),
    plain(libc::SYS_mkdir, Action::CreateDirectory, 0),
    plain(libc::SYS_mknod, Action::Create, 0),
    plain(libc::SYS_symlink, Action::Symlink, 1),
    plain(libc::SYS_unlink, Action::Remove, 0),
    plain(libc::SYS_rmdir, Action::Remove, 0),
    plain(libc::SYS_link, Action::Link, 1),
    plain(libc::SYS_rename, Action::Rename, 1),
    at(libc::SYS_renameat, Action::Rename, 3),
    plain(libc::SYS_chmod, Action::Modify, 0),
    plain(libc::SYS_chown, Action::Modify, 0),
    plain(libc::SYS_lchown, Action::ModifyLink, 0),
    plain(libc::SYS_utime, Action::Modify, 0),
    plain(libc::SYS_utimes, Action::Modify, 0),
    at(libc::SYS_futimesat, Action::Modify, 1),
];
/// This is `renameat` on ARM64.
#[cfg(not(target_arch = "x86_64"))]
const OLD_CALLS: &[WriteCall] = &[at(38, Action::Rename, 3)];

pub(super) fn write_calls() -> impl Iterator<Item = &'static WriteCall> {
    COMMON_CALLS.iter().chain(OLD_CALLS)
}

/// A call that will change a file, unless it is refused. Its paths have no symbolic links.
#[derive(Debug)]
pub(super) struct Write {
    action: Action,
    path: PathBuf,
    /// The old name, for a link or a rename.
    source: Option<PathBuf>,
    /// Whether a rename has no flag, and so replaces its target.
    replaces: bool,
    /// See [`Refusal::is_self_contained`].
    is_self_contained: bool,
}

impl WriteCall {
    pub(super) fn of(request: &Request) -> Option<&'static Self> {
        write_calls().find(|call| call.number == request.call)
    }

    /// Returns the argument at `index` as an absolute path, or `None` if it names no file.
    pub(super) fn path_at(
        &self,
        index: usize,
        request: &Request,
        caller: &Caller,
    ) -> io::Result<Option<PathBuf>> {
        let directory = if self.has_directory {
            request.int(index - 1)
        } else {
            libc::AT_FDCWD
        };
        caller.absolute_path(directory, request.arguments[index])
    }

    /// Returns `None` if the call changes nothing even without a confinement, as when it creates a
    /// directory that exists.
    pub(super) fn read(&self, request: &Request, caller: &Caller, tree: &Tree) -> Option<Write> {
        let flags = match self.action {
            Action::Open(index) => request.int(index),
            Action::OpenHow => c_int::from_ne_bytes(caller.read_array(request.arguments[2]).ok()?),
            Action::Overwrite => libc::O_CREAT,
            _ => 0,
        };
        let opens = matches!(
            self.action,
            Action::Open(_) | Action::OpenHow | Action::Overwrite
        );
        if opens && flags & WRITE_FLAGS == 0 {
            return None;
        }
        let read = |index: usize, follows: bool| {
            let path = self.path_at(index, request, caller);
            Some(tree.resolve(&path.ok()??, follows))
        };
        let link_flags = match self.number {
            libc::SYS_fchownat => request.int(4),
            libc::SYS_utimensat | SYS_FCHMODAT2 => request.int(3),
            _ => 0,
        };
        let follows = self.action == Action::Modify && link_flags & libc::AT_SYMLINK_NOFOLLOW == 0;
        let mut path = read(self.path, opens || follows)?;
        let mut source = None;
        if matches!(self.action, Action::Link | Action::Rename) {
            source = Some(read(self.path / 2, false)?);
        }
        let found = tree.metadata(&path);
        let can_create = found.is_none() && tree.metadata(path.parent()?).is_some();
        let has_effect = match self.action {
            Action::CreateDirectory | Action::Create | Action::Symlink | Action::Link => can_create,
            Action::Remove | Action::Modify | Action::ModifyLink => found.is_some(),
            Action::Rename => tree.metadata(source.as_ref()?).is_some(),
            _ => found.is_some() || can_create && flags & libc::O_CREAT != 0,
        };
        let is_in_place = opens || matches!(self.action, Action::Modify | Action::ModifyLink);
        let mut is_self_contained =
            is_in_place && found.is_some() || self.action == Action::CreateDirectory;
        // This flag creates a file without a name in the directory at the path.
        if flags & libc::O_TMPFILE == libc::O_TMPFILE {
            path.push("(unnamed)");
            is_self_contained = false;
        }
        has_effect.then_some(Write {
            action: self.action,
            path,
            source,
            is_self_contained,
            replaces: request.call != libc::SYS_renameat2 || request.int(4) == 0,
        })
    }
}

impl Write {
    /// Returns the write by which `bind` creates a Unix socket.
    pub(super) fn of_socket(path: &Path, tree: &Tree) -> Self {
        Self {
            action: Action::Create,
            path: tree.resolve(path, false),
            source: None,
            replaces: false,
            is_self_contained: false,
        }
    }

    fn paths(&self) -> impl Iterator<Item = &Path> {
        let moved = self.source.iter().filter(|_| self.action == Action::Rename);
        moved.chain([&self.path]).map(PathBuf::as_path)
    }

    /// Records the write for `process`, and returns the reply.
    pub(super) fn answer(&self, process: &str, files: &Confinement) -> Reply {
        let tree = files.tree();
        let refuse = |path: &Path, cause| {
            files.record_refusal(Refusal {
                process: process.to_owned(),
                path: path.to_owned(),
                is_self_contained: self.is_self_contained,
                cause,
            });
        };
        for path in self.paths() {
            let (zone, place) = files.zone(path);
            let cause = match zone {
                Zone::Harmless => continue,
                Zone::Refused => Some(RefusalCause::Outside),
                Zone::Viewed => self.prepare_copy(files, path, place).err(),
                Zone::Own | Zone::Allowed => None,
            };
            let Some(cause) = cause else {
                let is_file = !matches!(
                    self.action,
                    Action::CreateDirectory | Action::Create | Action::Symlink
                ) && !tree.locate(path).is_dir();
                if is_file && !is_tool_cache(path) {
                    files.record_write(path);
                }
                continue;
            };
            if !is_optional(path) {
                refuse(path, cause);
            }
            return match self.action {
                Action::Modify | Action::ModifyLink => Reply::Fail(Errno::EACCES),
                _ => Reply::Continue,
            };
        }
        match (self.action, &self.source) {
            (Action::Rename, Some(source))
                if self.replaces && self.may_need_copy(files, source) =>
            {
                let moved = rename(&tree.locate(source), &tree.locate(&self.path));
                moved.map(|()| 0).into()
            }
            (Action::Link, Some(source)) if self.crosses_overlays(files, source) => {
                refuse(&self.path, RefusalCause::Link);
                Reply::Continue
            }
            _ => Reply::Continue,
        }
    }

    /// Makes sure that the overlay of `place` can copy `path` to its upper layer.
    fn prepare_copy(
        &self,
        files: &Confinement,
        path: &Path,
        place: &Path,
    ) -> Result<(), RefusalCause> {
        let Some(view) = files.view().filter(|_| path != place) else {
            return Ok(());
        };
        let mut parents = path
            .ancestors()
            .skip(1)
            .take_while(|parent| *parent != place);
        if parents.any(|parent| view.is_foreign(parent)) {
            return Err(RefusalCause::Foreign);
        }
        if self.action == Action::Remove || !view.is_foreign(path) {
            return Ok(());
        }
        // Replacing a file needs no copy by the overlay, and the new file is this user's.
        let file = view.tree().locate(path);
        let is_file = fs::symlink_metadata(&file).is_ok_and(|found| found.is_file());
        let is_replaced = is_file && move_by_copy(&file, &file).is_ok();
        is_replaced.then_some(()).ok_or(RefusalCause::Foreign)
    }

    fn may_need_copy(&self, files: &Confinement, source: &Path) -> bool {
        let is_directory = files
            .tree()
            .metadata(source)
            .is_some_and(|found| found.is_dir());
        let is_in_one_overlay =
            files.zone(source).0 == Zone::Viewed && files.zone(source) == files.zone(&self.path);
        is_directory && is_in_one_overlay || self.crosses_overlays(files, source)
    }

    /// Returns whether the view has the two paths in different mounts, although the machine has not.
    fn crosses_overlays(&self, files: &Confinement, source: &Path) -> bool {
        let zones = [files.zone(source), files.zone(&self.path)];
        let devices = zones.map(|(_, top)| fs::metadata(top).ok().map(|found| found.dev()));
        let is_writable =
            |(zone, _): &(Zone, _)| matches!(zone, Zone::Viewed | Zone::Own | Zone::Allowed);
        files.view().is_some()
            && zones[0] != zones[1]
            && devices[0] == devices[1]
            && zones.iter().all(is_writable)
    }
}

fn rename(from: &Path, to: &Path) -> io::Result<()> {
    match fs::rename(from, to) {
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {
            move_by_copy(from, to).and_then(|()| remove_tree(from))
        }
        result => result,
    }
}

/// Copies `from`, and puts the copy at `to` in one step, as a rename would.
fn move_by_copy(from: &Path, to: &Path) -> io::Result<()> {
    let copy = to.with_file_name(format!(".rehearsal-{}", nix::unistd::gettid()));
    let moved = mirror(from, &copy, true).and_then(|()| fs::rename(&copy, to));
    moved.inspect_err(|_| drop(remove_tree(&copy)))
}
