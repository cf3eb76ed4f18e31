//! The first two fault-free runs of one load, and the search for its late work.
//!
//! A pair can have a thread of its own, because a thread that skips time is nearly always busy. The
//! systems without work serve all pairs, which reach them through a [`Link`].

use std::time::Duration;

use rehearsal_core::evidence::{AnsweredCall, Reason};
use rehearsal_engine::rehearsal::RehearsalError;
use rehearsal_verdict::model::point::Load;
use rehearsal_verdict::recording::control::{FaultFree, Purpose, Serial, Variant};
use rehearsal_verdict::timing::finish::{Pace, TICK};
use rehearsal_verdict::timing::horizon::{LATE, horizon};
use rehearsal_verdict::timing::late::LateWork;
use tokio::sync::{mpsc, oneshot, watch};

use crate::error::ExploreError;
use crate::observe::serial::{Setup, end_all, start_all, submit_all};
use crate::system::clock::sleep;
use crate::system::deployment::{Context, Deployment};
use crate::system::timings::Part;

/// The search for late work lasts this long even without a sign of any, because a job can wait in a
/// table that is not declared as a queue. Sweepers that expire finished work come later than this.
const MIN_SEARCH: Duration = Duration::from_mins(15);

/// What the restart run has done while it skipped time without any message.
#[derive(Clone, Default)]
pub(super) struct Aging {
    /// How much time it has skipped.
    pub(super) age: Duration,
    pub(super) calls: Vec<AnsweredCall>,
    /// The work that a system has without any message, such as the next run of a recurring job.
    pub(super) pending: Vec<Reason>,
}

/// What a pair can ask of the restart run. The answer is always its [`Aging`].
pub(super) enum AgingRequest {
    Report,
    /// Skip time up to this age.
    Reach(Duration, Pace),
    /// Add the calls so far to the routine, because tests will wait as long for late work.
    AddRareCalls,
}

/// Connects a pair with the systems without work.
#[derive(Clone)]
pub(super) struct Link {
    /// How long a fault-free run has taken at most, without its late work.
    pub(super) longest_run: watch::Sender<Duration>,
    /// The calls that a system has made in the minutes after all its work was done.
    pub(super) afterward: watch::Sender<Vec<AnsweredCall>>,
    pub(super) requests: mpsc::UnboundedSender<(AgingRequest, oneshot::Sender<Aging>)>,
}

impl Link {
    pub(super) async fn ask(&self, request: AgingRequest) -> Aging {
        let (sender, answer) = oneshot::channel();
        let _ = self.requests.send((request, sender));
        // The answer is missing only if the controls are being canceled.
        answer.await.unwrap_or_default()
    }
}

/// Returns the least that the two fault-free runs of `load` must do.
fn plain_runs(context: &Context, load: &Load) -> [Serial; 2] {
    Variant::pair(Purpose::First).map(|variant| Serial {
        // One more message shows which values belong to a process.
        extra: u32::from(!variant.is_second && load.messages > 1),
        ..Serial::new(load, variant, context.manifest().limits.observe)
    })
}

/// Like [`plain_runs`], but the runs go on, so that they are also the controls for a follow-up
/// message and for a race. A message costs far less than a deployment.
pub(super) fn first_runs(context: &Context, load: &Load) -> [Serial; 2] {
    let mut runs = plain_runs(context, load);
    let request = &context.request;
    if !request.every
        && request
            .fault_kinds
            .iter()
            .any(|fault| !fault.stops_process())
    {
        // Both runs need the next message. The first needs another, as in `plain_runs`.
        runs[0].extra = 2;
        runs[1].extra = 1;
    }
    runs
}

pub(super) struct Pair {
    pub(super) context: Context,
    pub(super) load: Load,
    pub(super) link: Link,
}

impl Pair {
    /// Makes the two fault-free runs, and searches the first for late work. Starts over
    /// without the optional messages if there is late work, or if those messages may have caused a
    /// failure.
    pub(super) async fn run(
        &self,
        started: Option<Vec<Deployment>>,
    ) -> Result<Vec<FaultFree>, ExploreError> {
        let context = &self.context;
        let load = &self.load;
        let runs = first_runs(context, load);
        let deployments = match started {
            Some(deployments) => deployments,
            None => start_all(context, Part::Controls, runs.iter().map(Setup::of)).await?,
        };
        let began = deployments[0].now();
        let record_length = || {
            let length = deployments[0].now() - began;
            self.link
                .longest_run
                .send_modify(|longest| *longest = length.max(*longest));
        };
        // The idle run follows this length, and has to keep up while these runs are in progress.
        let keep_recording = async {
            loop {
                record_length();
                sleep(TICK).await;
            }
        };
        let mut results = tokio::select! {
            () = keep_recording => unreachable!("the loop never ends"),
            results = submit_all(&deployments, &runs) => results,
        };
        record_length();
        // Search the first deployment for late work while it is still running.
        let mut late = None;
        let mut has_extra_messages = false;
        if let Ok(finished) = &mut results {
            finished[0].has_aged = true;
            has_extra_messages = !finished[1].run.later.is_empty();
            let pace = Pace {
                observe: runs[0].observe,
                longest_pause: finished[0]
                    .run
                    .longest_pause(context.manifest(), &context.routine()),
            };
            match self.find_late_work(&deployments[0], pace).await {
                Ok(found) => late = found,
                Err(error) => results = Err(error),
            }
        }
        // By now, the processes have loaded the classes of their jobs too.
        deployments[1].rehearsal().save_classes().await;
        let mut demands = deployments
            .iter()
            .map(|one| one.rehearsal().demanded_roles());
        let has_started_late = demands.any(|roles| !roles.is_empty());
        let results = end_all(context.manifest(), deployments, results).await;
        // From now on, that server starts with the other processes.
        if has_started_late {
            return Box::pin(self.run(None)).await;
        }
        // A failure at an extra message only rules out the tests that need one.
        if late.is_none() && !(results.is_err() && has_extra_messages) {
            return results;
        }
        let mut runs = plain_runs(context, load);
        // The first pair's states were read before any late work, so the new pair must wait for it.
        for run in &mut runs {
            run.late
                .extend(late.clone().map(|late| (load.kind.clone(), late)));
        }
        let deployments = start_all(context, Part::Controls, runs.iter().map(Setup::of)).await?;
        let results = submit_all(&deployments, &runs).await;
        end_all(context.manifest(), deployments, results).await
    }

    /// Skips time after a fault-free run, until its messages cause nothing more.
    async fn find_late_work(
        &self,
        deployment: &Deployment,
        pace: Pace,
    ) -> Result<Option<LateWork>, RehearsalError> {
        let manifest = self.context.manifest();
        let silent_since = deployment.now();
        let find = |idle: &[AnsweredCall]| {
            let mut calls = deployment.calls().answered.clone();
            // A long wait forgets the frequent calls, so `idle` lacks them.
            calls.retain(|call| !self.context.routine().is_idle_reply(call));
            LateWork::find(manifest, &calls, idle, silent_since)
        };
        let mut late = None;
        let mut age = Duration::ZERO;
        // A sample ends in a declared queue, which shows its delayed jobs.
        let least_age = if self.load.is_sample() {
            LATE
        } else {
            MIN_SEARCH
        };
        while age < horizon(manifest) && deployment.is_skipping() {
            // The first rounds are too short for a leap. The later ones double the age.
            let length = if age < MIN_SEARCH { LATE } else { age };
            let length = length.min(horizon(manifest).saturating_sub(age));
            let has_skipped = deployment.skip_until(length, pace, || false).await;
            age += length;
            let mut aging = self.link.ask(AgingRequest::Report).await;
            // The suspected calls may come from time alone. Bring the system without messages to
            // the same age, to see whether it makes them too.
            if aging.age < age && find(&aging.calls).is_some() {
                aging = self.link.ask(AgingRequest::Reach(age, pace)).await;
            }
            let previous = std::mem::replace(&mut late, find(&aging.calls));
            let may_work = deployment
                .pending()
                .await?
                .iter()
                .any(|reason| !aging.pending.contains(reason))
                || late.is_none() && deployment.activity(|activity| activity.has_silent_process());
            // A round without new calls is not enough while a job is pending or a timer may still
            // fire.
            if !has_skipped || late == previous && !may_work && age >= least_age {
                break;
            }
        }
        if late.is_some() {
            self.link.ask(AgingRequest::AddRareCalls).await;
        } else {
            let mut calls = deployment.calls().answered.clone();
            calls.retain(|answered| answered.call.began > silent_since);
            self.link.afterward.send_replace(calls);
        }
        Ok(late)
    }
}
