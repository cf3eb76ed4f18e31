//! Copies a data directory.

use std::fs;
use std::os::unix::fs::{DirBuilderExt, lchown};
use std::path::Path;

use rehearsal_process::Account;

use super::error::DatabaseError;

/// Creates an empty directory that only its owner can enter.
pub(super) fn make_private(path: &Path, owner: Option<Account>) -> Result<(), DatabaseError> {
    fs::DirBuilder::new()
        .mode(0o700)
        .create(path)
        .map_err(DatabaseError::file("create", path))?;
    own(path, owner)
}

/// Recursively copies `from` to `to`, which must not exist yet.
pub(super) fn tree(from: &Path, to: &Path, owner: Option<Account>) -> Result<(), DatabaseError> {
    make_private(to, None)?;
    let read = || DatabaseError::file("read", from);
    for entry in fs::read_dir(from).map_err(read())? {
        let entry = entry.map_err(read())?;
        let (source, target) = (entry.path(), to.join(entry.file_name()));
        let kind = entry.file_type().map_err(read())?;
        if kind.is_dir() {
            tree(&source, &target, owner)?;
        } else if kind.is_file() {
            fs::copy(&source, &target).map_err(DatabaseError::file("write", &target))?;
            own(&target, owner)?;
        }
    }
    // Change the owner last, so that it cannot plant symlinks during the copy.
    own(to, owner)
}

/// Changes a file's owner to the server's account.
pub(super) fn own(path: &Path, owner: Option<Account>) -> Result<(), DatabaseError> {
    let Some(Account { user, group }) = owner else {
        return Ok(());
    };
    lchown(path, Some(user.as_raw()), Some(group.as_raw()))
        .map_err(DatabaseError::file("change the owner of", path))
}
