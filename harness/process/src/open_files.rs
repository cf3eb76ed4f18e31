//! Raises the limit on open files, which defaults to 1024 on most machines.

use nix::sys::resource::{Resource, getrlimit, setrlimit};

/// The limit to request. It is not higher because child processes inherit the limit, and some
/// programs allocate a table of that size.
const TARGET_LIMIT: u64 = 65_536;

/// Raises the soft limit on open files as far as permitted, ignoring errors. Each proxied
/// connection needs up to three file descriptors.
pub fn raise_file_limit() {
    if let Ok((soft, hard)) = getrlimit(Resource::RLIMIT_NOFILE) {
        let _ = setrlimit(
            Resource::RLIMIT_NOFILE,
            hard.min(TARGET_LIMIT).max(soft),
            hard,
        );
    }
}
