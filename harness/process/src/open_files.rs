//! Raises the limit on open files, which defaults to 1024 on most machines.

use nix::sys::resource::{Resource, getrlimit, setrlimit};

/// The limit to request. It is not higher because child processes inherit the limit, and some
/// programs allocate memory for every possible file descriptor.
const TARGET_LIMIT: u64 = 65_536;

/// Raises the soft limit on open files to `TARGET_LIMIT`, or to the hard limit if that is lower.
/// Errors are ignored. The harness needs a high limit because each proxied connection uses up to
/// three file descriptors.
pub fn raise_file_limit() {
    if let Ok((soft, hard)) = getrlimit(Resource::RLIMIT_NOFILE) {
        let _ = setrlimit(
            Resource::RLIMIT_NOFILE,
            hard.min(TARGET_LIMIT).max(soft),
            hard,
        );
    }
}
