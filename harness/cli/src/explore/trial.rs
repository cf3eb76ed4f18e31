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
use rehearsal_engine::rehearsal::{AnsweredCall, Hit, Reason, RehearsalError};
use rehearsal_gherkin::{Interrupt, Slot};

use super::baseline::{Baseline, Workload};
use super::compare::{Comparison, DifferenceKind, Direction, State};
use super::control::is_only_delayed;
use super::deployment::{Context, Deployment, Ended, TICK, Unfinished};
use super::inject::{Injected, Injector, prepare};
use super::mark::{Findings, Mark};
use super::point::{Phase, TestCase};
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
}

/// What a trial saw while its deployment was running.
struct Observed {
    submitted: Instant,
    injected: Injected,
    hits: Vec<Option<Hit>>,
    state: State,
    unfinished: Option<Unfinished>,
    /// The reason why missing work is acceptable.
    excuse: Option<String>,
    /// When one more message was submitted after the recovery. `unfinished` is then its work.
    probed: Option<Instant>,
}

impl Trial<'_> {
    fn workload(&self) -> &Workload {
        &self.baseline.workloads[&self.messages]
    }

    pub(super) fn run(&self, slot: &Slot) -> Result<TrialResult, RehearsalError> {
        let rehearsed = slot.block_on(self.rehearse(slot));
        let (observed, ended) = rehearsed.map_err(RehearsalError::Thread)??;
        let mut result = TrialResult {
            findings: Findings::default(),
            comparison: Comparison::default(),
            notes: Vec::new(),
            trace: Trace::default(),
            excerpt: Vec::new(),
            history: ended.history.clone(),
            is_reached: true,
        };
        let mut fault_time = None;
        match observed {
            Ok(observed) => {
                if self.workload().could_explain(&self.compare(&observed)) {
                    let filter = &self.baseline.filter;
                    self.workload().refine(self.context, filter, slot);
                }
                fault_time = observed.hits.iter().flatten().next().map(|hit| hit.at);
                let phase = match fault_time {
                    Some(at) => (Phase::Recovery, Some(at)),
                    None => (Phase::Work, Some(observed.submitted)),
                };
                let routine = self.context.routine.borrow();
                let is_tested =
                    |it: &AnsweredCall| observed.probed.is_none_or(|at| it.answered < at);
                let calls = &ended.calls[..ended.calls.partition_point(is_tested)];
                result.trace = Trace::new(calls, &routine, phase, self.messages);
                self.assess(observed, &mut result);
            }
            Err(error) => result.findings.add_error(&error),
        }
        result.findings.add_check(&ended.check, self.test.is_some());
        if result.findings.mark() != Mark::Survived {
            result.excerpt = self.excerpt(&ended, fault_time);
        }
        Ok(result)
    }

    async fn rehearse(
        &self,
        slot: &Slot,
    ) -> Result<(Result<Observed, RehearsalError>, Ended), RehearsalError> {
        let manifest = self.context.manifest();
        let mut plan = self.context.plan(self.messages + 1, 0);
        if let Some(test) = self.test {
            prepare(test, manifest, &mut plan);
        }
        let title = self
            .test
            .map_or_else(|| format!("control run {}", self.name), TestCase::key);
        let deployment = self.context.start(&self.name, &title, &plan).await?;
        let observed = self.observe(&deployment, slot).await;
        let (mut findings, mut differences) = (Findings::default(), Vec::new());
        match &observed {
            Ok(observed) => {
                let comparison = self.compare(observed);
                findings.add_state(&comparison, observed.unfinished.as_ref(), manifest);
                differences = comparison.differences;
            }
            Err(error) => findings.add_error(error),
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
    ) -> Result<Observed, RehearsalError> {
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
        let injected = injector.run(self.test, self.messages).await?;
        let mut unfinished = self.recover(deployment, slot, &injected, &initial).await?;
        if let Some(unfinished) = &mut unfinished {
            unfinished.reasons.retain(|reason| self.is_work(reason));
        }
        let hits = injected.faults.iter();
        let mut observed = Observed {
            submitted,
            hits: hits
                .map(|it| rehearsal.hits(*it).into_iter().next())
                .collect(),
            injected,
            state: deployment.state().await?.since(&initial),
            unfinished,
            excuse: self.excuse(deployment).await?,
            probed: None,
        };
        if self.needs_probe(deployment, &observed) {
            observed.probed = Some(Instant::now());
            observed.unfinished = self.probe(deployment, slot).await?;
        }
        if observed.unfinished.iter().all(|it| it.reasons.is_empty()) {
            rehearsal.record_idle().await?;
        }
        Ok(observed)
    }

    /// Returns whether the state is correct, but the fault may have ended a consumer's loop or
    /// connection without ending its process.
    fn needs_probe(&self, deployment: &Deployment, observed: &Observed) -> bool {
        let Some(test) = self.test.filter(|test| !test.every) else {
            return false;
        };
        let mut hits = observed.hits.iter().flatten().zip(test.parts());
        observed.unfinished.is_none()
            && observed.hits.iter().all(Option::is_some)
            && hits
                .any(|(hit, part)| deployment.may_have_stopped_working(hit, part.site.dependency()))
            && self.compare(observed).differences.is_empty()
    }

    /// Submits one more message. Returns the work that the system leaves pending.
    async fn probe(
        &self,
        deployment: &Deployment,
        slot: &Slot,
    ) -> Result<Option<Unfinished>, RehearsalError> {
        deployment.submit(self.messages + 1).await?;
        let pause = deployment.manifest().limits.observe + self.workload().longest_pause;
        let is_done = async |pending: &[Reason], quiet| {
            if quiet > WAITING {
                slot.release();
            }
            Ok(quiet > pause && !pending.iter().any(|reason| self.is_work(reason)))
        };
        let mut unfinished = deployment.watch(is_done).await?;
        if let Some(unfinished) = &mut unfinished {
            unfinished.reasons.retain(|reason| self.is_work(reason));
        }
        Ok(unfinished.filter(|it| !it.reasons.is_empty()))
    }

    /// Watches the deployment until its state is final, or the time limit passes.
    async fn recover(
        &self,
        deployment: &Deployment,
        slot: &Slot,
        injected: &Injected,
        initial: &State,
    ) -> Result<Option<Unfinished>, RehearsalError> {
        let observe = deployment.manifest().limits.observe;
        // Work that takes this long in a fault-free run can also be repeated this late.
        let pause = self.workload().longest_pause.mul_f64(1.5).min(observe);
        let is_final = async |pending: &[Reason], quiet: Duration| {
            if quiet > WAITING {
                slot.release();
            }
            if pending.iter().any(|reason| self.is_work(reason)) {
                if quiet > observe + 2 * self.workload().longest_pause {
                    skip_visibility_timeouts(deployment).await;
                }
                return Ok(false);
            }
            if quiet < pause {
                return Ok(false);
            }
            let state = deployment.state().await?.since(initial);
            let mut comparison = self.workload().compare(&state);
            if !comparison.differences.is_empty() && self.excuse(deployment).await?.is_some() {
                keep_only_duplicates(&mut comparison);
            }
            // With several messages, the order of the times varies even without a fault.
            if comparison.is_reordered && self.messages == 1 && deployment.routine().has_timers() {
                return Ok(false);
            }
            let is_forgotten = !state.has_files() && self.is_forgotten(deployment, injected);
            let wait = remaining_wait(deployment, &comparison, is_forgotten);
            Ok(wait.is_some_and(|wait| quiet >= wait))
        };
        deployment.watch(is_final).await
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

    fn compare(&self, observed: &Observed) -> Comparison {
        let mut comparison = self.workload().compare(&observed.state);
        if observed.excuse.is_some() {
            keep_only_duplicates(&mut comparison);
        }
        comparison
    }

    fn assess(&self, observed: Observed, result: &mut TrialResult) {
        let comparison = self.compare(&observed);
        let findings = &mut result.findings;
        findings.add_state(
            &comparison,
            observed.unfinished.as_ref(),
            self.context.manifest(),
        );
        if observed.probed.is_some() && observed.unfinished.is_some() {
            let reason = "the state was correct, but the next message was not processed; check that \
                the consumer keeps running and reconnects after an error";
            findings.add(Mark::Stuck, reason);
        }
        // An API may reject the retry of a submission that it has already accepted.
        if let Some(rejection) = observed.injected.rejection.filter(|_| !findings.is_empty()) {
            findings.add(Mark::Stuck, rejection.reason);
        }
        result.is_reached = observed.hits.iter().all(Option::is_some);
        if !result.is_reached {
            findings.add(Mark::Unreached, "the crash point was not reached");
        } else if let Some(shortfall) = observed.injected.shortfall {
            findings.add(Mark::Unreached, shortfall);
        }
        let keys: BTreeSet<&String> = comparison.notes.iter().map(|it| &it.address).collect();
        if !keys.is_empty() {
            let keys = short_list(keys);
            result
                .notes
                .push(format!("keys that expire differ: {keys}"));
        }
        let excuse = observed
            .excuse
            .map(|it| format!("{it}, so only duplicates were checked"));
        result.notes.extend(excuse);
        result.comparison = comparison;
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
