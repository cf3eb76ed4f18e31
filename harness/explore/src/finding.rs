//! Groups the results of tests into *findings*: the things that a person fixes or accepts.
//!
//! A finding is one kind of damage to one part of the state. The calls at which a fault causes it
//! are not part of its identity, because their names change with ordinary edits.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use rehearsal_core::redact::redactor;
use serde::{Deserialize, Serialize};

use crate::classify::mark_of;
use crate::compare::Direction;
use crate::fault_kind::FaultKind;
use crate::mark::Mark;
use crate::outcome::{Outcome, ReasonId};
use crate::point::TestCase;

/// The identity of a finding.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FindingKey {
    /// The process at whose calls the fault is injected, or the dependency that is restarted.
    pub process: String,
    /// The address of the damaged state, in the syntax of `explore.ignore`. If a rule or unfinished
    /// work shows the damage, this is the ID of that reason in parentheses.
    pub state: String,
    /// The kind of damage, or [`Mark::Inconclusive`] if the tests could not tell.
    pub damage: Mark,
}

/// One kind of damage to one part of the state.
#[derive(Clone, Debug)]
pub struct Finding {
    pub key: FindingKey,
    /// How much damage each kind of fault causes.
    pub faults: BTreeMap<Trigger, Extent>,
    /// The tests that show the damage, in plan order. There is at least one.
    pub tests: Vec<TestCase>,
}

/// The faults of a test, without the calls at which they are injected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(try_from = "String")]
pub struct Trigger {
    pub fault: FaultKind,
    /// The second fault of a pair.
    pub then: Option<FaultKind>,
    pub every: bool,
}

/// The size of a finding under one [`Trigger`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Extent {
    /// The largest number of records, or of repeats of a change to a number, in one test.
    pub amount: u32,
    /// The number of separate runs of consecutive crash points at which the fault causes the damage.
    pub windows: u32,
}

/// Returns the findings in `outcomes`, which are in plan order.
pub fn findings(outcomes: &[Outcome]) -> Vec<Finding> {
    let mut findings: BTreeMap<FindingKey, Finding> = BTreeMap::new();
    // The damage of the previous test of each fault and process.
    let mut previous: BTreeMap<(Trigger, &str), BTreeMap<FindingKey, u32>> = BTreeMap::new();
    // A test without a verdict says nothing about its crash point, so it does not end a window.
    for outcome in outcomes
        .iter()
        .filter(|it| !matches!(it.mark, Mark::Unreached | Mark::Error))
    {
        let (trigger, damage) = (Trigger::of(&outcome.test), damage(outcome));
        let previous = previous
            .entry((trigger, outcome.test.site.owner()))
            .or_default();
        for (key, amount) in &damage {
            let finding = findings.entry(key.clone()).or_insert_with(|| Finding {
                key: key.clone(),
                faults: BTreeMap::new(),
                tests: Vec::new(),
            });
            finding.tests.push(outcome.test.clone());
            let extent = finding.faults.entry(trigger).or_default();
            // Pairs are tested in random order, so they have no neighbors.
            let is_new_window = !previous.contains_key(key) && trigger.then.is_none();
            extent.windows = (extent.windows + u32::from(is_new_window)).max(1);
            // If the fault hits every attempt, the amount depends on how fast the system retries.
            extent.amount = extent.amount.max(if outcome.test.is_persistent() {
                1
            } else {
                *amount
            });
        }
        if outcome.mark == Mark::Inconclusive {
            previous.extend(damage);
        } else {
            *previous = damage;
        }
    }
    findings.into_values().collect()
}

/// Returns the damage in one test, each kind with its amount. It is not empty unless the test
/// passed or had a harness error.
pub(crate) fn damage(outcome: &Outcome) -> BTreeMap<FindingKey, u32> {
    let mut all = BTreeMap::new();
    if !outcome.mark.is_failure() && outcome.mark != Mark::Inconclusive {
        return all;
    }
    let mut add = |state: &str, damage: Mark, amount: u32| {
        let key = FindingKey {
            process: outcome.test.site.owner().to_owned(),
            // An address can contain a secret, and the accepted findings are committed.
            state: redactor().text(state).into_owned(),
            damage: if outcome.mark.is_failure() {
                damage
            } else {
                Mark::Inconclusive
            },
        };
        *all.entry(key).or_default() += amount;
    };
    for difference in &outcome.differences {
        if difference.changes.is_empty() {
            add(&difference.address, mark_of(difference), 1);
        }
        // Each column counts by itself, so that a known wrong status cannot hide a wrong balance.
        for change in &difference.changes {
            let path = change.path.split('[').next().unwrap_or_default();
            let damage = match change.direction {
                Direction::TooLittle => Mark::Lost,
                Direction::TooMuch => Mark::Duplicated,
                Direction::Unknown => Mark::WrongState,
            };
            add(
                &format!("{}.{path}", difference.address),
                damage,
                change.amount,
            );
        }
    }
    for reason in &outcome.reasons {
        let damage = match reason.id {
            // These only explain the other reasons and the differences.
            ReasonId::TimeLimit | ReasonId::FollowUpFailed | ReasonId::FaultIncomplete => continue,
            ReasonId::NotReached if outcome.mark.is_failure() => continue,
            ReasonId::Rule(_) => Mark::WrongState,
            _ => Mark::Stuck,
        };
        add(&format!("({})", reason.id.as_str()), damage, 1);
    }
    all
}

impl Finding {
    /// Says which faults cause the damage, such as `kill after "POST /mail" (and 1 more test)`.
    pub fn cause(&self) -> String {
        let first = &self.tests[0];
        let parts = first
            .parts()
            .map(|it| format!("{} {}", it.fault, it.location));
        let more = match self.tests.len() - 1 {
            0 => String::new(),
            more => format!(" (and {})", rehearsal_core::text::plural(more, "more test")),
        };
        parts.collect::<Vec<_>>().join(", then ") + &more
    }
}

impl fmt::Display for FindingKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} `{}` in `{}`", self.damage, self.state, self.process)
    }
}

impl Trigger {
    const EVERY: &str = " every time";
    const THEN: &str = " then ";

    pub(crate) fn of(test: &TestCase) -> Self {
        Self {
            fault: test.fault,
            then: test.then.as_ref().map(|it| it.fault),
            every: test.every,
        }
    }
}

impl fmt::Display for Trigger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.fault)?;
        if let Some(then) = self.then {
            write!(f, "{}{then}", Self::THEN)?;
        }
        f.write_str(if self.every { Self::EVERY } else { "" })
    }
}

impl TryFrom<String> for Trigger {
    type Error = String;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let once = text.strip_suffix(Self::EVERY);
        let faults = once.unwrap_or(&text);
        let (fault, then) = match faults.split_once(Self::THEN) {
            Some((first, second)) => (first, Some(FaultKind::from_str(second)?)),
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
    use crate::compare::{Change, Expectation};
    use crate::fault_kind::FaultKind::{Kill, Rejected, Unavailable};
    use crate::for_tests::outcome;
    use crate::outcome::MarkReason;

    /// Lists each finding with its amount and number of windows under each fault.
    fn describe(outcomes: &[Outcome]) -> Vec<String> {
        let describe = |it: Finding| {
            let faults = it.faults.iter();
            let faults = faults.map(|(fault, it)| format!("{fault} {}/{}", it.amount, it.windows));
            format!(
                "{} {}: {}",
                it.key.damage,
                it.key.state,
                faults.collect::<Vec<_>>().join(", ")
            )
        };
        findings(outcomes).into_iter().map(describe).collect()
    }

    #[test]
    fn each_damaged_address_is_one_finding() {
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
            "duplicated charges: kill 1/1",
            "lost mail: rejected 1/1",
            "duplicated mail: kill 2/1",
        ];
        assert_eq!(describe(&outcomes), expected);
    }

    #[test]
    fn only_a_test_with_a_verdict_separates_two_windows() {
        let failed = || outcome(Kill, "a", &[(Duplicate, "mail")]);
        let windows = |mark| {
            let between = Outcome {
                mark,
                ..outcome(Kill, "b", &[])
            };
            findings(&[failed(), between, failed()])[0]
                .faults
                .values()
                .next()
                .unwrap()
                .windows
        };
        let marks = [
            Mark::Survived,
            Mark::Unreached,
            Mark::Inconclusive,
            Mark::Error,
        ];
        assert_eq!(marks.map(windows), [2, 1, 1, 1]);
    }

    #[test]
    fn each_changed_column_is_its_own_finding() {
        let change = |path: &str, direction, amount| Change {
            path: path.to_owned(),
            expected: Expectation::Absent,
            actual: None,
            seconds_from_now: None,
            direction,
            amount,
        };
        let mut changed = outcome(Kill, "a", &[(Changed, "accounts")]);
        changed.differences[0].changes = vec![
            change("balance", Direction::TooMuch, 2),
            change("tags[0]", Direction::Unknown, 1),
        ];
        let expected = [
            "duplicated accounts.balance: kill 2/1",
            "wrong state accounts.tags: kill 1/1",
        ];
        assert_eq!(describe(&[changed]), expected);
    }

    #[test]
    fn failure_without_a_difference_is_a_finding() {
        let mut stuck = outcome(Kill, "a", &[]);
        (stuck.mark, stuck.reasons) = (
            Mark::Stuck,
            vec![MarkReason::new(ReasonId::CannotStart, "")],
        );
        assert_eq!(describe(&[stuck]), ["stuck (cannot-start): kill 1/1"]);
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
            "inconclusive mail: kill 1/1",
            "duplicated mail: unavailable 1/1",
        ];
        assert_eq!(describe(&[twice, waiting]), expected);
    }

    #[test]
    fn trigger_survives_its_text() {
        for text in ["kill", "lost-reply every time", "kill then rejected"] {
            assert_eq!(
                Trigger::try_from(text.to_owned()).unwrap().to_string(),
                text
            );
        }
        assert!(Trigger::try_from("kill then nothing".to_owned()).is_err());
    }
}
