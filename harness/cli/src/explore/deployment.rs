//! One running rehearsal of an exploration. Decides from the evidence when its work is finished.

use std::cell::{Cell, OnceCell, Ref, RefCell};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use rehearsal_checker::check::CheckResult;
use rehearsal_checker::history::{Conclusion, Entry, Event};
use rehearsal_core::ids::{Incarnation, MessageName};
use rehearsal_engine::rehearsal::{
    AnsweredCall, DependencyError, Environment, Plan, Reason, Rehearsal, RehearsalError,
    RehearsalInfo, RejectionCause, Submission, SurveyedCall,
};
use rehearsal_manifest::Manifest;
use rehearsal_manifest::protocol::ReceiveMode;
use tokio::sync::watch;

use super::compare::State;
use super::request::Request;
use super::routine::{ProcessCalls, Routine};

/// How often a deployment is checked while the explorer waits for it.
pub(super) const TICK: Duration = Duration::from_millis(20);
/// How long the client waits before it submits a rejected message again.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// After this many starts of one instance, another start no longer extends the time limit.
const MAX_STARTS: u32 = 5;
/// A system that keeps making progress gets this multiple of `limits.idle`.
const MAX_LIMITS: u32 = 3;

/// The routine as far as it is known. It changes only during the control runs.
pub(super) type SharedRoutine = watch::Receiver<Arc<Routine>>;

/// The things that every rehearsal of an exploration needs.
#[derive(Clone)]
pub(super) struct Context {
    pub(super) environment: Arc<Environment>,
    pub(super) request: Arc<Request>,
    pub(super) routine: SharedRoutine,
}

impl Context {
    pub(super) fn manifest(&self) -> &Arc<Manifest> {
        self.environment.manifest()
    }

    /// Returns a plan that declares `messages` messages. Database sequences start at a different
    /// high value for each `variant`, so that generated IDs differ between control runs.
    pub(super) fn plan(&self, messages: u32, variant: u8) -> Plan {
        let mut plan = Plan::default();
        let kinds = &self.manifest().messages.kinds;
        let kind = kinds.keys().next().map_or("plain", String::as_str);
        for number in 1..=messages {
            plan.declare(&message(number), kind);
        }
        plan.enable_survey(700_000 + 110_000 * i64::from(variant));
        plan
    }

    /// Starts a deployment that writes its files to the subdirectory `name`.
    pub(super) async fn start(
        &self,
        name: &str,
        title: &str,
        plan: &Plan,
    ) -> Result<Deployment, RehearsalError> {
        let info = RehearsalInfo {
            run: self.request.run.clone(),
            scenario: title.to_owned(),
            location: name.to_owned(),
            seed: self.request.seed,
            real_time: false,
        };
        let (started, clock) = (Instant::now(), SystemTime::now());
        let directory = self.request.directory.join(name);
        Ok(Deployment {
            rehearsal: Rehearsal::start(&self.environment, plan, &info, directory).await?,
            routine: self.routine.clone(),
            messages: plan.messages().count(),
            started,
            clock,
            disturbed: Cell::new(started),
            open_submissions: Cell::new(0),
            uncertain_submission: OnceCell::new(),
            calls: RefCell::default(),
        })
    }
}

pub(super) fn message(number: u32) -> MessageName {
    MessageName::new(format!("M{number}"))
}

/// A running rehearsal.
pub(super) struct Deployment {
    rehearsal: Rehearsal,
    routine: SharedRoutine,
    messages: usize,
    started: Instant,
    clock: SystemTime,
    /// When the harness last submitted a message or injected a fault.
    disturbed: Cell<Instant>,
    /// The number of submissions that are waiting for their result.
    open_submissions: Cell<u32>,
    /// Why the client first repeated a submission that may have succeeded.
    uncertain_submission: OnceCell<String>,
    calls: RefCell<Calls>,
}

/// The calls of a deployment so far.
#[derive(Default)]
pub(super) struct Calls {
    pub(super) answered: Vec<AnsweredCall>,
    pub(super) open: Vec<SurveyedCall>,
    pub(super) running: BTreeMap<Incarnation, ProcessCalls>,
    /// The highest number of starts of any instance.
    most_starts: u32,
}

/// The work that was left when the time limit passed.
#[derive(Debug, Default)]
pub(super) struct Unfinished {
    pub(super) reasons: Vec<Reason>,
    /// Whether the system was still doing new work.
    pub(super) is_progressing: bool,
}

/// The client gave up on submitting a message.
pub(super) struct Rejection {
    pub(super) reason: String,
    pub(super) cause: RejectionCause,
}

/// The record of a rehearsal that has ended.
pub(super) struct Ended {
    pub(super) check: CheckResult,
    /// The history entries from before the shutdown.
    pub(super) entries: Vec<Entry>,
    pub(super) history: PathBuf,
    pub(super) calls: Vec<AnsweredCall>,
}

impl Deployment {
    pub(super) fn rehearsal(&self) -> &Rehearsal {
        &self.rehearsal
    }

    pub(super) fn manifest(&self) -> &Manifest {
        self.rehearsal.manifest()
    }

    pub(super) fn routine(&self) -> Arc<Routine> {
        Arc::clone(&self.routine.borrow())
    }

    /// Returns the calls up to now.
    pub(super) fn calls(&self) -> Ref<'_, Calls> {
        {
            let calls = &mut *self.calls.borrow_mut();
            let running = self.rehearsal.incarnations();
            calls.running.retain(|process, _| running.contains(process));
            for process in running {
                calls.most_starts = calls.most_starts.max(process.start);
                let first_start = (process.start == 1).then_some(self.started);
                let (answered, key) = (&calls.answered, process.clone());
                calls.running.entry(key).or_insert_with(|| {
                    // A process can make calls before its driver reports that it runs.
                    let mut own = ProcessCalls::new(first_start.unwrap_or_else(Instant::now));
                    let earlier = answered.iter().filter(|it| it.call.incarnation == process);
                    earlier.for_each(|call| own.record_answered(call));
                    own
                });
            }
            for answered in self.rehearsal.answered_calls(calls.answered.len()) {
                if let Some(process) = calls.running.get_mut(&answered.call.incarnation) {
                    process.record_answered(&answered);
                }
                calls.answered.push(answered);
            }
            calls.open = self.rehearsal.open_calls();
            for (process, own) in &mut calls.running {
                own.set_open(calls.open.iter().filter(|it| it.incarnation == *process));
            }
        }
        self.calls.borrow()
    }

    /// Reads the durable state. Waits if the system has locked a table.
    pub(super) async fn state(&self) -> Result<State, RehearsalError> {
        let deadline = Instant::now() + self.manifest().limits.idle;
        loop {
            match self.rehearsal.state().await {
                Err(RehearsalError::Dependency(DependencyError::State { .. }))
                    if Instant::now() < deadline =>
                {
                    tokio::time::sleep(TICK).await;
                }
                stores => return Ok(State::new(stores?, self.clock)),
            }
        }
    }

    /// Records that the harness has just acted on the system, which may cause more work.
    pub(super) fn disturb(&self) {
        self.disturbed.set(Instant::now());
    }

    /// Returns when the system last did any work, was disturbed or finished starting a process.
    pub(super) fn last_activity(&self) -> Instant {
        let (routine, calls) = (self.routine(), self.calls());
        let work = calls.answered.iter().rev().find(|it| routine.is_work(it));
        let starts = calls.running.values().filter_map(ProcessCalls::first_call);
        let times = starts.chain(work.map(|work| work.answered));
        times.fold(self.disturbed.get(), Instant::max)
    }

    /// Submits a message. Like a real client, retries until the system accepts it.
    pub(super) async fn submit(&self, number: u32) -> Result<Option<Rejection>, RehearsalError> {
        let message = message(number);
        let mut deadline = None;
        loop {
            self.open_submissions.update(|count| count + 1);
            let submission = self.rehearsal.submit(&message).await;
            self.open_submissions.update(|count| count - 1);
            self.disturb();
            let Submission::Rejected { reason, status } = submission? else {
                return Ok(None);
            };
            let limit = self.manifest().limits.idle;
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + limit);
            // A retry does not help after a client error, except for a timeout or a rate limit.
            let is_final = status.is_some_and(|it| it < 500 && ![408, 429].contains(&it));
            let cause = self.rehearsal.rejection_cause(&message, status);
            if cause == RejectionCause::Command {
                let reason =
                    format!("the `messages.submit` command failed without a fault: {reason}");
                return Ok(Some(Rejection { reason, cause }));
            }
            if is_final || Instant::now() >= deadline {
                return Ok(Some(Rejection {
                    cause,
                    reason: format!("the system did not accept {message}: {reason}"),
                }));
            }
            if status.is_none() {
                self.uncertain_submission.get_or_init(|| reason);
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    pub(super) fn is_submitting(&self) -> bool {
        self.open_submissions.get() > 0
    }

    pub(super) fn uncertain_submission(&self) -> Option<String> {
        self.uncertain_submission.get().cloned()
    }

    /// Like [`Self::submit`], but a restart may have removed the queue. Waits until a process
    /// declares that queue again.
    pub(super) async fn submit_after_restart(
        &self,
        number: u32,
    ) -> Result<Option<Rejection>, RehearsalError> {
        let deadline = Instant::now() + self.manifest().limits.idle;
        loop {
            match self.submit(number).await {
                Err(RehearsalError::Dependency(_)) if Instant::now() < deadline => {
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                result => return result,
            }
        }
    }

    /// Returns the processes that have not finished starting.
    pub(super) fn starting(&self) -> Vec<Incarnation> {
        let (routine, calls) = (self.routine(), self.calls());
        let limit = self.manifest().limits.idle;
        let starting = calls.running.iter().filter(|(process, own)| {
            routine.is_starting(&process.role, own, process.start > 1, limit)
        });
        starting.map(|(process, _)| process.clone()).collect()
    }

    /// Returns whether each process has gone back to its routine since the last work.
    fn is_steady(&self) -> bool {
        let since = self.last_activity();
        let (routine, calls) = (self.routine(), self.calls());
        let observe = self.manifest().limits.observe;
        let mut open = calls.open.iter();
        let mut running = calls.running.iter();
        open.all(|call| routine.is_idle_call(call) || call.began.elapsed() > observe)
            && running.all(|(process, own)| routine.has_polled(&process.role, own, since))
            && since.elapsed() >= self.manifest().settle.unwrap_or_default()
    }

    /// Returns whether a broker pushes messages to `process`, so that it does not have to poll.
    fn is_pushed(&self, process: &Incarnation) -> bool {
        let mut queues = self.manifest().processes[&process.role].consumes.iter();
        queues.any(|(dependency, _)| {
            self.manifest().protocol_of(dependency).receive_mode() == Some(ReceiveMode::Pushed)
        })
    }

    /// Returns the work that the queues, the processes and the manifest's backlogs show.
    pub(super) async fn pending(&self) -> Result<Vec<Reason>, RehearsalError> {
        let mut reasons = self.rehearsal.pending_work().await?;
        // Other brokers report their in-flight messages themselves.
        reasons.retain(|reason| match reason {
            Reason::InFlight { owner, .. } => self.is_pushed(owner),
            reason => !reason.suggests_manifest_error(),
        });
        let starting = self.starting().into_iter();
        reasons.extend(starting.map(|process| Reason::Starting {
            process: process.to_string(),
        }));
        Ok(reasons)
    }

    /// Waits until `check` returns `true`. It is called whenever the processes follow their routine,
    /// with the work that is still pending and the time since the last activity.
    ///
    /// The time limit is `limits.idle`. It restarts while a process is starting, and whenever the
    /// system makes progress.
    pub(super) async fn watch(
        &self,
        mut check: impl AsyncFnMut(&[Reason], Duration) -> Result<bool, RehearsalError>,
    ) -> Result<Option<Unfinished>, RehearsalError> {
        let limits = &self.manifest().limits;
        let limit = limits.idle.max(2 * limits.observe);
        let (mut started, mut advanced, mut progress) = (Instant::now(), Instant::now(), 0);
        loop {
            let (activity, was_steady) = (self.last_activity(), self.is_steady());
            let reasons = self.pending().await?;
            let is_starting = reasons
                .iter()
                .any(|it| matches!(it, Reason::Starting { .. }));
            // The queues are read in several steps, so a message could move past them unnoticed.
            let is_steady = was_steady && !is_starting && self.last_activity() == activity;
            if is_steady && check(&reasons, activity.elapsed()).await? {
                return Ok(None);
            }
            let now = Instant::now();
            if is_starting && self.calls().most_starts <= MAX_STARTS {
                (started, advanced) = (now, now);
            } else if self.progress() > progress {
                (progress, advanced) = (self.progress(), now);
            }
            if now - advanced > limit || now - started > MAX_LIMITS * limit {
                let is_progressing = now - advanced < limit / 2;
                return Ok(Some(Unfinished {
                    reasons,
                    is_progressing,
                }));
            }
            tokio::time::sleep((activity.elapsed() / 10).clamp(TICK, 10 * TICK)).await;
        }
    }

    /// Counts the work so far. Repeating a call more often than there are messages does not count.
    fn progress(&self) -> usize {
        let (routine, calls) = (self.routine(), self.calls());
        let mut counts = HashMap::new();
        for work in calls.answered.iter().filter(|it| routine.is_work(it)) {
            *counts.entry(&work.call.normalized).or_insert(0) += 1;
        }
        counts.values().map(|count| self.messages.min(*count)).sum()
    }

    /// Stops the deployment. `problems` are recorded in the history.
    pub(super) async fn end(mut self, conclusion: Conclusion, problems: Vec<String>) -> Ended {
        let calls = self.calls().answered.clone();
        let entries = self.rehearsal.history().entries();
        self.rehearsal.conclude(conclusion, problems);
        self.rehearsal.end().await;
        // A timeline leaves out the calls that belong to no known message, unless they are cited.
        let routine = self.routine();
        let work = calls.iter().filter(|call| routine.is_work(call));
        let work: HashSet<_> = work.map(|it| it.call.id).collect();
        let cited = entries.iter().filter_map(|entry| match &entry.event {
            Event::Called { call, .. } if work.contains(call) => Some(entry.seq),
            _ => None,
        });
        let cited: Vec<u64> = cited.collect();
        // The result does not depend on the timeline, and the report says if it is missing.
        let _ = self.rehearsal.write_timeline(true, &cited);
        Ended {
            check: self.rehearsal.check(),
            history: self.rehearsal.history().path().to_owned(),
            entries,
            calls,
        }
    }
}
