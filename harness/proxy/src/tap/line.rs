//! A handle for making a proxy refuse new connections or reset existing ones.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rehearsal_core::ids::ConnectionId;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Controls the client connections of one proxy. Clones control the same proxy.
#[derive(Clone)]
pub struct Line(Arc<Shared>);

struct Shared {
    /// Whether the listener should refuse connections.
    wanted: watch::Sender<bool>,
    /// Whether the listener currently refuses connections.
    refused: watch::Sender<bool>,
    /// Cancelled when the listener stops permanently.
    over: CancellationToken,
    live: Mutex<BTreeMap<ConnectionId, Live>>,
}

/// The tokens that end one connection.
struct Live {
    closing: CancellationToken,
    cut: CancellationToken,
}

/// Keeps a connection registered until it is dropped.
pub(super) struct OnLine {
    line: Line,
    id: ConnectionId,
}

impl Default for Line {
    fn default() -> Self {
        Self(Arc::new(Shared {
            wanted: watch::Sender::new(false),
            refused: watch::Sender::new(false),
            over: CancellationToken::new(),
            live: Mutex::default(),
        }))
    }
}

impl Line {
    /// Makes the operating system refuse new connections, and waits until it does. Existing
    /// connections stay open.
    pub async fn refuse(&self) {
        self.want(true);
        self.settled(true).await;
    }

    /// Resumes accepting connections at the same address, and waits until that takes effect.
    pub async fn accept(&self) {
        self.want(false);
        self.settled(false).await;
    }

    /// Like [`Self::refuse`] or [`Self::accept`], but does not wait.
    pub fn want(&self, refused: bool) {
        self.0.wanted.send_replace(refused);
    }

    /// Resets all current connections. The client sees a reset, and the dependency sees a normal
    /// close.
    pub fn cut(&self) {
        for live in self.live().values() {
            live.cut.cancel();
            live.closing.cancel();
        }
    }

    pub(super) async fn wanted(&self, refused: bool) {
        // The sender lives in `self`, so waiting cannot fail.
        let _ = self
            .0
            .wanted
            .subscribe()
            .wait_for(|wanted| *wanted == refused)
            .await;
    }

    pub(super) fn is(&self, refused: bool) {
        self.0.refused.send_replace(refused);
    }

    async fn settled(&self, refused: bool) {
        let mut refusing = self.0.refused.subscribe();
        tokio::select! {
            _ = refusing.wait_for(|is| *is == refused) => {}
            () = self.0.over.cancelled() => {}
        }
    }

    /// Marks the listener as stopped and releases all waiters.
    pub(super) fn end(&self) {
        self.0.over.cancel();
    }

    fn live(&self) -> MutexGuard<'_, BTreeMap<ConnectionId, Live>> {
        self.0.live.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn join(
        &self,
        id: ConnectionId,
        closing: CancellationToken,
        cut: CancellationToken,
    ) -> OnLine {
        self.live().insert(id, Live { closing, cut });
        OnLine {
            line: self.clone(),
            id,
        }
    }
}

impl Drop for OnLine {
    fn drop(&mut self) {
        self.line.live().remove(&self.id);
    }
}
