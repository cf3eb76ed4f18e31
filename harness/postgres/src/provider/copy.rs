//! Copies a data directory.

use std::fs;
use std::os::unix::fs::{DirBuilderExt, lchown};
use std::path::Path;

use rehearsal_process::Account;

use super::error::DatabaseError;

/// Creates an empty directory that only its owner can enter.
pub(super) fn create_private_dir(path: &Path, owner: Option<Account>) -> Result<(), DatabaseError> {
    fs::DirBuilder::new()
        .mode(0o700)
        .create(path)
        .map_err(DatabaseError::file("create", path))?;
    set_owner(path, owner)
}

/// Recursively copies `from` to `to`, which must not exist yet.
pub(super) fn copy_tree(
    from: &Path,
    to: &Path,
    owner: Option<Account>,
) -> Result<(), DatabaseError> {
    create_private_dir(to, None)?;
    let read_error = || DatabaseError::file("read", from);
    for entry in fs::read_dir(from).map_err(read_error())? {
        let entry = entry.map_err(read_error())?;
        let source = entry.path();
        let target = to.join(entry.file_name());
        let kind = entry.file_type().map_err(read_error())?;
        if kind.is_dir() {
            copy_tree(&source, &target, owner)?;
        } else if kind.is_file() {
            fs::copy(&source, &target).map_err(DatabaseError::file("write", &target))?;
            set_owner(&target, owner)?;
        }
    }
    // Change the directory's owner last. Otherwise, a process that runs under the server's account
    // could create symlinks in the directory and redirect our writes.
    set_owner(to, owner)
}

/// Changes a file's owner to the server's account.
pub(super) fn set_owner(path: &Path, owner: Option<Account>) -> Result<(), DatabaseError> {
    let Some(Account { user, group }) = owner else {
        return Ok(());
    };
    lchown(path, Some(user.as_raw()), Some(group.as_raw()))
        .map_err(DatabaseError::file("change the owner of", path))
}
