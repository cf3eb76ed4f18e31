//! The release gate of `rehearse explore`. `--accept` saves the findings, and `--check` compares
//! new findings with the saved ones.
//!
//! An entry names a job, its damage and the classes of faults that cause it. It has no calls, counts or
//! sample numbers, because those change with timing and with harmless edits.
//!
//! The gate fails if damage is new. It also fails if the exploration can see less than before, because a
//! bug could then hide in the part that it no longer sees.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write as _};

use rehearsal_core::ids::RoleName;
use rehearsal_core::state::StoreKind;
use rehearsal_manifest::sample::{action_of, is_sample};
use rehearsal_run::accepted::{AcceptedFile, scalar};
use serde::Deserialize;

use crate::compare::covers;
use crate::judge::damage::{Damaged, Trigger, damage};
use crate::model::effects::{Effect, Fate, updates};
use crate::model::fault_kind::{FaultClass, FaultKind};
use crate::model::mark::Mark;
use crate::model::outcome::Outcome;
use crate::model::point::TestCase;
use crate::model::request::Request;
use crate::plan::TestPlan;
use crate::report::finding::{Finding, Piece, findings};

/// New damage is run again in at most this many of its tests.
const MAX_REPEATS: usize = 3;

type Faults = Trigger<FaultClass>;
/// The tests that show each harm under each class of faults, as indexes into the outcomes.
type Found = BTreeMap<Harm, BTreeMap<Faults, BTreeSet<usize>>>;

/// The findings that a team has accepted, and what the exploration saw at that time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AcceptedFindings {
    findings: Vec<Entry>,
    /// The faults that were tested, by process.
    tested: BTreeMap<String, BTreeSet<Trigger>>,
    /// What the fault-free runs change.
    effects: BTreeSet<Effect>,
    /// The entries of `explore.ignore`.
    ignored: BTreeSet<String>,
    /// The job types that never ran.
    #[serde(default)]
    untested: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    /// The name of a job, a route or a process.
    job: String,
    state: Damaged,
    damage: Mark,
    faults: BTreeSet<Faults>,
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
        self.jobs.is_empty()
            || self.jobs.iter().any(|name| name == job)
            || self.plan.tests.iter().any(hits_it)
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
            let key = self.outcomes[*index].test.key();
            let again = self
                .repeated
                .iter()
                .find(|outcome| outcome.test.key() == key);
            again.is_some_and(|again| {
                let has_verdict = again.mark == Mark::Survived || again.mark.is_failure();
                has_verdict && damage(again).keys().all(|key| key.state != harm.state)
            })
        })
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

/// Returns whether a fix can leave no place for such a fault. An atomic update leaves no calls that could
/// race, and a job that holds no lease cannot lose one.
fn can_be_ruled_out(class: FaultClass) -> bool {
    matches!(class, FaultClass::Race | FaultClass::Repeat)
}

/// How one finding or effect compares with the accepted ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Status {
    /// The damage is not accepted.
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
    /// Compares the findings of `run` with the accepted ones.
    pub fn check(&self, run: &GatedRun<'_>) -> GateResult {
        let found = run.found();
        let mut gone = self.gone(run, &found);
        let mut result = GateResult {
            damage: BTreeMap::new(),
            lines: Vec::new(),
        };
        for (harm, faults) in &found {
            let own = self.find(harm);
            let entry = own.or_else(|| self.entry_of_same_update(harm, &found, run));
            if let Some(entry) = entry.filter(|_| own.is_none()) {
                let note = format!("`{}` has joined the accepted {}", harm.state, entry.harm());
                result.lines.push((Status::Note, note));
            }
            // The resemblance is only a hint, so the damage still fails the gate.
            let renamed = entry
                .is_none()
                .then(|| take(&mut gone, |old| old.resembles(harm)))
                .flatten();
            for (class, tests) in faults {
                let status = match (entry, renamed) {
                    (Some(entry), _) if entry.faults.contains(class) => {
                        (Status::Known, entry.reason.clone().unwrap_or_default())
                    }
                    _ if run.has_refuted(harm, tests) => (Status::NotRepeated, String::new()),
                    (Some(_), _) => (
                        Status::New,
                        format!("{harm}; it is accepted, but not for `{class}`"),
                    ),
                    (None, Some(old)) => (
                        Status::New,
                        format!("{harm}; if it was only renamed, it replaces {}", old.harm()),
                    ),
                    (None, None) => (Status::New, harm.to_string()),
                };
                result.damage.insert((harm.clone(), *class), status);
            }
        }
        let effects = self.check_effects(run);
        // Work that no longer happens, or is no longer compared, shows no damage either.
        if effects
            .iter()
            .all(|(status, _)| *status != Status::Unchecked)
        {
            let remaining = self
                .findings
                .iter()
                .filter(|entry| found.contains_key(&entry.harm()));
            let fixed = gone
                .into_iter()
                .chain(remaining)
                .filter_map(|entry| self.describe_fixed(entry, &found, run));
            result.lines.extend(fixed.map(|text| (Status::Fixed, text)));
        }
        result.lines.extend(effects);
        result.lines.extend(self.check_tested(run));
        for (job, reason) in run.plan.coverage.jobs.untested() {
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

    /// Returns a few tests for each harm that is new. If they show it again after fresh control runs, it
    /// does not come from an unlucky control run.
    pub fn suspects(&self, run: &GatedRun<'_>) -> Vec<TestCase> {
        let result = self.check(run);
        let mut suspects = BTreeSet::<usize>::new();
        for (harm, faults) in run.found() {
            for (class, tests) in faults {
                // A pair is planned from the outcome of its first fault, and so cannot run by itself.
                if result.damage[&(harm.clone(), class)].0 == Status::New && class.then.is_none() {
                    suspects.extend(tests.into_iter().take(MAX_REPEATS));
                }
            }
        }
        suspects
            .into_iter()
            .map(|index| run.outcomes[index].test.clone())
            .collect()
    }

    /// Returns whether the file has an entry for all errors of `finding`.
    pub fn lists(&self, finding: &Finding) -> bool {
        finding
            .pieces
            .iter()
            .filter(|piece| piece.warning.is_none())
            .all(|piece| {
                self.find(&Harm::of(piece))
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

    /// Returns the entries that `run` would have found again, but did not.
    fn gone(&self, run: &GatedRun<'_>, found: &Found) -> Vec<&Entry> {
        let is_gone = |entry: &&Entry| {
            !found.contains_key(&entry.harm())
                && entry
                    .faults
                    .iter()
                    .all(|faults| self.is_repeated_by(run, &entry.job, *faults))
        };
        self.findings.iter().filter(is_gone).collect()
    }

    /// Describes `entry` if any of its faults no longer causes the damage.
    fn describe_fixed(&self, entry: &Entry, found: &Found, run: &GatedRun<'_>) -> Option<String> {
        let harm = entry.harm();
        let fixed = entry.faults.iter().filter(|faults| {
            found.get(&harm).is_none_or(|now| !now.contains_key(faults))
                && self.is_repeated_by(run, &entry.job, **faults)
                && run.has_retested(&entry.job, **faults)
        });
        let fixed: Vec<String> = fixed.map(|faults| format!("`{faults}`")).collect();
        match fixed.len() {
            0 => None,
            count if count == entry.faults.len() => Some(harm.to_string()),
            _ => Some(format!("{harm}, for {}", fixed.join(" and "))),
        }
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
                } else if run.jobs.is_empty()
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
        skipped.extend((!run.jobs.is_empty()).then(|| "the other jobs".to_owned()));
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
        let mut gone = self.gone(run, &found);
        let mut entries: BTreeMap<Harm, Entry> = BTreeMap::new();
        for entry in &self.findings {
            let mut entry = entry.clone();
            entry
                .faults
                .retain(|faults| !self.is_repeated_by(run, &entry.job, *faults));
            entries.insert(entry.harm(), entry);
        }
        for (harm, faults) in found {
            let entry = entries.entry(harm.clone()).or_insert_with(|| Entry {
                reason: take(&mut gone, |old| old.resembles(&harm))
                    .and_then(|old| old.reason.clone()),
                job: harm.job.clone(),
                state: harm.state.clone(),
                damage: harm.damage,
                faults: BTreeSet::new(),
            });
            let repeated = faults
                .into_iter()
                .filter(|(_, tests)| !run.has_refuted(&harm, tests));
            entry.faults.extend(repeated.map(|(faults, _)| faults));
        }
        self.findings = entries
            .into_values()
            .filter(|entry| !entry.faults.is_empty())
            .collect();
        for (process, triggers) in &mut self.tested {
            triggers.retain(|trigger| !run.jobs.is_empty() || !run.selects(process, *trigger));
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
            .retain(|job| !run.jobs.is_empty() && !coverage.jobs.explored.contains_key(job));
        let untested = coverage.jobs.untested().into_keys();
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

    // Each entry has its own lines, and no line depends on its neighbors, so that Git can merge the
    // changes of two branches.
    fn to_yaml(&self) -> String {
        let mut text = "# The findings that `rehearse explore --check` accepts. You can add a `reason` to each one.\n\
            # `rehearse explore --accept` rewrites this file, and keeps the reasons but not comments.\n"
            .to_owned();
        let mut section = |name: &str, empty: &str, items: Vec<String>| {
            let _ = match items.as_slice() {
                [] => writeln!(text, "\n{name}: {empty}"),
                items => writeln!(text, "\n{name}:\n{}", items.join("\n").trim_end()),
            };
        };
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

#[cfg(test)]
mod tests {
    use rehearsal_run::accepted::parse;

    use super::Status::{Fixed, Known, New, Note, Unchecked};
    use super::*;
    use crate::compare::DifferenceKind::{self, Duplicate, Missing};
    use crate::for_tests::{after, failed, flow, outcome};
    use crate::model::fault_kind::FaultKind::{Kill, Rejected};
    use crate::model::flow::Flow;

    const MAIL: (DifferenceKind, &str) = (Duplicate, "partner/mail");
    const CHARGE: (DifferenceKind, &str) = (Duplicate, "partner/charges");

    struct Explored {
        plan: TestPlan,
        outcomes: Vec<Outcome>,
        faults: Vec<FaultKind>,
        jobs: Vec<String>,
    }

    impl Explored {
        fn new(outcomes: &[Outcome]) -> Self {
            let tests = outcomes
                .iter()
                .map(|outcome| outcome.test.clone())
                .collect();
            let plan = TestPlan {
                tests,
                flows: vec![Flow::default()],
                ..TestPlan::default()
            };
            let outcomes = outcomes.to_vec();
            Self {
                plan,
                outcomes,
                faults: vec![Kill, Rejected],
                jobs: Vec::new(),
            }
        }

        /// Creates the kill tests of consecutive calls, each with its damage.
        fn kills(calls: &[(&str, &[(DifferenceKind, &str)])]) -> Self {
            Self::new(
                &calls
                    .iter()
                    .map(|(call, damage)| outcome(Kill, call, damage))
                    .collect::<Vec<_>>(),
            )
        }

        fn with_effects(mut self, effects: &[&str]) -> Self {
            let effects = effects.iter().map(|state| Effect {
                state: (*state).to_owned(),
                ..Effect::default()
            });
            self.plan.coverage.effects.changed = effects.collect();
            self
        }

        fn run(&self) -> GatedRun<'_> {
            GatedRun {
                plan: &self.plan,
                outcomes: &self.outcomes,
                faults: &self.faults,
                processes: &[],
                jobs: &self.jobs,
                every: false,
                repeated: &[],
                denies_warnings: false,
            }
        }

        fn accepted(&self) -> AcceptedFindings {
            let mut accepted = AcceptedFindings::default();
            accepted.accept(&self.run());
            accepted
        }

        fn compared_with(&self, before: &Self) -> Vec<Status> {
            let result = before.accepted().check(&self.run());
            let all = result.damage.into_values().chain(result.lines);
            all.map(|(status, _)| status).collect()
        }
    }

    fn duplicate_mail() -> Explored {
        Explored::kills(&[("a", &[]), ("b", &[MAIL]), ("c", &[]), ("d", &[])])
    }

    #[test]
    fn known_damage_passes_if_its_calls_change() {
        let edited = Explored::kills(&[("x", &[MAIL]), ("y", &[MAIL]), ("z", &[])]);
        assert_eq!(edited.compared_with(&duplicate_mail()), [Known]);
    }

    #[test]
    fn new_damage_cannot_hide_behind_known_damage() {
        let both = Explored::kills(&[("b", &[MAIL, CHARGE])]);
        assert_eq!(both.compared_with(&duplicate_mail()), [New, Known]);
    }

    #[test]
    fn damage_is_known_for_a_whole_class_of_faults() {
        let under = |fault| Explored::new(&[outcome(Kill, "a", &[]), outcome(fault, "b", &[MAIL])]);
        assert_eq!(
            under(FaultKind::LostReply).compared_with(&under(Rejected)),
            [Known]
        );
        assert_eq!(under(Kill).compared_with(&under(FaultKind::Race))[0], New);
        let lost = Explored::kills(&[("b", &[(Missing, "partner/mail")])]);
        assert_eq!(lost.compared_with(&duplicate_mail()), [New, Fixed]);
    }

    #[test]
    fn an_entry_does_not_depend_on_the_number_of_a_sample() {
        let sample = |kind: &str| {
            let mut lost = failed(after(Kill, "take"), &[(Missing, "a")]);
            lost.test.kind = Some(kind.to_owned());
            let mut explored = Explored::new(&[lost]);
            explored.plan.flows = vec![flow("take, insert a")];
            explored.plan.flows[0].kind = Some(kind.to_owned());
            explored
        };
        assert_eq!(sample("ship#2").compared_with(&sample("ship#1")), [Known]);
        assert_eq!(sample("pack#1").compared_with(&sample("ship#1")), [New]);
    }

    #[test]
    fn a_run_of_one_job_leaves_the_entries_of_the_others_alone() {
        let explore = |jobs: &[&str], damage: &[(DifferenceKind, &str)]| {
            let mut explored = Explored::new(&[]);
            explored.plan.flows.clear();
            for job in jobs {
                let kind = Some(format!("{job}#1"));
                let mut outcome = failed(after(Kill, "take"), damage);
                outcome.test.kind.clone_from(&kind);
                explored.plan.tests.push(outcome.test.clone());
                explored.outcomes.push(outcome);
                explored.plan.flows.push(Flow {
                    kind,
                    ..flow("take, insert a")
                });
                explored.plan.coverage.effects.changed.insert(Effect {
                    kind: Some((*job).to_owned()),
                    state: (*job).to_owned(),
                    ..Effect::default()
                });
            }
            explored
        };
        let select = |name: &str, damage| Explored {
            jobs: vec![name.to_owned()],
            ..explore(&["ship"], damage)
        };
        let whole = explore(&["pack", "ship"], &[MAIL]);
        assert_eq!(select("ship", &[MAIL]).compared_with(&whole), [Known, Note]);
        assert_eq!(select("ship", &[]).compared_with(&whole), [Fixed, Note]);
        // Another sample of the job may still show the damage.
        assert_eq!(select("ship#1", &[]).compared_with(&whole), [Note]);

        let mut accepted = whole.accepted();
        accepted.accept(&select("ship", &[MAIL]).run());
        assert_eq!(accepted, whole.accepted());
        accepted.accept(&select("ship", &[]).run());
        let jobs = accepted.findings.iter().map(|entry| entry.job.as_str());
        assert_eq!(jobs.collect::<Vec<_>>(), ["worker (pack)"]);
    }

    #[test]
    fn new_damage_passes_only_if_a_repeat_has_a_verdict_without_it() {
        let accepted = Explored::kills(&[("b", &[])]).accepted();
        let new = Explored::kills(&[("b", &[MAIL])]);
        assert_eq!(
            accepted.suspects(&new.run()),
            [new.outcomes[0].test.clone()]
        );
        let status = |again: Outcome| {
            let result = accepted.check(&GatedRun {
                repeated: &[again],
                ..new.run()
            });
            result.damage.into_values().next().unwrap().0
        };
        let survived = outcome(Kill, "b", &[]);
        assert_eq!(status(survived.clone()), Status::NotRepeated);
        assert_eq!(status(outcome(Kill, "b", &[MAIL])), New);
        assert_eq!(
            status(Outcome {
                mark: Mark::Unreached,
                ..survived
            }),
            New
        );
    }

    #[test]
    fn a_warning_needs_an_entry_only_if_warnings_are_denied() {
        let refused = Explored::new(&[outcome(FaultKind::PermanentError, "b", &[(Missing, "a")])]);
        let count = |denies_warnings| {
            GatedRun {
                denies_warnings,
                ..refused.run()
            }
            .found()
            .len()
        };
        assert_eq!([false, true].map(count), [0, 1]);
    }

    #[test]
    fn harness_error_is_never_known() {
        let mut broken = duplicate_mail();
        broken.outcomes[1].mark = Mark::Error;
        assert_eq!(broken.accepted().findings, []);
        let result = duplicate_mail().accepted().check(&broken.run());
        assert_eq!(result.lines, [], "the finding is not fixed either");
    }

    #[test]
    fn renamed_damage_is_new_and_keeps_its_reason_when_it_is_accepted() {
        let mut accepted = duplicate_mail().accepted();
        accepted.findings[0].reason = Some("harmless".to_owned());
        let renamed = Explored::kills(&[("b", &[(Duplicate, "partner/v2/mail")])]);
        let result = accepted.check(&renamed.run());
        let statuses: Vec<_> = result.damage.into_values().chain(result.lines).collect();
        assert!(matches!(&statuses[..], [(New, text)] if text.contains("`partner/mail`")));
        accepted.accept(&renamed.run());
        let [entry] = &accepted.findings[..] else {
            panic!("{accepted:?}")
        };
        assert_eq!(
            (entry.state.address().unwrap(), entry.reason.as_deref()),
            ("partner/v2/mail", Some("harmless"))
        );
    }

    #[test]
    fn only_a_run_with_the_right_tests_can_fix_a_finding() {
        let fixed = || Explored::kills(&[("a", &[]), ("b", &[])]);
        let mut shard = fixed();
        let mut other_fault = Explored::new(&[outcome(Rejected, "b", &[])]);
        shard.outcomes.pop();
        other_fault.faults = vec![Rejected];
        for (run, statuses, remaining) in [
            (fixed(), &[Fixed][..], 0),
            (shard, &[], 1),
            (other_fault, &[Note], 1),
        ] {
            assert_eq!(run.compared_with(&duplicate_mail()), statuses);
            let mut accepted = duplicate_mail().accepted();
            accepted.accept(&run.run());
            assert_eq!(accepted.findings.len(), remaining);
        }
    }

    #[test]
    fn effect_may_be_renamed_but_not_removed_or_ignored() {
        let with = |effects: &[&str]| Explored::kills(&[("a", &[])]).with_effects(effects);
        let before = with(&["orders", "partner/charges"]);
        assert_eq!(
            with(&["orders", "partner/charges", "log"]).compared_with(&before),
            []
        );
        assert_eq!(
            with(&["orders", "partner/payments"]).compared_with(&before),
            [Note]
        );
        assert_eq!(with(&["orders", "log"]).compared_with(&before), [Unchecked]);
        let mut unused = with(&["log", "partner/charges"]);
        assert_eq!(unused.compared_with(&before), [Note]);
        unused.plan.coverage.compared = [(StoreKind::Table, vec!["orders".to_owned()])].into();
        assert_eq!(unused.compared_with(&before), [Unchecked]);
        for (entry, effects, statuses) in [
            ("orders", &["log", "partner/charges"][..], &[Unchecked][..]),
            ("orders.total", &["orders", "partner/charges"], &[Unchecked]),
            ("log", &["orders", "partner/charges"], &[]),
        ] {
            let mut ignoring = with(effects);
            ignoring.plan.coverage.ignored = vec![entry.to_owned()];
            assert_eq!(ignoring.compared_with(&before), statuses, "{entry}");
        }
    }

    #[test]
    fn fault_must_stay_tested() {
        let before = Explored::new(&[outcome(Kill, "a", &[]), outcome(Rejected, "a", &[])]);
        assert_eq!(
            Explored::kills(&[("a", &[])]).compared_with(&before),
            [Unchecked]
        );
        let mut missed = Explored::new(&before.outcomes);
        missed.outcomes[1].mark = Mark::Unreached;
        assert_eq!(missed.compared_with(&before), [Unchecked]);
    }

    #[test]
    fn file_survives_writing_and_reading() {
        let odd = Explored::kills(&[
            ("a", &[(Missing, "redis/a: #{b}"), MAIL]),
            ("b", &[(DifferenceKind::Unexpected, "null")]),
        ]);
        let mut accepted = odd.with_effects(&["true", "partner/mail"]).accepted();
        accepted.findings[0].reason = Some("see \"issue\": 7\nlater".to_owned());
        for file in [accepted, AcceptedFindings::default()] {
            assert_eq!(parse::<AcceptedFindings>(&file.to_yaml()).unwrap(), file);
        }
    }

    #[test]
    fn finding_is_not_fixed_if_its_effect_or_its_test_is_gone() {
        let before = duplicate_mail().with_effects(&["partner/mail"]);
        let mut harmless = Explored::kills(&[("b", &[])]);
        assert_eq!(harmless.compared_with(&before), [Unchecked]);
        harmless = harmless.with_effects(&["partner/mail"]);
        assert_eq!(harmless.compared_with(&before), [Fixed]);
        harmless.outcomes[0].mark = Mark::Unreached;
        assert_eq!(harmless.compared_with(&before), [Unchecked]);
    }

    #[test]
    fn accepted_update_may_gain_a_column_unless_that_is_counted_twice() {
        let explored = |calls: &str, damage: &[(DifferenceKind, &str)]| {
            let mut explored = Explored::kills(&[("b", damage)]);
            explored.plan.flows = vec![flow(calls)];
            explored
        };
        let together = "update t set a = ?,b = ?";
        for (calls, kind, expected) in [
            (together, Missing, &[Known, Known, Note][..]),
            (together, Duplicate, &[Known, New]),
            (
                "update t set a = ?, update t set b = ?",
                Missing,
                &[Known, New],
            ),
        ] {
            let before = explored("update t set a = ?", &[(kind, "t.a")]);
            let after = explored(calls, &[(kind, "t.a"), (kind, "t.b")]);
            assert_eq!(after.compared_with(&before), expected, "{calls}");
        }
    }

    #[test]
    fn a_job_that_never_ran_fails_until_it_is_accepted() {
        let mut plan = TestPlan::default();
        plan.coverage.jobs.registered.insert("refund".to_owned());
        let run = GatedRun {
            jobs: &[],
            plan: &plan,
            outcomes: &[],
            faults: &[],
            processes: &[],
            every: false,
            repeated: &[],
            denies_warnings: false,
        };
        let mut accepted = AcceptedFindings::default();
        assert_eq!(
            accepted.check(&run).with_status(Status::Untested).count(),
            1
        );
        accepted.accept(&run);
        assert!(accepted.check(&run).lines.is_empty());
        assert!(accepted.to_yaml().ends_with("untested:\n  - refund\n"));
    }
}
