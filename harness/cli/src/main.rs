//! The command `rehearse`.

use std::io::Write as _;
use std::process::ExitCode;

use rehearsal_cli::cli::{Rehearsals, Surroundings};
use rehearsal_gherkin::Exit;

/// Calls and judging allocate much, and a deleted queue is to give its memory back.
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
                "cannot find the harness's own program: {error}"
            );
            return Exit::Broken.into();
        }
    };
    match Surroundings::of_process() {
        Ok(mut surroundings) => rehearsals
            .main(std::env::args_os().collect(), &mut surroundings)
            .into(),
        Err(error) => {
            let _ = writeln!(std::io::stderr(), "cannot listen to signals: {error}");
            Exit::Broken.into()
        }
    }
}
