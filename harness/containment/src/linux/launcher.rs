//! The harness's side of the exchange with a container's launcher.

use std::io::{self, Write as _};
use std::os::unix::net::UnixStream;
use std::thread;

use nix::libc::sock_filter;
use rustix::thread::{CapabilitySet, capabilities};

use super::filter;
use super::inspector::{Inspector, Item};
use super::listener::Listener;
use super::sockets::Access;
use super::supervisor::Supervisor;
use crate::container::{Helper, LaunchError, read_result};
use crate::scope::Routes;
use crate::unavailable::Unavailable;

/// Returns whether the harness lacks one of [`Helper::CAPABILITIES`].
pub fn needs_helper() -> bool {
    let needed = CapabilitySet::SYS_PTRACE | CapabilitySet::DAC_OVERRIDE | CapabilitySet::SYS_ADMIN;
    !capabilities(None).is_ok_and(|own| own.effective.contains(needed))
}

/// Makes the launcher whose ID is `process` follow `routes`, and blocks until it has become its program.
///
/// # Errors
/// Fails if the program has not started. It then never will.
pub fn contain_launcher(
    mut launcher: UnixStream,
    process: i32,
    routes: Routes,
    helper: Option<Helper>,
) -> Result<(), LaunchError> {
    let inspector = helper.map_or(Inspector::Direct, Inspector::Through);
    let filter = filter::program(Access::Borrow).map_err(io::Error::from)?;
    launcher.write_all(&encode(&filter))?;
    let descriptor = read_result(&launcher)?;
    let listener = Listener::new(inspector.open(process, Item::OpenFile(descriptor))?);
    if !listener.can_add_files() {
        return Err(io::Error::other(Unavailable::Platform).into());
    }
    thread::Builder::new()
        .name(format!("contain {}", routes.table().process))
        .spawn(move || Supervisor::new(listener, routes, Access::Borrow, inspector).run())?;
    // Any number lets the launcher go on. A successful `exec` then closes its connection.
    launcher.write_all(&0_i32.to_ne_bytes())?;
    match read_result(&launcher) {
        Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => {
            Err(LaunchError::Program(error))
        }
        _ => Ok(()),
    }
}

fn encode(filter: &[sock_filter]) -> Vec<u8> {
    let count = i32::try_from(filter.len()).expect("the filter is short");
    let mut bytes = count.to_ne_bytes().to_vec();
    for instruction in filter {
        bytes.extend(instruction.code.to_ne_bytes());
        bytes.extend([instruction.jt, instruction.jf]);
        bytes.extend(instruction.k.to_ne_bytes());
    }
    bytes
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::io::Read as _;
    use std::net::TcpListener;
    use std::os::unix::net::UnixListener;
    use std::process::{Child, Command, Stdio};
    use std::sync::Arc;

    use nix::libc;

    use super::*;
    use crate::policy::Table;
    use crate::scope::Scope;

    const FAILURE: Option<i32> = Some(125);

    /// Starts the launcher on the host.
    fn launch(job: &str, command: &[&str]) -> (Child, UnixStream) {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("socket");
        let listener = UnixListener::bind(&socket).unwrap();
        let child = Command::new(concat!(env!("OUT_DIR"), "/launcher"))
            .arg(job)
            .arg(socket)
            .args(command)
            .env("PATH", "/missing::/etc/passwd:/etc:/bin")
            .stdin(Stdio::piped())
            .spawn()
            .unwrap();
        (child, listener.accept().unwrap().0)
    }

    fn run(command: &[&str]) -> (Result<(), LaunchError>, Option<i32>) {
        let (mut child, connection) = launch("run", command);
        let routes = Scope::new(Arc::default()).add(Table::new("test"));
        let result = contain_launcher(connection, child.id().cast_signed(), routes, None);
        (result, child.wait().unwrap().code())
    }

    /// Docker's default settings forbid `pidfd_getfd`, so the launcher cannot be tested under them.
    fn can_borrow() -> bool {
        Access::available() == Access::Borrow
    }

    #[test]
    fn the_program_is_contained_and_does_not_hold_the_listener() {
        if !can_borrow() {
            return;
        }
        let real = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = real.local_addr().unwrap().port();
        let script =
            format!("ls -l /proc/$$/fd | grep seccomp || : > /dev/tcp/127.0.0.1/{port} || exit 7");
        assert!(matches!(run(&["bash", "-c", &script]), (Ok(()), Some(7))));
    }

    #[test]
    fn a_program_that_cannot_run_is_reported() {
        if !can_borrow() {
            return;
        }
        for (program, expected) in [
            ("no-such-program", libc::ENOENT),
            ("./bash", libc::ENOENT),
            ("group", libc::EACCES),
        ] {
            let (Err(LaunchError::Program(error)), FAILURE) = run(&[program]) else {
                panic!("{program} has started");
            };
            assert_eq!(error.raw_os_error(), Some(expected), "{program}");
        }
    }

    #[test]
    fn the_program_never_starts_without_a_supervisor() {
        let valid = encode(&filter::program(Access::Borrow).unwrap());
        let invalid_but_confirmed = [0; 8];
        for sent in [&[], &valid[..9], &valid, &invalid_but_confirmed] {
            let (mut child, mut connection) = launch("run", &["true"]);
            connection.write_all(sent).unwrap();
            connection.shutdown(std::net::Shutdown::Write).unwrap();
            assert_eq!(child.wait().unwrap().code(), FAILURE);
        }
    }

    #[test]
    fn the_helper_passes_files_and_errors_until_the_harness_disconnects() {
        let (mut child, connection) = launch("help", &[]);
        let process = child.id().cast_signed();
        let inspector = Inspector::Through(Helper::new(connection, process).unwrap());
        let missing = inspector.open(process, Item::FileInfo(999)).unwrap_err();
        assert_eq!(missing.kind(), io::ErrorKind::NotFound);
        let mut text = String::new();
        let info = inspector.open(process, Item::FileInfo(0)).unwrap();
        File::from(info).read_to_string(&mut text).unwrap();
        assert!(text.contains("flags:"), "{text}");
        drop(inspector);
        assert_eq!(child.wait().unwrap().code(), FAILURE);
    }
}
