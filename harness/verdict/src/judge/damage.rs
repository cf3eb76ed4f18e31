//! Breaks the results of tests down into *damage*: one kind of harm to one part of the state.
//!
//! The calls at which a fault causes the damage are not part of its identity, because their names
//! change with ordinary edits.
//!
//! Consecutive tests with the same damage form a `Window`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::sync::LazyLock;

use regex::Regex;
use rehearsal_core::redact::redactor;
use serde::Deserialize;

use crate::compare::{Change, Difference, Direction, MAX_SEPARATE_VALUES, REPLIES, compile};
use crate::judge::classify::mark_of;
use crate::model::fault_kind::{FaultClass, FaultKind};
use crate::model::flow::{Flow, FlowCall};
use crate::model::mark::Mark;
use crate::model::outcome::{FollowUp, Outcome, ReasonId, SecondChance};
use crate::model::point::TestCase;

/// Matches the name or the key of a message.
static MESSAGE: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"\b(key-of-)?M\d+\b").expect("the regex is valid"));

/// One kind of damage to one part of the state.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DamageKey {
    /// The process at whose calls the fault is injected, or the dependency that is restarted.
    pub process: String,
    /// The kind of message, if the manifest has several.
    pub action: Option<String>,
    pub state: Damaged,
    /// The kind of damage, or [`Mark::Inconclusive`] if the tests could not tell.
    pub kind: Mark,
}

/// The thing that shows damage. Accepted files and scenarios name it as `Display` does.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize)]
#[serde(from = "String")]
pub enum Damaged {
    /// A rule, or unfinished work. It is written as its ID in parentheses.
    Reason(ReasonId),
    /// The address of the reply that a client got in a race.
    Reply(String),
    /// The address of durable state, in the syntax of `explore.ignore`.
    State(String),
}

impl Damaged {
    /// Returns the address, if durable state is damaged.
    pub fn address(&self) -> Option<&str> {
        match self {
            Self::State(address) => Some(address),
            Self::Reason(_) | Self::Reply(_) => None,
        }
    }

    /// Returns a test for this state and everything inside it, as in `explore.ignore`.
    pub fn scope(&self) -> impl Fn(&Self) -> bool + use<> {
        let pattern = compile(&self.to_string());
        move |other| pattern.is_match(&other.to_string())
    }
}

impl From<String> for Damaged {
    fn from(text: String) -> Self {
        let id = text
            .strip_prefix('(')
            .and_then(|rest| rest.strip_suffix(')'));
        match id.and_then(ReasonId::parse) {
            Some(id) => Self::Reason(id),
            None if text.starts_with(REPLIES) => Self::Reply(text),
            None => Self::State(text),
        }
    }
}

impl fmt::Display for Damaged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Reason(id) => write!(f, "({})", id.as_str()),
            Self::Reply(address) | Self::State(address) => f.write_str(address),
        }
    }
}

/// Consecutive tests in which one kind of fault causes the same damage.
#[derive(Clone, Debug)]
pub(crate) struct Window<'a> {
    pub(crate) key: DamageKey,
    pub(crate) trigger: Trigger,
    /// The tests, in plan order. There is at least one.
    pub(crate) tests: Vec<&'a Outcome>,
    /// For each of those tests, the differences that are this damage.
    pub(crate) evidence: Vec<Vec<&'a Difference>>,
    /// The outcomes of all tests of the exploration.
    pub(crate) all: &'a [Outcome],
    /// The largest number of records, or of repeats of a change to a number, for one hit of a fault.
    pub(crate) amount: u32,
    /// The [positions](Flow::position) of the faults, if the first is in the flow.
    pub(crate) positions: Option<RangeInclusive<usize>>,
}

/// The faults of a test or their classes, without the calls at which they are injected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(try_from = "String", bound = "F: FromStr<Err = String>")]
pub struct Trigger<F = FaultKind> {
    pub(crate) fault: F,
    /// The second fault of a pair.
    pub(crate) then: Option<F>,
    pub(crate) every: bool,
}

/// Returns the windows of `flow`'s kind of message in `outcomes`, which are in plan order.
pub(crate) fn windows<'a>(flow: &Flow, outcomes: &'a [Outcome]) -> Vec<Window<'a>> {
    let mut windows: Vec<Window<'a>> = Vec::new();
    // A series is the tests with the same faults, process and variant. For each series, this has
    // the windows that its next test can extend, as indexes into `windows`.
    let mut open: BTreeMap<_, BTreeMap<DamageKey, usize>> = BTreeMap::new();
    // A test without a verdict says nothing about its crash point, so it does not end a window.
    let all = outcomes;
    let outcomes = outcomes
        .iter()
        .filter(|outcome| outcome.test.kind == flow.kind);
    for outcome in outcomes.filter(|outcome| !matches!(outcome.mark, Mark::Unreached | Mark::Error))
    {
        let trigger = Trigger::of(&outcome.test);
        let damage = extents(outcome);
        let open = open
            .entry((
                trigger,
                outcome.test.site.owner(),
                &outcome.test.against,
                outcome.test.races_its_repeat(),
                outcome.test.races_its_job,
                outcome.test.awaits_acknowledgment,
            ))
            .or_default();
        // Close the windows whose damage this test does not show. An inconclusive test closes none.
        // Pairs are tested in random order, so they have no neighbors and form one window.
        if outcome.mark != Mark::Inconclusive && trigger.then.is_none() {
            // The same damage has another cause if it hits the next message, if the job never ends, if
            // its library has dropped it, or if another run of it has another result.
            let circumstances = |outcome: &Outcome| {
                let chance = outcome.second_chance.as_ref();
                [
                    outcome.follow_up == Some(FollowUp::Failed),
                    outcome.mark == Mark::Stuck,
                    flow.unrecorded_delivery(&outcome.sequence).is_some(),
                    chance.is_some_and(SecondChance::is_in_vain),
                    matches!(chance, Some(SecondChance::RepairedByNextRun(_))),
                ]
            };
            open.retain(|key, at| {
                damage.contains_key(key)
                    && circumstances(windows[*at].example()) == circumstances(outcome)
            });
        }
        let position = flow
            .position(&outcome.test)
            .filter(|_| trigger.then.is_none());
        // Add the test to the open window of each of its kinds of damage, or start a new one.
        for (key, Extent { amount, evidence }) in damage {
            let index = *open.entry(key.clone()).or_insert_with(|| {
                windows.push(Window {
                    key,
                    trigger,
                    tests: Vec::new(),
                    evidence: Vec::new(),
                    all,
                    amount: 1,
                    positions: position.map(|position| position..=position),
                });
                windows.len() - 1
            });
            let window = &mut windows[index];
            window.tests.push(outcome);
            window.evidence.push(evidence);
            if let (Some(range), Some(position)) = (&mut window.positions, position) {
                *range = *range.start()..=position.max(*range.end());
            }
            // If the fault hits every attempt, the amount depends on how fast the system retries.
            if !outcome.test.is_persistent() {
                // A worker that prefetches can make `redelivered` end its lease twice.
                let hits = u32::try_from(outcome.hits.max(1)).unwrap_or(u32::MAX);
                let is_redelivery = outcome.test.fault == FaultKind::Redelivered;
                let amount = amount.div_ceil(if is_redelivery { hits } else { 1 });
                window.amount = window.amount.max(amount);
            }
        }
    }
    windows
}

/// One kind of damage in one test.
#[derive(Default)]
struct Extent<'a> {
    amount: u32,
    evidence: Vec<&'a Difference>,
}

/// Returns the damage in one test, each kind with its amount. It is empty if the test passed or had
/// a harness error.
pub fn damage(outcome: &Outcome) -> BTreeMap<DamageKey, u32> {
    let extents = extents(outcome).into_iter();
    extents.map(|(key, extent)| (key, extent.amount)).collect()
}

fn can_have_damage(outcome: &Outcome) -> bool {
    outcome.mark.is_failure() || outcome.mark == Mark::Inconclusive
}

fn extents(outcome: &Outcome) -> BTreeMap<DamageKey, Extent<'_>> {
    let mut all: BTreeMap<DamageKey, Extent<'_>> = BTreeMap::new();
    if !can_have_damage(outcome) {
        return all;
    }
    for difference in &outcome.differences {
        let mut own: BTreeMap<DamageKey, u32> = BTreeMap::new();
        for (key, amount) in damage_in(outcome, difference, MAX_SEPARATE_VALUES) {
            *own.entry(key).or_default() += amount;
        }
        for (key, amount) in own {
            let extent = all.entry(key).or_default();
            extent.amount += amount;
            extent.evidence.push(difference);
        }
    }
    for key in damage_by_reasons(outcome) {
        all.entry(key).or_default().amount += 1;
    }
    all
}

/// Returns the part of a test's [`damage`] that names no state.
pub(crate) fn damage_by_reasons(outcome: &Outcome) -> impl Iterator<Item = DamageKey> {
    let reasons = outcome.reasons.iter().filter(|_| can_have_damage(outcome));
    reasons.filter_map(|reason| {
        let kind = match reason.id {
            // These only explain the other reasons and the differences.
            ReasonId::TimeLimit
            | ReasonId::FollowUpFailed
            | ReasonId::FaultIncomplete
            | ReasonId::Deadlock
            | ReasonId::Evicted
            | ReasonId::StaysPending
            | ReasonId::KeyChanged
            | ReasonId::UniqueViolation => {
                return None;
            }
            ReasonId::NotReached if outcome.mark.is_failure() => return None,
            ReasonId::SetAside | ReasonId::SharedFate if !outcome.differences.is_empty() => {
                return None;
            }
            ReasonId::SetAside | ReasonId::SharedFate => Mark::Lost,
            ReasonId::Rule(_) => Mark::WrongState,
            _ => Mark::Stuck,
        };
        Some(DamageKey::new(outcome, Damaged::Reason(reason.id), kind))
    })
}

/// Returns the damage to each column of a test's records, both as a whole and for each of its JSON members.
/// [`damage`] has only one of the two, but a scenario can name either.
pub fn damage_to_values(outcome: &Outcome) -> impl Iterator<Item = DamageKey> {
    let differences = outcome.differences.iter();
    let changed = differences.filter(|one| can_have_damage(outcome) && !one.changes.is_empty());
    let all = changed.flat_map(|one| [0, usize::MAX].map(|limit| damage_in(outcome, one, limit)));
    all.flatten().map(|(key, _)| key)
}

/// A column with more than `max_separate` wrong values counts as a whole.
fn damage_in(
    outcome: &Outcome,
    difference: &Difference,
    max_separate: usize,
) -> Vec<(DamageKey, u32)> {
    let key = |address: &str, kind| {
        // An address can contain a secret, and the accepted findings are committed.
        let state = Damaged::from(redactor().stable(address).into_owned());
        DamageKey::new(outcome, state, kind)
    };
    if difference.changes.is_empty() {
        return vec![(key(&difference.address, mark_of(difference)), 1)];
    }
    let key_at = |path: &str, kind| {
        // In a race, chance decides which message's member of a shared record is damaged.
        let path = MESSAGE.replace_all(path, "*");
        key(&format!("{}.{path}", difference.address), kind)
    };
    let kind_of = |change: &Change| match change.direction {
        Direction::TooLittle => Mark::Lost,
        Direction::TooMuch => Mark::Duplicated,
        Direction::Unknown => Mark::WrongState,
    };
    // Each value counts by itself, so that a known wrong status cannot hide a wrong balance.
    let mut all = Vec::new();
    for (column, changes) in difference.columns() {
        if changes.len() > max_separate {
            let kinds: BTreeSet<Mark> = changes.iter().map(kind_of).collect();
            all.extend(kinds.into_iter().map(|kind| {
                let own = changes.iter().filter(|change| kind_of(change) == kind);
                let amount = own.map(|change| change.amount).max();
                (key_at(column, kind), amount.unwrap_or(1))
            }));
        } else {
            all.extend(changes.iter().map(|change| {
                let path = change.path.split('[').next().unwrap_or_default();
                (key_at(path, kind_of(change)), change.amount)
            }));
        }
    }
    all
}

impl<'a> Window<'a> {
    /// Returns the first test.
    pub(crate) fn example(&self) -> &'a Outcome {
        self.tests[0]
    }

    /// Returns the outcomes of all tests that hit the same process with the same kind of message.
    pub(crate) fn peers(&self) -> impl Iterator<Item = &'a Outcome> {
        let own = &self.example().test;
        let all = self.all.iter();
        all.filter(move |other| {
            other.test.kind == own.kind && other.test.site.owner() == own.site.owner()
        })
    }

    /// Returns the differences of the example that are this damage.
    pub(crate) fn differences(&self) -> impl Iterator<Item = &'a Difference> {
        self.evidence[0].iter().copied()
    }

    /// Returns this window with only the tests at `indexes`.
    pub(crate) fn part(&self, indexes: &[usize]) -> Self {
        let indexes = indexes.iter();
        let parts = indexes.map(|at| (self.tests[*at], self.evidence[*at].clone()));
        let (tests, evidence) = parts.unzip();
        Self {
            key: self.key.clone(),
            tests,
            evidence,
            positions: self.positions.clone(),
            ..*self
        }
    }

    pub(crate) fn difference(&self) -> Option<&'a Difference> {
        self.differences().next()
    }

    /// Returns the last durable call before the window, and the first one after it.
    pub(crate) fn bounds<'f>(&self, flow: &'f Flow) -> [Option<&'f FlowCall>; 2] {
        let effects = flow.effects(&self.key.process);
        let positions = self.positions.as_ref();
        let indexes = [
            positions.and_then(|range| range.start().checked_sub(1)),
            positions.map(|range| *range.end()),
        ];
        indexes.map(|index| effects.get(index?).copied())
    }
}

impl DamageKey {
    fn new(outcome: &Outcome, state: Damaged, kind: Mark) -> Self {
        Self {
            process: outcome.test.site.owner().to_owned(),
            action: outcome.test.kind.clone(),
            state,
            kind: if outcome.mark.is_failure() {
                kind
            } else {
                Mark::Inconclusive
            },
        }
    }
}

impl fmt::Display for DamageKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} `{}` in `{}`", self.kind, self.state, self.process)?;
        self.action
            .iter()
            .try_for_each(|action| write!(f, " ({action})"))
    }
}

const EVERY: &str = " every time";
const THEN: &str = " then ";

impl Trigger {
    pub fn of(test: &TestCase) -> Self {
        Self {
            fault: test.fault,
            then: test.then.as_ref().map(|second| second.fault),
            every: test.every,
        }
    }

    pub(crate) fn class(self) -> Trigger<FaultClass> {
        Trigger {
            fault: self.fault.class(),
            then: self.then.map(FaultKind::class),
            every: self.every,
        }
    }
}

impl<F: fmt::Display> fmt::Display for Trigger<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.fault)?;
        if let Some(then) = &self.then {
            write!(f, "{THEN}{then}")?;
        }
        f.write_str(if self.every { EVERY } else { "" })
    }
}

impl<F: FromStr<Err = String>> TryFrom<String> for Trigger<F> {
    type Error = String;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let once = text.strip_suffix(EVERY);
        let faults = once.unwrap_or(&text);
        let (fault, then) = match faults.split_once(THEN) {
            Some((first, second)) => (first, Some(second.parse()?)),
            None => (faults, None),
        };
        Ok(Self {
            fault: fault.parse()?,
            then,
            every: once.is_some(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare::DifferenceKind::{Changed, Duplicate, Missing};
    use crate::compare::Expectation;
    use crate::for_tests::outcome;
    use crate::model::fault_kind::FaultKind::{Kill, Rejected, Unavailable};
    use crate::model::outcome::MarkReason;

    /// Lists each window with its damage, its fault and its amount.
    fn describe(outcomes: &[Outcome]) -> Vec<String> {
        let mut windows = windows(&Flow::default(), outcomes);
        windows.sort_by_key(|window| window.key.clone());
        let describe =
            |Window {
                 key,
                 trigger,
                 amount,
                 ..
             }| format!("{} {}: {trigger} {amount}", key.kind, key.state);
        windows.into_iter().map(describe).collect()
    }

    #[test]
    fn a_scope_has_what_is_inside_its_state() {
        let state = |text: &str| Damaged::from(text.to_owned());
        let in_table = state("orders").scope();
        assert!(in_table(&state("orders")) && in_table(&state("orders.data.total")));
        assert!(!in_table(&state("orders_archive")));
        let in_column = state("orders.data").scope();
        assert!(!in_column(&state("orders")) && !in_column(&state("orders.status")));
    }

    #[test]
    fn each_damaged_address_counts_by_itself() {
        let outcomes = [
            outcome(Kill, "a", &[]),
            outcome(Kill, "b", &[(Duplicate, "mail")]),
            outcome(Rejected, "b", &[(Missing, "mail")]),
            outcome(
                Kill,
                "c",
                &[
                    (Duplicate, "mail"),
                    (Duplicate, "mail"),
                    (Duplicate, "charges"),
                ],
            ),
        ];
        let expected = [
            "duplicated charges: kill 1",
            "lost mail: rejected 1",
            "duplicated mail: kill 2",
        ];
        assert_eq!(describe(&outcomes), expected);
    }

    #[test]
    fn only_a_test_with_a_verdict_separates_two_windows() {
        let failed = || outcome(Kill, "a", &[(Duplicate, "mail")]);
        let count = |mark| {
            let between = Outcome {
                mark,
                ..outcome(Kill, "b", &[])
            };
            windows(&Flow::default(), &[failed(), between, failed()]).len()
        };
        let marks = [
            Mark::Survived,
            Mark::Unreached,
            Mark::Inconclusive,
            Mark::Error,
        ];
        assert_eq!(marks.map(count), [2, 1, 1, 1]);
    }

    fn change(path: &str, direction: Direction, amount: u32) -> Change {
        Change {
            path: path.to_owned(),
            expected: Expectation::Absent,
            actual: None,
            seconds_from_now: None,
            direction,
            amount,
        }
    }

    #[test]
    fn a_large_json_value_counts_once_for_each_direction() {
        let with_lost_steps = |count| {
            let mut changed = outcome(Kill, "a", &[(Changed, "runs")]);
            let steps = (0..count).map(|step| format!("context.step{step}"));
            let lost = steps.map(|path| change(&path, Direction::TooLittle, 1));
            let others = [
                change("context.total", Direction::TooMuch, 2),
                change("state", Direction::Unknown, 1),
            ];
            changed.differences[0].changes = lost.chain(others).collect();
            changed
        };
        let small = with_lost_steps(MAX_SEPARATE_VALUES - 1);
        assert_eq!(damage(&small).len(), MAX_SEPARATE_VALUES + 1);
        let large = with_lost_steps(1000);
        for outcome in [&small, &large] {
            for state in ["runs.context", "runs.context.step7"] {
                let mut keys = damage_to_values(outcome);
                assert!(
                    keys.any(|key| key.state.address() == Some(state) && key.kind == Mark::Lost)
                );
            }
        }
        assert_eq!(large.differences[0].to_string().lines().count(), 4);
        let expected = [
            "lost runs.context: kill 1",
            "duplicated runs.context: kill 2",
            "wrong state runs.state: kill 1",
        ];
        assert_eq!(describe(&[large]), expected);
    }

    #[test]
    fn each_changed_column_counts_by_itself() {
        let mut changed = outcome(Kill, "a", &[(Changed, "accounts")]);
        changed.differences[0].changes = vec![
            change("balance", Direction::TooMuch, 2),
            change("tags[0]", Direction::Unknown, 1),
        ];
        let expected = [
            "duplicated accounts.balance: kill 2",
            "wrong state accounts.tags: kill 1",
        ];
        assert_eq!(describe(&[changed]), expected);
    }

    #[test]
    fn failure_without_a_difference_is_damage() {
        let mut stuck = outcome(Kill, "a", &[]);
        stuck.mark = Mark::Stuck;
        stuck.reasons = vec![MarkReason::new(ReasonId::CannotStart, "")];
        assert_eq!(describe(&[stuck]), ["stuck (cannot-start): kill 1"]);
    }

    #[test]
    fn inconclusive_difference_is_not_damage_and_retries_have_no_amount() {
        let twice = outcome(
            Unavailable,
            "a",
            &[(Duplicate, "mail"), (Duplicate, "mail")],
        );
        let waiting = Outcome {
            mark: Mark::Inconclusive,
            ..outcome(Kill, "a", &[(Missing, "mail")])
        };
        let expected = [
            "inconclusive mail: kill 1",
            "duplicated mail: unavailable 1",
        ];
        assert_eq!(describe(&[twice, waiting]), expected);
    }

    #[test]
    fn trigger_survives_its_text() {
        for text in ["kill", "lost-reply every time", "kill then rejected"] {
            assert_eq!(
                <Trigger>::try_from(text.to_owned()).unwrap().to_string(),
                text
            );
        }
        assert!(<Trigger>::try_from("kill then nothing".to_owned()).is_err());
    }

    #[test]
    fn an_accepted_file_names_what_is_damaged() {
        for (text, damaged) in [
            ("(no-timeout)", Damaged::Reason(ReasonId::NoTimeout)),
            ("(replies)/*", Damaged::Reply("(replies)/*".to_owned())),
            ("(odd table)", Damaged::State("(odd table)".to_owned())),
        ] {
            assert_eq!(Damaged::from(text.to_owned()), damaged);
            assert_eq!(damaged.to_string(), text);
        }
    }
}
