//! Takes the steps of one run on a fresh deployment, and records what happens.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use rehearsal_checker::history::{Conclusion, Event};
use rehearsal_core::evidence::Reason;
use rehearsal_core::ids::{Incarnation, RoleName};
use rehearsal_core::normalized::{NormalizedCall, Signature};
use rehearsal_engine::fault::{Effect, Fault, MessageFilter, Point, Times};
use rehearsal_engine::rehearsal::{
    DeliveryOrder, Passed, Plan, Rehearsal, RehearsalError, Stride, Submission,
};
use rehearsal_manifest::{OPERATOR, Version};
use rehearsal_proxy::http::HttpRequest;
use rehearsal_verdict::model::health::{StackTrace, workers};
use rehearsal_verdict::model::point::Load;
use rehearsal_verdict::model::routine::Routine;
use rehearsal_verdict::recording::control::{Purpose, Variant};
use rehearsal_verdict::rollout::{
    Call, Cut, Failure, Observation, Prologue, Run, Script, Step, WARM_UPS, Wait,
};
use rehearsal_verdict::timing::finish::{MIN_PAUSE, Pace};
use rehearsal_verdict::timing::horizon::{LATE, horizon};
use tokio::sync::watch;

use super::Idle;
use crate::system::clock::{now, sleep};
use crate::system::deployment::{Context, Deployment, message};
use crate::system::timings::Part;

/// The second reference submits this much later, so that timestamps in whole seconds differ too.
const STAGGER: Duration = Duration::from_secs(1);
/// A job that is due later than this is left in its queue.
const MAX_DELAY: Duration = Duration::from_hours(32 * 24);
/// A job that has been delivered this often to a worker that prints exceptions will not succeed.
const HOPELESS_ATTEMPTS: usize = 3;
/// Bounds the recording of a job that is retried without a pause.
const MAX_CALLS: usize = 2000;
/// The reply of a stub to a known idempotency key with other content.
const REUSED_KEY_STATUS: &str = "422";

/// One run, with all that it needs on its own thread.
pub(super) struct Job {
    pub(super) context: Context,
    /// The old version, and then the new one.
    pub(super) idle: [Idle; 2],
    /// Tells the directories of the runs apart.
    pub(super) number: usize,
    pub(super) kind: String,
    pub(super) run: Run,
    pub(super) migrates: bool,
    pub(super) overlap: Duration,
}

/// Returns a plan that starts from the old version's database.
pub(super) fn plan_without_processes(context: &Context, load: &Load, variant: Variant) -> Plan {
    let mut plan = context.plan(load, load.messages, variant);
    plan.set_version(Version::Old);
    plan.set_delivery_order(DeliveryOrder::Serial);
    for role in context.manifest().processes.keys() {
        plan.set_instances(role.clone(), 0);
    }
    plan
}

impl Job {
    pub(super) async fn run(mut self) -> Observation {
        let started = now();
        let load = Load {
            kind: Some(self.kind.clone()),
            messages: self.run.messages(),
            ..Load::default()
        };
        let variant = Variant::pair(Purpose::First)[usize::from(self.is_second())];
        let mut plan = plan_without_processes(&self.context, &load, variant);
        if self.run.prologue == Prologue::LateRows {
            plan.defer_sample();
        }
        if matches!(self.run.cut, Cut::LostReply(_)) {
            plan.keep_payloads();
        }
        let (routine, receiver) = watch::channel(Arc::default());
        self.context.routine = receiver;
        let title = format!("{}: {}", self.kind, self.run);
        let words = title
            .split(|c: char| !c.is_alphanumeric())
            .filter(|word| !word.is_empty());
        let name = format!(
            "{}-{}",
            self.number,
            words.take(8).collect::<Vec<_>>().join("-")
        );
        let deployment = match self
            .context
            .start(Part::Controls, &name, &title, &plan, &load)
            .await
        {
            Ok(deployment) => deployment,
            Err(error) => {
                let failure = Some(to_failure(&error));
                return Observation {
                    failure,
                    ..Observation::default()
                };
            }
        };
        let mut player = Player {
            job: &self,
            deployment: &deployment,
            plan: &plan,
            routine,
            versions: BTreeMap::new(),
            inspected: BTreeSet::new(),
            submitted: None,
            observation: Observation::default(),
        };
        let failure = player.play().await.err().map(|Ended(failure)| failure);
        let mut observation = player.finish(failure);
        let ended = deployment.end(Conclusion::Passed, Vec::new()).await;
        let errors = ended.entries.iter().filter_map(|entry| match &entry.event {
            // A process that does not start is in the history as such an error too.
            Event::HarnessError { reason } if observation.failure.is_none() => Some(reason),
            _ => None,
        });
        if let Some(reason) = ended.refusals.iter().chain(errors).next().cloned() {
            observation.failure = Some(Failure::Harness(reason));
        }
        observation.history = Some(ended.history);
        observation.duration = now() - started;
        observation
    }

    fn is_second(&self) -> bool {
        matches!(self.run.script, Script::SecondReference(_))
    }
}

/// The failure that has ended a run early.
struct Ended(Failure);

impl From<RehearsalError> for Ended {
    fn from(error: RehearsalError) -> Self {
        Self(to_failure(&error))
    }
}

fn to_failure(error: &RehearsalError) -> Failure {
    let text = error.to_string();
    match error {
        RehearsalError::Migration { .. } => Failure::Migration(text),
        RehearsalError::Sample(_) => Failure::Rows(text),
        RehearsalError::Setup { .. } | RehearsalError::Login(_) => Failure::Refused(text),
        RehearsalError::Process(error) if error.is_failed_start() => Failure::Start(text),
        _ => Failure::Harness(text),
    }
}

/// Where the evidence about the message of a run begins.
#[derive(Clone, Copy)]
struct Submitted {
    /// The number of calls that were answered before.
    calls: usize,
    /// The number of the last history entry before.
    entry: u64,
}

struct Player<'a> {
    job: &'a Job,
    deployment: &'a Deployment,
    plan: &'a Plan,
    routine: watch::Sender<Arc<Routine>>,
    /// The roles that run, or that start at their first connection.
    versions: BTreeMap<RoleName, Version>,
    /// The processes whose exceptions have been recorded.
    inspected: BTreeSet<Incarnation>,
    submitted: Option<Submitted>,
    observation: Observation,
}

impl<'a> Player<'a> {
    fn rehearsal(&self) -> &'a Rehearsal {
        self.deployment.rehearsal()
    }

    fn pace(&self) -> Pace {
        Pace {
            observe: self.deployment.manifest().limits.observe,
            longest_pause: Duration::ZERO,
        }
    }

    async fn play(&mut self) -> Result<(), Ended> {
        let mut is_set_up = false;
        let mut has_ended = false;
        for step in self.job.run.steps(self.job.migrates) {
            match step {
                Step::Deploy { servers, workers } => self.deploy(servers, workers).await?,
                Step::Migrate => {
                    if has_ended {
                        self.observation.unmigrated = Some(self.deployment.state().await?);
                    }
                    self.rehearsal().migrate().await?;
                    self.rehearsal().advance_new_sequences().await?;
                    self.deployment.disturb();
                }
                Step::LoadRows => self.rehearsal().load_sample(self.plan).await?,
                Step::SetUp if is_set_up => {}
                Step::SetUp => {
                    self.deployment.set_up().await?;
                    is_set_up = true;
                }
                Step::WarmUp => self.warm_up().await?,
                Step::Submit(version) => {
                    self.begin().await?;
                    self.submit(version, self.job.run.messages()).await?;
                }
                Step::SubmitUntilCut(version) => self.submit_until_cut(version).await?,
                Step::Work(Wait::Overlap) => self.overlap().await?,
                Step::Work(Wait::End) => {
                    self.work_to_end().await?;
                    has_ended = true;
                }
            }
        }
        self.observation.state = Some(self.deployment.state().await?);
        Ok(())
    }

    /// Gives each role the version that is wanted for its kind of process.
    async fn deploy(
        &mut self,
        servers: Option<Version>,
        workers_version: Option<Version>,
    ) -> Result<(), Ended> {
        let manifest = self.deployment.manifest();
        let wanted = manifest.processes.keys().filter_map(|role| {
            let is_worker = workers(manifest).any(|worker| worker == role);
            let version = if is_worker { workers_version } else { servers }?;
            let process = manifest.of(version).processes.get(role)?;
            (process.instances > 0).then(|| (role.clone(), version))
        });
        if let Some(version) = servers {
            self.rehearsal().set_version(&OPERATOR.into(), version);
        }
        self.replace(wanted.collect()).await
    }

    async fn replace(&mut self, wanted: BTreeMap<RoleName, Version>) -> Result<(), Ended> {
        let rehearsal = self.rehearsal();
        let outdated = self
            .versions
            .iter()
            .filter(|(role, version)| wanted.get(*role) != Some(version));
        let outdated: Vec<RoleName> = outdated.map(|(role, _)| role.clone()).collect();
        self.stop(&outdated, async {}).await?;
        self.hand_files_to_workers(&wanted)?;
        let mut starting = Vec::new();
        for (role, version) in wanted {
            if self.versions.insert(role.clone(), version).is_some() {
                continue;
            }
            let idle = &self.job.idle[version as usize];
            self.routine
                .send_modify(|routine| Arc::make_mut(routine).adopt(&role, &idle.routine));
            rehearsal.set_version(&role, version);
            if idle.silent.contains(&role) {
                rehearsal.start_on_demand(&role);
            } else {
                starting.push(role);
            }
        }
        if !starting.is_empty() {
            try_join_all(starting.iter().map(|role| rehearsal.start_role(role))).await?;
            self.deployment.disturb();
            self.deployment.wait_until_steady().await?;
        }
        Ok(())
    }

    fn hand_over_files(&mut self, version: Version) -> Result<(), Ended> {
        let unshared = self.rehearsal().hand_over_files(version)?;
        self.observation.unshared_files.extend(unshared);
        Ok(())
    }

    fn hand_files_to_workers(
        &mut self,
        versions: &BTreeMap<RoleName, Version>,
    ) -> Result<(), Ended> {
        let version = workers(self.deployment.manifest()).find_map(|role| versions.get(role));
        version.map_or(Ok(()), |version| self.hand_over_files(*version))
    }

    /// Stops `roles` as a deploy does, and runs `meanwhile` once they have got the signal.
    async fn stop(
        &mut self,
        roles: &[RoleName],
        meanwhile: impl Future<Output = ()>,
    ) -> Result<(), Ended> {
        // A process may print a trace for the signal itself.
        self.record_exceptions(|role| roles.contains(role));
        self.versions.retain(|role, _| !roles.contains(role));
        let rehearsal = self.rehearsal();
        let processes = roles
            .iter()
            .map(|role| &rehearsal.manifest().processes[role]);
        let grace = processes
            .map(|process| process.stop_within)
            .max()
            .unwrap_or_default();
        // A worker waits for the timeout of its poll, which need not take real time.
        let skip = async {
            meanwhile.await;
            self.deployment.pass(grace).await;
            std::future::pending().await
        };
        tokio::select! {
            biased;
            stopped = try_join_all(roles.iter().map(|role| rehearsal.stop(role))) => stopped?,
            never = skip => never,
        };
        Ok(())
    }

    fn record_exceptions(&mut self, selects: impl Fn(&RoleName) -> bool) {
        let rehearsal = self.rehearsal();
        for (process, log) in rehearsal.observer().logs() {
            if let Some(version) = rehearsal.version_of(&process)
                && selects(&process.role)
                && self.inspected.insert(process.clone())
            {
                let output = std::fs::read(log).unwrap_or_default();
                let traces = StackTrace::find_all(&process.role, &String::from_utf8_lossy(&output));
                self.observation
                    .exceptions
                    .extend(traces.into_iter().map(|trace| (version, trace)));
            }
        }
    }

    async fn warm_up(&mut self) -> Result<(), Ended> {
        self.observation.cold = Some(self.deployment.state().await?);
        for number in 1..=WARM_UPS {
            self.submit(Version::Old, number).await?;
            self.settle(self.pace().message_pause()).await?;
        }
        self.drain().await
    }

    /// Marks the start of the work that is judged.
    async fn begin(&mut self) -> Result<(), Ended> {
        if self.job.is_second() {
            self.deployment.pass(STAGGER).await;
        }
        self.observation.before = Some(self.deployment.state().await?);
        self.submitted = Some(Submitted {
            calls: self.deployment.calls().answered.len(),
            entry: self.rehearsal().history().last(),
        });
        Ok(())
    }

    /// Submits a message once. A user whose request fails during a deploy may not try again.
    async fn submit(&mut self, version: Version, number: u32) -> Result<(), Ended> {
        let rehearsal = self.rehearsal();
        let manifest = rehearsal.manifest();
        let role = manifest.submit_of(version, Some(&self.job.kind)).role();
        if let Some(role) = role.filter(|role| !manifest.of(version).processes.contains_key(*role))
        {
            return Err(Ended(Failure::Refused(format!(
                "the {version} version has no process `{role}`"
            ))));
        }
        // A process that serves and works runs in this version only to submit, and must leave the job alone.
        let usual = self.versions.clone();
        let borrowed = role.filter(|role| usual.get(*role) != Some(&version));
        if let Some(role) = borrowed {
            let mut wanted = usual.clone();
            wanted.insert(role.clone(), version);
            self.replace(wanted).await?;
        }
        self.hand_over_files(version)?;
        rehearsal.withhold_deliveries(true);
        let submission = rehearsal.client().submit(&message(number)).await;
        if let Some(role) = borrowed {
            self.record_exceptions(|own| own == role);
            rehearsal.halt(role).await;
            self.versions.remove(role);
        }
        self.hand_files_to_workers(&usual)?;
        rehearsal.withhold_deliveries(false);
        self.deployment.disturb();
        if let Submission::Rejected { reason, .. } = submission? {
            // A server may log its exception only after the reply.
            self.deployment.pass(MIN_PAUSE).await;
            return Err(Ended(Failure::Refused(format!(
                "the request has failed: {reason}"
            ))));
        }
        self.replace(usual).await
    }

    async fn submit_until_cut(&mut self, version: Version) -> Result<(), Ended> {
        self.begin().await?;
        let rehearsal = self.rehearsal();
        let fault = match &self.job.run.cut {
            Cut::Enqueue(call) => Some(self.fault(call, Effect::Hold(None))),
            Cut::LostReply(call) => Some(self.fault(call, Effect::LoseReply)),
            Cut::None | Cut::Delayed => None,
        };
        let fault = fault.map(|fault| rehearsal.arm(fault));
        self.submit(version, self.job.run.messages()).await?;
        let is_hit = || fault.is_some_and(|fault| !rehearsal.hits(fault).is_empty());
        let hit = async {
            // A library can retry within milliseconds.
            while !is_hit() {
                sleep(Duration::from_millis(2)).await;
            }
        };
        tokio::select! {
            () = hit => {}
            settled = self.settle(self.pace().observe) => drop(settled?),
        }
        let release = async {
            if let Some(fault) = fault {
                // The workers must have seen the signal before the next job exists.
                sleep(MIN_PAUSE).await;
                rehearsal.disarm(fault);
            }
        };
        let roles: Vec<RoleName> = self.versions.keys().cloned().collect();
        self.stop(&roles, release).await?;
        if let Some(fault) = fault {
            rehearsal.disarm(fault);
        }
        Ok(())
    }

    fn fault(&self, call: &Call, effect: Effect) -> Fault {
        let reply = (effect == Effect::LoseReply).then_some(call.reply);
        let routine = self.deployment.routine();
        let idle_values = routine.idle_values(&call.process, &call.call, reply);
        let point = Point::Exact {
            role: call.process.clone(),
            call: call.call.clone(),
            reply,
            except: idle_values.into_iter().flatten().copied().collect(),
            only: None,
            retries_share: None,
            after: None,
        };
        // The other version may not make this call.
        Fault::new(effect, point, MessageFilter::Any, Times::Nth(call.nth)).with_optional(true)
    }

    /// Waits until no work has been done for `pause`. Returns `false` if the system stays busy.
    async fn settle(&self, pause: Duration) -> Result<bool, Ended> {
        let unfinished = self
            .deployment
            .watch(async |_, quiet| Ok(quiet >= pause))
            .await?;
        Ok(unfinished.is_none())
    }

    async fn has_pending(&self) -> Result<bool, Ended> {
        Ok(!self.deployment.pending().await?.is_empty())
    }

    async fn overlap(&mut self) -> Result<(), Ended> {
        let began = self.deployment.now();
        let overlap = self.job.overlap;
        if !self.settle(self.pace().observe.min(overlap)).await? {
            return Ok(());
        }
        let rest = overlap.saturating_sub(self.deployment.now() - began);
        if rest.is_zero() {
            return Ok(());
        }
        let mut passed = None;
        // Long steps would give a job fewer attempts than it gets in production.
        if let Some(mut wait) = self
            .deployment
            .begin_skip(rest, self.pace(), Stride::Careful)
        {
            // A retry can wait where no queue shows it, so all of the time must pass.
            while *passed.insert(wait.next().await) == Passed::Activity {}
        }
        let may_have_work = self.has_pending().await? || !self.deployment.exceptions().is_empty();
        self.observation.lacks_clock = may_have_work && passed != Some(Passed::End);
        if may_have_work && passed.is_none() {
            self.skip_while_pending(rest, Stride::Careful, || false)
                .await?;
        }
        Ok(())
    }

    /// Skips up to `length`, until no work is pending or `is_hopeless`. Without a clock, waits as long as the
    /// manifest's limits allow.
    async fn skip_while_pending(
        &self,
        length: Duration,
        stride: Stride,
        is_hopeless: impl Fn() -> bool,
    ) -> Result<(), Ended> {
        let deployment = self.deployment;
        let pace = self.pace();
        let Some(mut wait) = deployment.begin_skip(length, pace, stride) else {
            let end = deployment.now() + length;
            let is_over = async |pending: &[Reason], quiet| {
                Ok(pending.is_empty() && quiet >= pace.observe
                    || deployment.now() >= end
                    || is_hopeless())
            };
            deployment.watch(is_over).await?;
            return Ok(());
        };
        while wait.next().await == Passed::Activity && self.has_pending().await? && !is_hopeless() {
        }
        Ok(())
    }

    /// Lets the running workers do all the work that they can.
    async fn drain(&self) -> Result<(), Ended> {
        let deployment = self.deployment;
        let first = deployment.calls().answered.len();
        let earlier_exceptions = deployment.exceptions().len();
        let is_hopeless = || {
            let mut attempts = BTreeMap::new();
            for call in &deployment.calls().answered[first..] {
                *attempts.entry(call.job.clone()).or_insert(0) += call.received;
            }
            // The attempts of one job cannot be told from those of several that have no name.
            let most = attempts.into_values().max().unwrap_or_default();
            most >= HOPELESS_ATTEMPTS
                && deployment.exceptions().len() >= earlier_exceptions + HOPELESS_ATTEMPTS
        };
        let stride = self.job.context.stride;
        let mut waited = horizon(deployment.manifest());
        if self.has_pending().await? {
            self.skip_while_pending(waited, stride, is_hopeless).await?;
        }
        // The next run of a recurring job is always pending.
        let is_endless = self.job.idle.iter().any(|idle| idle.has_recurring_job);
        while waited < MAX_DELAY && !is_endless && !is_hopeless() {
            let pending = deployment.pending().await?;
            let delays = pending.iter().filter_map(|reason| delay_of(reason, waited));
            let Some(delay) = delays.min().filter(|delay| *delay < MAX_DELAY) else {
                break;
            };
            if !deployment.leap(delay + LATE, self.pace()).await {
                break;
            }
            // A job that enqueues itself again would otherwise take a leap for each of its runs.
            waited += delay.max(waited);
        }
        Ok(())
    }

    async fn work_to_end(&mut self) -> Result<(), Ended> {
        let deployment = self.deployment;
        if self.settle(self.pace().observe).await? {
            if self.has_pending().await? {
                self.observation.paused = Some(deployment.now());
            }
            self.drain().await?;
            // A job can wait where no queue shows it, as in an outbox or a timer of its worker.
            let had_pending = self.has_pending().await?;
            deployment.skip_until(LATE, self.pace(), || false).await;
            if !had_pending {
                self.drain().await?;
            }
        }
        self.count_jobs().await
    }

    async fn count_jobs(&mut self) -> Result<(), Ended> {
        let manifest = self.deployment.manifest();
        let lengths = self.rehearsal().queues().lengths().await?;
        let Observation { waiting, dead, .. } = &mut self.observation;
        for (dependency, queue) in manifest.queues().filter(|(_, queue)| lengths[*queue] > 0) {
            if manifest.dependencies[dependency]
                .config
                .is_dead_letter(queue)
            {
                dead.insert(queue.clone(), lengths[queue]);
            } else if !manifest.is_output_queue(dependency, queue) {
                waiting.insert(queue.clone(), lengths[queue]);
            }
        }
        for reason in self.deployment.pending().await? {
            let (place, count) = match reason {
                Reason::Stored { work, .. } => {
                    (work.location, work.count.try_into().unwrap_or(i64::MAX))
                }
                Reason::Backlog { role, waiting } => (format!("the backlog of {role}"), waiting),
                _ => continue,
            };
            *waiting.entry(place).or_default() += count;
        }
        Ok(())
    }

    fn finish(mut self, failure: Option<Failure>) -> Observation {
        self.record_exceptions(|_| true);
        let rehearsal = self.rehearsal();
        let mut observation = self.observation;
        observation.failure = failure;
        let Some(submitted) = self.submitted else {
            return observation;
        };
        let calls = self.deployment.calls();
        let work = calls.answered[submitted.calls..].iter().filter_map(|call| {
            let version = rehearsal.version_of(&call.call.incarnation)?;
            let is_work = self.job.idle[version as usize].routine.is_work(call);
            (is_work || call.received > 0 || call.job.is_some()).then(|| (version, call.clone()))
        });
        observation.calls = work.take(MAX_CALLS).collect();
        if let Cut::LostReply(Call { call, .. }) = &self.job.run.cut {
            observation.keys = idempotency_keys(rehearsal, call, submitted.entry);
            let errors = rehearsal.observer().payloads().errors();
            observation.is_key_refused = errors.iter().any(|error| {
                error.entry > submitted.entry
                    && error.dependency == call.dependency
                    && error.reply.starts_with(REUSED_KEY_STATUS)
            });
        }
        observation
    }
}

/// Returns the idempotency key of each request like `call` that comes after the history entry `since`.
fn idempotency_keys(rehearsal: &Rehearsal, call: &NormalizedCall, since: u64) -> Vec<String> {
    let service = &call.dependency;
    let names = rehearsal.key_headers(service);
    let requests = rehearsal.observer().requests(service).into_iter().flatten();
    let keys = requests
        .filter(|sent| sent.entry > since)
        .filter_map(|sent| {
            let request = sent.call.request.get::<HttpRequest>()?;
            let signature = Signature::Request {
                method: request.method.clone(),
                path: rehearsal.manifest().normalize_path(service, &request.path),
            };
            let (_, key) = request
                .headers
                .iter()
                .find(|(name, _)| names.contains(name))?;
            (signature == call.signature).then(|| key.clone())
        });
    keys.collect()
}

/// Returns how long to wait for the delayed job behind `reason`. `unknown` applies if its queue does not say.
fn delay_of(reason: &Reason, unknown: Duration) -> Option<Duration> {
    match reason {
        Reason::Stored { work, .. } => {
            Some(Duration::from_secs(work.due_in_seconds?.try_into().ok()?))
        }
        Reason::Queue { delayed: 1.., .. } => Some(unknown),
        _ => None,
    }
}
