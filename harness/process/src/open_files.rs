//! The limit of open files, which is 1024 on most machines until a process asks for more.

use nix::sys::resource::{Resource, getrlimit, setrlimit};

/// Processes inherit the limit, and some size their tables by it: it is not raised further.
const ENOUGH: u64 = 65_536;

/// Lets this process have enough open files, as far as it may: a connection through a tap needs
/// up to three, and where none is left nobody is answered any more. Where that is refused it has
/// what it had.
pub fn raise_file_limit() {
    if let Ok((now, most)) = getrlimit(Resource::RLIMIT_NOFILE) {
        let _ = setrlimit(Resource::RLIMIT_NOFILE, most.min(ENOUGH).max(now), most);
    }
}
