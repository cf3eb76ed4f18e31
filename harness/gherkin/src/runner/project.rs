//! The interface between the runner and the system under test.
//!
//! As in Cucumber, a *world* is the state that the steps of one scenario act on.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use rehearsal_report::RunInfo;
use rehearsal_run::{Interrupt, Origin};

use super::world::{Notes, World};
use crate::{StepError, StepLibrary};

/// Everything that the runner needs to test one system: its world type, its steps, and the setup
/// and teardown for a run.
///
/// A run calls [`Project::prepare`] once, opens a [`World`] for each scenario, and then calls
/// [`Project::finish`] once, even if scenarios failed.
pub trait Project: Send + Sync + 'static {
    /// The state that a scenario's steps act on.
    type World: World;

    /// Returns the steps that features can use.
    fn step_library(&self) -> StepLibrary<Self::World>;

    /// Returns the time limits.
    fn limits(&self) -> Limits;

    /// Returns warnings about the whole run, after all scenarios have finished.
    fn run_warnings(&self, run: &RunInfo, shared: &Shared<Self>) -> Vec<String> {
        let _ = (run, shared);
        Vec::new()
    }

    /// Returns why the shared resources can no longer be trusted, such as a full disk. The scenarios
    /// that end from then on are errors, and no more of them start.
    fn breakdown(&self, shared: &Shared<Self>) -> Option<String> {
        let _ = shared;
        None
    }

    /// Returns the name of the system under test.
    fn system(&self) -> String {
        String::new()
    }

    /// Returns what the reports of `run` say was tested. `selection` has the arguments that choose its tests.
    fn origin(&self, run: &RunInfo, selection: &[String]) -> Option<Origin> {
        let _ = (run, selection);
        None
    }

    /// Returns configuration warnings to show before the run.
    fn warnings(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns configuration problems that fail `rehearse check` but do not prevent a run.
    fn lint_errors(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns the reason to skip a scenario with these tags, or `None` if it can run.
    fn skip_reason(&self, run: &RunInfo, tags: &[String]) -> Option<String> {
        let _ = (run, tags);
        None
    }

    /// Builds and starts the resources that all scenarios share.
    ///
    /// The runtime lives until the run ends, so spawned tasks outlive this future. After Ctrl-C,
    /// the future is dropped with a short delay.
    fn prepare(
        &self,
        run: &Arc<RunInfo>,
        notes: &Notes,
        interrupt: &Interrupt,
    ) -> impl Future<Output = Result<Shared<Self>, StepError>> + Send;

    /// Stops the shared resources and cleans up after the scenarios.
    ///
    /// `shared` may still have other owners. For example, a blocked scenario never drops its world.
    fn finish(
        &self,
        shared: Arc<Shared<Self>>,
    ) -> impl Future<Output = Result<(), StepError>> + Send;
}

/// The resources that all worlds of a run share.
pub type Shared<P> = <<P as Project>::World as World>::Shared;

/// Time limits for the phases of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The limit for one step.
    pub step: Duration,
    /// The limit for opening the world and running all steps.
    pub scenario: Duration,
    /// The limit for closing a world, and for the run's teardown.
    pub close: Duration,
    /// The extra time to wait after another limit expires. The runner then abandons the thread as
    /// blocked.
    pub grace: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            step: Duration::from_secs(30),
            scenario: Duration::from_mins(1),
            close: Duration::from_secs(20),
            grace: Duration::from_secs(3),
        }
    }
}
