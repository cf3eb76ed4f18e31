//! Copies the output of a container into logs.

use std::io::Write as _;

use futures::StreamExt as _;
use testcontainers::bollard::container::LogOutput;
use testcontainers::bollard::query_parameters::LogsOptionsBuilder;
use tokio::task::JoinHandle;

use super::engine::Engine;
use crate::Logs;
use crate::capture::LogWriter;

/// The number of bytes of each stream that have been copied.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Copied {
    stdout: u64,
    stderr: u64,
}

/// Returns the part of `chunk` that lies beyond the stream's first `copied` bytes. Advances the
/// stream position `seen` past `chunk`.
fn skip_copied<'p>(chunk: &'p [u8], copied: u64, seen: &mut u64) -> &'p [u8] {
    let skipped = copied.saturating_sub(*seen).min(chunk.len() as u64);
    *seen += chunk.len() as u64;
    &chunk[usize::try_from(skipped).unwrap_or(chunk.len())..]
}

/// Copies a container's output to its logs until the container exits.
///
/// After a container restarts, the engine sends its output again from the beginning. `copied` says
/// how many bytes of each stream are already in the logs and must be skipped.
pub(super) fn spawn_copy(
    engine: &Engine,
    id: &str,
    mut stdout: LogWriter,
    mut stderr: LogWriter,
    copied: Copied,
) -> JoinHandle<Copied> {
    let options = LogsOptionsBuilder::new()
        .follow(true)
        .stdout(true)
        .stderr(true)
        .build();
    let docker = engine.docker().clone();
    let id = id.to_owned();
    engine.runtime.spawn(async move {
        let mut output = Box::pin(docker.logs(&id, Some(options)));
        let mut seen = Copied::default();
        while let Some(Ok(chunk)) = output.next().await {
            // Ignore write errors. Losing some output is better than failing the run.
            let _ = match chunk {
                LogOutput::StdErr { message } => {
                    stderr.write_all(skip_copied(&message, copied.stderr, &mut seen.stderr))
                }
                LogOutput::StdOut { message } | LogOutput::Console { message } => {
                    stdout.write_all(skip_copied(&message, copied.stdout, &mut seen.stdout))
                }
                LogOutput::StdIn { .. } => Ok(()),
            };
        }
        seen
    })
}

/// Opens the logs of a dependency container and starts copying its output.
pub(super) fn spawn_copy_to_logs(
    engine: &Engine,
    id: &str,
    logs: &Logs,
    copied: Copied,
) -> Option<JoinHandle<Copied>> {
    let (stdout, stderr) = logs.open().ok()?;
    Some(spawn_copy(engine, id, stdout, stderr, copied))
}
