//! The entry point of the `rehearse` binary.

use std::io::Write as _;
use std::process::ExitCode;

use rehearsal_cli::cli::{Rehearsals, Surroundings};
use rehearsal_gherkin::Exit;

/// Proxying and checking allocate heavily, and mimalloc returns a deleted queue's memory to the OS.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    if let Err(error) = rehearsal::internal::init_logging() {
        let _ = writeln!(std::io::stderr(), "error: {error}");
        return Exit::Invalid.into();
    }
    let rehearsals = match Rehearsals::of_process() {
        Ok(rehearsals) => rehearsals,
        Err(error) => {
            let _ = writeln!(
                std::io::stderr(),
                "cannot find the path of the `rehearse` executable: {error}"
            );
            return Exit::Broken.into();
        }
    };
    match Surroundings::of_process() {
        Ok(mut surroundings) => rehearsals
            .main(std::env::args_os().collect(), &mut surroundings)
            .into(),
        Err(error) => {
            let _ = writeln!(std::io::stderr(), "cannot install signal handlers: {error}");
            Exit::Broken.into()
        }
    }
}
