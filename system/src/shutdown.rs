//! Handles SIGTERM and SIGINT.
//!
//! In a container, the process runs as PID 1, which ignores any signal that has no handler. Without
//! these handlers, it could not be stopped gracefully.

use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

/// Installs the signal handlers and returns a token that is canceled by the first signal.
///
/// Call this before accepting any work.
pub(crate) fn listen() -> std::io::Result<CancellationToken> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let stop = CancellationToken::new();
    tokio::spawn({
        let stop = stop.clone();
        async move {
            tokio::select! {
                _ = terminate.recv() => tracing::info!("SIGTERM: stopping"),
                _ = interrupt.recv() => tracing::info!("SIGINT: stopping"),
            }
            stop.cancel();
        }
    });
    Ok(stop)
}
