//! Everything that the control runs revealed: what to leave out of the comparison, and the state in
//! which each workload must end.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rehearsal_core::evidence::AnsweredCall;
use rehearsal_core::ids::DependencyName;
use rehearsal_core::state::is_file_address;
use rehearsal_manifest::presets::Library;
use rehearsal_manifest::protocol::sql::SqlConfig;
use rehearsal_manifest::{Dependency, Manifest, nearest};

use crate::behavior::workload::{Derived, Inputs, Workload, expected};
use crate::compare::{Expected, FileBookkeeping, Filter, State};
use crate::model::coverage::{Coverage, Leases};
use crate::model::error::JudgeError;
use crate::model::flow::FlowCall;
use crate::model::health::{Overrun, StackTrace};
use crate::model::jobs::{JobCoverage, SkippedSample};
use crate::model::kinds::{can_share_rehearsal, job_of, kinds, starting_kind};
use crate::model::point::Load;
use crate::model::request::Request;
use crate::model::trace::GeneratedNames;
use crate::recording::Recording;
use crate::recording::control::{
    Control, ControlId, FaultFree, FirstControls, FurtherControls, Purpose, Serial, Unavailable,
    Variant,
};

pub struct Baseline {
    pub(crate) filter: Arc<Filter>,
    /// The parts of queue tables and queue libraries that are not compared.
    queue_bookkeeping: BTreeSet<String>,
    pub(crate) generated_names: GeneratedNames,
    pub(crate) libraries: Vec<(DependencyName, Library)>,
    /// Whether a workload leaves a delayed job, although an idle system has none.
    pub(crate) has_unawaited_job: bool,
    /// See [`FirstControls::startup`].
    pub(crate) startup: Vec<FlowCall>,
    pub workloads: BTreeMap<Load, Workload>,
    /// The registered jobs and the skipped samples. The explored jobs are not filled in yet.
    pub(crate) jobs: JobCoverage,
    /// The workloads of the race tests. Their controls run when the first test needs them.
    races: BTreeMap<Load, Derived<Workload>>,
    /// Likewise for the tests in which several messages wait at once.
    backlogs: BTreeMap<Load, Derived<Workload>>,
    further: FurtherControls,
}

impl Baseline {
    /// Derives the filter, and then a workload for each load of the control runs. A sample whose
    /// runs are unusable is skipped. For any other load, that is an error.
    pub fn new(manifest: &Arc<Manifest>, recording: &Recording) -> Result<Self, Unavailable> {
        let all = || recording.all_first();
        let mut failed: Vec<_> = all().flat_map(|controls| controls.failed.clone()).collect();
        let loads: BTreeMap<&Load, &Vec<FaultFree>> =
            all().flat_map(|controls| &controls.fault_free).collect();
        let Some(first) = loads.values().copied().flatten().next() else {
            return Err(JudgeError::NoUsableSample(skipped(manifest, &failed)).into());
        };
        check_ignored(manifest, &first.state)?;
        let libraries = libraries(manifest);
        let calls: Vec<_> = loads
            .values()
            .flat_map(|runs| runs[0].calls.clone())
            .collect();
        let queue_bookkeeping = queue_bookkeeping(manifest, &libraries, &calls);
        let ignore = ignored(manifest, &queue_bookkeeping);
        let actions = loads.iter().filter(|(load, _)| !load.is_sample());
        let mut worked: Vec<_> = actions.map(|(_, runs)| &runs[0].state).collect();
        if worked.is_empty() {
            worked.push(&first.state);
        }
        let mut newest_filter = None;
        let mut workloads = BTreeMap::new();
        let mut generated_names = GeneratedNames::default();
        let mut missing = Vec::new();
        for (age, controls) in all().enumerate() {
            let inputs = Inputs {
                manifest: Arc::clone(manifest),
                routine: Arc::clone(&controls.routine),
                timer_calls: Arc::new(controls.timer_calls.clone()),
                age,
                further: recording.further.clone(),
            };
            let files = file_bookkeeping(manifest, controls, loads.values().copied());
            let filter_for = |worked: &[&State]| {
                let FirstControls {
                    idle, restarted, ..
                } = controls;
                Arc::new(Filter::new(&ignore, files.clone(), idle, restarted, worked))
            };
            let shared = LazyCell::new(|| filter_for(&worked));
            for (load, runs) in &controls.fault_free {
                newest_filter.get_or_insert_with(|| Arc::clone(&shared));
                generated_names.learn([&runs[0].calls, &runs[1].calls], &controls.routine);
                let filter = if load.is_sample() {
                    filter_for(&[&runs[0].state])
                } else {
                    Arc::clone(&shared)
                };
                match checked(&inputs, &filter, load, controls) {
                    Ok(workload) => drop(workloads.insert(load.clone(), workload)),
                    // Asking for all controls at once saves deriving the other workloads again for each.
                    Err(Unavailable::Missing(controls)) => missing.extend(controls),
                    Err(Unavailable::Failed(error)) if load.is_sample() => {
                        failed.push((load.clone(), error));
                    }
                    Err(failed) => return Err(failed),
                }
            }
        }
        if !missing.is_empty() {
            return Err(Unavailable::Missing(missing));
        }
        // Different faults use different loads of a kind. If one load has failed, skip the kind.
        workloads.retain(|load, _| failed.iter().all(|(other, _)| other.kind != load.kind));
        let skipped = skipped(manifest, &failed);
        if workloads.is_empty() {
            return Err(JudgeError::NoUsableSample(skipped).into());
        }
        check_effects(manifest, &workloads)?;
        let controls = &recording.first;
        Ok(Self {
            filter: newest_filter.expect("there is a load"),
            queue_bookkeeping,
            generated_names,
            libraries,
            has_unawaited_job: !all().any(|controls| controls.has_recurring_job)
                && workloads
                    .values()
                    .any(|workload| workload.runs[0].leaves_delayed),
            startup: controls
                .startup
                .iter()
                .map(|call| FlowCall::of(call, manifest))
                .collect(),
            further: recording.further.clone(),
            workloads,
            races: races(manifest),
            backlogs: backlogs(manifest),
            jobs: JobCoverage {
                registered: controls.registered_jobs.clone(),
                skipped,
                ..JobCoverage::default()
            },
        })
    }

    /// Returns the workload of `load`. That of a race or a backlog may need controls of its own.
    pub fn workload(&self, load: &Load) -> Result<&Workload, Unavailable> {
        if let Some(workload) = self.workloads.get(load) {
            return Ok(workload);
        }
        let Some(race) = self.races.get(load) else {
            let mut workloads = self.workloads.values();
            let smallest = workloads.find(|workload| workload.load.kind == load.kind);
            let smallest = smallest.expect("each kind that is tested has a workload");
            return self.backlogs[load].get_or_derive(|| smallest.with_backlog(load));
        };
        let derive = || {
            let is_racing = |workload: &&Workload| {
                [1, 2]
                    .map(|number| load.kind_of(number))
                    .contains(&workload.load.kind.as_deref())
            };
            let any = self.workloads.values().next();
            let start = any.and_then(|any| starting_kind(any.manifest(), load));
            let slowest_of = |age: Option<usize>| {
                let peers = self.workloads.values().filter(|workload| {
                    // The filter must know the rows that the race starts with.
                    let has_sample = load.is_sample() || workload.load.is_sample();
                    (workload.load.kind.as_ref() == start || !has_sample)
                        && age.is_none_or(|age| workload.age() == age)
                });
                let slowest = peers.max_by_key(|workload| workload.pace.longest_pause);
                slowest.expect("there is a workload")
            };
            let racing = self.workloads.values().filter(is_racing);
            let slowest = racing.fold(slowest_of(None), |slowest, workload| {
                std::cmp::max_by_key(workload, slowest, |one| one.pace.longest_pause)
            });
            let runs = if let Some(runs) = self.known_race_runs(load) {
                runs
            } else {
                let late = self
                    .workloads
                    .values()
                    .filter(is_racing)
                    .flat_map(|workload| workload.runs[0].late.clone());
                let runs = Variant::pair(Purpose::First).map(|variant| Serial {
                    late: late.clone().collect(),
                    ..Serial::new(load, variant, slowest.pace.control_observe())
                });
                let id = ControlId {
                    load: load.clone(),
                    has_follow_up: false,
                    order: runs[0].order.clone(),
                    purpose: Purpose::First,
                };
                let runs = runs.into();
                self.further.get(Control { id, runs })?
            };
            // A race runs again whenever one of its kinds does.
            let own =
                |workload: &&Workload| !load.is_sample() || workload.load.kind.as_ref() == start;
            let ages = self
                .workloads
                .values()
                .filter(is_racing)
                .filter(own)
                .map(Workload::age);
            Ok(slowest_of(ages.min()).for_race(load, slowest.pace, runs)?)
        };
        race.get_or_derive(derive)
    }

    /// Applies every recorded control that changes a comparison, whichever test has asked for it. The
    /// outcomes then do not depend on the order in which the tests are judged.
    pub(crate) fn apply_further_controls(&self) {
        let mut ids = self.further.ids();
        // The drift is measured against the refined states.
        ids.sort_by_key(|id| id.purpose != Purpose::Refining);
        for id in ids {
            // A test that needs a missing or failed control reports that.
            let _ = match (id.purpose, self.owner_of(&id)) {
                (Purpose::Refining, Some(workload)) => workload.refine(),
                (Purpose::Aged(age), Some(workload)) => workload.learn_drift(age),
                _ => Ok(()),
            };
        }
    }

    /// Returns the workload that has asked for a control, unless it is now skipped.
    fn owner_of(&self, id: &ControlId) -> Option<&Workload> {
        let load = Load {
            messages: id.load.messages - u32::from(id.has_follow_up),
            ..id.load.clone()
        };
        let is_tested =
            |kind: &Option<String>| self.workloads.keys().any(|load| load.kind == *kind);
        if !is_tested(&load.kind)
            || !(load.is_race
                || self.workloads.contains_key(&load)
                || self.backlogs.contains_key(&load))
        {
            return None;
        }
        let workload = self.workload(&load).ok()?;
        if id.has_follow_up {
            workload.with_follow_up().ok()
        } else {
            Some(workload)
        }
    }

    /// Returns the controls for a race of two equal messages, if the first runs have gone that far.
    fn known_race_runs(&self, race: &Load) -> Option<Vec<FaultFree>> {
        let single = self.workloads.get(&Load {
            messages: 1,
            is_race: false,
            ..race.clone()
        })?;
        let runs = single.runs.iter().map(|run| {
            let mut both = run.with_next_message()?;
            both.earlier = Some(run.state.clone());
            Some(both)
        });
        runs.collect()
    }

    /// Records what is compared. Call this again after the tests, because a test can cause
    /// further control runs.
    pub(crate) fn record_comparison(&self, manifest: &Manifest, coverage: &mut Coverage) {
        coverage.compared.clear();
        let workloads = || self.workloads.values();
        for store in workloads()
            .take(1)
            .flat_map(|workload| &workload.runs[0].state.stores)
        {
            if !self.filter.ignores(&store.name) {
                let names = coverage.compared.entry(store.kind).or_default();
                names.push(store.name.clone());
            }
        }
        // Further control runs happen only in some explorations, so their effects are left out.
        for kind in kinds(manifest) {
            if let Some(smallest) = workloads().find(|workload| workload.load.kind == kind) {
                coverage
                    .effects
                    .add(&smallest.load, &smallest.expected, &smallest.runs[0].calls);
            }
        }
        for expected in workloads().flat_map(Workload::expected) {
            let [generated, times] = expected.masked();
            coverage.generated.extend(generated);
            coverage.times.extend(times);
            coverage.has_expiring_keys |= expected.has_expiring_keys();
        }
        let symptoms = workloads()
            .flat_map(|workload| &workload.runs)
            .map(|run| &run.symptoms);
        coverage.leases = Leases {
            has_unknown_length: workloads().any(Workload::has_unknown_lease),
            longest_job: symptoms.filter_map(|symptoms| symptoms.longest_job).max(),
            has_overrun: workloads().any(|workload| {
                overrun(&workload.runs)
                    .or(workload.overrun_beside_rival())
                    .is_some()
            }),
        };
        coverage.bookkeeping = self.filter.bookkeeping();
        coverage
            .bookkeeping
            .retain(|entry| !self.filter.ignores(entry));
        let files =
            workloads().flat_map(|workload| self.filter.bookkeeping_files(&workload.runs[0].state));
        coverage.bookkeeping_files = files.collect();
        coverage
            .queue_bookkeeping
            .clone_from(&self.queue_bookkeeping);
        coverage.ignored.clone_from(&manifest.explore.ignore);
    }

    /// Returns whether the fault-free runs leave keys that are compared in `dependency`.
    pub(crate) fn has_keys_in(&self, dependency: &DependencyName) -> bool {
        let mut expected = self.workloads.values().flat_map(Workload::expected);
        expected.any(|state| state.has_keys_in(dependency.as_str()))
    }
}

/// Returns an entry for each two kinds of message that can race.
fn races(manifest: &Manifest) -> BTreeMap<Load, Derived<Workload>> {
    let kinds = kinds(manifest);
    let pairs = kinds
        .iter()
        .flat_map(|kind| kinds.iter().map(move |other| (kind, other)))
        .filter(|(kind, other)| can_share_rehearsal(manifest, kind.as_ref(), other.as_ref()));
    let races = pairs.map(|(kind, other)| {
        let load = Load {
            kind: kind.clone(),
            messages: 2,
            against: other.clone().filter(|_| other != kind),
            is_race: true,
            victim: None,
        };
        (load, Derived::default())
    });
    races.collect()
}

/// Returns an entry for each backlog of each kind of message.
fn backlogs(manifest: &Manifest) -> BTreeMap<Load, Derived<Workload>> {
    let sizes = [
        (Request::BACKLOG, None),
        (Load::WITH_VICTIM, Some(Load::VICTIM)),
    ];
    let loads = kinds(manifest).into_iter().flat_map(|kind| {
        sizes.map(|(messages, victim)| Load {
            kind: kind.clone(),
            messages,
            victim,
            ..Load::default()
        })
    });
    loads.map(|load| (load, Derived::default())).collect()
}

/// Derives a workload from its first two runs, if they show a job that works.
fn checked(
    inputs: &Inputs,
    filter: &Arc<Filter>,
    load: &Load,
    controls: &FirstControls,
) -> Result<Workload, Unavailable> {
    let runs = &controls.fault_free[load];
    // A failing job must not become the expected state, or a test that fails alike would pass.
    check_job(&inputs.manifest, load, runs, &controls.idle_exceptions)?;
    let mut workload = Workload::new(inputs, filter, load.clone(), runs.clone())?;
    workload.measure_lease()?;
    let kind = kind_name(&inputs.manifest, load);
    if let Some(overrun) = workload.overrun_beside_rival().cloned()
        && !inputs.manifest.explore.may_fail.contains(&kind)
    {
        return Err(JudgeError::LeaseTooShort { kind, overrun }.into());
    }
    workload.sample_more()?;
    if load.is_sample() && !workload.expected.has_effect() {
        return Err(JudgeError::NoEffect(kind).into());
    }
    Ok(workload)
}

/// Returns the addresses that are never compared in a system that has made these `calls`.
pub(crate) fn uncompared(manifest: &Manifest, calls: &[AnsweredCall]) -> Vec<String> {
    ignored(
        manifest,
        &queue_bookkeeping(manifest, &libraries(manifest), calls),
    )
}

/// Returns the addresses that are never compared.
fn ignored(manifest: &Manifest, queue_bookkeeping: &BTreeSet<String>) -> Vec<String> {
    let ignore = manifest.explore.ignore.iter().chain(queue_bookkeeping);
    // The state names a Redis key outside database 0 with a prefix such as `db2:`.
    let keys = queue_bookkeeping.iter().filter(|entry| entry.contains('/'));
    let prefixed = keys.map(|key| key.replacen('/', "/db*:", 1));
    ignore.cloned().chain(prefixed).collect()
}

/// `pairs` has the two fault-free runs of each load.
fn file_bookkeeping<'a>(
    manifest: &Manifest,
    controls: &FirstControls,
    pairs: impl Iterator<Item = &'a Vec<FaultFree>>,
) -> FileBookkeeping {
    let without_work: Vec<&State> = controls.idle.iter().chain(&controls.restarted).collect();
    let stable = pairs.flat_map(|runs| &runs[0].state.files() & &runs[1].state.files());
    FileBookkeeping::new(&manifest.explore.compare, &without_work, stable.collect())
}

/// Returns the addresses that `run` has changed among those that are compared.
pub fn effects_of(
    manifest: &Manifest,
    controls: &FirstControls,
    run: &FaultFree,
) -> BTreeSet<String> {
    let ignore = uncompared(manifest, &run.calls);
    let files = file_bookkeeping(manifest, controls, controls.fault_free.values());
    let filter = Filter::new(
        &ignore,
        files,
        &controls.idle,
        &controls.restarted,
        &[&run.state],
    );
    let expected = expected(&Arc::new(filter), &[run, run]);
    expected
        .iter()
        .flat_map(Expected::effects)
        .map(|(address, _)| address)
        .collect()
}

fn skipped(manifest: &Manifest, failed: &[(Load, JudgeError)]) -> Vec<SkippedSample> {
    let samples = failed.iter().map(|(load, error)| SkippedSample {
        name: kind_name(manifest, load),
        job: job_of(manifest, load.kind.as_ref()).cloned(),
        reason: error.describe_for_sample(),
        is_certain: error.is_certain(),
        is_postponed: matches!(error, JudgeError::Postponed),
    });
    samples.collect()
}

/// Fails if an entry of `explore.ignore` or `explore.set_aside` names nothing in `state`.
fn check_ignored(manifest: &Manifest, state: &State) -> Result<(), JudgeError> {
    let is_queue = |name: &str| {
        manifest
            .queues()
            .any(|(of, queue)| name == format!("{of}/{queue}"))
    };
    let find_unknown = |addresses| {
        let (unknown, known) = Filter::unknown(addresses, state);
        let name = unknown.into_iter().find(|name| !is_queue(name))?;
        Some((
            name.clone(),
            nearest(name, known.iter().map(String::as_str)),
        ))
    };
    if let Some((name, nearest)) = find_unknown(&manifest.explore.ignore) {
        return Err(JudgeError::UnknownIgnore { name, nearest });
    }
    match find_unknown(&manifest.explore.set_aside) {
        Some((name, nearest)) => Err(JudgeError::UnknownSetAside { name, nearest }),
        None => Ok(()),
    }
}

/// Returns the name that the manifest has for the kind of `load`.
pub(super) fn kind_name(manifest: &Manifest, load: &Load) -> String {
    let only = manifest.messages.kinds.keys().next();
    load.kind
        .as_ref()
        .or(only)
        .map_or("plain", String::as_str)
        .to_owned()
}

/// Fails if the job of `load` fails in its fault-free `runs`, and is not meant to.
pub fn check_job(
    manifest: &Manifest,
    load: &Load,
    runs: &[FaultFree],
    idle: &[StackTrace],
) -> Result<(), JudgeError> {
    let kind = kind_name(manifest, load);
    let FaultFree {
        symptoms, calls, ..
    } = &runs[0];
    let dead_letters = symptoms.dead_letters.iter();
    let mut signs: Vec<String> = dead_letters
        .map(|queue| format!("its message moved to the dead-letter queue `{queue}`"))
        .collect();
    let exception = symptoms.exception_of_job(&runs[runs.len() - 1].symptoms, idle);
    signs.extend(exception.map(|trace| {
        // A list of a hundred job types has room for one line each.
        if load.is_sample() {
            trace.headline().to_owned()
        } else {
            trace.explain(manifest, calls)
        }
    }));
    match overrun(runs).cloned() {
        _ if manifest.explore.may_fail.contains(&kind) => Ok(()),
        Some(overrun) => Err(JudgeError::LeaseTooShort { kind, overrun }),
        None if signs.is_empty() => Ok(()),
        None => Err(JudgeError::JobFails { kind, signs }),
    }
}

/// Returns the job that outlasts its lease in all `runs`. On a busy machine, one run can be slow by chance.
fn overrun(runs: &[FaultFree]) -> Option<&Overrun> {
    let overruns: Option<Vec<_>> = runs
        .iter()
        .map(|run| run.symptoms.overrun.as_ref())
        .collect();
    overruns?.first().copied()
}

/// Fails if an action changes nothing, and is not meant to.
fn check_effects(
    manifest: &Manifest,
    workloads: &BTreeMap<Load, Workload>,
) -> Result<(), JudgeError> {
    // The rules then tell whether each message is finished.
    if !manifest.terminal.is_empty() {
        return Ok(());
    }
    let idle = workloads
        .values()
        .filter(|workload| !workload.expected.has_effect());
    if idle.clone().count() == workloads.len() {
        return Err(JudgeError::NothingToCompare);
    }
    let mut kinds = idle.map(|workload| kind_name(manifest, &workload.load));
    match kinds.find(|kind| !manifest.explore.may_do_nothing.contains(kind)) {
        Some(kind) => Err(JudgeError::NoEffect(kind)),
        None => Ok(()),
    }
}

/// Returns the worker libraries that the manifest names. Another library may use similar keys, so a
/// preset that was only recognized could hide real differences.
pub fn libraries(manifest: &Manifest) -> Vec<(DependencyName, Library)> {
    let named = manifest
        .dependencies
        .iter()
        .filter_map(|(name, dependency)| {
            Some((name.clone(), dependency.preset.as_ref()?.library.clone()))
        });
    named.collect()
}

/// Returns the columns of `table` that only the statements which claim a job update.
fn claimed_columns<'a>(
    calls: impl Iterator<Item = &'a AnsweredCall>,
    table: &str,
) -> BTreeSet<String> {
    let mut claims = BTreeSet::new();
    let mut updates = BTreeMap::new();
    for answered in calls {
        for statement in answered.call.normalized.facts.statements() {
            claims.extend((answered.received > 0).then_some(statement.digest));
            updates.extend(
                statement
                    .updated
                    .get(table)
                    .map(|columns| (statement.digest, columns)),
            );
        }
    }
    // An empty poll and a commit repeat the claim's statement without receiving anything.
    let columns = |is_claim: bool| -> BTreeSet<String> {
        let statements = updates
            .iter()
            .filter(|(digest, _)| claims.contains(*digest) == is_claim);
        statements
            .flat_map(|(_, columns)| columns.iter().cloned())
            .collect()
    };
    &columns(true) - &columns(false)
}

/// Returns the state in which worker libraries keep their own records. That is what their presets
/// list, and the columns of a queue's table that only the claim of a job writes.
fn queue_bookkeeping(
    manifest: &Manifest,
    libraries: &[(DependencyName, Library)],
    calls: &[AnsweredCall],
) -> BTreeSet<String> {
    let is_database = |dependency: &&Dependency| dependency.protocol.is_database();
    let databases = manifest.dependencies.values().filter(is_database).count();
    let mut addresses = BTreeSet::new();
    for (name, dependency) in &manifest.dependencies {
        let calls = || {
            calls
                .iter()
                .filter(|answered| answered.call.normalized.dependency == *name)
        };
        let library = libraries.iter().find(|(of, _)| of == name);
        let mut own = library.map_or_default(|(_, library)| library.bookkeeping());
        let tables = dependency.config.get::<SqlConfig>().into_iter();
        for queue in tables.flat_map(|config| config.queues.values()) {
            let claimed =
                claimed_columns(calls(), queue.table.rsplit('.').next().unwrap_or_default());
            let claimed = claimed
                .iter()
                .filter(|column| !queue.waiting.contains(*column));
            own.extend(claimed.map(|column| format!("{}.{column}", queue.table)));
        }
        let prefix = match (dependency.protocol.is_database(), databases) {
            (true, 1) => String::new(),
            (true, _) => format!("{name}:"),
            (false, _) => format!("{name}/"),
        };
        addresses.extend(own.into_iter().map(|address| {
            if is_file_address(&address) {
                address
            } else {
                format!("{prefix}{address}")
            }
        }));
    }
    addresses
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_poll_does_not_make_the_counter_of_a_claim_data() {
        let poll = crate::for_tests::call("update jobs set state = ?, tries = tries + ?", 1);
        let claim = AnsweredCall {
            received: 1,
            ..poll.clone()
        };
        let calls = [
            poll,
            claim,
            crate::for_tests::call("update jobs set state = ?", 2),
        ];
        assert_eq!(
            claimed_columns(calls.iter(), "jobs"),
            ["tries".to_owned()].into()
        );
    }
}
