//! The system calls for namespaces, mounts and Landlock.

#![expect(
    unsafe_code,
    reason = "no crate wraps `clone`, `mount_setattr` or a restriction without allocation"
)]

use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use landlock::{
    ABI, AccessFs, CompatLevel, Compatible as _, Ruleset, RulesetAttr as _,
    RulesetCreatedAttr as _, path_beneath_rules,
};
use nix::errno::Errno;
use nix::libc;
use nix::sched::{CloneFlags, clone, setns, unshare};
use nix::sys::signal::{SigSet, SigmaskHow};
use nix::sys::wait::{WaitPidFlag, waitpid};
use nix::unistd::{Gid, Uid};
use rustix::fs::CWD;
use rustix::mount::{
    FsMountFlags, FsOpenFlags, MountAttrFlags, MountPropagationFlags, MoveMountFlags,
    OpenTreeFlags, fsconfig_create, fsconfig_set_flag, fsconfig_set_string, fsmount, fsopen,
    mount_change, move_mount, open_tree,
};

use super::view::Mount;

const STACK_SIZE: usize = 256 * 1024;

/// Runs `work` in a child process that shares the memory and the open files of this one. A thread
/// cannot enter a user namespace.
fn in_child<T>(work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let mut work = Some(work);
    let mut result = None;
    let child = Box::new(|| {
        result = work.take().map(|work| work());
        0
    });
    let mut stack = vec![0; STACK_SIZE];
    let flags = CloneFlags::CLONE_VM | CloneFlags::CLONE_FILES | CloneFlags::CLONE_VFORK;
    let unblocked = SigSet::all().thread_swap_mask(SigmaskHow::SIG_SETMASK)?;
    // SAFETY: this thread is suspended until the child has exited, so the child can use its references
    // and its thread-local storage, including the allocator's. No signal handler runs in the child.
    let started = unsafe { clone(child, &mut stack, flags, None) };
    let reaped = started.and_then(|child| waitpid(child, Some(WaitPidFlag::__WALL)));
    unblocked.thread_set_mask()?;
    reaped?;
    result.unwrap_or_else(|| {
        Err(io::Error::other(
            "the process that mounts a view was killed",
        ))
    })
}

/// Returns a user namespace in which the current user may mount and keeps their ID, or `None` if
/// they may mount without one.
pub(super) fn user_namespace() -> io::Result<Option<OwnedFd>> {
    if in_child(|| Ok(unshare(CloneFlags::CLONE_NEWNS)?)).is_ok() {
        return Ok(None);
    }
    let user = Uid::effective();
    let group = Gid::effective();
    in_child(|| {
        unshare(CloneFlags::CLONE_NEWUSER)?;
        fs::write("/proc/self/setgroups", "deny")?;
        fs::write("/proc/self/uid_map", format!("{user} {user} 1"))?;
        fs::write("/proc/self/gid_map", format!("{group} {group} 1"))?;
        // AppArmor lets Ubuntu create the namespace, but grants no capability in it.
        unshare(CloneFlags::CLONE_NEWNS)?;
        Ok(Some(File::open("/proc/self/ns/user")?.into()))
    })
}

/// A mount namespace.
#[derive(Debug)]
pub(super) struct Namespace {
    pub(super) handle: OwnedFd,
    pub(super) root: OwnedFd,
}

/// Creates a mount namespace in which only `mounts` can be written. They must be sorted by their targets.
pub(super) fn mount_namespace(
    user: Option<&OwnedFd>,
    mounts: &[(PathBuf, Mount)],
) -> io::Result<Namespace> {
    in_child(|| {
        if let Some(user) = user {
            setns(user, CloneFlags::CLONE_NEWUSER)?;
        }
        unshare(CloneFlags::CLONE_NEWNS)?;
        // Otherwise the mounts below would appear on the machine too. Those of its automounter still arrive.
        mount_change(
            "/",
            MountPropagationFlags::DOWNSTREAM | MountPropagationFlags::REC,
        )?;
        // Nothing is attached before all sources are open, because one mount can hide the source of another.
        let mut detached = Vec::new();
        for (target, mount) in mounts {
            match detach(target, mount) {
                Ok(tree) => detached.push((target, tree)),
                // A desktop mounts and unmounts drives at any time.
                Err(_) if matches!(mount, Mount::ReadOnly) => {}
                Err(error) => return Err(error),
            }
        }
        let root = open_path(Path::new("/"))?;
        make_read_only(&root)?;
        for (target, tree) in detached {
            move_mount(
                tree,
                "",
                CWD,
                target,
                MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH,
            )?;
        }
        let handle = File::open("/proc/self/ns/mnt")?.into();
        Ok(Namespace { handle, root })
    })
}

/// Creates a mount that is not attached anywhere yet.
fn detach(target: &Path, mount: &Mount) -> io::Result<OwnedFd> {
    let flags = OpenTreeFlags::OPEN_TREE_CLONE
        | OpenTreeFlags::OPEN_TREE_CLOEXEC
        | OpenTreeFlags::AT_RECURSIVE;
    match mount {
        Mount::Bind(source) => Ok(open_tree(CWD, source, flags)?),
        Mount::ReadOnly => {
            let tree = open_tree(CWD, target, flags)?;
            make_read_only(&tree).map(|()| tree)
        }
        Mount::Overlay { base, upper, work } => {
            // The option separates paths with colons, which the name of a place may have too.
            let place = open_path(target)?;
            let base = base.iter().map(|base| base.display().to_string());
            let lower: Vec<_> = base
                .chain([format!("/proc/self/fd/{}", place.as_raw_fd())])
                .collect();
            let context = fsopen("overlay", FsOpenFlags::FSOPEN_CLOEXEC)?;
            fsconfig_set_string(&context, "lowerdir", lower.join(":"))?;
            fsconfig_set_string(&context, "upperdir", upper)?;
            fsconfig_set_string(&context, "workdir", work)?;
            // With these, the upper layer has whole files, and one format for root and other users.
            fsconfig_set_flag(&context, "userxattr")?;
            fsconfig_set_string(&context, "index", "off")?;
            // Otherwise each unmount would write all dirty pages of that file system to the disk.
            fsconfig_set_flag(&context, "volatile")?;
            fsconfig_create(&context)?;
            let flags = FsMountFlags::FSMOUNT_CLOEXEC;
            Ok(fsmount(&context, flags, MountAttrFlags::empty())?)
        }
    }
}

fn open_path(path: &Path) -> io::Result<OwnedFd> {
    let opened = File::options()
        .read(true)
        .custom_flags(libc::O_PATH)
        .open(path);
    opened.map(Into::into)
}

/// Applies to the mounts below `tree` too. Unlike Landlock, this also refuses `chmod` and `touch`.
fn make_read_only(tree: &OwnedFd) -> io::Result<()> {
    // The fields of `struct mount_attr`, of which the first has the flags to set.
    let attributes = [u64::from(MountAttrFlags::MOUNT_ATTR_RDONLY.bits()), 0, 0, 0];
    // SAFETY: the kernel only reads the path and `attributes`.
    let result = unsafe {
        libc::syscall(
            libc::SYS_mount_setattr,
            tree.as_raw_fd(),
            c"".as_ptr(),
            libc::AT_EMPTY_PATH | libc::AT_RECURSIVE,
            attributes.as_ptr(),
            size_of_val(&attributes),
        )
    };
    Ok(Errno::result(result).map(drop)?)
}

/// Moves the calling process into the namespaces, and to their root directory. Does not allocate.
pub(super) fn enter(user: Option<&OwnedFd>, mounts: &Namespace) -> nix::Result<()> {
    if let Some(user) = user {
        setns(user, CloneFlags::CLONE_NEWUSER)?;
    }
    setns(mounts.handle.as_fd(), CloneFlags::CLONE_NEWNS)
}

fn supports(version: ABI) -> bool {
    let ruleset = Ruleset::default().set_compatibility(CompatLevel::HardRequirement);
    ruleset.handle_access(AccessFs::from_write(version)).is_ok()
}

/// Returns whether the kernel has Landlock, and lets this process use it.
pub fn has_landlock() -> bool {
    supports(ABI::V1)
}

/// Before Linux 5.19, Landlock refuses every move of a file to another directory.
pub(super) fn landlock_allows_moves() -> bool {
    supports(ABI::V2)
}

/// Returns the Landlock rules that allow writes only below `paths`, or `None` without Landlock.
pub(super) fn ruleset(paths: impl Iterator<Item = PathBuf>) -> io::Result<Option<OwnedFd>> {
    // Later versions add rights for the `ioctl`s of devices and for sockets, which change no file.
    let writes = AccessFs::from_write(ABI::V3);
    let create = || {
        let ruleset = Ruleset::default().handle_access(writes)?.create()?;
        ruleset.add_rules(path_beneath_rules(paths, writes))
    };
    create().map(Into::into).map_err(io::Error::other)
}

/// Applies `ruleset` to the calling thread and its descendants, for good. Does not allocate.
pub(super) fn restrict(ruleset: &OwnedFd) -> nix::Result<()> {
    nix::sys::prctl::set_no_new_privs()?;
    // SAFETY: the call takes no pointer.
    let result = unsafe { libc::syscall(libc::SYS_landlock_restrict_self, ruleset.as_raw_fd(), 0) };
    Errno::result(result).map(drop)
}
