//! The coordinator of one rehearsal decides at every boundary. Taps ask it
//! ([`Director`](crate::tap::Director)); what it learns goes to the history first, and what the
//! history says it reads from the [model](crate::model).
//!
//! ```text
//! tap ─▶ boundary ─▶ record ─▶ matching ─▶ decision ─▶ fate ─▶ outages ─▶ tap
//!                      │                      │
//!                   history ─▶ model       injector (signals)
//! ```

mod asking_on;
mod boundary;
mod calls;
mod children;
mod consumers;
mod decision;
mod deferred;
mod doom;
mod ends;
mod fate;
mod faults;
mod hands;
mod lifecycle;
mod matching;
mod messages;
mod outages;
mod phases;
mod presumed;
mod queue_effects;
mod quiet;
mod record;
mod recording;
mod resolving;
mod rounds;
mod stage_hits;
mod state;
mod unattributed;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use nix::sys::signal::Signal;

use self::calls::Kept;
pub use self::calls::Site;
pub use self::recording::Passed;
pub(super) use self::state::Lifecycle;
use self::state::State;
use crate::dependency::stub::Witnessed;
use crate::deployment::Child;
use crate::history::History;
use crate::ids::{DependencyName, FaultId, Incarnation};
use crate::judge::Count;
use crate::manifest::Manifest;
use crate::model::Delivery;
use crate::model::LiveModel;
use crate::tap::Call;

/// Who carries out what the coordinator decides.
pub(super) trait Injector: Send + Sync {
    /// Sends a signal and returns what was seen of it. For KILL it returns once the
    /// process was reaped.
    fn signal(
        &self,
        incarnation: Incarnation,
        signal: Signal,
        fault: Option<FaultId>,
    ) -> BoxFuture<'static, Result<String, String>>;

    /// The process of an incarnation, while it runs.
    fn process(&self, incarnation: Incarnation) -> BoxFuture<'static, Option<Child>>;

    /// Makes deliveries that nobody has visible at once.
    fn expire(&self, orphans: Vec<Delivery>) -> BoxFuture<'static, ()>;

    /// Takes deliveries from their owners, in real time too; how many became visible.
    fn reveal(&self, deliveries: Vec<Delivery>) -> BoxFuture<'static, usize>;

    /// Makes a request to a dependency once more, so much later, past the taps.
    fn make_again(&self, call: Arc<Call>, later: Duration) -> BoxFuture<'static, ()>;
}

/// What is known of one rehearsal at this moment.
#[derive(Clone)]
pub(super) struct Coordinator(Arc<Inner>);

/// A coordinator that comes later. The services of a rehearsal tell it what they did, and the coordinator
/// has them in its turn: it does not live by them.
#[derive(Clone, Default)]
pub(super) struct Late(Arc<OnceLock<Weak<Inner>>>);

impl Late {
    /// Here it is. Once.
    pub(super) fn set(&self, coordinator: &Coordinator) {
        let set = self.0.set(Arc::downgrade(&coordinator.0));
        assert!(set.is_ok(), "a coordinator comes once");
    }

    /// The coordinator, once it is there and as long as the rehearsal lasts.
    pub(super) fn get(&self) -> Option<Coordinator> {
        self.0.get()?.upgrade().map(Coordinator)
    }
}

struct Inner {
    manifest: Arc<Manifest>,
    history: Arc<History>,
    /// Queue names at the dependency by (dependency, name in the manifest).
    queues: BTreeMap<(DependencyName, String), String>,
    injector: Mutex<Option<Arc<dyn Injector>>>,
    /// Totals that faults begin or end by, as far as they were counted.
    counts: Mutex<BTreeMap<String, Count>>,
    /// The outside services that the harness does not play.
    witnessed: OnceLock<BTreeMap<DependencyName, Witnessed>>,
    /// The calls that were made, while somebody asks for them.
    sites: Mutex<Option<Vec<Kept>>>,
    /// The same as they passed, while somebody learns from them.
    recorded: Mutex<Option<Vec<Passed>>>,
    state: Mutex<State>,
}

impl Coordinator {
    pub(super) fn new(
        manifest: Arc<Manifest>,
        history: Arc<History>,
        queues: BTreeMap<(DependencyName, String), String>,
    ) -> Self {
        let state = State {
            model: LiveModel::follow(Arc::clone(&manifest), &history),
            ..State::default()
        };
        Self(Arc::new(Inner {
            manifest,
            history,
            queues,
            injector: Mutex::default(),
            counts: Mutex::default(),
            witnessed: OnceLock::new(),
            sites: Mutex::default(),
            recorded: Mutex::default(),
            state: Mutex::new(state),
        }))
    }

    /// Gives the coordinator its hands. Once.
    pub(super) fn set_injector(&self, injector: Arc<dyn Injector>) {
        let before = self.injector_slot().replace(injector);
        assert!(before.is_none(), "a coordinator gets its injector once");
    }

    /// Lets go of the injector, which has the coordinator in its turn: neither would ever end.
    pub(super) fn dismiss_injector(&self) {
        let injector = self.injector_slot().take();
        drop(injector);
    }

    fn injector(&self) -> Option<Arc<dyn Injector>> {
        self.injector_slot().clone()
    }

    fn injector_slot(&self) -> MutexGuard<'_, Option<Arc<dyn Injector>>> {
        self.0
            .injector
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Tells the coordinator what is asked of services that the harness does not play. Once.
    pub(super) fn set_witnessed(&self, services: BTreeMap<DependencyName, Witnessed>) {
        assert!(
            self.0.witnessed.set(services).is_ok(),
            "a coordinator gets its services once"
        );
    }

    pub(super) fn history(&self) -> &Arc<History> {
        &self.0.history
    }

    pub(super) fn manifest(&self) -> &Arc<Manifest> {
        &self.0.manifest
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until `look` finds something, looking again after each new entry.
    pub(super) async fn until<T>(&self, mut look: impl FnMut() -> Option<T>) -> T {
        let mut last = self.0.history.watch();
        loop {
            last.mark_unchanged();
            if let Some(found) = look() {
                return found;
            }
            // The sender lives as long as the history.
            let _ = last.changed().await;
        }
    }
}

#[cfg(test)]
mod tests;
