//! `rehearse lsp`: runs the language server.

use std::path::PathBuf;

use clap::Args;
use rehearsal_run::Exit;

use super::{CommandError, Console};

#[derive(Clone, Debug, Args)]
pub(super) struct LspArguments {
    /// Manifest for all feature files [default: the nearest rehearsal.yaml above each file]
    #[arg(long, value_name = "FILE")]
    manifest: Option<PathBuf>,
    /// Use standard input and output, which is also the default
    ///
    /// Some editors always pass this option.
    #[arg(long, hide = true)]
    stdio: bool,
}

pub(super) fn lsp(arguments: LspArguments, console: &mut Console) -> Result<Exit, CommandError> {
    // A read from standard input cannot be interrupted, so the server gets its own thread.
    let server = std::thread::spawn(|| {
        rehearsal_lsp::serve(
            &mut std::io::stdin().lock(),
            &mut std::io::stdout(),
            arguments.manifest,
        )
    });
    while !server.is_finished() {
        if console.interrupt.is_raised() {
            return Ok(Exit::Interrupted);
        }
        std::thread::sleep(std::time::Duration::from_millis(100));
    }
    let result = server
        .join()
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    result.map(|()| Exit::Passed).map_err(|error| {
        let help = "let your editor start this command; see docs/guides/editors.md";
        CommandError::invalid(miette::miette!(
            help = help,
            "cannot talk to the editor: {error}"
        ))
    })
}
