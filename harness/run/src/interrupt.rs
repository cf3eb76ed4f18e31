//! Turns SIGINT, SIGTERM and SIGHUP into a value that tasks can await.

use std::sync::{Arc, Weak};
use std::time::Duration;
use std::{fmt, fs, io};

use nix::sys::signal::Signal::SIGHUP;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;

use crate::Exit;

/// How long a [`Computation`] may go on after a signal. Most end sooner, and the run then stops in order.
const COMPUTATION_GRACE: Duration = Duration::from_millis(500);

/// Marks code that does not look at the [`Interrupt`], until this is dropped. See [`Interrupt::computation`].
#[must_use = "the computation ends when this is dropped"]
pub struct Computation {
    _alive: Arc<()>,
}

/// A shared request to stop the run.
#[derive(Clone)]
pub struct Interrupt {
    level: watch::Sender<u8>,
    /// See [`Self::or_when`].
    condition: Option<Arc<dyn Fn() -> bool + Send + Sync>>,
    /// The latest [`Computation`].
    computation: watch::Sender<Weak<()>>,
}

impl fmt::Debug for Interrupt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Interrupt")
            .field("level", &self.level)
            .finish_non_exhaustive()
    }
}

impl Default for Interrupt {
    fn default() -> Self {
        Self::new()
    }
}

impl Interrupt {
    /// Creates an interrupt that has not been raised.
    pub fn new() -> Self {
        Self {
            level: watch::Sender::new(0),
            condition: None,
            computation: watch::Sender::new(Weak::new()),
        }
    }

    /// Returns a copy for which [`Self::is_raised`] is also true whenever `condition` is. The methods
    /// that wait do not see the condition.
    #[must_use]
    pub fn or_when(&self, condition: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        Self {
            condition: Some(Arc::new(condition)),
            ..self.clone()
        }
    }

    /// Begins a computation that cannot be cancelled, and that leaves nothing behind which the watchdog does
    /// not clean up. If a signal arrives during it, and it does not end at once, the process exits.
    pub fn computation(&self) -> Computation {
        let alive = Arc::new(());
        self.computation.send_replace(Arc::downgrade(&alive));
        Computation { _alive: alive }
    }

    /// Returns whether the current computation outlasts `grace`.
    async fn is_stuck_after(&self, grace: Duration) -> bool {
        let computation = self.computation.borrow().clone();
        if computation.strong_count() > 0 {
            tokio::time::sleep(grace).await;
        }
        computation.strong_count() > 0
    }

    /// Asks the run to stop. The first call cancels the current steps, and lets scenarios clean up
    /// normally. A second call makes the run stop immediately, without waiting for cleanup.
    pub fn raise(&self) {
        self.level
            .send_modify(|level| *level = level.saturating_add(1));
    }

    /// Returns whether a stop was requested.
    pub fn is_raised(&self) -> bool {
        *self.level.borrow() >= 1 || self.condition.as_ref().is_some_and(|condition| condition())
    }

    /// Returns whether [`Self::raise`] has been called at least twice, which requests an immediate
    /// stop.
    pub fn is_urgent(&self) -> bool {
        *self.level.borrow() >= 2
    }

    /// Waits until a stop is requested.
    pub async fn raised(&self) {
        self.wait_for_level(1).await;
    }

    /// Waits until [`Self::raise`] has been called at least twice.
    pub async fn urgent(&self) {
        self.wait_for_level(2).await;
    }

    async fn wait_for_level(&self, min_level: u8) {
        let mut level = self.level.subscribe();
        // This cannot fail, because `self` owns the sender and keeps the channel open.
        let _ = level.wait_for(|level| *level >= min_level).await;
    }

    /// Raises this interrupt on every SIGINT, SIGTERM and SIGHUP until the process exits. Call this
    /// only once.
    ///
    /// SIGHUP stays ignored if the process was started with `nohup`.
    ///
    /// # Errors
    /// If the signal handlers cannot be installed.
    pub fn listen(&self) -> io::Result<()> {
        let interrupt = self.clone();
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let (mut ctrl_c, mut terminate, mut hangup) = {
            let _guard = runtime.enter();
            let hangup = if ignores_hangup() {
                None
            } else {
                Some(signal(SignalKind::hangup())?)
            };
            (
                signal(SignalKind::interrupt())?,
                signal(SignalKind::terminate())?,
                hangup,
            )
        };
        std::thread::Builder::new()
            .name("signals".to_owned())
            .spawn(move || {
                runtime.block_on(async {
                    loop {
                        tokio::select! {
                            _ = ctrl_c.recv() => {}
                            _ = terminate.recv() => {}
                            () = wait_for_hangup(&mut hangup) => {}
                        }
                        interrupt.raise();
                        if interrupt.is_stuck_after(COMPUTATION_GRACE).await {
                            std::process::exit(Exit::Interrupted.code().into());
                        }
                    }
                });
            })?;
        Ok(())
    }
}

/// Returns whether this process ignores SIGHUP, as it does under `nohup`.
fn ignores_hangup() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask >> (SIGHUP as i32 - 1) & 1 == 1)
}

async fn wait_for_hangup(hangup: &mut Option<Signal>) {
    match hangup {
        Some(hangup) => {
            hangup.recv().await;
        }
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_computation_that_goes_on_is_stuck() {
        let interrupt = Interrupt::new();
        let is_stuck = || interrupt.is_stuck_after(Duration::from_millis(1));
        assert!(!is_stuck().await);
        let computation = interrupt.or_when(|| false).computation();
        assert!(is_stuck().await);
        // The report that follows an interrupt is not the computation that the user has interrupted.
        let next = async {
            drop(computation);
            interrupt.computation()
        };
        let (was_stuck, _next) = tokio::join!(biased; is_stuck(), next);
        assert!(!was_stuck);
    }
}
