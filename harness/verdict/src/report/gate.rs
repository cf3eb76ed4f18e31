//! The release gate of `explore` and `rollout`. `--accept` saves the findings, and `--check` compares
//! new findings with the saved ones.
//!
//! An entry names a job, its damage, the classes of faults that cause it, and its amount under each fault. It
//! has no calls or sample numbers, because those change with harmless edits.
//!
//! The gate fails if damage is new or has grown. It also fails if the exploration can see less than before,
//! because a bug could then hide in the part that it no longer sees.

mod amount;
mod renames;
mod rollout;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write as _};

use rehearsal_core::format::Version;
use rehearsal_core::ids::RoleName;
use rehearsal_core::state::StoreKind;
use rehearsal_manifest::sample::{action_of, is_sample};
use rehearsal_run::accepted::{AcceptedFile, scalar};
use serde::Deserialize;

use self::amount::{Amount, Excess};
use self::renames::{Action, addresses, job_name, split_job};
pub(crate) use self::rollout::AcceptedProblem;
use crate::compare::{covers, with_current_masks};
use crate::finding::{Finding, Piece, findings};
use crate::judge::damage::{Damaged, Trigger, damage};
use crate::model::effects::{Effect, Fate, updates};
use crate::model::fault_kind::{FaultClass, FaultKind};
use crate::model::mark::Mark;
use crate::model::outcome::Outcome;
use crate::model::point::TestCase;
use crate::model::request::Request;
use crate::plan::TestPlan;

/// The version of the accepted file's format.
const VERSION: u32 = 1;

/// New damage is run again in at most this many of its tests.
const MAX_REPEATS: usize = 3;

type Faults = Trigger<FaultClass>;
/// The tests that show each harm under each class of faults, as indexes into the outcomes.
type Found = BTreeMap<Harm, BTreeMap<Faults, BTreeSet<usize>>>;

/// The findings that a team has accepted, and what the exploration saw at that time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Sections")]
pub struct AcceptedFindings {
    version: Version<VERSION>,
    findings: Vec<Entry>,
    /// The faults that were tested, by process.
    tested: BTreeMap<String, BTreeSet<Trigger>>,
    /// What the fault-free runs change.
    effects: BTreeSet<Effect>,
    /// The entries of `explore.ignore`.
    ignored: BTreeSet<String>,
    /// The job types that never ran.
    untested: BTreeSet<String>,
    /// The problems of a rollout, if one was ever accepted in this file.
    rollout: Option<BTreeSet<AcceptedProblem>>,
}

/// An accepted file as it is written. It has the sections of an exploration, that of a rollout, or both.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Sections {
    #[serde(default)]
    version: Version<VERSION>,
    findings: Option<Vec<Entry>>,
    tested: Option<BTreeMap<String, BTreeSet<Trigger>>>,
    effects: Option<BTreeSet<Effect>>,
    ignored: Option<BTreeSet<String>>,
    #[serde(default)]
    untested: BTreeSet<String>,
    rollout: Option<BTreeSet<AcceptedProblem>>,
}

impl TryFrom<Sections> for AcceptedFindings {
    type Error = String;

    fn try_from(file: Sections) -> Result<Self, String> {
        // Without one of these, the gate would overlook what an exploration no longer sees.
        let sections = [
            ("findings", file.findings.is_some()),
            ("tested", file.tested.is_some()),
            ("effects", file.effects.is_some()),
            ("ignored", file.ignored.is_some()),
        ];
        let is_rollout = file.rollout.is_some() && sections.iter().all(|(_, is_there)| !is_there);
        match sections.iter().find(|(_, is_there)| !is_there) {
            Some((name, _)) if !is_rollout => Err(format!("missing field `{name}`")),
            _ => Ok(Self {
                version: file.version,
                findings: file.findings.unwrap_or_default(),
                tested: file.tested.unwrap_or_default(),
                effects: file.effects.unwrap_or_default(),
                ignored: file.ignored.unwrap_or_default(),
                untested: file.untested,
                rollout: file.rollout,
            }),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    /// The name of a job, a route or a process.
    job: String,
    state: Damaged,
    damage: Mark,
    faults: BTreeSet<Faults>,
    /// The single faults that caused the damage, each with its largest amount.
    #[serde(default)]
    amounts: BTreeMap<Trigger, Amount>,
    /// The number of samples that showed the damage.
    #[serde(default)]
    samples: usize,
    /// Why the team accepts the finding. Only people write and read it.
    #[serde(default)]
    reason: Option<String>,
}

/// One kind of damage that one job does to one part of the state.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Harm {
    job: String,
    state: Damaged,
    damage: Mark,
}

impl Harm {
    fn of(piece: &Piece) -> Self {
        Self {
            job: piece.job.clone(),
            state: piece.key.state.clone(),
            damage: piece.key.kind,
        }
    }

    /// Returns how much of this harm the test of `outcome` has done.
    fn amount_in(&self, outcome: &Outcome) -> u32 {
        let mut damage = damage(outcome);
        damage.retain(|key, _| key.state == self.state && key.kind == self.damage);
        damage.into_values().sum()
    }
}

impl fmt::Display for Harm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} `{}` in `{}`", self.damage, self.state, self.job)
    }
}

impl Entry {
    fn harm(&self) -> Harm {
        Harm {
            job: self.job.clone(),
            state: self.state.clone(),
            damage: self.damage,
        }
    }

    /// Returns the faults of `class` that are known to have caused the damage.
    fn causes(&self, class: Faults) -> impl Iterator<Item = Trigger> {
        let causes = self.amounts.keys().copied();
        causes.filter(move |trigger| trigger.class() == class)
    }

    /// Returns whether `harm` may be this entry after its state or its job was renamed.
    fn resembles(&self, harm: &Harm) -> bool {
        self.damage == harm.damage && (self.job == harm.job || self.state == harm.state)
    }
}

/// An exploration, as far as the gate needs it.
#[derive(Clone, Copy)]
pub struct GatedRun<'a> {
    pub plan: &'a TestPlan,
    /// The outcomes, in plan order.
    pub outcomes: &'a [Outcome],
    /// The outcomes of the [suspects](AcceptedFindings::suspects) after fresh control runs.
    pub repeated: &'a [Outcome],
    /// The faults that were requested.
    pub faults: &'a [FaultKind],
    /// The processes that were requested. Empty means all.
    pub processes: &'a [RoleName],
    /// The job types and samples that were requested. Empty means all.
    pub jobs: &'a [String],
    /// Whether each fault was injected every time.
    pub every: bool,
    /// Whether warnings count like errors.
    pub denies_warnings: bool,
}

impl<'a> GatedRun<'a> {
    /// Describes the results of an exploration with the options of `request`.
    pub fn new(plan: &'a TestPlan, outcomes: &'a [Outcome], request: &'a Request) -> Self {
        Self {
            plan,
            outcomes,
            repeated: &[],
            denies_warnings: false,
            faults: &request.fault_kinds,
            processes: &request.processes,
            jobs: &request.job_names,
            every: request.every,
        }
    }

    /// Such a test may have been the only one to show a finding, so the run must not be accepted.
    pub fn has_harness_error(&self) -> bool {
        self.outcomes.iter().any(|one| one.mark == Mark::Error)
    }

    /// Returns whether `--for` has left some samples without control runs, so that the plan lacks their tests.
    fn has_postponed(&self) -> bool {
        !self.plan.coverage.jobs.postponed().is_empty()
    }

    /// Returns whether the plan has the tests of all jobs.
    fn has_all_jobs(&self) -> bool {
        self.jobs.is_empty() && !self.has_postponed()
    }

    /// Returns the job types that never ran, with the reason. Any may run for a sample that is postponed.
    fn untested(&self) -> BTreeMap<&str, &str> {
        let mut untested = self.plan.coverage.jobs.untested();
        untested.retain(|_, _| !self.has_postponed());
        untested
    }

    /// Returns whether the options of the run ask for the tests of `trigger` in `process`.
    fn selects(&self, process: &str, trigger: Trigger) -> bool {
        let mut faults = std::iter::once(trigger.fault).chain(trigger.then);
        let has_faults = faults.all(|fault| self.faults.contains(&fault));
        let lacks_pairs = trigger.then.is_some() && self.plan.pairs == 0;
        let has_process =
            self.processes.is_empty() || self.processes.iter().any(|role| role.as_str() == process);
        has_faults && has_process && !lacks_pairs && trigger.every == self.every
    }

    /// Returns whether the run has all samples of the job type or the kind of message `action`.
    fn selects_action(&self, action: Option<&str>) -> bool {
        let mut postponed = self.plan.coverage.jobs.postponed().into_iter();
        if postponed.any(|sample| Some(action_of(sample)) == action) {
            return false;
        }
        let is_whole = |kind: &String| !is_sample(kind) || !self.jobs.contains(kind);
        let mut kinds = self.plan.flows.iter().flat_map(|flow| &flow.kind);
        self.jobs.is_empty()
            || action
                .is_none_or(|action| kinds.any(|kind| action_of(kind) == action && is_whole(kind)))
    }

    /// Returns whether the run has all tests of the job, route or process that an entry names.
    fn selects_job(&self, job: &str) -> bool {
        let hits_it = |test: &TestCase| {
            let flow = self.plan.flow_of(test);
            // A job that the chosen one only enqueues has samples of its own.
            flow.job_at(test) == job
                && flow.jobs().all(|named| named != job)
                && self.selects_action(test.kind.as_deref().map(action_of))
        };
        // A sample that is postponed may lead to any job or route.
        !self.has_postponed()
            && (self.jobs.is_empty()
                || self.jobs.iter().any(|name| name == job)
                || self.plan.tests.iter().any(hits_it))
    }

    /// Returns whether the run would have found damage that `trigger` causes in `process`. A shard
    /// or a sample of the pairs may just not have had the right test.
    fn is_exhaustive(&self, process: &str, trigger: Trigger) -> bool {
        let finished = self
            .outcomes
            .iter()
            .filter(|outcome| outcome.mark != Mark::Error);
        let (pairs, singles): (Vec<_>, Vec<_>) =
            finished.partition(|outcome| outcome.test.then.is_some());
        self.selects(process, trigger)
            && singles.len() >= self.plan.tests.len()
            && (trigger.then.is_none() || pairs.len() >= self.plan.pairs)
    }

    /// Returns the damage that can fail the gate.
    fn found(&self) -> Found {
        let mut found = Found::new();
        let findings = findings(self.plan, self.outcomes);
        let pieces = findings.iter().flat_map(|finding| &finding.pieces);
        for piece in pieces.filter(|piece| piece.warning.is_none() || self.denies_warnings) {
            let faults = found.entry(Harm::of(piece)).or_default();
            faults
                .entry(piece.trigger.class())
                .or_default()
                .insert(piece.outcome);
        }
        found
    }

    /// Returns whether `faults` were injected into `job`, and each of those tests has a verdict.
    fn has_retested(&self, job: &str, faults: Faults) -> bool {
        let mut outcomes = self.outcomes.iter().filter(|outcome| {
            let test = &outcome.test;
            Trigger::of(test).class() == faults && self.plan.flow_of(test).job_at(test) == job
        });
        let has_run = can_be_ruled_out(faults.fault)
            || outcomes
                .clone()
                .any(|outcome| outcome.mark != Mark::Unreached);
        has_run && outcomes.all(|outcome| outcome.mark != Mark::Inconclusive)
    }

    /// Returns whether the first few of `tests` have run again, and none has done `harm` then.
    fn has_refuted(&self, harm: &Harm, tests: &BTreeSet<usize>) -> bool {
        tests.iter().take(MAX_REPEATS).all(|index| {
            self.repeats_of(*index).next().is_some_and(|again| {
                has_verdict(again) && damage(again).keys().all(|key| key.state != harm.state)
            })
        })
    }

    /// Returns whether all tests of `trigger` in `job` have run, and each has a verdict.
    fn has_finished(&self, job: &str, trigger: Trigger) -> bool {
        let tests = self.plan.tests.iter();
        let mut tests: Vec<_> = tests
            .filter(|test| self.plan.flow_of(test).job_at(test) == job)
            .collect();
        // Several processes can run one job.
        let calls = self.plan.flows.iter().flat_map(|flow| &flow.calls);
        let mut takers =
            calls.filter(|call| call.kind.is_delivery() && call.job.as_deref() == Some(job));
        let is_selected = tests
            .iter()
            .any(|test| self.selects(test.site.owner(), trigger))
            && takers.all(|call| self.selects(call.process.as_str(), trigger))
            && self.selects_job(job);
        tests.retain(|test| Trigger::of(test) == trigger);
        let outcomes = self
            .outcomes
            .iter()
            .filter(|outcome| tests.contains(&&outcome.test));
        let marks: Vec<Mark> = outcomes.map(|outcome| outcome.mark).collect();
        is_selected
            && marks.len() == tests.len()
            && !marks
                .iter()
                .any(|mark| matches!(mark, Mark::Error | Mark::Inconclusive))
            && (can_be_ruled_out(trigger.fault.class())
                || marks.iter().any(|mark| *mark != Mark::Unreached))
    }

    /// Returns the amounts of `harm` in those of `tests` that have one fault, each with its test.
    fn amounts(
        &self,
        harm: &Harm,
        tests: &BTreeSet<usize>,
    ) -> BTreeMap<Trigger, Vec<(u32, usize)>> {
        let mut amounts: BTreeMap<Trigger, Vec<_>> = BTreeMap::new();
        for index in tests {
            let outcome = &self.outcomes[*index];
            if outcome.test.then.is_none() {
                // If the fault hits every attempt, the amount depends on how fast the system retries.
                let is_steady = !outcome.test.is_persistent() && harm.damage.is_failure();
                let own = amounts.entry(Trigger::of(&outcome.test)).or_default();
                own.extend(is_steady.then(|| (harm.amount_in(outcome), *index)));
            }
        }
        amounts
    }

    /// Returns the sample that the test with this index submits, if it submits one.
    fn sample_of(&self, outcome: usize) -> Option<&str> {
        let kind = self.outcomes[outcome].test.kind.as_deref();
        kind.filter(|kind| is_sample(kind))
    }

    /// Counts the samples that show a harm, given its tests.
    fn count_samples(&self, tests: &BTreeMap<Faults, BTreeSet<usize>>) -> usize {
        let samples = tests
            .values()
            .flatten()
            .filter_map(|index| self.sample_of(*index));
        samples.collect::<BTreeSet<_>>().len()
    }

    /// Returns the worst test of each fault under which `harm` exceeds the amounts of `entry`.
    fn excesses(&self, entry: &Entry, harm: &Harm, found: &Found) -> BTreeMap<Trigger, Excess> {
        let tests = found[harm].values().flatten().copied().collect();
        let added = self
            .count_samples(&found[harm])
            .saturating_sub(entry.samples);
        let mut excesses = BTreeMap::new();
        for (trigger, mut amounts) in self.amounts(harm, &tests) {
            // A new sample can have a larger batch. Harvests renumber the samples, so any may be the new one.
            amounts.sort_by_key(|(amount, _)| std::cmp::Reverse(*amount));
            let samples = amounts
                .iter()
                .filter_map(|(_, index)| self.sample_of(*index));
            let samples: indexmap::IndexSet<&str> = samples.collect();
            let worst = amounts.iter().find(|(_, index)| {
                let rank = self
                    .sample_of(*index)
                    .and_then(|sample| samples.get_index_of(sample));
                rank.is_none_or(|rank| rank >= added)
            });
            if let Some(&(found, outcome)) = worst
                && let Some(&Amount::UpTo(accepted)) = entry.amounts.get(&trigger)
                && found > accepted
            {
                let repeats = self.repeats_of(outcome).filter(|again| has_verdict(again));
                let repeats = repeats.map(|again| harm.amount_in(again)).collect();
                excesses.insert(
                    trigger,
                    Excess {
                        outcome,
                        accepted,
                        found,
                        repeats,
                    },
                );
            }
        }
        excesses
    }

    fn repeats_of(&self, outcome: usize) -> impl Iterator<Item = &Outcome> {
        let key = self.outcomes[outcome].test.key();
        self.repeated
            .iter()
            .filter(move |again| again.test.key() == key)
    }

    /// Returns the faults of the planned tests by process, without tests that missed their fault.
    fn tested(&self) -> BTreeMap<String, BTreeSet<Trigger>> {
        let missed = self
            .outcomes
            .iter()
            .filter(|outcome| outcome.mark == Mark::Unreached);
        let missed: BTreeSet<_> = missed.map(|outcome| outcome.test.key()).collect();
        let mut tested: BTreeMap<String, BTreeSet<Trigger>> = BTreeMap::new();
        for test in self
            .plan
            .tests
            .iter()
            .filter(|test| !missed.contains(&test.key()))
        {
            let faults = tested.entry(test.site.owner().to_owned()).or_default();
            faults.insert(Trigger::of(test));
        }
        tested
    }
}

/// Returns a note for each amount that is above the accepted one only by chance.
fn describe_chance(
    harm: &Harm,
    excesses: &BTreeMap<Trigger, Excess>,
) -> impl Iterator<Item = (Status, String)> {
    let by_chance = excesses.iter().filter(|(_, excess)| !excess.is_growth());
    by_chance.map(
        move |(
            trigger,
            Excess {
                accepted, found, ..
            },
        )| {
            let amount = format!("the amount {found} instead of {accepted} under `{trigger}`");
            (
                Status::Note,
                format!("{harm} had {amount}, but that varies between runs"),
            )
        },
    )
}

fn has_verdict(outcome: &Outcome) -> bool {
    outcome.mark == Mark::Survived || outcome.mark.is_failure()
}

/// Returns whether a fix can leave no place for such a fault. An atomic update leaves no calls that could
/// race, and a job that holds no lease cannot lose one.
fn can_be_ruled_out(class: FaultClass) -> bool {
    matches!(class, FaultClass::Race | FaultClass::Repeat)
}

/// How one finding or effect compares with the accepted ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Status {
    /// The damage is not accepted, or has grown.
    New,
    /// An effect is no longer compared, or a fault is no longer tested.
    Unchecked,
    /// A job type never ran, and that is not accepted.
    Untested,
    /// The damage is new, but did not occur again after fresh control runs.
    NotRepeated,
    Known,
    /// An accepted finding no longer occurs.
    Fixed,
    /// An accepted finding does not occur under the faults that were tested, but others can cause it too.
    Gone,
    /// A fact that does not affect the verdict.
    Note,
}

impl Status {
    /// Returns whether the gate fails because the exploration has not looked at something.
    pub fn is_blind_spot(self) -> bool {
        matches!(self, Self::Unchecked | Self::Untested)
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::New => "new",
            Self::Unchecked => "no longer checked",
            Self::Untested => "untested",
            Self::NotRepeated => "not repeated",
            Self::Known => "known",
            Self::Fixed => "fixed",
            Self::Gone => "gone",
            Self::Note => "note",
        })
    }
}

/// The result of `--check`.
#[derive(Debug)]
pub struct GateResult {
    /// The results that belong to no finding, ordered by status.
    pub lines: Vec<(Status, String)>,
    /// The status of each harm under each class of faults. The text is the team's reason for known
    /// damage, and describes new damage. It can be empty.
    damage: BTreeMap<(Harm, Faults), (Status, String)>,
}

impl GateResult {
    /// Returns the status of `piece` with its text, unless it is a warning that does not count.
    pub(crate) fn status_of(&self, piece: &Piece) -> Option<&(Status, String)> {
        self.damage.get(&(Harm::of(piece), piece.trigger.class()))
    }

    /// Returns the descriptions of the results that have `status`.
    pub fn with_status(&self, status: Status) -> impl Iterator<Item = &str> {
        let lines = self
            .lines
            .iter()
            .filter(move |(line_status, _)| *line_status == status);
        lines.map(|(_, text)| text.as_str())
    }
}

impl AcceptedFindings {
    /// The default path for a rollout, relative to the manifest's directory.
    pub const ROLLOUT_FILE: &'static str = "rehearsal-rollout.yaml";

    pub(crate) fn has_problem(&self, found: &AcceptedProblem) -> bool {
        let mut problems = self.rollout.iter().flatten();
        problems.any(|problem| problem.matches(found))
    }

    pub(crate) fn problems_mut(&mut self) -> &mut BTreeSet<AcceptedProblem> {
        self.rollout.get_or_insert_default()
    }

    /// Compares the findings of `run` with the accepted ones.
    pub fn check(&self, run: &GatedRun<'_>) -> GateResult {
        let found = run.found();
        self.renamed_for(run, &found).compare(run, &found)
    }

    /// Returns the file with the names that `run` has for its jobs, actions and secrets.
    fn renamed_for(&self, run: &GatedRun<'_>, found: &Found) -> Self {
        let is_process = |name: &str| {
            let mut calls = run.plan.flows.iter().flat_map(|flow| &flow.calls);
            let mut jobs = run.plan.flows.iter().flat_map(|flow| flow.jobs());
            let mut dependencies = calls.clone().map(|call| call.call.dependency.as_str());
            (calls.any(|call| call.process.as_str() == name) || dependencies.any(|own| own == name))
                && jobs.all(|job| job != name)
        };
        let action_of_entry = |entry| {
            let entry: &Entry = entry;
            let (process, action) = split_job(&entry.job);
            is_process(process).then_some((process, action))
        };
        let of_entries = self
            .findings
            .iter()
            .filter_map(|entry| Some(action_of_entry(entry)?.1));
        let of_effects = self.effects.iter().map(|effect| effect.kind.as_deref());
        let actions: BTreeSet<Action<'_>> = of_entries.chain(of_effects).collect();
        let count_entries = |old: Action<'_>, new: Action<'_>| {
            let confirmed = self.findings.iter().filter(|entry| {
                let (process, action) = split_job(&entry.job);
                let job = job_name(process, new);
                action == old
                    && found.contains_key(&Harm {
                        job,
                        ..entry.harm()
                    })
            });
            confirmed.count()
        };
        let renames = renames::find(
            &actions,
            &self.effects,
            run.plan,
            run.has_all_jobs(),
            count_entries,
        );
        let findings = self.findings.iter().map(|entry| {
            let job = action_of_entry(entry)
                .and_then(|(process, action)| Some(job_name(process, *renames.get(&action)?)));
            Entry {
                job: with_current_masks(job.as_ref().unwrap_or(&entry.job)),
                state: with_current_masks(&entry.state.to_string()).into(),
                ..entry.clone()
            }
        });
        let effects = self.effects.iter().map(|effect| {
            let action = effect.kind.as_deref();
            Effect {
                kind: renames.get(&action).unwrap_or(&action).map(str::to_owned),
                state: with_current_masks(&effect.state),
                ..effect.clone()
            }
        });
        Self {
            findings: findings.collect(),
            effects: effects.collect(),
            ..self.clone()
        }
    }

    fn compare(&self, run: &GatedRun<'_>, found: &Found) -> GateResult {
        let mut gone = self.gone(run, found);
        let mut result = GateResult {
            damage: BTreeMap::new(),
            lines: Vec::new(),
        };
        for (harm, faults) in found {
            let own = self.find(harm);
            let joined = own
                .is_none()
                .then(|| self.entry_of_same_update(harm, found, run))
                .flatten();
            if let Some(entry) = joined {
                let note = format!("`{}` has joined the accepted {}", harm.state, entry.harm());
                result.lines.push((Status::Note, note));
            }
            let entry = own
                .or(joined)
                .or_else(|| self.entry_of_same_work(harm, run));
            // The resemblance is only a hint, so the damage still fails the gate.
            let renamed = entry
                .is_none()
                .then(|| take(&mut gone, |old| old.resembles(harm)))
                .flatten();
            let excesses = own.map_or_default(|own| run.excesses(own, harm, found));
            for (class, tests) in faults {
                let mut excesses = excesses.iter();
                let growth = excesses
                    .find(|(trigger, excess)| trigger.class() == *class && excess.is_growth());
                let status = match (entry, renamed, growth) {
                    (.., Some((trigger, excess))) => {
                        let Excess {
                            accepted, found, ..
                        } = excess;
                        let growth = format!("from {accepted} to {found} under `{trigger}`");
                        (
                            Status::New,
                            format!("{harm}; the damage has grown {growth}"),
                        )
                    }
                    (Some(entry), ..) if entry.faults.contains(class) => {
                        (Status::Known, entry.reason.clone().unwrap_or_default())
                    }
                    _ if run.has_refuted(harm, tests) => (Status::NotRepeated, String::new()),
                    (Some(_), ..) => (
                        Status::New,
                        format!("{harm}; it is accepted, but not for `{class}`"),
                    ),
                    (None, Some(old), _) => (
                        Status::New,
                        format!("{harm}; if it was only renamed, it replaces {}", old.harm()),
                    ),
                    (None, None, _) => (Status::New, harm.to_string()),
                };
                result.damage.insert((harm.clone(), *class), status);
            }
            result.lines.extend(describe_chance(harm, &excesses));
            if own.is_some_and(|own| own.amounts.is_empty()) {
                let mut tests = faults.values().flatten();
                if tests.any(|index| harm.amount_in(&run.outcomes[*index]) > 1) {
                    let text = format!(
                        "{harm} has no accepted amount, so it can grow unnoticed; `--accept` adds one"
                    );
                    result.lines.push((Status::Note, text));
                }
            }
        }
        let effects = self.check_effects(run);
        // Work that no longer happens, or is no longer compared, shows no damage either.
        if effects
            .iter()
            .all(|(status, _)| *status != Status::Unchecked)
        {
            let replaced = self
                .gone(run, found)
                .into_iter()
                .filter(|entry| !gone.contains(entry));
            let replaced: Vec<&Entry> = replaced.collect();
            for entry in self
                .findings
                .iter()
                .filter(|entry| !replaced.contains(entry))
            {
                result
                    .lines
                    .extend(self.describe_absence(entry, found, run));
            }
        }
        result.lines.extend(effects);
        result.lines.extend(self.check_tested(run));
        for (job, reason) in run.untested() {
            if !self.untested.contains(job) {
                result.lines.push((
                    Status::Untested,
                    format!("the job `{job}` never ran: {reason}"),
                ));
            }
        }
        result.lines.sort_by_key(|(status, _)| *status);
        result
    }

    /// Returns the tests that should run again after fresh control runs, so that bad luck cannot fail the
    /// gate. Call this until it returns none, and add the outcomes to [`GatedRun::repeated`] each time.
    ///
    /// A few tests of each new harm run once more. A test with more damage than accepted runs several times.
    pub fn suspects(&self, run: &GatedRun<'_>) -> Vec<TestCase> {
        let found = run.found();
        let accepted = self.renamed_for(run, &found);
        let result = accepted.compare(run, &found);
        let mut suspects = BTreeSet::<usize>::new();
        for (harm, faults) in &found {
            let entry = accepted.find(harm);
            for (class, tests) in faults {
                let is_new = result.damage[&(harm.clone(), *class)].0 == Status::New
                    && entry.is_none_or(|entry| !entry.faults.contains(class));
                // A pair is planned from the outcome of its first fault, and so cannot run by itself.
                if is_new && class.then.is_none() && run.repeated.is_empty() {
                    suspects.extend(tests.iter().take(MAX_REPEATS));
                }
            }
            let excesses = entry.map_or_default(|entry| run.excesses(entry, harm, &found));
            let open = excesses.values().filter(|excess| {
                excess.is_growth() && run.repeats_of(excess.outcome).count() < amount::MAX_REPEATS
            });
            suspects.extend(open.map(|excess| excess.outcome));
        }
        suspects
            .into_iter()
            .map(|index| run.outcomes[index].test.clone())
            .collect()
    }

    /// Returns whether the file seems to have an entry for all errors of `finding`. Only the whole run can tell
    /// to which action an entry without one belongs.
    pub fn lists(&self, finding: &Finding) -> bool {
        let mut errors = finding
            .pieces
            .iter()
            .filter(|piece| piece.warning.is_none());
        errors.all(|piece| {
            let job = split_job(&piece.job).0.to_owned();
            let entry = self.find(&Harm::of(piece));
            entry
                .or_else(|| {
                    self.find(&Harm {
                        job,
                        ..Harm::of(piece)
                    })
                })
                .is_some_and(|entry| entry.faults.contains(&piece.trigger.class()))
        })
    }

    fn find(&self, harm: &Harm) -> Option<&Entry> {
        self.findings.iter().find(|entry| entry.harm() == *harm)
    }

    /// Returns whether `run` has every test of these `faults` in `job` that the accepted run had.
    fn is_repeated_by(&self, run: &GatedRun<'_>, job: &str, faults: Faults) -> bool {
        run.selects_job(job)
            && self.tested.iter().all(|(process, triggers)| {
                // Only single faults are listed as tested.
                let mut own = triggers.iter().filter(|trigger| {
                    trigger.class()
                        == Trigger {
                            then: None,
                            ..faults
                        }
                });
                own.all(|trigger| {
                    run.is_exhaustive(
                        process,
                        Trigger {
                            then: faults.then.map(|_| trigger.fault),
                            ..*trigger
                        },
                    )
                })
            })
    }

    /// Returns whether `run` would have shown the damage of `entry` under `class`. A narrow run does if it
    /// has finished the tests of all faults that caused the damage.
    fn covers(&self, run: &GatedRun<'_>, entry: &Entry, class: Faults) -> bool {
        let mut causes = entry.causes(class).peekable();
        self.is_repeated_by(run, &entry.job, class)
            || causes.peek().is_some() && causes.all(|cause| run.has_finished(&entry.job, cause))
    }

    /// Returns the entries that `run` would have found again, but did not.
    fn gone(&self, run: &GatedRun<'_>, found: &Found) -> Vec<&Entry> {
        let is_gone = |entry: &&Entry| {
            !found.contains_key(&entry.harm())
                && entry
                    .faults
                    .iter()
                    .all(|faults| self.covers(run, entry, *faults))
        };
        self.findings.iter().filter(is_gone).collect()
    }

    /// Describes the faults under which the damage of `entry` was tested and did not occur.
    fn describe_absence(
        &self,
        entry: &Entry,
        found: &Found,
        run: &GatedRun<'_>,
    ) -> Vec<(Status, String)> {
        let harm = entry.harm();
        let absent = entry
            .faults
            .iter()
            .filter(|class| found.get(&harm).is_none_or(|now| !now.contains_key(class)));
        let mut fixed = Vec::new();
        let mut gone = Vec::new();
        for class in absent {
            let mut causes: BTreeSet<Trigger> = entry.causes(*class).collect();
            if causes.is_empty() {
                let tested = self.tested.values().flatten();
                causes.extend(tested.filter(|trigger| trigger.class() == *class));
            }
            causes.retain(|cause| run.has_finished(&entry.job, *cause));
            if self.covers(run, entry, *class) {
                fixed.extend(
                    run.has_retested(&entry.job, *class)
                        .then(|| format!("`{class}`")),
                );
            } else {
                gone.extend(causes.iter().map(|cause| format!("`{cause}`")));
            }
        }
        let fixed = match fixed.len() {
            0 => None,
            count if count == entry.faults.len() => Some(harm.to_string()),
            _ => Some(format!("{harm}, for {}", fixed.join(" and "))),
        };
        let gone = (!gone.is_empty()).then(|| {
            format!(
                "{harm}, under {}; a full run can show that it is fixed",
                gone.join(" and ")
            )
        });
        let lines = [(Status::Fixed, fixed), (Status::Gone, gone)].into_iter();
        lines
            .filter_map(|(status, text)| Some((status, text?)))
            .collect()
    }

    /// Returns the entry that covers the damage of a new sample, because the same process does the same work
    /// for an accepted action. The sample is then only another input of that job.
    fn entry_of_same_work(&self, harm: &Harm, run: &GatedRun<'_>) -> Option<&Entry> {
        let (process, action) = split_job(&harm.job);
        let mut kinds = run
            .plan
            .flows
            .iter()
            .filter_map(|flow| flow.kind.as_deref());
        let is_new_sample = kinds.any(|kind| is_sample(kind) && Some(action_of(kind)) == action)
            && addresses(&self.effects, action).is_empty();
        let work = addresses(&run.plan.coverage.effects.changed, action);
        self.findings.iter().find(|entry| {
            let (own_process, own_action) = split_job(&entry.job);
            is_new_sample
                && (own_process, &entry.state, entry.damage) == (process, &harm.state, harm.damage)
                && !work.is_empty()
                && addresses(&self.effects, own_action) == work
        })
    }

    /// Returns the entry that covers the damage to a column which an accepted `update` has gained.
    /// The window and its cause are then the same.
    fn entry_of_same_update(
        &self,
        harm: &Harm,
        found: &Found,
        run: &GatedRun<'_>,
    ) -> Option<&Entry> {
        let address = harm.state.address()?;
        let (table, column) = address.rsplit_once('.')?;
        // An accepted count of attempts must not cover a balance that now grows twice too.
        if harm.damage == Mark::Duplicated
            || self
                .effects
                .iter()
                .any(|effect| effect.address() == address)
        {
            return None;
        }
        let calls = || {
            run.plan
                .flows
                .iter()
                .flat_map(|flow| &flow.calls)
                .map(|call| &call.call)
        };
        self.findings.iter().find(|entry| {
            let known = entry
                .state
                .address()
                .and_then(|address| address.rsplit_once('.'));
            let is_set_together = known.is_some_and(|(known_table, known)| {
                known_table == table
                    && calls()
                        .any(|call| updates(call, table, column) && updates(call, table, known))
            });
            is_set_together && entry.job == harm.job && found.get(&entry.harm()) == found.get(harm)
        })
    }

    /// Describes the accepted effects that are lost, renamed or newly ignored.
    fn check_effects(&self, run: &GatedRun<'_>) -> Vec<(Status, String)> {
        let coverage = &run.plan.coverage;
        let mut selected = self.effects.clone();
        selected.retain(|effect| run.selects_action(effect.kind.as_deref()));
        let tables = coverage
            .compared
            .get(&StoreKind::Table)
            .map_or(&[][..], Vec::as_slice);
        let mut lines = Vec::new();
        for (effect, fate) in coverage.effects.trace(&selected, tables) {
            let address = effect.address();
            let mut ignored = coverage
                .ignored
                .iter()
                .filter(|entry| !self.ignored.contains(*entry));
            // An entry can also name a part of the effect, such as one column of its table.
            let hiding = ignored.find(|entry| covers(entry, &address) || covers(&address, entry));
            let (status, text) = match (hiding, fate) {
                // The line for its table names the entry already.
                (Some(_), _) if effect.column.is_some() => continue,
                (Some(entry), _) => (
                    Status::Unchecked,
                    format!("{effect}, because `explore.ignore` now has `{entry}`"),
                ),
                (None, Fate::Kept) => continue,
                (None, Fate::Renamed(new)) => {
                    (Status::Note, format!("{new} has replaced {effect}"))
                }
                (None, Fate::Lost) => {
                    let verb = effect.count.map_or("change".to_owned(), |count| {
                        let verb = if effect.column.is_some() {
                            "update"
                        } else {
                            "request"
                        };
                        format!("{verb} {count} times")
                    });
                    (
                        Status::Unchecked,
                        format!(
                            "{effect}, which the fault-free runs no longer {verb}; check whether this work was removed on purpose"
                        ),
                    )
                }
            };
            lines.push((status, text));
        }
        lines
    }

    /// Describes the faults that were tested when the findings were accepted, but not in `run`.
    /// Such a fault is only a note if the options of the run leave it out.
    fn check_tested(&self, run: &GatedRun<'_>) -> Vec<(Status, String)> {
        let tested = run.tested();
        let mut lines = Vec::new();
        let mut skipped = Vec::new();
        for (process, triggers) in &self.tested {
            for trigger in triggers {
                let name = format!("`{trigger}` in `{process}`");
                if !run.selects(process, *trigger) {
                    skipped.push(name);
                } else if run.has_all_jobs()
                    && !can_be_ruled_out(trigger.fault.class())
                    && !tested
                        .get(process)
                        .into_iter()
                        .flatten()
                        .any(|now| now.class() == trigger.class())
                {
                    lines.push((
                        Status::Unchecked,
                        format!("{name}, which has no test anymore"),
                    ));
                }
            }
        }
        skipped.extend((!run.has_all_jobs()).then(|| "the other jobs".to_owned()));
        if !skipped.is_empty() {
            let skipped = rehearsal_core::text::short_list(skipped);
            lines.push((
                Status::Note,
                format!("the options of this run leave out {skipped}"),
            ));
        }
        lines
    }

    /// Accepts the findings of `run`. Keeps the reasons, and whatever `run` did not test.
    pub fn accept(&mut self, run: &GatedRun<'_>) {
        let found = run.found();
        *self = self.renamed_for(run, &found);
        let mut gone = self.gone(run, &found);
        let mut entries: BTreeMap<Harm, Entry> = BTreeMap::new();
        for old in &self.findings {
            let mut entry = old.clone();
            entry.faults.retain(|class| !self.covers(run, old, *class));
            entry.amounts.retain(|trigger, _| {
                entry.faults.contains(&trigger.class()) && !run.has_finished(&old.job, *trigger)
            });
            entries.insert(entry.harm(), entry);
        }
        for (harm, faults) in &found {
            let old = self.find(harm);
            let entry = entries.entry(harm.clone()).or_insert_with(|| Entry {
                reason: take(&mut gone, |old| old.resembles(harm))
                    .and_then(|old| old.reason.clone()),
                job: harm.job.clone(),
                state: harm.state.clone(),
                damage: harm.damage,
                faults: BTreeSet::new(),
                amounts: BTreeMap::new(),
                samples: 0,
            });
            let kept_samples = if entry.faults.is_empty() {
                0
            } else {
                entry.samples
            };
            entry.samples = run.count_samples(faults).max(kept_samples);
            for (class, tests) in faults {
                let is_accepted = old.is_some_and(|old| old.faults.contains(class));
                if !is_accepted && run.has_refuted(harm, tests) {
                    continue;
                }
                entry.faults.insert(*class);
                for (trigger, amounts) in run.amounts(harm, tests) {
                    let largest = amounts.into_iter().map(|(amount, _)| amount).max();
                    let before = old.and_then(|old| old.amounts.get(&trigger));
                    let amount = match (largest, before, entry.amounts.get(&trigger)) {
                        (None, ..) | (_, Some(Amount::Any), _) => Amount::Any,
                        // The tests that did not run may have more.
                        (Some(now), _, Some(Amount::UpTo(kept))) => Amount::UpTo(now.max(*kept)),
                        (Some(now), ..) => Amount::UpTo(now),
                    };
                    entry.amounts.insert(trigger, amount);
                }
            }
        }
        self.findings = entries
            .into_values()
            .filter(|entry| !entry.faults.is_empty())
            .collect();
        for (process, triggers) in &mut self.tested {
            triggers.retain(|trigger| !run.has_all_jobs() || !run.selects(process, *trigger));
        }
        for (process, triggers) in run.tested() {
            self.tested.entry(process).or_default().extend(triggers);
        }
        self.tested.retain(|_, triggers| !triggers.is_empty());
        let coverage = &run.plan.coverage;
        let is_selected = |effect: &Effect| run.selects_action(effect.kind.as_deref());
        self.effects.retain(|effect| !is_selected(effect));
        let effects = coverage.effects.changed.iter();
        self.effects
            .extend(effects.filter(|effect| is_selected(effect)).cloned());
        self.untested
            .retain(|job| !run.has_all_jobs() && !coverage.jobs.explored.contains_key(job));
        let untested = run.untested().into_keys();
        self.untested.extend(untested.map(str::to_owned));
        self.ignored = coverage.ignored.iter().cloned().collect();
    }
}

/// Removes and returns the first item that fits, so that it cannot explain a second change.
fn take<'a, T>(items: &mut Vec<&'a T>, fits: impl Fn(&T) -> bool) -> Option<&'a T> {
    let position = items.iter().position(|candidate| fits(candidate))?;
    Some(items.remove(position))
}

fn effect_to_yaml(effect: &Effect) -> String {
    let fields = [
        ("kind", effect.kind.as_deref().map(scalar)),
        ("state", Some(scalar(&effect.state))),
        ("column", effect.column.as_deref().map(scalar)),
        // Without quotes, some digests would be numbers.
        (
            "digest",
            effect.digest.as_ref().map(|digest| format!("{digest:?}")),
        ),
        ("count", effect.count.map(|count| count.to_string())),
    ];
    let fields = fields
        .into_iter()
        .filter_map(|(name, value)| Some(format!("{name}: {}", value?)));
    format!("  - {{ {} }}", fields.collect::<Vec<_>>().join(", "))
}

impl AcceptedFile for AcceptedFindings {
    const DEFAULT_FILE: &'static str = "rehearsal-explored.yaml";
    const VERSION: u32 = VERSION;

    // Each entry has its own lines, and no line depends on its neighbors, so that Git can merge the
    // changes of two branches.
    fn to_yaml(&self) -> String {
        let mut text = "# The findings that `rehearse explore --check` accepts. You can add a `reason` to each one.\n\
            # `rehearse explore --accept` rewrites this file, and keeps the reasons but not comments.\n"
            .to_owned();
        let is_rollout =
            self.rollout.is_some() && self.findings.is_empty() && self.tested.is_empty();
        if is_rollout {
            "# The problems that `rehearse rollout --check` accepts.\n".clone_into(&mut text);
        }
        let _ = writeln!(text, "\nversion: {}", self.version);
        let mut section = |name: &str, empty: &str, items: Vec<String>| {
            let _ = match items.as_slice() {
                [] => writeln!(text, "\n{name}: {empty}"),
                items => writeln!(text, "\n{name}:\n{}", items.join("\n").trim_end()),
            };
        };
        if let Some(problems) = &self.rollout {
            let problems = problems.iter().map(AcceptedProblem::to_yaml);
            section("rollout", "[]", problems.collect());
        }
        if is_rollout {
            return text;
        }
        let entries = self.findings.iter().map(|entry| {
            let damage = serde_json::json!(entry.damage);
            let faults: Vec<String> = entry.faults.iter().map(Faults::to_string).collect();
            let mut text = format!(
                "  - job: {}\n    state: {}\n    damage: {}\n    faults: [{}]\n",
                scalar(&entry.job),
                scalar(&entry.state.to_string()),
                damage.as_str().unwrap_or_default(),
                faults.join(", ")
            );
            let amounts = entry
                .amounts
                .iter()
                .map(|(trigger, amount)| format!("{trigger}: {amount}"));
            let amounts: Vec<String> = amounts.collect();
            if !amounts.is_empty() {
                let _ = writeln!(text, "    amounts: {{ {} }}", amounts.join(", "));
            }
            if entry.samples > 0 {
                let _ = writeln!(text, "    samples: {}", entry.samples);
            }
            let reason = entry
                .reason
                .iter()
                .map(|reason| format!("    reason: {}\n", scalar(reason)));
            text.extend(reason);
            text
        });
        section("findings", "[]", entries.collect());
        let tested = self.tested.iter().map(|(process, triggers)| {
            let triggers: Vec<String> = triggers.iter().map(Trigger::to_string).collect();
            format!("  {}: [{}]", scalar(process), triggers.join(", "))
        });
        section("tested", "{}", tested.collect());
        section(
            "effects",
            "[]",
            self.effects.iter().map(effect_to_yaml).collect(),
        );
        let ignored = self
            .ignored
            .iter()
            .map(|entry| format!("  - {}", scalar(entry)));
        section("ignored", "[]", ignored.collect());
        if !self.untested.is_empty() {
            section(
                "untested",
                "[]",
                self.untested
                    .iter()
                    .map(|job| format!("  - {}", scalar(job)))
                    .collect(),
            );
        }
        text
    }
}
