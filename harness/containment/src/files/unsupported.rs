//! Replaces `kernel.rs` on other platforms, on which the harness starts no process.

use std::io;
use std::os::fd::OwnedFd;
use std::path::PathBuf;

use nix::errno::Errno;

use super::view::Mount;

#[derive(Debug)]
pub(super) struct Namespace {
    pub(super) handle: OwnedFd,
    pub(super) root: OwnedFd,
}

pub(super) fn user_namespace() -> io::Result<Option<OwnedFd>> {
    Err(Errno::ENOSYS.into())
}

pub(super) fn mount_namespace(
    _: Option<&OwnedFd>,
    _: &[(PathBuf, Mount)],
) -> io::Result<Namespace> {
    Err(Errno::ENOSYS.into())
}

pub(super) fn enter(_: Option<&OwnedFd>, _: &Namespace) -> nix::Result<()> {
    Err(Errno::ENOSYS)
}

/// Always returns `false`.
pub fn has_landlock() -> bool {
    false
}

pub(super) fn landlock_allows_moves() -> bool {
    false
}

pub(super) fn ruleset(_: impl Iterator<Item = PathBuf>) -> io::Result<Option<OwnedFd>> {
    Err(Errno::ENOSYS.into())
}

pub(super) fn restrict(_: &OwnedFd) -> nix::Result<()> {
    Err(Errno::ENOSYS)
}
