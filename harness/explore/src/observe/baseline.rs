//! Everything that the control runs revealed: what to leave out of the comparison, and the state in
//! which each workload must end.
//!
//! Each control run has a *variant*, a number that selects its directory and the start of its
//! database sequences. Here, 0 and 1 are the first runs, 2 and 3 refine them, 4 and 5 include a
//! restart, 6 and 7 let time pass, 8 and 9 do not defer late work, and 10 to 13 are further
//! samples.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use rehearsal_core::ids::DependencyName;
use rehearsal_engine::rehearsal::{AnsweredCall, RehearsalError};
use rehearsal_manifest::presets::Library;
use rehearsal_manifest::protocol::sql::SqlConfig;
use rehearsal_manifest::{Dependency, Manifest, nearest};
use rehearsal_run::Slot;

use crate::compare::{Comparison, DifferenceKind, Expected, FileBookkeeping, Filter, State};
use crate::judge::finish::Pace;
use crate::judge::health::StackTrace;
use crate::judge::horizon::{Age, Drift};
use crate::model::coverage::Coverage;
use crate::model::error::ExploreError;
use crate::model::flow::FlowCall;
use crate::model::jobs::{JobCoverage, SkippedSample};
use crate::model::kinds::{can_share_rehearsal, job_of, kinds};
use crate::model::point::Load;
use crate::model::trace::GeneratedNames;
use crate::observe::control::Controls;
use crate::observe::serial::{FaultFree, Serial, run_serial};
use crate::system::deployment::Context;

/// With more messages than this, only some of their orders are run.
const MAX_PERMUTED: u32 = 3;
/// The number of orders of [`MAX_PERMUTED`] messages. Each order costs a deployment, so a larger
/// workload gets no more than that.
const MAX_ORDERS: usize = 6;

pub(crate) struct Baseline {
    pub(crate) filter: Arc<Filter>,
    /// The parts of queue tables and queue libraries that are not compared.
    queue_bookkeeping: BTreeSet<String>,
    pub(crate) generated_names: GeneratedNames,
    pub(crate) libraries: Vec<(DependencyName, Library)>,
    /// Whether a workload leaves a delayed job, although an idle system has none.
    pub(crate) has_unawaited_job: bool,
    /// See [`Controls::startup`].
    pub(crate) startup: Vec<FlowCall>,
    /// See [`Controls::afterward`].
    pub(crate) afterward: Vec<AnsweredCall>,
    pub(crate) workloads: BTreeMap<Load, Workload>,
    /// The registered jobs and the skipped samples. The explored jobs are not filled in yet.
    pub(crate) jobs: JobCoverage,
    /// The workloads of the race tests. Their controls run when the first test needs them.
    races: BTreeMap<Load, OnceLock<Result<Workload, ExploreError>>>,
}

/// The fault-free behavior for one kind and number of messages.
pub(crate) struct Workload {
    pub(crate) load: Load,
    /// The orders in which the messages can be processed, starting with the natural one.
    orders: Vec<Vec<u32>>,
    pub(crate) runs: Vec<FaultFree>,
    pub(crate) pace: Pace,
    expected: Expected,
    /// A sample has its own, because a filter knows the rows from before the work.
    filter: Arc<Filter>,
    /// The states that are correct according to further control runs.
    refined: OnceLock<Result<Vec<Expected>, ExploreError>>,
    with_follow_up: OnceLock<Result<Box<Self>, ExploreError>>,
    /// The state after the message has been submitted twice, if that is stable.
    twice: OnceLock<Option<Expected>>,
    /// For each [`Age`], what changes in that time even without a fault.
    drift: [OnceLock<Result<Drift, ExploreError>>; 2],
    /// Whether the last message is a follow-up message.
    has_follow_up: bool,
}

impl Baseline {
    /// Derives the filter, and then a workload for each load of the control runs. A sample whose
    /// runs are unusable is skipped. For any other load, that is an error.
    pub(crate) async fn new(context: &Context, controls: Controls) -> Result<Self, ExploreError> {
        let manifest = context.manifest();
        let files = file_bookkeeping(manifest, &controls);
        let mut failed = controls.failed;
        let Some(first) = controls.fault_free.values().flatten().next() else {
            return Err(ExploreError::NoUsableSample(skipped(manifest, &failed)));
        };
        check_ignored(manifest, &first.state)?;
        let libraries = libraries(manifest);
        let calls: Vec<_> = controls
            .fault_free
            .values()
            .flat_map(|runs| runs[0].calls.clone())
            .collect();
        let queue_bookkeeping = queue_bookkeeping(manifest, &libraries, &calls);
        let ignore = ignored(manifest, &queue_bookkeeping);
        let filter_for = |worked: &[&State]| {
            Arc::new(Filter::new(
                &ignore,
                files.clone(),
                &controls.idle,
                &controls.restarted,
                worked,
            ))
        };
        let actions = controls
            .fault_free
            .iter()
            .filter(|(load, _)| !load.is_sample());
        let mut worked: Vec<_> = actions.map(|(_, runs)| &runs[0].state).collect();
        if worked.is_empty() {
            worked.push(&first.state);
        }
        let filter = filter_for(&worked);
        let mut workloads = BTreeMap::new();
        let mut generated_names = GeneratedNames::default();
        for (load, runs) in controls.fault_free {
            generated_names.learn([&runs[0].calls, &runs[1].calls], &context.routine.borrow());
            let filter = if load.is_sample() {
                filter_for(&[&runs[0].state])
            } else {
                Arc::clone(&filter)
            };
            match Workload::checked(context, &filter, &load, runs, &controls.idle_exceptions).await
            {
                Ok(workload) => drop(workloads.insert(load, workload)),
                Err(error) if load.is_sample() => failed.push((load, error)),
                Err(error) => return Err(error),
            }
        }
        // Different faults use different loads of a kind. If one load has failed, skip the kind.
        workloads.retain(|load, _| failed.iter().all(|(other, _)| other.kind != load.kind));
        let skipped = skipped(manifest, &failed);
        if workloads.is_empty() {
            return Err(ExploreError::NoUsableSample(skipped));
        }
        check_effects(manifest, &workloads)?;
        let kinds = kinds(manifest);
        let pairs = kinds
            .iter()
            .flat_map(|kind| kinds.iter().map(move |other| (kind, other)))
            .filter(|(kind, other)| can_share_rehearsal(kind.as_ref(), other.as_ref()));
        let races = pairs.map(|(kind, other)| {
            let load = Load {
                kind: kind.clone(),
                messages: 2,
                against: other.clone().filter(|_| other != kind),
                is_race: true,
            };
            (load, OnceLock::new())
        });
        Ok(Self {
            filter,
            queue_bookkeeping,
            generated_names,
            libraries,
            has_unawaited_job: !controls.has_recurring_job
                && workloads
                    .values()
                    .any(|workload| workload.runs[0].leaves_delayed),
            startup: controls
                .startup
                .iter()
                .map(|call| FlowCall::of(call, manifest))
                .collect(),
            afterward: controls.afterward,
            workloads,
            races: races.collect(),
            jobs: JobCoverage {
                registered: controls.registered_jobs,
                skipped,
                ..JobCoverage::default()
            },
        })
    }

    /// Returns the workload of `load`. The first call for a race runs its controls.
    pub(crate) fn workload(
        &self,
        load: &Load,
        context: &Context,
        slot: &Slot,
    ) -> Result<&Workload, &ExploreError> {
        let Some(race) = self.races.get(load) else {
            return Ok(&self.workloads[load]);
        };
        let run_controls = || {
            let slowest = self
                .workloads
                .values()
                .filter(|workload| {
                    can_share_rehearsal(workload.load.kind.as_ref(), load.kind.as_ref())
                })
                .max_by_key(|workload| workload.pace.longest_pause)
                .expect("there is a workload");
            let runs = if let Some(runs) = self.known_race_runs(load) {
                runs
            } else {
                let is_racing = |workload: &&Workload| {
                    [1, 2]
                        .map(|number| load.kind_of(number))
                        .contains(&workload.load.kind.as_deref())
                };
                let late = self
                    .workloads
                    .values()
                    .filter(is_racing)
                    .flat_map(|workload| workload.runs[0].late.clone());
                let runs = [0, 1].map(|variant| Serial {
                    late: late.clone().collect(),
                    ..Serial::new(load, variant, slowest.pace.control_observe())
                });
                slot.block_on(run_serial(context, &runs))
                    .map_err(RehearsalError::Thread)??
            };
            let workload =
                Workload::new(context, &slowest.filter, (load.clone(), orders(2)), runs)?;
            Ok(Workload {
                pace: slowest.pace,
                ..workload
            })
        };
        race.get_or_init(run_controls).as_ref()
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

impl Workload {
    /// Returns whether the work may write files between its calls.
    pub(crate) fn writes_files(&self) -> bool {
        // A lock is gone by the end. A temporary file with a random name cannot affect a second attempt.
        let mut written = self.runs[0]
            .state
            .written
            .intersection(&self.runs[1].state.written);
        self.has_files(&self.runs[0].state)
            || written.any(|address| self.filter.compares_file(address))
    }

    /// See [`Filter::has_files`].
    pub(crate) fn has_files(&self, state: &State) -> bool {
        self.filter.has_files(state)
    }

    /// Derives a workload from its first two runs, if they show a job that works.
    async fn checked(
        context: &Context,
        filter: &Arc<Filter>,
        load: &Load,
        runs: Vec<FaultFree>,
        idle: &[StackTrace],
    ) -> Result<Self, ExploreError> {
        // A failing job must not become the expected state, or a test that fails alike would pass.
        check_job(context.manifest(), load, &runs, idle)?;
        let mut workload = Self::new(context, filter, (load.clone(), orders(load.messages)), runs)?;
        if workload.expected.is_in_doubt() {
            workload.expected = workload.sample_more(context).await?;
        }
        if load.is_sample() && !workload.expected.has_effect() {
            return Err(ExploreError::NoEffect(kind_name(context.manifest(), load)));
        }
        Ok(workload)
    }

    fn new(
        context: &Context,
        filter: &Arc<Filter>,
        (load, orders): (Load, Vec<Vec<u32>>),
        runs: Vec<FaultFree>,
    ) -> Result<Self, ExploreError> {
        Ok(Self {
            load,
            orders,
            pace: Pace {
                observe: context.manifest().limits.observe,
                longest_pause: runs[0].longest_pause(context),
            },
            expected: expected(filter, &runs.iter().collect::<Vec<_>>())?,
            runs,
            filter: Arc::clone(filter),
            refined: OnceLock::new(),
            with_follow_up: OnceLock::new(),
            twice: OnceLock::new(),
            drift: Default::default(),
            has_follow_up: false,
        })
    }

    /// Returns this workload with a follow-up message. The first call runs its controls.
    pub(crate) fn with_follow_up(
        &self,
        context: &Context,
        slot: &Slot,
    ) -> Result<&Self, &ExploreError> {
        let run_controls = || {
            let messages = self.load.messages + 1;
            let orders = self
                .orders
                .iter()
                .map(|order| [order, &[messages][..]].concat());
            let orders: Vec<Vec<u32>> = orders.collect();
            let known: Option<Vec<FaultFree>> =
                self.runs.iter().map(FaultFree::with_next_message).collect();
            let runs = if let Some(runs) = known {
                runs
            } else {
                let runs = [0, 1].map(|variant| Serial {
                    extra: u32::from(variant == 0),
                    ..self.serial(&orders[0], variant)
                });
                slot.block_on(run_serial(context, &runs))
                    .map_err(RehearsalError::Thread)??
            };
            let load = Load {
                messages,
                ..self.load.clone()
            };
            let workload = Self::new(context, &self.filter, (load, orders), runs)?;
            Ok(Box::new(Self {
                has_follow_up: true,
                ..workload
            }))
        };
        self.with_follow_up.get_or_init(run_controls).as_deref()
    }

    /// Returns the state after two whole submissions of the only message. The first call runs its
    /// controls. If they do not pass, the system does not allow such a repeat.
    pub(crate) fn submitted_twice(&self, context: &Context, slot: &Slot) -> Option<&Expected> {
        let run_controls = || {
            let runs = [0, 1].map(|variant| Serial {
                // A client repeats its request at once, and not after the next periodic run.
                defers_late_work: true,
                ..self.serial(&[1, 1], variant)
            });
            let runs = slot.block_on(run_serial(context, &runs)).ok()?.ok()?;
            expected(&self.filter, &[&runs[0], &runs[1]]).ok()
        };
        self.twice.get_or_init(run_controls).as_ref()
    }

    /// Returns what time alone changes, as far as [`Self::learn_drift`] has found out.
    pub(crate) fn drift(&self, age: Age) -> Option<&Drift> {
        self.drift[age as usize].get()?.as_ref().ok()
    }

    /// Lets a fault-free run age, unless another test has already done so.
    pub(crate) fn learn_drift(
        &self,
        age: Age,
        context: &Context,
        slot: &Slot,
    ) -> Result<(), &ExploreError> {
        let drift = self.drift[age as usize].get_or_init(|| {
            // No other control run has these variants, so the directory is unique.
            let run = Serial {
                age: Some((age, self.pace)),
                ..self.serial(&self.orders[0], 6 + age as u8)
            };
            let runs = slot.block_on(run_serial(context, &[run]));
            let run = runs.map_err(RehearsalError::Thread)??.remove(0);
            let aged = run.aged.iter().map(|state| self.compare(state));
            Ok(Drift::new(&self.compare(&run.state), aged))
        });
        drift.as_ref().map(drop)
    }

    /// Returns the states that are known to be correct.
    pub(crate) fn expected(&self) -> &[Expected] {
        let refined = self.refined.get().and_then(|result| result.as_deref().ok());
        refined.unwrap_or(std::slice::from_ref(&self.expected))
    }

    /// Compares `state` with the closest correct state.
    pub(crate) fn compare(&self, state: &State) -> Comparison {
        let comparisons = self
            .expected()
            .iter()
            .map(|expected| expected.compare(state));
        let closest = comparisons.min_by_key(|comparison| comparison.differences.len());
        closest.expect("there is an expected state")
    }

    /// Returns whether further control runs could explain the differences in `comparison`. Two runs
    /// can agree on a varying value by chance, and they cover only one order of the messages.
    pub(crate) fn could_explain(&self, comparison: &Comparison) -> bool {
        let has = |kind| {
            comparison
                .differences
                .iter()
                .any(|difference| difference.kind == kind)
        };
        let is_certain = self.orders.len() == 1 && comparison.is_plainly_wrong();
        let is_refined = matches!(self.refined.get(), Some(Ok(_)));
        if comparison.differences.is_empty() || comparison.is_untouched || is_refined || is_certain
        {
            return false;
        }
        // A record with a varying value can appear as one that is missing and one that is unexpected.
        let is_replaced = has(DifferenceKind::Missing) && has(DifferenceKind::Unexpected);
        self.load.messages > 1 || has(DifferenceKind::Changed) || is_replaced
    }

    /// Runs further controls, unless another test has already done so. Their results then apply to
    /// all tests.
    pub(crate) fn refine(&self, context: &Context, slot: &Slot) -> Result<(), &ExploreError> {
        let refined = self.refined.get_or_init(|| {
            let refined = slot.block_on(self.run_more_controls(context));
            match refined.map_err(RehearsalError::Thread)? {
                // The system is not even reliable without faults, so the differences are reported.
                Err(error) if !error.is_harness_error() => Ok(vec![self.expected.clone()]),
                refined => refined,
            }
        });
        refined.as_ref().map(|_| ())
    }

    pub(crate) fn has_late_work(&self) -> bool {
        !self.runs[0].late.is_empty()
    }

    pub(crate) fn serial(&self, order: &[u32], variant: u8) -> Serial {
        Serial {
            order: order.to_vec(),
            // The first of the further runs shows which values belong to a process.
            extra: u32::from(variant == 2 && !self.load.is_race),
            late: self.runs[0].late.clone(),
            ..Serial::new(&self.load, variant, self.pace.control_observe())
        }
    }

    /// Derives the expected state from as many more runs as it takes to remove any doubt.
    async fn sample_more(&self, context: &Context) -> Result<Expected, ExploreError> {
        let mut runs = self.runs.clone();
        let mut sampled = self.expected.clone();
        // No other control run has these variants, so the directories are unique.
        for variants in [[10, 11], [12, 13]] {
            if sampled.is_in_doubt() {
                let more = variants.map(|variant| self.serial(&self.orders[0], variant));
                // Copies of a snapshot would repeat its random values.
                runs.extend(run_serial(&context.careful(), &more).await?);
                sampled = expected(&self.filter, &runs.iter().collect::<Vec<_>>())?;
            }
        }
        Ok(sampled)
    }

    /// Returns all states that are correct. The first is that of the natural order, derived from
    /// two more runs. The others come from other orders of the messages, from a race whose late
    /// work is not deferred, and from a new instance that processes the follow-up message.
    async fn run_more_controls(&self, context: &Context) -> Result<Vec<Expected>, ExploreError> {
        let serial = |order: &Vec<u32>, variant| self.serial(order, variant);
        let first = &self.orders[0];
        let orders = &self.orders[1..];
        // The first two runs have the variants 0 and 1, so these get other sequence values.
        let more = run_serial(context, &[serial(first, 2), serial(first, 3)]).await?;
        // The new runs come first, because `expected` takes the state after the extra message from
        // the first run.
        let runs: Vec<&FaultFree> = more.iter().chain(&self.runs).collect();
        let mut all = vec![expected(&self.filter, &runs)?];
        let runs: Vec<Serial> = orders.iter().map(|order| serial(order, 2)).collect();
        let runs = orders.iter().zip(run_serial(context, &runs).await?);
        // An order that ends in another state needs a second run to show what varies.
        let runs = runs.filter(|(_, run)| !all[0].compare(&run.state).differences.is_empty());
        let (again, runs): (Vec<_>, Vec<_>) =
            runs.map(|(order, run)| (serial(order, 3), run)).unzip();
        for (run, again) in runs.iter().zip(run_serial(context, &again).await?) {
            all.push(expected(&self.filter, &[run, &again])?);
        }
        if self.load.is_race && self.has_late_work() {
            // If a late call is held, the first message is nearly finished when the second comes.
            for order in &self.orders {
                let runs = [8, 9].map(|variant| Serial {
                    defers_late_work: false,
                    ..serial(order, variant)
                });
                let runs = run_serial(context, &runs).await?;
                all.push(expected(&self.filter, &[&runs[0], &runs[1]])?);
            }
        }
        if self.has_follow_up {
            all.extend(self.run_with_new_instance(context, &all[0]).await?);
        }
        Ok(all)
    }

    /// Returns the state after another instance has processed the last message, if that adds
    /// records to the `usual` state. An example is a running total for each instance.
    async fn run_with_new_instance(
        &self,
        context: &Context,
        usual: &Expected,
    ) -> Result<Option<Expected>, ExploreError> {
        let runs = [4, 5].map(|variant| Serial {
            has_restart: true,
            ..self.serial(&self.orders[0], variant)
        });
        let runs = match run_serial(context, &runs).await {
            Err(error) if !error.is_harness_error() => return Ok(None),
            runs => runs?,
        };
        let differences = usual.compare(&runs[0].state).differences;
        let has = |kind| differences.iter().any(|difference| difference.kind == kind);
        let adds_records = (has(DifferenceKind::Unexpected) || has(DifferenceKind::Duplicate))
            && !has(DifferenceKind::Missing);
        let expected = expected(&self.filter, &[&runs[0], &runs[1]]).ok();
        Ok(expected.filter(|_| adds_records))
    }
}

/// Returns the addresses that are never compared.
fn ignored(manifest: &Manifest, queue_bookkeeping: &BTreeSet<String>) -> Vec<String> {
    let ignore = manifest.explore.ignore.iter().chain(queue_bookkeeping);
    // The state names a Redis key outside database 0 with a prefix such as `db2:`.
    let keys = queue_bookkeeping.iter().filter(|entry| entry.contains('/'));
    let prefixed = keys.map(|key| key.replacen('/', "/db*:", 1));
    ignore.cloned().chain(prefixed).collect()
}

fn file_bookkeeping(manifest: &Manifest, controls: &Controls) -> FileBookkeeping {
    let without_work: Vec<&State> = controls.idle.iter().chain(&controls.restarted).collect();
    let pairs = controls.fault_free.values();
    let stable = pairs.flat_map(|runs| &runs[0].state.files() & &runs[1].state.files());
    FileBookkeeping::new(&manifest.explore.compare, &without_work, stable.collect())
}

/// Returns the addresses that `run` has changed among those that are compared.
pub(crate) fn effects_of(
    manifest: &Manifest,
    controls: &Controls,
    run: &FaultFree,
) -> BTreeSet<String> {
    let ignore = ignored(
        manifest,
        &queue_bookkeeping(manifest, &libraries(manifest), &run.calls),
    );
    let files = file_bookkeeping(manifest, controls);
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

fn skipped(manifest: &Manifest, failed: &[(Load, ExploreError)]) -> Vec<SkippedSample> {
    let samples = failed.iter().map(|(load, error)| SkippedSample {
        name: kind_name(manifest, load),
        job: job_of(manifest, load.kind.as_ref()).cloned(),
        reason: error.describe_for_sample(),
    });
    samples.collect()
}

/// Fails if an entry of `explore.ignore` names nothing in `state`.
fn check_ignored(manifest: &Manifest, state: &State) -> Result<(), ExploreError> {
    let (unknown, known) = Filter::unknown(&manifest.explore.ignore, state);
    let is_queue = |name: &str| {
        manifest
            .queues()
            .any(|(of, queue)| name == format!("{of}/{queue}"))
    };
    match unknown.into_iter().find(|name| !is_queue(name)) {
        Some(name) => Err(ExploreError::UnknownIgnore {
            name: name.clone(),
            nearest: nearest(name, known.iter().map(String::as_str)),
        }),
        None => Ok(()),
    }
}

/// Returns the name that the manifest has for the kind of `load`.
fn kind_name(manifest: &Manifest, load: &Load) -> String {
    let only = manifest.messages.kinds.keys().next();
    load.kind
        .as_ref()
        .or(only)
        .map_or("plain", String::as_str)
        .to_owned()
}

/// Fails if the job of `load` fails in its fault-free `runs`, and is not meant to.
pub(crate) fn check_job(
    manifest: &Manifest,
    load: &Load,
    runs: &[FaultFree],
    idle: &[StackTrace],
) -> Result<(), ExploreError> {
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
    if signs.is_empty() || manifest.explore.may_fail.contains(&kind) {
        return Ok(());
    }
    Err(ExploreError::JobFails { kind, signs })
}

/// Fails if an action changes nothing, and is not meant to.
fn check_effects(
    manifest: &Manifest,
    workloads: &BTreeMap<Load, Workload>,
) -> Result<(), ExploreError> {
    // The rules then tell whether each message is finished.
    if !manifest.terminal.is_empty() {
        return Ok(());
    }
    let idle = workloads
        .values()
        .filter(|workload| !workload.expected.has_effect());
    if idle.clone().count() == workloads.len() {
        return Err(ExploreError::NothingToCompare);
    }
    let mut kinds = idle.map(|workload| kind_name(manifest, &workload.load));
    match kinds.find(|kind| !manifest.explore.may_do_nothing.contains(kind)) {
        Some(kind) => Err(ExploreError::NoEffect(kind)),
        None => Ok(()),
    }
}

fn expected(filter: &Arc<Filter>, runs: &[&FaultFree]) -> Result<Expected, ExploreError> {
    let states: Vec<&State> = runs.iter().map(|run| &run.state).collect();
    let expected = Expected::new(filter, &states, runs[0].later.first());
    let mut expected = expected.map_err(ExploreError::Unstable)?;
    // A race has two instances, so a worker's ID differs between its messages (`two-workers`).
    if let Some(earlier) = &runs[0].earlier {
        expected.allow_other_instance(earlier, &runs[0].state);
    }
    Ok(expected)
}

/// Returns orders in which `count` messages can be processed, starting with the natural one.
fn orders(count: u32) -> Vec<Vec<u32>> {
    let rotations =
        |order: Vec<u32>| (0..order.len()).map(move |by| [&order[by..], &order[..by]].concat());
    let mut orders: Vec<Vec<u32>> = rotations((1..=count).collect()).collect();
    // For three messages, the rotations in both directions are all six orders. For fewer, the
    // second direction would only repeat the first.
    if count == MAX_PERMUTED {
        orders.extend(rotations((1..=count).rev().collect()));
    }
    orders.truncate(MAX_ORDERS);
    orders
}

/// Returns the worker libraries that the manifest names. Another library may use similar keys, so a
/// preset that was only recognized could hide real differences.
pub(crate) fn libraries(manifest: &Manifest) -> Vec<(DependencyName, Library)> {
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
        let mut own = library
            .map(|(_, library)| library.bookkeeping())
            .unwrap_or_default();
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
        addresses.extend(own.iter().map(|address| format!("{prefix}{address}")));
    }
    addresses
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_every_order_of_few_messages() {
        let distinct = |count| orders(count).into_iter().collect::<BTreeSet<_>>().len();
        assert_eq!([1, 2, 3, 10].map(distinct), [1, 2, 6, 6]);
        assert_eq!(orders(3)[0], [1, 2, 3]);
    }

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
