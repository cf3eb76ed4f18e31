//! Copies the output of a container into logs.

use std::io::Write as _;

use futures::StreamExt as _;
use testcontainers::bollard::container::LogOutput;
use testcontainers::bollard::query_parameters::LogsOptionsBuilder;
use tokio::task::JoinHandle;

use super::engine::Engine;
use crate::Logs;
use crate::capture::LogWriter;

/// How many bytes of a container's output were copied.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Copied {
    stdout: u64,
    stderr: u64,
}

/// What of a piece was not copied yet; `seen` counts it.
fn fresh<'p>(piece: &'p [u8], copied: u64, seen: &mut u64) -> &'p [u8] {
    let before = copied.saturating_sub(*seen).min(piece.len() as u64);
    *seen += piece.len() as u64;
    &piece[usize::try_from(before).unwrap_or(piece.len())..]
}

/// Copies a container's output into logs until it ends, but for what was copied: the
/// engine begins with what the container's earlier starts wrote.
pub(super) fn pump(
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
    let (docker, id) = (engine.docker().clone(), id.to_owned());
    engine.runtime.spawn(async move {
        let mut output = Box::pin(docker.logs(&id, Some(options)));
        let mut seen = Copied::default();
        while let Some(Ok(piece)) = output.next().await {
            // A log that cannot be written any more loses the rest, not the run.
            let _ = match piece {
                LogOutput::StdErr { message } => {
                    stderr.write_all(fresh(&message, copied.stderr, &mut seen.stderr))
                }
                LogOutput::StdOut { message } | LogOutput::Console { message } => {
                    stdout.write_all(fresh(&message, copied.stdout, &mut seen.stdout))
                }
                LogOutput::StdIn { .. } => Ok(()),
            };
        }
        seen
    })
}

/// Logs for a container that is no incarnation.
pub(super) fn pump_into(
    engine: &Engine,
    id: &str,
    logs: &Logs,
    copied: Copied,
) -> Option<JoinHandle<Copied>> {
    let (stdout, stderr) = logs.open().ok()?;
    Some(pump(engine, id, stdout, stderr, copied))
}
