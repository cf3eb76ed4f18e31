//! Says which guarantees a system keeps, from the outcomes of their tests.

use std::collections::HashMap;
use std::fmt;
use std::time::Duration;

use rehearsal_core::duration::describe;
use rehearsal_core::state::StoreKind;
use rehearsal_core::text::plural;
use serde::{Deserialize, Serialize};

use crate::compare::{Difference, DifferenceKind};
use crate::model::coverage::Gap;
use crate::model::fate::Fate;
use crate::model::fault_kind::FaultKind;
use crate::model::guarantee::Guarantee;
use crate::model::mark::Mark;
use crate::model::outcome::{Outcome, ReasonId};
use crate::model::point::TestCase;
use crate::plan::TestPlan;

/// What an exploration has shown about one guarantee.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GuaranteeReport {
    /// The guarantee, such as `poison`.
    pub name: Guarantee,
    /// One of `holds`, `broken`, `partly-tested` and `not-tested`.
    pub result: GuaranteeResult,
    /// What was measured, or why tests are missing. The wording is not stable.
    pub fact: String,
    /// Whether the options of the run select any of its faults.
    pub is_selected: bool,
}

/// The answer for one guarantee.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum GuaranteeResult {
    /// All of its tests have run and passed.
    Holds,
    Broken,
    /// Its tests have passed, but some are missing.
    PartlyTested,
    NotTested,
}

impl fmt::Display for GuaranteeResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Holds => "holds",
            Self::Broken => "broken",
            Self::PartlyTested => "partly tested",
            Self::NotTested => "not tested",
        })
    }
}

/// The tests of one guarantee.
struct Tests<'a> {
    plan: &'a TestPlan,
    guarantee: Guarantee,
    /// The outcomes that have a verdict.
    judged: Vec<&'a Outcome>,
    broken: Vec<&'a Outcome>,
    impossible: Vec<&'a Outcome>,
    /// The kills that would break this guarantee if they were among its tests.
    harmful_kills: Vec<&'a Outcome>,
    /// The number of tests that have not run, or have no verdict.
    open: usize,
}

/// Returns a report for each guarantee. `breaks` tells whether the damage of the outcome with an index is more
/// than harmless.
pub(crate) fn assess(
    plan: &TestPlan,
    outcomes: &[Outcome],
    breaks: impl Fn(usize) -> bool,
) -> Vec<GuaranteeReport> {
    let indexes: HashMap<_, usize> = outcomes
        .iter()
        .map(|outcome| outcome.test.key())
        .zip(0..)
        .collect();
    let planned = plan
        .tests
        .iter()
        .map(|test| (test, indexes.get(&test.key()).copied()));
    let pairs = outcomes
        .iter()
        .enumerate()
        .filter(|(_, outcome)| outcome.test.then.is_some());
    let all: Vec<_> = planned
        .chain(pairs.map(|(index, outcome)| (&outcome.test, Some(index))))
        .collect();
    let report = |guarantee| {
        if guarantee == Guarantee::Lease {
            return lease(plan);
        }
        let mut tests = Tests {
            plan,
            guarantee,
            judged: Vec::new(),
            broken: Vec::new(),
            impossible: Vec::new(),
            harmful_kills: Vec::new(),
            open: 0,
        };
        for (_, index) in all.iter().filter(|(test, _)| checks(plan, test, guarantee)) {
            tests.add(index.map(|index| (&outcomes[index], breaks(index))));
        }
        if guarantee == Guarantee::Shutdown {
            let kills = outcomes.iter().enumerate().filter(|(index, outcome)| {
                outcome.test.fault == FaultKind::Kill
                    && outcome.test.then.is_none()
                    && is_broken(guarantee, outcome, breaks(*index))
            });
            tests.harmful_kills = kills.map(|(_, outcome)| outcome).collect();
        }
        tests.report()
    };
    Guarantee::ALL.into_iter().map(report).collect()
}

/// Returns whether `test` is among those of `guarantee`.
fn checks(plan: &TestPlan, test: &TestCase, guarantee: Guarantee) -> bool {
    if guarantee != Guarantee::UnknownOutcome {
        return test.fault.guarantee() == guarantee;
    }
    let flow = plan.flow_of(test);
    let effects = flow.effects(test.site.owner());
    let latest = flow
        .position(test)
        .and_then(|position| effects.get(position.checked_sub(1)?));
    FaultKind::needed_by(guarantee).contains(&test.fault)
        && latest.is_some_and(|call| call.kind.is_request())
}

/// Returns whether `outcome` breaks `guarantee`. `is_harmful` tells whether its damage is more than harmless.
fn is_broken(guarantee: Guarantee, outcome: &Outcome, is_harmful: bool) -> bool {
    let has_repeat = outcome.differences.iter().any(is_repeated_request);
    match guarantee {
        Guarantee::UnknownOutcome => has_repeat,
        // Unlike after a crash, the worker could have finished its job.
        Guarantee::Shutdown => is_harmful || has_repeat,
        _ => is_harmful,
    }
}

fn is_repeated_request(difference: &Difference) -> bool {
    difference.kind == DifferenceKind::Duplicate && difference.store_kind == StoreKind::Requests
}

/// The control runs decide this guarantee.
fn lease(plan: &TestPlan) -> GuaranteeReport {
    let leases = plan.coverage.leases;
    let (result, fact) = match leases.longest_job {
        None => (
            GuaranteeResult::NotTested,
            "no job was seen to hold a lease".to_owned(),
        ),
        Some(time) if leases.has_overrun => (
            GuaranteeResult::Broken,
            format!("a job of {} outlasts its lease", describe(time)),
        ),
        Some(time) if leases.has_unknown_length => (
            GuaranteeResult::PartlyTested,
            format!(
                "the longest job takes {}, and the length of its lease is not known",
                describe(time)
            ),
        ),
        Some(_) if !plan.coverage.jobs.postponed().is_empty() => (
            GuaranteeResult::PartlyTested,
            "some jobs were not observed".to_owned(),
        ),
        Some(time) if time < Duration::from_secs(1) => (
            GuaranteeResult::Holds,
            "the longest job takes under a second".to_owned(),
        ),
        Some(time) => (
            GuaranteeResult::Holds,
            format!("the longest job takes {}", describe(time)),
        ),
    };
    GuaranteeReport {
        name: Guarantee::Lease,
        result,
        fact,
        is_selected: true,
    }
}

impl<'a> Tests<'a> {
    /// Adds a test. If it has run, `result` has its outcome, and whether the damage is more than harmless.
    fn add(&mut self, result: Option<(&'a Outcome, bool)>) {
        match result {
            Some((outcome, _)) if outcome.mark == Mark::Unreached => self.impossible.push(outcome),
            Some((outcome, breaks))
                if outcome.mark == Mark::Survived || outcome.mark.is_failure() =>
            {
                self.judged.push(outcome);
                self.broken
                    .extend(is_broken(self.guarantee, outcome, breaks).then_some(outcome));
            }
            _ => self.open += 1,
        }
    }

    /// Returns whether the run was asked for `fault`. It then has a test, or a reason for having none.
    fn has_asked_for(&self, fault: FaultKind) -> bool {
        let mut gaps = self.plan.coverage.gaps.iter();
        self.plan.tests.iter().any(|test| test.fault == fault)
            || gaps.any(|gap| gap.fault() == Some(fault))
    }

    fn report(&self) -> GuaranteeReport {
        let needed = FaultKind::needed_by(self.guarantee);
        let is_selected =
            needed.iter().any(|fault| self.has_asked_for(*fault)) || !self.judged.is_empty();
        let (result, fact) = match (self.broken.first(), self.shortfall(&needed)) {
            (Some(outcome), _) => (GuaranteeResult::Broken, self.describe_break(outcome)),
            (None, _) if !is_selected => (
                GuaranteeResult::NotTested,
                "its faults are not selected".to_owned(),
            ),
            (None, _) if self.judged.is_empty() => (GuaranteeResult::NotTested, self.obstacle()),
            (None, Some(shortfall)) => (GuaranteeResult::PartlyTested, shortfall),
            (None, None) => (GuaranteeResult::Holds, self.describe_pass()),
        };
        GuaranteeReport {
            name: self.guarantee,
            result,
            fact,
            is_selected,
        }
    }

    /// Says why tests that have passed do not show the whole guarantee.
    fn shortfall(&self, needed: &[FaultKind]) -> Option<String> {
        let plan = self.plan;
        let is_missing =
            |fault: &&FaultKind| !self.has_asked_for(**fault) || plan.narrowing.lacks(**fault);
        let mut impossible = self.impossible.iter();
        if self.open > 0 {
            Some(format!("{} without a verdict", plural(self.open, "test")))
        } else if let Some(fault) = needed.iter().find(is_missing) {
            Some(format!("the run lacks the usual tests of `{fault}`"))
        } else if plan.narrowing.is_selection() {
            Some("only some jobs or processes are selected".to_owned())
        } else if plan.coverage.gaps.iter().any(Gap::prevents_pass)
            || !plan.coverage.jobs.untested().is_empty()
            || !plan.coverage.jobs.postponed().is_empty()
        {
            Some("some jobs were not observed".to_owned())
        } else if let Some(process) = self.stops_like_a_crash() {
            Some(format!(
                "`{process}` abandons its job, and a crash does damage; add `--fault terminate`"
            ))
        } else if let Some(outcome) = impossible.find(|outcome| outcome.test.fault.is_system_wide())
        {
            outcome
                .reasons
                .first()
                .map(|reason| first_line(&reason.text))
        } else {
            let needs_others =
                matches!(self.guarantee, Guarantee::Poison | Guarantee::BadAmongGood);
            let has_others = self
                .judged
                .iter()
                .any(|outcome| outcome.test.load().victim.is_some());
            (needs_others && !has_others)
                .then(|| "tested with no good message beside the bad one".to_owned())
        }
    }

    /// Returns a process that exits in the middle of a job, and that a kill has shown to be unsafe there. One
    /// SIGTERM that it survives says nothing about its other calls.
    fn stops_like_a_crash(&self) -> Option<&'a str> {
        let abandoning = self.judged.iter().filter(|one| one.has_abandoned_job);
        let mut processes = abandoning.map(|outcome| outcome.test.site.owner());
        let found = processes.find(|process| {
            let mut kills = self.harmful_kills.iter();
            kills.any(|kill| kill.test.site.owner() == *process)
        });
        found.filter(|_| !self.has_asked_for(FaultKind::Terminate))
    }

    /// Says why no test has a verdict.
    fn obstacle(&self) -> String {
        if self.open > 0 {
            return format!("{} without a verdict", plural(self.open, "test"));
        }
        if let Some(reason) = self
            .impossible
            .iter()
            .flat_map(|outcome| &outcome.reasons)
            .next()
        {
            return first_line(&reason.text);
        }
        match self.guarantee {
            Guarantee::Race => "no calls conflict",
            Guarantee::Repeat => "no job holds a lease that the harness can end",
            Guarantee::Hang | Guarantee::BadAmongGood | Guarantee::UnknownOutcome => {
                "no job sends a request to a service"
            }
            Guarantee::Poison | Guarantee::Shutdown | Guarantee::Lease => {
                "no job comes from a queue"
            }
            Guarantee::Crash | Guarantee::Error | Guarantee::Outage => {
                "its faults apply to no call"
            }
        }
        .to_owned()
    }

    fn describe_pass(&self) -> String {
        let with_victim = self
            .judged
            .iter()
            .filter(|outcome| outcome.test.load().victim.is_some());
        match (
            self.guarantee,
            with_victim.max_by_key(|outcome| outcome.hits),
        ) {
            (_, Some(outcome)) => format!("{}; the other four are done", describe_victim(outcome)),
            (Guarantee::Outage, None) => format!(
                "outlasts an outage of {}",
                describe(self.plan.flows[0].outage)
            ),
            (_, None) => plural(self.judged.len(), "test"),
        }
    }

    fn describe_break(&self, first: &Outcome) -> String {
        let broken = || self.broken.iter();
        if let Some(time) = broken().filter_map(|outcome| outcome.outlasted).min() {
            return format!("sets a job aside within {} of an outage", describe(time));
        }
        let with_victim = broken().find(|outcome| outcome.test.load().victim.is_some());
        match with_victim.or((self.guarantee == Guarantee::Poison).then_some(&first)) {
            Some(outcome) if outcome.has_reason(ReasonId::SharedFate) => format!(
                "{}, but good messages are harmed too",
                describe_victim(outcome)
            ),
            Some(outcome) if outcome.has_reason(ReasonId::StaysPending) => format!(
                "{}, but its status stays as it was",
                describe_victim(outcome)
            ),
            Some(outcome) => describe_victim(outcome),
            None => format!(
                "damage in {} of {}",
                self.broken.len(),
                plural(self.judged.len(), "test")
            ),
        }
    }
}

/// Says what has become of the message that the fault of `outcome` has made impossible.
fn describe_victim(outcome: &Outcome) -> String {
    let attempts = plural(outcome.hits, "attempt");
    match outcome.fate_of_target() {
        Some(Fate::Looping) => format!("still looping after {attempts}"),
        // The harness has ended the fault, because the queue has a limit.
        Some(Fate::Done) if outcome.test.fault == FaultKind::Poison => {
            format!("left to the queue's own limit after {attempts}")
        }
        Some(Fate::Failed) => format!("its failure is recorded after {attempts}"),
        Some(fate) => format!("{fate} after {attempts}"),
        None => attempts,
    }
}

fn first_line(text: &str) -> String {
    text.lines().next().unwrap_or_default().to_owned()
}
