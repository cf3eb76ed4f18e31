//! Makes the fault-free runs of several kinds of message on the same processes.
//!
//! Those processes start before a sample is loaded, and the stores are reset after each run. Their memory is not,
//! so each caller checks the result, and uses [`Task::run_alone`] if it is in doubt.

use std::sync::{Mutex, MutexGuard, PoisonError};

use futures::future::OptionFuture;
use rehearsal_engine::rehearsal::{Plan, RehearsalError};
use rehearsal_inputs::{FileLog, FileNotes};
use rehearsal_run::Slot;
use rehearsal_run::scheduler::Runtime;
use rehearsal_verdict::recording::control::{FaultFree, Serial};

use crate::error::ExploreError;
use crate::observe::serial::{Setup, Unchecked, end_keeping, submit_all};
use crate::system::deployment::{Context, Deployment, Paused};
use crate::system::on_demand::OnDemand;
use crate::system::standby::{Standby, Warm};
use crate::system::timings::Part;

/// One fault-free run that has yet to be made.
pub(crate) struct Task<'a, T> {
    pub(crate) context: &'a Context,
    pub(crate) part: Part,
    pub(crate) setup: Setup,
    pub(crate) run: &'a Serial,
    /// Reads more from the deployment before the run ends. It gets the run, unless that has stopped early, and
    /// the files that the processes have used.
    pub(crate) inspect: fn(&Deployment, Option<&FaultFree>, &FileLog) -> T,
}

/// The result of a [`Task`].
pub(crate) struct Made<T> {
    pub(crate) run: Result<FaultFree, ExploreError>,
    /// `None` if the deployment has not started.
    pub(crate) inspected: Option<T>,
    /// Whether the processes had made another run.
    pub(crate) is_warm: bool,
    /// All files that the processes have used so far. They report each function only once.
    pub(crate) log: FileLog,
    /// The notes in `log` that this run has changed, or `None` if any may be missing.
    pub(crate) new_notes: Option<FileNotes>,
}

/// One set of processes.
#[derive(Default)]
struct Lane {
    standby: Option<Standby>,
    log: FileLog,
    /// The notes up to the end of the last run.
    seen: FileNotes,
}

/// The deployments that are between two runs. Dropping this value ends them.
#[derive(Default)]
pub(crate) struct SharedProcesses(Mutex<Vec<Lane>>);

impl SharedProcesses {
    /// Makes the run of `task` on idle processes, or else on new ones, and keeps them for the next.
    pub(crate) fn run<T>(&self, task: &Task<'_, T>, slot: &Slot) -> Made<T> {
        let lane = self.idle().pop();
        let (made, lane) = task.run_on(lane.unwrap_or_default(), Sharing::Shared, slot);
        self.idle().extend(lane);
        made
    }

    pub(crate) fn end(&self) {
        // A deployment takes some time to end, in which the lock must be free.
        let _lanes = std::mem::take(&mut *self.idle());
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Lane>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Sharing {
    Shared,
    /// The processes start as those of the first control runs do.
    Alone,
}

impl<T> Task<'_, T> {
    /// Makes the run on processes of its own.
    pub(crate) fn run_alone(&self, slot: &Slot) -> Made<T> {
        self.run_on(Lane::default(), Sharing::Alone, slot).0
    }

    /// Returns the lane too if it can make another run.
    fn run_on(&self, mut lane: Lane, sharing: Sharing, slot: &Slot) -> (Made<T>, Option<Lane>) {
        let _timer = self.context.timings.begin(self.part);
        let warm = lane.standby.take().and_then(Standby::wake);
        let mut inspected = None;
        let rehearse = || {
            let (runtime, paused) = match warm {
                Some(warm) => (warm.runtime, Some(warm.deployment)),
                None => (Runtime::new()?, None),
            };
            let rehearse = self.rehearse(paused, &lane.log, sharing, &mut inspected);
            let (run, paused) = runtime.block_on(slot.unless_cancelled(rehearse))?;
            let warm = paused.map(|deployment| Warm {
                runtime,
                deployment,
            });
            Ok((run, warm.and_then(Standby::new)))
        };
        let (run, standby) =
            rehearse().unwrap_or_else(|error| (Err(RehearsalError::Thread(error).into()), None));
        let new_notes = lane.log.notes().map(|mut notes| {
            let earlier = std::mem::replace(&mut lane.seen, notes.clone());
            notes.retain(|path, note| earlier.get(path) != Some(note));
            notes
        });
        let made = Made {
            run,
            is_warm: inspected.as_ref().is_some_and(|(_, is_warm)| *is_warm),
            inspected: inspected.map(|(inspected, _)| inspected),
            log: lane.log.clone(),
            new_notes,
        };
        (made, standby.is_some().then_some(Lane { standby, ..lane }))
    }

    async fn rehearse(
        &self,
        paused: Option<Paused>,
        log: &FileLog,
        sharing: Sharing,
        inspected: &mut Option<(T, bool)>,
    ) -> (Result<FaultFree, ExploreError>, Option<Paused>) {
        let mut context = self.context.clone();
        if sharing == Sharing::Shared {
            // The next kind may need a server that this one does not.
            context.on_demand = OnDemand::default();
        }
        let mut plan = self.setup.plan(&context);
        plan.set_file_log(log.clone());
        let mut name = self.setup.name.clone();
        if sharing == Sharing::Shared {
            plan.defer_sample();
            name += "-shared";
        }
        let title = format!("control run {name}");
        let load = &self.run.load;
        let resume = paused.map(|paused| context.resume(paused, &name, &title, &plan, load));
        let started = if let Some(Ok(deployment)) = OptionFuture::from(resume).await {
            Ok(deployment)
        } else {
            let _core = context.starts.admit().await;
            context.start(self.part, &name, &title, &plan, load).await
        };
        let deployment = match started {
            Ok(deployment) => deployment.into_control(),
            Err(error) => return (Err(error.into()), None),
        };
        deployment.count_cpu_for(self.part);
        let result = self.submit(&deployment, &plan, sharing).await;
        let run = result.as_ref().ok().map(|result| &result.run);
        *inspected = Some(((self.inspect)(&deployment, run, log), deployment.is_warm()));
        end_keeping(context.manifest(), deployment, result).await
    }

    async fn submit(
        &self,
        deployment: &Deployment,
        plan: &Plan,
        sharing: Sharing,
    ) -> Result<Unchecked, RehearsalError> {
        if sharing == Sharing::Shared {
            deployment.wait_until_steady().await?;
            if !deployment.is_warm()
                && let Err(reason) = deployment.save_state(self.context).await
            {
                tracing::debug!(%reason, "the next run needs processes of its own");
            }
            deployment.rehearsal().load_sample(plan).await?;
        }
        let deployments = std::slice::from_ref(deployment);
        let mut results = submit_all(deployments, std::slice::from_ref(self.run)).await?;
        Ok(results.remove(0))
    }
}
