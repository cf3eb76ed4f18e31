//! Runs the current program as a helper process if its arguments ask for that.
//!
//! There are two helpers: the embedded queue server, and the watchdog that cleans up if the harness
//! is killed. The harness starts both by running its own binary again. In a test binary, libtest
//! owns `main`. The arguments are therefore checked before `main`, in every program that links this
//! crate.

use std::error::Error;
use std::ffi::{OsStr, OsString};
use std::io::{self, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::{env, fs, process};

use clap::{Args as _, FromArgMatches as _};
use rehearsal_gherkin::{Exit, Interrupt};
use rehearsal_process as deployment;
use rehearsal_sqs::provider::QUEUE_SERVER_VARIABLE;
use tokio::signal::unix::{SignalKind, signal};

use crate::serve_queue::{self, ServeQueue};

/// The command-line argument that makes the program run as the watchdog.
pub(crate) const WATCHDOG: &str = "__watchdog";

#[expect(unsafe_code, reason = "the only way to run before libtest's `main`")]
#[used]
// SAFETY: `.init_array` holds pointers to C functions, and this is one.
#[unsafe(link_section = ".init_array")]
static BEFORE_MAIN: extern "C" fn() = run_if_helper;

extern "C" fn run_if_helper() {
    // `env::args` is still empty at this point with some C libraries.
    let line = fs::read("/proc/self/cmdline").unwrap_or_default();
    let words = line
        .strip_suffix(b"\0")
        .unwrap_or(&line)
        .split(|byte| *byte == 0);
    let arguments: Vec<&OsStr> = words.skip(1).map(OsStr::from_bytes).collect();
    let result = match arguments.as_slice() {
        [first, directory] if *first == WATCHDOG => {
            let watchdog_result = deployment::run_watchdog(io::stdin(), Path::new(directory));
            watchdog_result.map(drop).map_err(Into::into)
        }
        [first, rest @ ..] if *first == "serve" && env::var_os(QUEUE_SERVER_VARIABLE).is_some() => {
            serve(rest.iter().map(OsString::from))
        }
        _ => return,
    };
    let exit = match result {
        Ok(()) => Exit::Passed,
        Err(error) => {
            let _ = writeln!(io::stderr(), "{error}");
            Exit::HarnessError
        }
    };
    process::exit(exit.code().into());
}

/// Serves queues until a signal arrives. `arguments` begin with `queue`.
fn serve(arguments: impl Iterator<Item = OsString>) -> Result<(), Box<dyn Error>> {
    let command = ServeQueue::augment_args(clap::Command::new("queue"));
    let options = ServeQueue::from_arg_matches(&command.try_get_matches_from(arguments)?)?;
    let interrupt = Interrupt::new();
    interrupt.listen()?;
    tokio::runtime::Runtime::new()?.block_on(async {
        // The Rust runtime has not disabled SIGPIPE yet, because this runs before `main`. Without a
        // handler, writing to a client that was killed would kill the server.
        let _ignored = signal(SignalKind::pipe())?;
        let announce = |line: &str| drop(writeln!(io::stdout(), "{line}"));
        Ok(serve_queue::run(options, announce, interrupt.raised()).await?)
    })
}
