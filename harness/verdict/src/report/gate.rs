//! The release gate of `rehearse explore`. `--accept` saves the findings, and `--check` compares
//! new findings with the saved ones.
//!
//! The gate fails if damage is new or has grown. It also fails if the exploration can see less than
//! before, because a bug could then hide in the part that it no longer sees.
//!
//! A *trigger* is the fault, or pair of faults, under which damage occurs. Its *extent* says how
//! large the damage is, and between which calls the fault causes it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write as _};

use rehearsal_core::ids::RoleName;
use rehearsal_core::state::StoreKind;
use rehearsal_run::accepted::{AcceptedFile, scalar};
use serde::Deserialize;

use crate::compare::covers;
use crate::judge::damage::{DamageKey, Damaged, Extent, Trigger, damage, extents};
use crate::model::effects::{Effect, Fate, updates};
use crate::model::fault_kind::FaultKind;
use crate::model::mark::Mark;
use crate::model::outcome::Outcome;
use crate::model::request::Request;
use crate::plan::TestPlan;

type Faults = BTreeMap<Trigger, Extent>;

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
    damage: Mark,
    state: Damaged,
    process: String,
    /// The kind of message, if the manifest has several.
    #[serde(default)]
    kind: Option<String>,
    faults: Faults,
    /// Why the team accepts the finding. Only people write and read it.
    #[serde(default)]
    reason: Option<String>,
}

impl Entry {
    fn key(&self) -> DamageKey {
        DamageKey {
            process: self.process.clone(),
            action: self.kind.clone(),
            state: self.state.clone(),
            kind: self.damage,
        }
    }

    /// Returns whether `key` may be this entry after its state or its process was renamed.
    fn resembles(&self, key: &DamageKey) -> bool {
        self.damage == key.kind && (self.process == key.process || self.state == key.state)
    }
}

/// An exploration, as far as the gate needs it.
pub struct GatedRun<'a> {
    pub plan: &'a TestPlan,
    /// The outcomes, in plan order.
    pub outcomes: &'a [Outcome],
    /// The faults that were requested.
    pub faults: &'a [FaultKind],
    /// The processes that were requested. Empty means all.
    pub processes: &'a [RoleName],
    /// Whether each fault was injected every time.
    pub every: bool,
}

impl<'a> GatedRun<'a> {
    /// Describes the results of an exploration with the options of `request`.
    pub fn new(plan: &'a TestPlan, outcomes: &'a [Outcome], request: &'a Request) -> Self {
        Self {
            plan,
            outcomes,
            faults: &request.fault_kinds,
            processes: &request.processes,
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

    /// Returns whether the faults of `entry` were injected, and each of those tests has a verdict.
    fn has_retested(&self, entry: &Entry) -> bool {
        entry.faults.keys().all(|trigger| {
            let mut outcomes = self.outcomes.iter().filter(|outcome| {
                let test = &outcome.test;
                test.site.owner() == entry.process
                    && test.kind == entry.kind
                    && Trigger::of(test) == *trigger
            });
            // A fix such as an atomic update leaves no calls that could race.
            let has_run = trigger.fault == FaultKind::Race
                || outcomes
                    .clone()
                    .any(|outcome| outcome.mark != Mark::Unreached);
            has_run && outcomes.all(|outcome| outcome.mark != Mark::Inconclusive)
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

/// How one finding or effect compares with the accepted ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Status {
    /// The damage is not accepted, or has grown.
    New,
    /// An effect is no longer compared, or a fault is no longer tested.
    Unchecked,
    /// A job type never ran, and that is not accepted.
    Untested,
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
    /// For each kind of damage, whether it is new or known. The text is the team's reason for known
    /// damage, and says what has changed for new damage. It can be empty.
    pub(crate) damage: BTreeMap<DamageKey, (Status, String)>,
}

impl GateResult {
    /// Returns whether a test has damage, and all of it is accepted.
    pub fn is_known(&self, outcome: &Outcome) -> bool {
        let damage = damage(outcome);
        !damage.is_empty() && damage.keys().all(|key| self.accepts(key))
    }

    pub(crate) fn accepts(&self, key: &DamageKey) -> bool {
        matches!(self.damage.get(key), Some((Status::Known, _)))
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
        let found = extents(&run.plan.flows, run.outcomes);
        let mut gone = self.gone(run, &found);
        let mut notes = Vec::new();
        // Damage is known if its entry covers its extent, or if it is only a further column of an
        // accepted `update`. All other damage is new.
        let judged = found.iter().map(|(key, faults)| {
            let status = if let Some(entry) = self.find(key) {
                let known = || (Status::Known, entry.reason.clone().unwrap_or_default());
                growth(entry, faults, run).map_or_else(known, |growth| (Status::New, growth))
            } else if let Some(entry) = self.entry_of_same_update(key, &found, run) {
                notes.push((
                    Status::Note,
                    format!("`{}` has joined the accepted {}", key.state, entry.key()),
                ));
                (Status::Known, entry.reason.clone().unwrap_or_default())
            } else {
                // The resemblance is only a hint, so the damage still fails the gate.
                let renamed = take(&mut gone, |entry| entry.resembles(key));
                let detail =
                    |entry: &Entry| format!("if it was only renamed, it replaces {}", entry.key());
                (Status::New, renamed.map(detail).unwrap_or_default())
            };
            (key.clone(), status)
        });
        let mut result = GateResult {
            damage: judged.collect(),
            lines: notes,
        };
        let effects = self.check_effects(run.plan);
        // Work that no longer happens, or is no longer compared, shows no damage either.
        gone.retain(|entry| {
            let mut unchecked = effects
                .iter()
                .filter(|(_, status, _)| *status == Status::Unchecked);
            !unchecked.any(|(effect, ..)| effect.kind == entry.kind) && run.has_retested(entry)
        });
        let fixed = gone
            .iter()
            .map(|entry| (Status::Fixed, entry.key().to_string()));
        result.lines.extend(fixed);
        result
            .lines
            .extend(effects.into_iter().map(|(_, status, text)| (status, text)));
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

    /// Returns whether the file has an entry for all damage in `outcome`. Only [`Self::check`] can
    /// tell whether that damage has grown.
    pub fn lists(&self, outcome: &Outcome) -> bool {
        damage(outcome).keys().all(|key| self.find(key).is_some())
    }

    fn find(&self, key: &DamageKey) -> Option<&Entry> {
        self.findings.iter().find(|entry| entry.key() == *key)
    }

    /// Returns the entries that `run` would have found again, but did not.
    fn gone(&self, run: &GatedRun<'_>, found: &BTreeMap<DamageKey, Faults>) -> Vec<&Entry> {
        let is_gone = |entry: &&Entry| {
            !found.contains_key(&entry.key())
                && entry
                    .faults
                    .keys()
                    .all(|trigger| run.is_exhaustive(&entry.process, *trigger))
        };
        self.findings.iter().filter(is_gone).collect()
    }

    /// Returns the entry that covers the damage to a column which an accepted `update` has gained.
    /// The window and its cause are then the same.
    fn entry_of_same_update(
        &self,
        key: &DamageKey,
        found: &BTreeMap<DamageKey, Faults>,
        run: &GatedRun<'_>,
    ) -> Option<&Entry> {
        let address = key.state.address()?;
        let (table, column) = address.rsplit_once('.')?;
        let flow = run.plan.flows.iter().find(|flow| flow.kind == key.action)?;
        let mut own = self
            .effects
            .iter()
            .filter(|effect| effect.kind == key.action);
        // An accepted count of attempts must not cover a balance that now grows twice too.
        if key.kind == Mark::Duplicated || own.any(|effect| effect.address() == address) {
            return None;
        }
        let calls = || flow.calls.iter().map(|call| &call.call);
        self.findings.iter().find(|entry| {
            let is_set_together = entry
                .state
                .address()
                .and_then(|address| address.rsplit_once('.'))
                .is_some_and(|(known_table, known)| {
                    known_table == table
                        && calls()
                            .any(|call| updates(call, table, column) && updates(call, table, known))
                });
            is_set_together
                && entry.process == key.process
                && entry.kind == key.action
                && found.get(&entry.key()) == found.get(key)
        })
    }

    /// Describes the accepted effects that are lost, renamed or newly ignored.
    fn check_effects<'a>(&'a self, plan: &'a TestPlan) -> Vec<(&'a Effect, Status, String)> {
        let coverage = &plan.coverage;
        let tables = coverage
            .compared
            .get(&StoreKind::Table)
            .map_or(&[][..], Vec::as_slice);
        let mut lines = Vec::new();
        for (effect, fate) in coverage.effects.trace(&self.effects, tables) {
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
            lines.push((effect, status, text));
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
                } else if trigger.fault != FaultKind::Race
                    // A fix such as an atomic update leaves no calls that could race.
                    && !tested.get(process).is_some_and(|triggers| triggers.contains(trigger))
                {
                    lines.push((
                        Status::Unchecked,
                        format!("{name}, which has no test anymore"),
                    ));
                }
            }
        }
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
        let found = extents(&run.plan.flows, run.outcomes);
        let mut gone = self.gone(run, &found);
        let mut entries: BTreeMap<DamageKey, Entry> = BTreeMap::new();
        for entry in &self.findings {
            let mut entry = entry.clone();
            // Only an exhaustive run may shrink an accepted extent, so only its triggers start
            // afresh.
            entry
                .faults
                .retain(|trigger, _| !run.is_exhaustive(&entry.process, *trigger));
            entries.insert(entry.key(), entry);
        }
        for (key, faults) in found {
            let entry = entries.entry(key.clone()).or_insert_with(|| Entry {
                reason: take(&mut gone, |old| old.resembles(&key))
                    .and_then(|old| old.reason.clone()),
                damage: key.kind,
                state: key.state.clone(),
                process: key.process.clone(),
                kind: key.action.clone(),
                faults: BTreeMap::new(),
            });
            for (trigger, new) in faults {
                let extent = entry.faults.entry(trigger).or_default();
                extent.amount = extent.amount.max(new.amount);
                extent.windows = extent.windows.max(new.windows);
                // A shard has only some of the tests, so it cannot tell where a window ends.
                if run.is_exhaustive(&key.process, trigger) {
                    extent.bounds = new.bounds;
                    extent.inside = new.inside;
                }
            }
        }
        self.findings = entries
            .into_values()
            .filter(|entry| !entry.faults.is_empty())
            .collect();
        for (process, triggers) in &mut self.tested {
            triggers.retain(|trigger| !run.selects(process, *trigger));
        }
        for (process, triggers) in run.tested() {
            self.tested.entry(process).or_default().extend(triggers);
        }
        self.tested.retain(|_, triggers| !triggers.is_empty());
        self.effects.clone_from(&run.plan.coverage.effects.changed);
        self.untested = run
            .plan
            .coverage
            .jobs
            .untested()
            .into_keys()
            .map(str::to_owned)
            .collect();
        self.ignored = run.plan.coverage.ignored.iter().cloned().collect();
    }
}

/// Says how the damage under `faults` exceeds its accepted `entry`, if it does.
fn growth(entry: &Entry, faults: &Faults, run: &GatedRun<'_>) -> Option<String> {
    faults.iter().find_map(|(trigger, now)| {
        let Some(accepted) = entry.faults.get(trigger) else {
            return Some(format!("it is accepted, but not for `{trigger}`"));
        };
        // A harmless call inside a window widens it too, but leaves its bounds in place. A shard
        // has only some of the tests, so it cannot tell where a window ends.
        let count =
            |extent: &Extent, name| extent.inside.iter().filter(|call| *call == name).count();
        if let Some(call) = accepted
            .bounds
            .iter()
            .find(|bound| count(now, *bound) > count(accepted, *bound))
            && run.is_exhaustive(&entry.process, *trigger)
        {
            return Some(format!(
                "its window for `{trigger}` has grown past `{call}`, where it used to end"
            ));
        }
        let (name, accepted, now) = [
            ("amount", accepted.amount, now.amount),
            ("number of windows", accepted.windows, now.windows),
        ]
        .into_iter()
        .find(|(_, accepted, now)| now > accepted)?;
        Some(format!(
            "its {name} for `{trigger}` has grown from {accepted} to {now}"
        ))
    })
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
            let mut text = format!(
                "  - state: {}\n    damage: {}\n    process: {}\n",
                scalar(&entry.state.to_string()),
                damage.as_str().unwrap_or_default(),
                scalar(&entry.process)
            );
            text.extend(
                entry
                    .kind
                    .iter()
                    .map(|kind| format!("    kind: {}\n", scalar(kind))),
            );
            text += "    faults:\n";
            for (trigger, extent) in &entry.faults {
                let amount = extent.amount;
                let windows = extent.windows;
                let list = |key, names: Vec<&String>| {
                    let names: Vec<String> = names.into_iter().map(|name| scalar(name)).collect();
                    let text =
                        (!names.is_empty()).then(|| format!(", {key}: [{}]", names.join(", ")));
                    text.unwrap_or_default()
                };
                let bounds = list("bounds", extent.bounds.iter().collect());
                let inside = list("inside", extent.inside.iter().collect());
                let _ = writeln!(
                    text,
                    "      {trigger}: {{ amount: {amount}, windows: {windows}{bounds}{inside} }}"
                );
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

#[cfg(test)]
mod tests {
    use rehearsal_run::accepted::parse;

    use super::Status::{Fixed, Known, New, Note, Unchecked};
    use super::*;
    use crate::compare::DifferenceKind::{self, Duplicate, Missing};
    use crate::for_tests::{after, failed, flow, outcome};
    use crate::model::fault_kind::FaultKind::{Kill, Rejected};

    const MAIL: (DifferenceKind, &str) = (Duplicate, "partner/mail");
    const CHARGE: (DifferenceKind, &str) = (Duplicate, "partner/charges");

    struct Explored {
        plan: TestPlan,
        outcomes: Vec<Outcome>,
        faults: Vec<FaultKind>,
    }

    impl Explored {
        fn new(outcomes: &[Outcome]) -> Self {
            let tests = outcomes
                .iter()
                .map(|outcome| outcome.test.clone())
                .collect();
            let plan = TestPlan {
                tests,
                flows: vec![crate::model::flow::Flow::default()],
                ..TestPlan::default()
            };
            let outcomes = outcomes.to_vec();
            Self {
                plan,
                outcomes,
                faults: vec![Kill, Rejected],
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
                every: false,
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
        let result = duplicate_mail().accepted().check(&edited.run());
        assert!(
            edited
                .outcomes
                .iter()
                .all(|outcome| outcome.mark == Mark::Survived || result.is_known(outcome))
        );
    }

    #[test]
    fn new_damage_cannot_hide_behind_known_damage() {
        let both = Explored::kills(&[("b", &[MAIL, CHARGE])]);
        assert_eq!(both.compared_with(&duplicate_mail()), [New, Known]);
        let result = duplicate_mail().accepted().check(&both.run());
        assert!(!result.is_known(&both.outcomes[0]));
    }

    #[test]
    fn known_damage_must_not_grow() {
        for grown in [
            Explored::kills(&[("b", &[MAIL, MAIL])]),
            Explored::kills(&[("b", &[MAIL]), ("c", &[]), ("d", &[MAIL])]),
            Explored::new(&[outcome(Kill, "b", &[MAIL]), outcome(Rejected, "b", &[MAIL])]),
        ] {
            assert_eq!(grown.compared_with(&duplicate_mail()), [New]);
        }
        let lost = Explored::kills(&[("b", &[(Missing, "partner/mail")])]);
        assert_eq!(lost.compared_with(&duplicate_mail()), [New, Fixed]);
    }

    #[test]
    fn window_may_get_wider_but_must_keep_its_bounds() {
        // Each call is followed by a kill, which repeats the mail if the call is in `window`.
        let explored = |calls: &str, window: &[&str]| {
            let kill = |call| {
                failed(
                    after(Kill, call),
                    if window.contains(&call) { &[MAIL] } else { &[] },
                )
            };
            let mut explored = Explored::new(&calls.split(", ").map(kill).collect::<Vec<_>>());
            explored.plan.flows = vec![flow(calls)];
            explored
        };
        let before = explored("receive, POST /mail, insert sent, ack", &["POST /mail"]);
        for (calls, window, status) in [
            (
                "receive, POST /mail, insert log, insert sent, ack",
                &["POST /mail", "insert log"][..],
                Known,
            ),
            (
                "receive, POST /mail, insert done, ack",
                &["POST /mail"],
                Known,
            ),
            (
                "receive, POST /mail, insert sent, ack",
                &["POST /mail", "insert sent"],
                New,
            ),
            // The new bound has the same short name as the old one.
            (
                "receive, POST /mail, insert sent, insert sent (b), ack",
                &["POST /mail", "insert sent"],
                New,
            ),
        ] {
            assert_eq!(
                explored(calls, window).compared_with(&before),
                [status],
                "{calls}"
            );
        }
        let accepted = before.accepted();
        assert_eq!(
            parse::<AcceptedFindings>(&accepted.to_yaml()).unwrap(),
            accepted
        );
    }

    #[test]
    fn harness_error_is_never_known() {
        let mut broken = duplicate_mail();
        broken.outcomes[1].mark = Mark::Error;
        assert_eq!(broken.accepted().findings, []);
        let result = duplicate_mail().accepted().check(&broken.run());
        assert!(!result.is_known(&broken.outcomes[1]));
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
            plan: &plan,
            outcomes: &[],
            faults: &[],
            processes: &[],
            every: false,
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
