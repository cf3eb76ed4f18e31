//! The entry point of the `rehearse` binary.

use std::io::Write as _;
use std::process::ExitCode;

use rehearsal_cli::cli::{self, Application, Console};
use rehearsal_run::Exit;

/// Uses mimalloc for speed, because the proxies and the checker allocate heavily. mimalloc also
/// lets the embedded SQS server return memory to the OS after deleting a queue.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    if let Err(error) = rehearsal::internal::init_logging() {
        let _ = writeln!(std::io::stderr(), "error: {error}");
        return Exit::Invalid.into();
    }
    let application = match Application::from_current_exe() {
        Ok(application) => application,
        Err(error) => {
            let _ = writeln!(
                std::io::stderr(),
                "cannot find the path of the `rehearse` executable: {error}"
            );
            return Exit::HarnessError.into();
        }
    };
    match Console::from_process() {
        Ok(mut console) => {
            cli::main(&application, std::env::args_os().collect(), &mut console).into()
        }
        Err(error) => {
            let _ = writeln!(std::io::stderr(), "cannot install signal handlers: {error}");
            Exit::HarnessError.into()
        }
    }
}
