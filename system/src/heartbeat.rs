//! Holds a database lock and regularly renews a lease, so that other processes can tell that this
//! process is alive.

use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use uuid::Uuid;

use crate::store::incarnations::{Renewal, Session};

/// The delay between attempts to reconnect.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// A handle to the background task that renews the lease.
#[derive(Clone)]
pub(crate) struct Heartbeat {
    pub(crate) incarnation: Uuid,
    sender: mpsc::Sender<oneshot::Sender<()>>,
}

impl Heartbeat {
    /// Starts a task that renews the lease three times per lease period.
    pub(crate) fn start(session: Session, lease: Duration) -> Self {
        let incarnation = session.incarnation;
        let (sender, requests) = mpsc::channel(16);
        tokio::spawn(run(session, lease / 3, requests));
        Self {
            incarnation,
            sender,
        }
    }

    /// Requests a renewal and waits until the lock is held and the lease is renewed.
    pub(crate) async fn renew_now(&self) {
        let (done, renewed) = oneshot::channel();
        if self.sender.send(done).await.is_ok() {
            let _ = renewed.await;
        }
    }
}

async fn run(
    mut session: Session,
    interval: Duration,
    mut requests: mpsc::Receiver<oneshot::Sender<()>>,
) {
    let mut ticks = tokio::time::interval(interval);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        let request = tokio::select! {
            _ = ticks.tick() => None,
            request = requests.recv() => match request {
                Some(request) => Some(request),
                None => return,
            },
        };
        renew(&mut session).await;
        if let Some(request) = request {
            let _ = request.send(());
        }
    }
}

async fn renew(session: &mut Session) {
    let mut outcome = session.renew_lease().await;
    loop {
        match outcome {
            Ok(Renewal::Renewed) => return,
            Ok(Renewal::Revived) => {
                tracing::warn!("this process was presumed dead; its lease is now renewed");
                return;
            }
            Err(error) => tracing::warn!("{}; reconnecting", crate::error_chain(error)),
        }
        outcome = session.reconnect().await;
        if outcome.is_err() {
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}
