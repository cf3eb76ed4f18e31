//! Chooses the user account for the server, because PostgreSQL refuses to run as root.

use nix::unistd::{Uid, User};
use rehearsal_process::Account;

use super::error::DatabaseError;

/// Unprivileged accounts that exist on most systems. An arbitrary user ID would not work, because
/// `initdb` needs a user name.
const CANDIDATES: [&str; 2] = ["postgres", "nobody"];

/// Returns the unprivileged account to run the server as, or `None` if we are not root.
pub(super) fn for_server() -> Result<Option<Account>, DatabaseError> {
    if !Uid::effective().is_root() {
        return Ok(None);
    }
    let users = CANDIDATES
        .iter()
        .filter_map(|name| User::from_name(name).ok().flatten());
    let mut accounts = users.filter(|user| !user.uid.is_root());
    let user = accounts.next().ok_or(DatabaseError::NoAccount)?;
    Ok(Some(Account {
        user: user.uid,
        group: user.gid,
    }))
}
