//! Runs one test on a fresh deployment: injects the fault, waits for the system to recover, and
//! compares the state.

use std::collections::BTreeSet;
use std::sync::mpsc::Sender;
use std::time::{Duration, Instant};

use rehearsal_checker::history::Event;
use rehearsal_checker::timeline;
use rehearsal_core::ids::CallId;
use rehearsal_core::state::StoreKind;
use rehearsal_core::text::short_list;
use rehearsal_engine::rehearsal::{AnsweredCall, Hit, Reason, RehearsalError, RejectionCause};
use rehearsal_run::{Interrupt, Slot};

use super::baseline::{Baseline, Workload};
use super::compare::{Comparison, DifferenceKind, Direction, State};
use super::control::is_only_delayed;
use super::deployment::{Context, Deployment, Ended, TICK, Unfinished, message};
use super::fault_kind::FaultKind;
use super::inject::{Injected, Injector, prepare};
use super::mark::{Findings, Mark};
use super::point::{Phase, TestCase};
use super::request::ExploreError;
use super::results::FollowUp;
use super::trace::Trace;

/// A test that has been silent for this long is only waiting, so another test may start.
const WAITING: Duration = Duration::from_millis(500);
/// The number of calls on each side of the fault that an excerpt shows.
const EXCERPT_CALLS: usize = 3;

/// A deployment that is kept running for the user to look at.
#[derive(Debug)]
pub struct Inspection {
    /// The direct address of each dependency, with the name of its placeholder.
    pub addresses: Vec<(String, String)>,
    /// The differences from the fault-free runs.
    pub differences: Vec<super::Difference>,
}

/// The setup of one rehearsal that submits all its messages at once.
pub(super) struct Trial<'a> {
    pub(super) context: &'a Context,
    pub(super) baseline: &'a Baseline,
    pub(super) messages: u32,
    /// The test, or `None` for a run without faults.
    pub(super) test: Option<&'a TestCase>,
    /// The name of the rehearsal's directory.
    pub(super) name: String,
    /// If set, the deployment is sent here and keeps running until the interrupt.
    pub(super) inspect: Option<(Sender<Inspection>, Interrupt)>,
}

/// The result of a [`Trial`].
pub(super) struct TrialResult {
    pub(super) findings: Findings,
    pub(super) comparison: Comparison,
    /// Facts that limit what a pass means, but do not fail the test.
    pub(super) notes: Vec<String>,
    /// The crash points after the first fault, or of the whole workload if there is no fault.
    pub(super) trace: Trace,
    pub(super) excerpt: Vec<String>,
    pub(super) history: std::path::PathBuf,
    /// Whether every fault was triggered.
    pub(super) is_reached: bool,
    pub(super) follow_up: Option<FollowUp>,
}

impl TrialResult {
    /// Records that the control runs for the follow-up message ended with `error`.
    fn skip_follow_up(&mut self, error: &ExploreError) {
        self.follow_up = Some(FollowUp::Skipped);
        let text = format!(
            "no follow-up message was submitted, because a control run with more messages did not \
             pass: {error}"
        );
        if error.is_harness_error() {
            self.findings.add(Mark::Error, text);
        } else {
            self.notes.push(text);
        }
    }
}

/// What a trial saw while its deployment was running.
struct Observed<'a> {
    submitted: Instant,
    injected: Injected,
    uncertain_submission: Option<String>,
    hits: Vec<Option<Hit>>,
    recovered: Settled<'a>,
    /// When the follow-up message was submitted, and the state after it.
    follow_up: Option<(Instant, Settled<'a>)>,
}

impl<'a> Observed<'a> {
    /// Returns the state after the follow-up message, unless the recovery was already wrong.
    fn after_follow_up(&self) -> Option<&Settled<'a>> {
        let (_, settled) = self.follow_up.as_ref()?;
        self.recovered
            .compare()
            .differences
            .is_empty()
            .then_some(settled)
    }

    /// Returns the state that decides the result.
    fn decisive(&self) -> &Settled<'a> {
        self.after_follow_up().unwrap_or(&self.recovered)
    }
}

/// The state in which the system settled after a workload.
struct Settled<'a> {
    workload: &'a Workload,
    state: State,
    unfinished: Option<Unfinished>,
    /// The reason why missing work is acceptable.
    excuse: Option<String>,
}

impl Settled<'_> {
    fn compare(&self) -> Comparison {
        let mut comparison = self.workload.compare(&self.state);
        if self.excuse.is_some() {
            keep_only_duplicates(&mut comparison);
        }
        comparison
    }

    fn is_idle(&self) -> bool {
        self.unfinished.iter().all(|it| it.reasons.is_empty())
    }
}

impl<'a> Trial<'a> {
    fn workload(&self) -> &'a Workload {
        &self.baseline.workloads[&self.messages]
    }

    pub(super) fn run(&self, slot: &Slot) -> Result<TrialResult, RehearsalError> {
        let filter = &self.baseline.filter;
        let with_follow_up = self
            .needs_follow_up()
            .then(|| self.workload().with_follow_up(self.context, filter, slot));
        let rehearsed = slot.block_on(self.rehearse(slot, with_follow_up.and_then(Result::ok)));
        let (observed, ended) = rehearsed.map_err(RehearsalError::Thread)??;
        let mut result = TrialResult {
            findings: Findings::default(),
            comparison: Comparison::default(),
            notes: Vec::new(),
            trace: Trace::default(),
            excerpt: Vec::new(),
            history: ended.history.clone(),
            is_reached: true,
            follow_up: None,
        };
        let mut fault_time = None;
        match observed {
            Ok(observed) => {
                let mut refine = |settled: &Settled<'_>| {
                    if result.findings.is_empty()
                        && settled.workload.could_explain(&settled.compare())
                        && let Err(error) = settled.workload.refine(self.context, filter, slot)
                    {
                        let text =
                            format!("cannot check the differences with more control runs: {error}");
                        result.findings.add(Mark::Error, text);
                    }
                };
                refine(&observed.recovered);
                refine(observed.decisive());
                fault_time = observed.hits.iter().flatten().next().map(|hit| hit.at);
                let phase = match fault_time {
                    Some(at) => (Phase::Recovery, Some(at)),
                    None => (Phase::Work, Some(observed.submitted)),
                };
                let routine = self.context.routine.borrow();
                let followed_up = observed.follow_up.as_ref().map(|(at, _)| *at);
                let is_tested = |it: &AnsweredCall| followed_up.is_none_or(|at| it.answered < at);
                let calls = &ended.calls[..ended.calls.partition_point(is_tested)];
                let generated = &self.baseline.generated_names;
                result.trace = Trace::new(calls, &routine, generated, phase, self.messages);
                self.assess(&observed, &mut result);
                result.notes.extend(self.late_kill(&observed, calls));
            }
            Err(error) => result.findings.add_error(&error, self.test),
        }
        result.findings.add_check(&ended.check, self.test.is_some());
        if let Some(Err(error)) = with_follow_up.filter(|_| result.findings.is_empty()) {
            result.skip_follow_up(error);
        }
        if result.findings.mark() != Mark::Survived {
            result.excerpt = self.excerpt(&ended, fault_time);
        }
        Ok(result)
    }

    async fn rehearse(
        &self,
        slot: &Slot,
        with_follow_up: Option<&'a Workload>,
    ) -> Result<(Result<Observed<'a>, RehearsalError>, Ended), RehearsalError> {
        let manifest = self.context.manifest();
        let mut plan = self.context.plan(self.messages + 1, 0);
        if let Some(test) = self.test {
            prepare(test, manifest, &mut plan);
        }
        let title = self
            .test
            .map_or_else(|| format!("control run {}", self.name), TestCase::key);
        let deployment = self.context.start(&self.name, &title, &plan).await?;
        let observed = self.observe(&deployment, slot, with_follow_up).await;
        let (mut findings, mut differences) = (Findings::default(), Vec::new());
        match &observed {
            Ok(observed) => {
                let settled = observed.decisive();
                let comparison = settled.compare();
                findings.add_state(&comparison, settled.unfinished.as_ref(), manifest);
                differences = comparison.differences;
            }
            Err(error) => findings.add_error(error, self.test),
        }
        let mut problems = findings.reasons();
        problems.extend(differences.iter().map(ToString::to_string));
        if let Some((sender, interrupt)) = &self.inspect {
            deployment.rehearsal().allow_direct_connections().await;
            let addresses = deployment.rehearsal().addresses();
            let _ = sender.send(Inspection {
                addresses,
                differences,
            });
            while !interrupt.is_raised() {
                tokio::time::sleep(TICK).await;
            }
        }
        let ended = deployment.end(findings.mark().conclusion(), problems).await;
        Ok((observed, ended))
    }

    async fn observe(
        &self,
        deployment: &Deployment,
        slot: &Slot,
        with_follow_up: Option<&'a Workload>,
    ) -> Result<Observed<'a>, RehearsalError> {
        let rehearsal = deployment.rehearsal();
        while !deployment.starting().is_empty() {
            tokio::time::sleep(TICK).await;
        }
        let injector = Injector {
            deployment,
            slot,
            longest_pause: self.workload().longest_pause,
        };
        let initial = deployment.state().await?;
        let submitted = Instant::now();
        let mut injected = injector.run(self.test, self.messages).await?;
        let is_forgotten = || self.is_forgotten(deployment, &injected);
        let recovered = self
            .settle(deployment, slot, self.workload(), &initial, is_forgotten)
            .await?;
        let hits = injected.faults.iter();
        let hits: Vec<_> = hits
            .map(|it| rehearsal.hits(*it).into_iter().next())
            .collect();
        let may_pass = recovered.is_idle()
            && hits.iter().all(Option::is_some)
            && (self.workload().could_explain(&recovered.compare())
                || recovered.compare().differences.is_empty());
        let mut follow_up = None;
        if let Some(workload) = with_follow_up.filter(|_| may_pass) {
            let followed_up = Instant::now();
            let rejection = deployment.submit_after_restart(workload.messages).await?;
            injected.rejection = injected.rejection.or(rejection);
            let settled = self.settle(deployment, slot, workload, &initial, || true);
            follow_up = Some((followed_up, settled.await?));
        }
        if follow_up
            .as_ref()
            .map_or(&recovered, |(_, it)| it)
            .is_idle()
        {
            rehearsal.record_idle().await?;
        }
        Ok(Observed {
            submitted,
            injected,
            uncertain_submission: deployment.uncertain_submission(),
            hits,
            recovered,
            follow_up,
        })
    }

    /// Returns whether a process outlives the fault, so that it may be left unable to work.
    fn needs_follow_up(&self) -> bool {
        let test = self.test.filter(|test| !test.every);
        test.is_some_and(|test| test.parts().iter().any(|it| !it.fault.stops_process()))
    }

    /// Watches the deployment until its state is final, or the time limit passes.
    async fn settle(
        &self,
        deployment: &Deployment,
        slot: &Slot,
        workload: &'a Workload,
        initial: &State,
        is_forgotten: impl Fn() -> bool,
    ) -> Result<Settled<'a>, RehearsalError> {
        let observe = deployment.manifest().limits.observe;
        // Work that takes this long in a fault-free run can also be repeated this late.
        let pause = workload.longest_pause.mul_f64(1.5).min(observe);
        let mut final_state = None;
        let is_final = async |pending: &[Reason], quiet: Duration| {
            if quiet > WAITING {
                slot.release();
            }
            if pending.iter().any(|reason| self.is_work(reason)) {
                if quiet > observe + 2 * workload.longest_pause {
                    skip_visibility_timeouts(deployment).await;
                }
                return Ok(false);
            }
            if quiet < pause {
                return Ok(false);
            }
            let state = deployment.state().await?.since(initial);
            let mut comparison = workload.compare(&state);
            if !comparison.differences.is_empty() && self.excuse(deployment).await?.is_some() {
                keep_only_duplicates(&mut comparison);
            }
            // With several messages, the order of the times varies even without a fault.
            if comparison.is_reordered
                && workload.messages == 1
                && deployment.routine().has_timers()
            {
                return Ok(false);
            }
            let is_forgotten = !state.has_files() && is_forgotten();
            let wait = remaining_wait(deployment, &comparison, is_forgotten);
            final_state = wait.is_some_and(|wait| quiet >= wait).then_some(state);
            Ok(final_state.is_some())
        };
        let mut unfinished = deployment.watch(is_final).await?;
        if let Some(unfinished) = &mut unfinished {
            unfinished.reasons.retain(|reason| self.is_work(reason));
        }
        // Another read could catch a periodic task in the middle of its writes.
        let state = match final_state {
            Some(state) => state,
            None => deployment.state().await?.since(initial),
        };
        Ok(Settled {
            workload,
            state,
            unfinished,
            excuse: self.excuse(deployment).await?,
        })
    }

    /// Returns whether no process can have a late effect of the fault in its memory, such as a
    /// scheduled retry. That holds if the fault stopped a process and no work was repeated.
    fn is_forgotten(&self, deployment: &Deployment, injected: &Injected) -> bool {
        let Some(test) = self.test else { return true };
        let hits = injected
            .faults
            .first()
            .map(|it| deployment.rehearsal().hits(*it));
        let Some(hit) = hits.unwrap_or_default().into_iter().next() else {
            return false;
        };
        let (routine, calls) = (deployment.routine(), deployment.calls());
        let effects = calls.answered.iter().filter(|it| {
            it.call.incarnation.role == hit.incarnation.role
                && routine.is_work(it)
                && !routine.is_startup_reply(it)
        });
        let (before, after): (Vec<_>, Vec<_>) = effects.partition(|it| it.answered < hit.at);
        test.then.is_none()
            && test.fault.stops_process()
            && (after.is_empty() || before.iter().all(|it| it.received > 0))
    }

    /// Returns whether `reason` is work that a fault-free run does not leave behind.
    fn is_work(&self, reason: &Reason) -> bool {
        match reason {
            Reason::Queue {
                dependency, queue, ..
            } => {
                let is_usual = is_only_delayed(reason) && self.workload().runs[0].leaves_delayed;
                !is_usual
                    && !self
                        .baseline
                        .filter
                        .ignores(&format!("{dependency}/{queue}"))
            }
            Reason::Stored { .. } => !self.workload().runs[0].leaves_delayed,
            _ => true,
        }
    }

    /// Returns the reason why the system was allowed to give up on a message.
    async fn excuse(&self, deployment: &Deployment) -> Result<Option<String>, RehearsalError> {
        let (manifest, rehearsal) = (deployment.manifest(), deployment.rehearsal());
        let allowed = rehearsal.ledger(|ledger| {
            ledger.subscriber_accounts().find_map(|subscriber| {
                let (_, state) = subscriber.account.terminals.last()?;
                let is_allowed = manifest.explore.allowed.contains(state);
                is_allowed.then(|| format!("{} ended as `{state}`", subscriber.message))
            })
        });
        if allowed.is_some() || !self.test.is_some_and(TestCase::is_persistent) {
            return Ok(allowed);
        }
        for (dependency, queue) in manifest.queues() {
            if manifest.dependencies[dependency]
                .config
                .is_dead_letter(queue)
                && rehearsal.visible_count(queue).await? > 0
            {
                return Ok(Some(format!(
                    "a message moved to the dead-letter queue `{queue}`"
                )));
            }
        }
        Ok(None)
    }

    fn assess(&self, observed: &Observed<'_>, result: &mut TrialResult) {
        let settled = observed.decisive();
        let (comparison, findings) = (settled.compare(), &mut result.findings);
        let unfinished = settled.unfinished.as_ref();
        findings.add_state(&comparison, unfinished, self.context.manifest());
        result.follow_up = observed.after_follow_up().map(|_| {
            if findings.is_empty() {
                FollowUp::Passed
            } else {
                FollowUp::Failed
            }
        });
        if result.follow_up == Some(FollowUp::Failed) {
            findings.explain(format!(
                "the state was correct after the fault, but not after the follow-up message, {}",
                message(settled.workload.messages)
            ));
        }
        // An API may reject the retry of a submission that it has already accepted.
        if !findings.is_empty() {
            self.assess_submissions(observed, findings);
        }
        result.is_reached = observed.hits.iter().all(Option::is_some);
        if !result.is_reached {
            findings.add(Mark::Unreached, "the crash point was not reached");
        } else if let Some(shortfall) = &observed.injected.shortfall {
            findings.add(Mark::Unreached, shortfall);
        }
        let keys: BTreeSet<&String> = comparison.notes.iter().map(|it| &it.address).collect();
        if !keys.is_empty() {
            let keys = short_list(keys);
            result
                .notes
                .push(format!("keys that expire differ: {keys}"));
        }
        let excuse = settled
            .excuse
            .as_ref()
            .map(|it| format!("{it}, so only duplicates were checked"));
        result.notes.extend(excuse);
        result.notes.extend_from_slice(&observed.injected.notes);
        result.comparison = comparison;
    }

    /// Describes a kill that came after further work, because the process did not wait for a reply
    /// at the crash point.
    fn late_kill(&self, observed: &Observed<'_>, calls: &[AnsweredCall]) -> Option<String> {
        let test = self.test.filter(|test| test.fault == FaultKind::Kill)?;
        let point = test.site.crash_point().filter(|it| it.reply.is_some())?;
        let hit = observed.hits.first()?.as_ref()?;
        let mut own = calls
            .iter()
            .filter(|it| it.call.incarnation == hit.incarnation);
        let target = own
            .clone()
            .rfind(|it| point.call.covers(&it.call.normalized));
        let target = target.filter(|it| !it.is_awaited)?;
        let routine = self.context.routine.borrow();
        let later =
            own.find(|it| it.call.id > target.call.id && it.is_durable && routine.is_work(it))?;
        Some(format!(
            "the kill came after \"{}\", because the process did not wait for a reply",
            later.call.normalized
        ))
    }

    /// Adds the failed submissions that can explain a wrong state.
    fn assess_submissions(&self, observed: &Observed<'_>, findings: &mut Findings) {
        if let Some(rejection) = &observed.injected.rejection {
            let mark = match rejection.cause {
                RejectionCause::Command => Mark::Error,
                _ => Mark::Stuck,
            };
            findings.add(mark, &rejection.reason);
            if rejection.cause == RejectionCause::System {
                return;
            }
        }
        if let Some(reason) = &observed.uncertain_submission
            && !self.can_disturb_client()
        {
            let text = format!(
                "the client repeated a submission that may have succeeded, although no fault hit \
                 a server that it uses: {reason}\nif the machine is busy, lower `--jobs` or \
                 increase `limits.step`"
            );
            findings.add(Mark::Inconclusive, text);
        }
    }

    /// Returns whether a fault hits a server that a submission may use.
    fn can_disturb_client(&self) -> bool {
        let processes = &self.context.manifest().processes;
        self.test.iter().flat_map(|it| it.parts()).any(|part| {
            let point = part.site.crash_point();
            part.fault == FaultKind::Restart
                || point.is_some_and(|it| processes[&it.process].listens)
        })
    }

    /// Returns the history lines of the faults, and of the work just before and after the first.
    fn excerpt(&self, ended: &Ended, fault_time: Option<Instant>) -> Vec<String> {
        let routine = self.context.routine.borrow();
        let work = ended.calls.iter().filter(|call| routine.is_work(call));
        let (after, before): (Vec<_>, Vec<_>) =
            work.partition(|call| fault_time.is_some_and(|at| call.answered > at));
        let before = before.into_iter().rev().take(EXCERPT_CALLS);
        let shown = before.chain(after.into_iter().take(EXCERPT_CALLS));
        let shown: Vec<CallId> = shown.map(|it| it.call.id).collect();
        let (mut faults, mut has_exited) = (Vec::new(), false);
        let cited = ended.entries.iter().filter(|entry| match &entry.event {
            Event::Called { call, .. } => shown.contains(call),
            Event::Triggered { fault, .. } if !faults.contains(fault) => {
                faults.push(*fault);
                true
            }
            Event::Exited { .. } => !std::mem::replace(&mut has_exited, true),
            _ => false,
        });
        let cited: Vec<u64> = cited.map(|entry| entry.seq).collect();
        timeline::failure_excerpt(&ended.entries, &cited)
    }
}

/// Returns how long the system must be silent before `comparison` is final. `None` means that the
/// system may repair the state at any time.
fn remaining_wait(
    deployment: &Deployment,
    comparison: &Comparison,
    is_forgotten: bool,
) -> Option<Duration> {
    // The margin lets a timer of exactly `limits.observe` fire.
    let observe = deployment.manifest().limits.observe.mul_f64(1.25);
    let differences = || comparison.differences.iter();
    let is_certain = if differences().next().is_none() {
        // Some libraries keep an unfinished job in a key that expires.
        let mut notes = comparison.notes.iter();
        if notes
            .any(|it| it.kind != DifferenceKind::Missing && it.direction() != Direction::TooMuch)
        {
            return None;
        }
        is_forgotten && comparison.notes.is_empty()
    } else if comparison.is_untouched {
        // No trace of the work is left, except perhaps in the memory of an older process.
        is_forgotten && deployment.calls().running.keys().all(|it| it.start > 1)
    } else {
        let is_irreversible = differences()
            .any(|it| it.store_kind == StoreKind::Requests && it.kind == DifferenceKind::Duplicate);
        let is_repeated = differences().all(|it| it.direction() == Direction::TooMuch);
        return (is_irreversible || is_repeated).then_some(observe);
    };
    Some(if is_certain { Duration::ZERO } else { observe })
}

/// Drops the differences that giving up on a message explains.
fn keep_only_duplicates(comparison: &mut Comparison) {
    comparison.differences.retain(|difference| {
        let mut changes = difference.changes.iter();
        difference.kind == DifferenceKind::Duplicate
            || changes.any(|it| it.direction == Direction::TooMuch && it.expected != "nothing")
    });
}

/// Makes the messages that running processes have abandoned visible again. A real queue does the
/// same later.
async fn skip_visibility_timeouts(deployment: &Deployment) {
    for process in deployment.rehearsal().incarnations() {
        let consumes = &deployment.manifest().processes[&process.role].consumes;
        let times_out = consumes.iter().any(|(dependency, _)| {
            let mode = deployment.manifest().protocol_of(dependency).receive_mode();
            mode != Some(rehearsal_manifest::protocol::ReceiveMode::Pushed)
        });
        if times_out && deployment.rehearsal().expire_deliveries(&process).await > 0 {
            deployment.disturb();
        }
    }
}
