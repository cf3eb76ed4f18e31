//! The handle through which the test author's code drives a scenario.
//!
//! The scenario runner owns the scenario's state ([`ScenarioWorld`]), so it can clean up no matter
//! what the test does. The handle only sends requests, and [`serve`] applies them to that state.
//! Test code therefore never receives a harness error and cannot ignore one.

use std::panic::AssertUnwindSafe;

use futures::FutureExt as _;
use futures::future::{BoxFuture, LocalBoxFuture, try_join};
use rehearsal_checker::history;
use rehearsal_gherkin as gherkin;
use rehearsal_gherkin::{FeatureText, Plan, Problems, StepError};
use serde_json::Value;
use tokio::sync::{mpsc, oneshot};

use super::fault::{self, Fault, Outage};
use super::history::HistoryEntry;
use crate::steps::{self, ScenarioWorld};

type StepResult<T = ()> = Result<T, StepError>;
type Action =
    Box<dyn for<'w> FnOnce(&'w mut ScenarioWorld) -> LocalBoxFuture<'w, StepResult> + Send>;

enum WorldCommand {
    Run(Action),
    Finish,
}

/// Drives one scenario against one fresh deployment of the system under test.
///
/// [`Harness::test`](crate::Harness::test) passes a `Rehearsal` to a plain Rust test. For custom
/// steps, store one in your `cucumber::World`: see
/// [`Harness::run_features_with`](crate::Harness::run_features_with).
///
/// The system starts when a method first needs it. Declare messages and change settings before the
/// system starts.
///
/// # Errors
///
/// The methods do not return errors. If a method fails, it ends the step or test, like a failed
/// assertion. The [`Verdict`](crate::Verdict) then says whether the system, the test or the harness
/// caused the failure.
///
/// # Panics
///
/// The methods panic outside a step or a test. `Rehearsal::default()` is only a placeholder. The
/// harness replaces it with a working handle before each custom step.
#[derive(Debug, Default)]
pub struct Rehearsal {
    requests: Option<mpsc::UnboundedSender<WorldCommand>>,
}

// An `async fn` is compiled in the crate that awaits it, together with everything that it awaits.
// These methods are plain functions that return the boxed future of `call`, so the engine is not
// compiled again in each test executable.
impl Rehearsal {
    /// Declares messages: `M1`, `M1 and M3` or `M1 to M5`. Their content comes from the first entry
    /// of `messages.kinds` in the manifest.
    pub fn declare(&mut self, messages: &str) -> impl Future<Output = ()> {
        let messages = fault::messages(messages);
        self.call(async |world| steps::declare(world, messages?).await)
    }

    /// Submits declared messages in order. The scenario fails if the system rejects one.
    pub fn submit(&mut self, messages: &str) -> impl Future<Output = ()> {
        let messages = fault::messages(messages);
        self.call(async |world| steps::submit_in_order(world, messages?).await)
    }

    /// Adds a fault. You can call this before or after the system starts.
    pub fn inject(&mut self, fault: Fault) -> impl Future<Output = ()> {
        self.call(async |world| world.arm(fault.resolve(world)?))
    }

    /// Starts an outage. You can call this before or after the system starts.
    pub fn start_outage(&mut self, outage: Outage) -> impl Future<Output = ()> {
        self.call(async |world| world.start_outage(outage.resolve(world.manifest())?).await)
    }

    /// Ends all outages of a dependency and waits until it is reachable.
    pub fn end_outage(&mut self, dependency: &str) -> impl Future<Output = ()> {
        let name = dependency.to_owned();
        self.call(async move |world| {
            steps::end_outage(world, fault::dependency(world.manifest(), &name)?).await
        })
    }

    /// Waits until each of the messages has reached `stage`. The scenario fails if that takes
    /// longer than the manifest's `limits` allow.
    pub fn wait_for_stage(&mut self, messages: &str, stage: &str) -> impl Future<Output = ()> {
        let messages = fault::messages(messages);
        let stage = stage.to_owned();
        self.call(async move |world| {
            let stage = fault::stage(world.manifest(), &stage)?;
            steps::wait_for_stage(world, messages?, stage, 1).await
        })
    }

    /// Waits until the system has no work left, for at most `limits.idle`.
    pub fn wait_until_idle(&mut self) -> impl Future<Output = ()> {
        self.call(async |world| world.snapshot().await.map(drop))
    }

    /// Waits until the system is idle and returns the value of a total. `name` is either a built-in
    /// total, such as `left in queue`, or an entry of `totals` in the manifest.
    pub fn total(&mut self, name: &str) -> impl Future<Output = i64> {
        let name = name.to_owned();
        self.call(async move |world| steps::total_when_idle(world, &name).await)
    }

    /// Waits until the system is idle and runs a `select` on a PostgreSQL dependency. Each row is
    /// returned as a JSON object with one field per column. The query is not affected by faults and
    /// does not appear in the history.
    ///
    /// ```no_run
    /// # async fn example(rehearsal: &mut rehearsal::Rehearsal) {
    /// let rows = rehearsal.query("database", "select count(*) from parcels").await;
    /// assert_eq!(rows[0]["count"], 3);
    /// # }
    /// ```
    pub async fn query(&mut self, dependency: &str, sql: &str) -> Vec<Value> {
        self.wait_until_idle().await;
        self.query_now(dependency, sql).await
    }

    /// Like [`Rehearsal::query`], but does not wait until the system is idle.
    pub fn query_now(&mut self, dependency: &str, sql: &str) -> impl Future<Output = Vec<Value>> {
        let name = dependency.to_owned();
        let sql = sql.to_owned();
        self.call(async move |world| {
            let name = fault::dependency(world.manifest(), &name)?;
            if !world.manifest().protocol_of(&name).is_database() {
                return Err(StepError::invalid(format!("`{name}` is not a database")));
            }
            let rows = world.running().await?.select(&name, &sql).await;
            rows.map_err(StepError::harness_error)
        })
    }

    /// Waits until the system is idle and returns the history so far, oldest entry first.
    pub fn history(&mut self) -> impl Future<Output = Vec<HistoryEntry>> {
        self.call(async |world| {
            let live = world.wait_until_idle().await?.history();
            // Read the history file, because the in-memory history may have dropped entries. The
            // file of a running scenario always looks truncated. Fail only if the file lacks the
            // newest entry.
            let last = live.last();
            let (entries, truncation) =
                history::read_partial(&live.path()).map_err(StepError::harness_error)?;
            if let Some(truncation) = truncation
                && entries.last().is_none_or(|entry| entry.seq < last)
            {
                return Err(StepError::harness_error(truncation));
            }
            let entries = entries
                .iter()
                .map(|entry| serde_json::to_value(entry).map(HistoryEntry::new));
            entries
                .collect::<Result<_, _>>()
                .map_err(StepError::harness_error)
        })
    }

    /// Runs built-in steps, written as in a feature file. `rehearse steps` lists them.
    ///
    /// ```no_run
    /// # async fn example(rehearsal: &mut rehearsal::Rehearsal) {
    /// rehearsal.run_steps("Given 2 instances of the worker run").await;
    /// # }
    /// ```
    pub fn run_steps(&mut self, steps: &str) -> impl Future<Output = ()> {
        let text = format!("Feature: run_steps\nScenario: run_steps\n{steps}\n");
        self.call(async move |world| {
            let feature = gherkin::read(&FeatureText::new("run_steps", &text));
            let feature = feature.map_err(|problems| invalid(Problems { problems }))?;
            let library = steps::checked_at_run_time(world.manifest()).compile();
            let library = library.map_err(StepError::harness_error)?;
            let plan = Plan::new(&feature.scenarios, &library, 0).map_err(invalid)?;
            plan.run_steps(world).await
        })
    }

    /// Runs `action` on the scenario's state. If the action fails, this function never returns.
    /// Instead, [`serve`] cancels the test code and reports the error.
    fn call<T: Send + 'static>(
        &mut self,
        action: impl AsyncFnOnce(&mut ScenarioWorld) -> StepResult<T> + Send + 'static,
    ) -> BoxFuture<'_, T> {
        let (reply, replied) = oneshot::channel();
        let action: Action = Box::new(move |world| {
            Box::pin(async move {
                // The caller may have stopped waiting.
                let _ = reply.send(action(world).await?);
                Ok(())
            })
        });
        Box::pin(async move {
            let sent = self
                .requests
                .as_ref()
                .is_some_and(|sender| sender.send(WorldCommand::Run(action)).is_ok());
            assert!(
                sent,
                "a `Rehearsal` can only be used inside a step or a test"
            );
            match replied.await {
                Ok(value) => value,
                Err(_) => std::future::pending().await,
            }
        })
    }
}

fn invalid(problems: Problems) -> StepError {
    let report = miette::Report::new(problems);
    StepError::invalid(rehearsal_report::diagnostic::diagnostic(
        &report, false, None,
    ))
}

/// Runs the test author's `code`, giving it a handle to the scenario. A panic in `code` fails the
/// scenario.
pub(super) async fn serve(
    world: &mut ScenarioWorld,
    code: impl AsyncFnOnce(Rehearsal),
) -> StepResult {
    world.mark_custom();
    let (sender, mut requests) = mpsc::unbounded_channel();
    let serving = async {
        while let Some(WorldCommand::Run(action)) = requests.recv().await {
            action(world).await?;
        }
        Ok::<(), StepError>(())
    };
    let running = async {
        let handle = Rehearsal {
            requests: Some(sender.clone()),
        };
        let result = AssertUnwindSafe(async { code(handle).await })
            .catch_unwind()
            .await;
        // `code` may have sent a request without waiting for the result. `Finish` is queued behind
        // that request, so the request still completes.
        let _ = sender.send(WorldCommand::Finish);
        Ok(result.map_err(|panic| StepError::failed(rehearsal_run::guard::claim_panic(&*panic))))
    };
    try_join(serving, running).await?.1
}
