//! A handle for making a proxy refuse new connections or reset existing ones.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rehearsal_core::ids::ConnectionId;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Controls the client connections of one proxy. Clones control the same proxy.
#[derive(Clone)]
pub struct ListenerControl(Arc<Shared>);

/// What a listener does with new connections.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Accepting,
    Refusing,
}

struct Shared {
    /// The mode that the listener should be in.
    requested: watch::Sender<Mode>,
    /// The mode that the listener is in.
    applied: watch::Sender<Mode>,
    /// Cancelled when the listener stops permanently.
    stopped: CancellationToken,
    connections: Mutex<BTreeMap<ConnectionId, ConnectionTokens>>,
}

/// The tokens that end one connection.
struct ConnectionTokens {
    closing: CancellationToken,
    reset: CancellationToken,
}

/// Unregisters a connection when this guard is dropped.
pub(super) struct ConnectionGuard {
    control: ListenerControl,
    id: ConnectionId,
}

impl Default for ListenerControl {
    fn default() -> Self {
        Self(Arc::new(Shared {
            requested: watch::Sender::new(Mode::Accepting),
            applied: watch::Sender::new(Mode::Accepting),
            stopped: CancellationToken::new(),
            connections: Mutex::default(),
        }))
    }
}

impl ListenerControl {
    /// Makes the operating system refuse new connections, and waits until that takes effect.
    /// Existing connections stay open.
    pub async fn refuse(&self) {
        self.0.requested.send_replace(Mode::Refusing);
        self.wait_until_applied(Mode::Refusing).await;
    }

    /// Resumes accepting connections at the same address, and waits until that takes effect.
    pub async fn accept(&self) {
        self.0.requested.send_replace(Mode::Accepting);
        self.wait_until_applied(Mode::Accepting).await;
    }

    /// Like [`Self::refuse`] or [`Self::accept`], but does not wait.
    pub fn set_refusing(&self, refusing: bool) {
        let mode = if refusing {
            Mode::Refusing
        } else {
            Mode::Accepting
        };
        self.0.requested.send_replace(mode);
    }

    pub(super) fn is_refusing(&self) -> bool {
        *self.0.applied.borrow() == Mode::Refusing
    }

    /// Resets all current connections. The client sees a reset, and the dependency sees a normal
    /// close.
    pub fn reset_connections(&self) {
        for tokens in self.connections().values() {
            // `closing` wakes the connection's task, which then reads `reset`. So `reset` comes
            // first.
            tokens.reset.cancel();
            tokens.closing.cancel();
        }
    }

    pub(super) async fn wait_for_request(&self, mode: Mode) {
        // The sender lives in `self`, so waiting cannot fail.
        let _ = self
            .0
            .requested
            .subscribe()
            .wait_for(|value| *value == mode)
            .await;
    }

    pub(super) fn confirm(&self, mode: Mode) {
        self.0.applied.send_replace(mode);
    }

    async fn wait_until_applied(&self, mode: Mode) {
        let mut receiver = self.0.applied.subscribe();
        tokio::select! {
            _ = receiver.wait_for(|value| *value == mode) => {}
            () = self.0.stopped.cancelled() => {}
        }
    }

    /// Marks the listener as stopped. Any pending [`Self::refuse`] or [`Self::accept`] then
    /// returns.
    pub(super) fn stop(&self) {
        self.0.stopped.cancel();
    }

    fn connections(&self) -> MutexGuard<'_, BTreeMap<ConnectionId, ConnectionTokens>> {
        self.0
            .connections
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn register(
        &self,
        id: ConnectionId,
        closing: CancellationToken,
        reset: CancellationToken,
    ) -> ConnectionGuard {
        self.connections()
            .insert(id, ConnectionTokens { closing, reset });
        ConnectionGuard {
            control: self.clone(),
            id,
        }
    }
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        self.control.connections().remove(&self.id);
    }
}
