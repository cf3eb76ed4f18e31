//! Groups damage by its cause into *findings*: the things that a person fixes.
//!
//! A *window* is a series of consecutive crash points at which one fault causes the same damage. For
//! example, a kill anywhere between a charge and the next commit repeats that charge. An error at
//! that commit has a window of its own, and both become one finding.
//!
//! `--check` does not use these groups. It compares each kind of damage by itself, so that a known
//! one cannot hide a new one.

use std::collections::BTreeSet;

use rehearsal_core::normalized::NormalizedCall;
use rehearsal_core::state::StoreKind;
use rehearsal_manifest::presets::Shape;

use crate::compare::{Difference, looks_like_bookkeeping};
use crate::judge::damage::{DamageKey, Window, damage, windows};
use crate::model::fault_kind::FaultKind::{Race, Redelivered};
use crate::model::flow::Flow;
use crate::model::mark::Mark;
use crate::model::outcome::Outcome;
use crate::model::point::TestCase;
use crate::plan::TestPlan;
use crate::report::place::Place;
use crate::report::shape::{Diagnosis, Owner};
use crate::report::{kafka, wording};

/// One bug: the damage that has one cause, with the tests that show it.
#[derive(Clone, Debug)]
pub struct Finding {
    /// What happens, and under which fault. The wording is not stable.
    pub title: String,
    /// The kinds of damage, starting with the most important. There is at least one.
    pub damage: Vec<DamageKey>,
    /// The kind of bug, or `None` if no known shape fits.
    pub shape: Option<Shape>,
    /// Who can remove the finding.
    pub owner: Owner,
    /// The tests that show the damage. There is at least one, and the first is the example.
    pub tests: Vec<TestCase>,
    /// The differences from the fault-free runs, each from the first test that has its damage.
    pub differences: Vec<Difference>,
    /// The sentence that explains the shape with the names of the calls.
    pub(crate) cause: Option<String>,
    /// The usual fix for the shape.
    pub(crate) fix: Option<String>,
    /// The Kafka topic, partition and group.
    pub(crate) partition: Option<String>,
    /// The place of the fault in the source code, if it is known.
    pub(crate) place: Option<Place>,
    /// The job and the call that the example's fault hits, if that job has a name.
    origin: Option<(String, NormalizedCall)>,
}

/// How much a kind of damage matters to a reader. A finding leads with the lowest rank.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    External,
    Rows,
    Other,
    Bookkeeping,
    /// A library's own keys, such as the results that it stores.
    Library,
    /// A rule or unfinished work, which names no state.
    Reason,
}

/// The place of a finding in the report. The fields are compared in this order, and the least comes first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Priority {
    is_inconclusive: bool,
    is_known_window: bool,
    is_minor: bool,
    owner: Owner,
    rank: Rank,
}

/// A window that is, or will be, a part of a finding.
struct Member<'a> {
    window: Window<'a>,
    diagnosis: Diagnosis<'a>,
    rank: Rank,
}

/// Returns the findings in `outcomes`, which are in plan order. The most harmful come first.
pub fn findings(plan: &TestPlan, outcomes: &[Outcome]) -> Vec<Finding> {
    let flows = plan.flows.iter();
    let mut findings: Vec<_> = flows.flat_map(|flow| findings_of(flow, outcomes)).collect();
    findings.sort_by_key(|(rank, finding)| finding.priority(*rank));
    let mut joined: Vec<Finding> = Vec::new();
    for (_, finding) in findings {
        match joined
            .iter_mut()
            .find(|earlier| earlier.is_same_bug(&finding))
        {
            Some(earlier) => earlier.absorb(finding),
            None => joined.push(finding),
        }
    }
    joined
}

/// Returns the findings of one kind of message, each with the rank of its leading damage. Each
/// window joins the first group in which a member explains it, or else starts a new group.
fn findings_of(flow: &Flow, outcomes: &[Outcome]) -> Vec<(Rank, Finding)> {
    let members = windows(flow, outcomes).into_iter().map(|window| Member {
        diagnosis: Diagnosis::new(flow, &window),
        rank: Rank::of(flow, &window),
        window,
    });
    let mut members: Vec<Member<'_>> = members.collect();
    // The first member of a group describes it, and a crash is the fault that is easiest to picture.
    // Among the columns of a job's row, the status says best what went wrong.
    members.sort_by_key(|member| {
        let window = &member.window;
        let rank = member.rank;
        let is_detail = !window.key.state.address().is_some_and(is_status);
        (rank == Rank::Reason, window.trigger, rank, is_detail)
    });
    let mut groups: Vec<Vec<Member<'_>>> = Vec::new();
    for mut member in members {
        if member.rank == Rank::Reason {
            // A rule only restates the differences of its test, so it needs no finding of its own.
            let is_explained = |test: &&Outcome| !test.differences.is_empty();
            member.window.tests.retain(|test| !is_explained(test));
            if member.window.tests.is_empty() {
                continue;
            }
        }
        let has_cause = |group: &&mut Vec<Member<'_>>| {
            group.iter().any(|earlier| earlier.explains(&member, flow))
        };
        match groups.iter_mut().find(has_cause) {
            Some(group) => group.push(member),
            None => groups.push(vec![member]),
        }
    }
    groups
        .iter()
        .map(|group| (group[0].rank, join(flow, group)))
        .collect()
}

fn is_status(state: &str) -> bool {
    matches!(state.rsplit_once('.'), Some((_, "status" | "state")))
}

impl Rank {
    fn of(flow: &Flow, window: &Window<'_>) -> Self {
        let Some(difference) = window.difference() else {
            return Self::Reason;
        };
        let state = window.key.state.to_string().to_lowercase();
        let words = state.split(|c: char| !c.is_alphanumeric());
        let mut libraries = flow.libraries.iter();
        match difference.store_kind {
            StoreKind::Requests => Self::External,
            _ if libraries
                .any(|library| words.clone().any(|w| library.name.eq_ignore_ascii_case(w))) =>
            {
                Self::Library
            }
            _ if looks_like_bookkeeping(&state) => Self::Bookkeeping,
            StoreKind::Table => Self::Rows,
            _ => Self::Other,
        }
    }
}

impl Member<'_> {
    /// Returns whether `later` has the cause of this member, which comes before it in a finding.
    fn explains(&self, later: &Self, flow: &Flow) -> bool {
        let is_comparable = self.window.key.process == later.window.key.process
            && self.is_inconclusive() == later.is_inconclusive();
        if !is_comparable {
            return false;
        }
        // The windows open together, so the same call has made all of this damage possible.
        if std::ptr::eq(self.window.example(), later.window.example()) {
            return true;
        }
        self.window.key == later.window.key
            && self.advice_fits(later)
            && self.is_at_calls_of(later, flow)
    }

    /// Returns whether the cause and the fix of this member are right for `later` too.
    fn advice_fits(&self, later: &Self) -> bool {
        let shape = self.diagnosis.shape();
        // Neither a library's setting nor a retry saves a job that cannot succeed.
        let needs_success = self.is_known_window() || shape == Some(Shape::ErrorNotRetried);
        if later.dooms_job() && !self.dooms_job() && needs_success {
            return false;
        }
        match later.diagnosis.shape() {
            None => true,
            later_shape => {
                shape == later_shape && self.is_known_window() == later.is_known_window()
            }
        }
    }

    /// Returns whether the faults of both members hit the same part of `flow`.
    fn is_at_calls_of(&self, later: &Self, flow: &Flow) -> bool {
        match (&self.window.positions, &later.window.positions) {
            // A job that cannot succeed loses its work for a reason of its own, unless a crash at
            // each of those calls would lose it too.
            (Some(outer), Some(inner)) if self.dooms_job() != later.dooms_job() => {
                outer.contains(inner.start()) && outer.contains(inner.end())
            }
            (Some(first), Some(second)) => {
                let overlaps = first.start() <= second.end() && second.start() <= first.end();
                // A loop has the same window once in each iteration.
                let calls = |window: &Window<'_>| {
                    window
                        .bounds(flow)
                        .map(|bound| bound.map(|flow_call| &flow_call.call))
                };
                overlaps || calls(&self.window) == calls(&later.window)
            }
            // Neither fault is at a call of the flow, as with a restart before the workload.
            (None, None) => self.window.trigger == later.window.trigger,
            (Some(_), None) | (None, Some(_)) => false,
        }
    }

    fn is_inconclusive(&self) -> bool {
        self.window.key.kind == Mark::Inconclusive
    }

    fn is_known_window(&self) -> bool {
        matches!(self.diagnosis.owner, Owner::Library { .. })
    }

    fn dooms_job(&self) -> bool {
        self.window.trigger.fault.dooms_job()
    }
}

/// Builds one finding from `group`. The first member provides the title, the cause and the fix. The
/// others add their damage and their tests.
fn join(flow: &Flow, group: &[Member<'_>]) -> Finding {
    let lead = &group[0];
    let mut ranked: Vec<&Member<'_>> = group.iter().collect();
    ranked[1..].sort_by_key(|member| member.rank);
    let mut keys = Vec::new();
    let mut differences: Vec<Difference> = Vec::new();
    for Member { window, .. } in ranked {
        if !keys.contains(&window.key) {
            keys.push(window.key.clone());
            // The columns of one row are separate damage, but only one difference.
            let new = window
                .differences()
                .filter(|difference| !differences.contains(*difference));
            differences.extend(new.cloned().collect::<Vec<_>>());
        }
    }
    let mut seen = BTreeSet::new();
    let tests = group.iter().flat_map(|member| &member.window.tests);
    let tests: Vec<&Outcome> = tests
        .copied()
        .filter(|outcome| seen.insert(outcome.test.key()))
        .collect();
    for key in tests.iter().flat_map(|outcome| damage(outcome).into_keys()) {
        if key.state.address().is_none() && !keys.contains(&key) {
            keys.push(key);
        }
    }
    // A repeat that could have been avoided makes the whole finding the application's.
    let is_avoidable = |member: &Member<'_>| {
        let is_own_state = !matches!(member.rank, Rank::Library | Rank::Reason);
        member.diagnosis.owner == Owner::Application && is_own_state
    };
    let owner = match &lead.diagnosis.owner {
        Owner::TradeOff { .. } if group.iter().any(is_avoidable) => Owner::Application,
        owner => owner.clone(),
    };
    let fix = lead.diagnosis.cause.map(|(shape, blamed)| {
        let store = differences.first().map(|difference| difference.store_kind);
        // Advice about requests does not fit an earlier write that only leads to them.
        let fits = |store: &StoreKind| *store != StoreKind::Requests || blamed.kind.is_request();
        wording::fix(shape, store.filter(fits)).to_owned()
    });
    let kafka = kafka::Suspects::new(flow, lead.window.example(), lead.diagnosis.cause);
    let (kafka_cause, kafka_fix) = kafka.explain().unzip();
    Finding {
        fix: kafka_fix.or(fix),
        partition: kafka.partition(),
        title: wording::title(flow, &lead.window),
        place: Place::of(flow, &lead.window),
        origin: origin(flow, &lead.window.example().test),
        damage: keys,
        shape: lead.diagnosis.shape(),
        owner,
        tests: tests.iter().map(|outcome| outcome.test.clone()).collect(),
        differences,
        cause: kafka_cause
            .or_else(|| Some(wording::cause(flow, &lead.window, lead.diagnosis.cause?))),
    }
}

fn origin(flow: &Flow, test: &TestCase) -> Option<(String, NormalizedCall)> {
    let calls = flow.up_to(test.site.crash_point()?)?;
    let delivery = calls.iter().rfind(|call| call.kind.is_delivery())?;
    Some((delivery.job.clone()?, calls.last()?.call.clone()))
}

impl Finding {
    /// `rank` is that of the leading damage.
    fn priority(&self, rank: Rank) -> Priority {
        let is_unfinished = matches!(self.damage[0].kind, Mark::Lost | Mark::Stuck);
        Priority {
            is_inconclusive: self.is_inconclusive(),
            is_known_window: matches!(self.owner, Owner::Library { .. }),
            is_minor: rank != Rank::External && !is_unfinished,
            owner: self.owner.clone(),
            rank,
        }
    }

    /// Returns whether `other` is this bug again, seen from another actor or kind of message. A race
    /// shows whichever side is held, and a library's window is open for every kind.
    fn is_same_bug(&self, other: &Self) -> bool {
        let one = &self.tests[0];
        let two = &other.tests[0];
        if self.is_inconclusive() != other.is_inconclusive() {
            return false;
        }
        if one.kind != two.kind && self.is_in_same_job(other) || self.needs_same_retry(other) {
            return true;
        }
        let is_shared = |key: &DamageKey| {
            other
                .damage
                .iter()
                .any(|other_key| other_key.state == key.state)
        };
        let shares_state = self
            .damage
            .iter()
            .any(|key| key.state.address().is_some() && is_shared(key));
        // The kinds of the two messages of a race. `against` is set only if they differ.
        let pair = |test: &TestCase| {
            BTreeSet::from([
                test.kind.clone(),
                test.against.clone().or(test.kind.clone()),
            ])
        };
        match (one.fault, two.fault) {
            // Between two kinds, the side that is held decides which record is damaged.
            (Race, Race) => {
                pair(one) == pair(two)
                    && (shares_state || one.against.is_some() && self.shape == other.shape)
            }
            (Race, Redelivered) | (Redelivered, Race) => {
                self.damage[0] == other.damage[0] && pair(one) == pair(two)
            }
            _ => {
                matches!(self.owner, Owner::Library { .. })
                    && self.owner == other.owner
                    && one.kind != two.kind
            }
        }
    }

    /// Returns whether one fault at one call of one job does the same damage in both findings. Many
    /// requests can lead to a job, and its bug has only one fix.
    fn is_in_same_job(&self, other: &Self) -> bool {
        self.origin.is_some()
            && self.origin == other.origin
            && self.tests[0].fault == other.tests[0].fault
            && self.tests[0].against == other.tests[0].against
            && self.damage[0].state == other.damage[0].state
            && self.damage[0].kind == other.damage[0].kind
            && self.shape == other.shape
            && self.owner == other.owner
    }

    /// Returns whether both findings say that one sampled job does not retry after an error of one
    /// dependency. A whole application would otherwise get such a finding for each of its writes.
    fn needs_same_retry(&self, other: &Self) -> bool {
        let (Some((job, call)), Some((other_job, other_call))) = (&self.origin, &other.origin)
        else {
            return false;
        };
        let lacks_retry = |finding: &Self| {
            finding.shape == Some(Shape::ErrorNotRetried) && finding.tests[0].load().is_sample()
        };
        lacks_retry(self)
            && lacks_retry(other)
            && self.owner == other.owner
            && job == other_job
            && call.dependency == other_call.dependency
    }

    /// Merges `other`, which is the same bug, into this finding.
    fn absorb(&mut self, mut other: Self) {
        // The pattern of a race says more than the shape of a second delivery.
        if other.shape.is_some()
            && (self.shape.is_none()
                || self.tests[0].fault == Redelivered && other.tests[0].fault == Race)
        {
            std::mem::swap(self, &mut other);
        }
        other.tests.retain(|test| !self.tests.contains(test));
        other.damage.retain(|key| !self.damage.contains(key));
        let is_shown = |new: &Difference| {
            self.differences
                .iter()
                .any(|shown| shown.address == new.address)
        };
        other.differences.retain(|difference| !is_shown(difference));
        self.tests.append(&mut other.tests);
        self.damage.append(&mut other.damage);
        self.differences.append(&mut other.differences);
    }

    /// Returns whether the tests could not tell if the system does any damage.
    pub fn is_inconclusive(&self) -> bool {
        self.damage[0].kind == Mark::Inconclusive
    }
}

#[cfg(test)]
mod tests {
    use rehearsal_checker::check::Rule;

    use super::*;
    use crate::compare::DifferenceKind::{Duplicate, Missing};
    use crate::for_tests::{after, failed, flow, nth, test};
    use crate::model::fault_kind::FaultKind::{Kill, LostReply, PermanentError, Rejected};
    use crate::model::outcome::{FollowUp, MarkReason, ReasonId};

    /// Lists each finding with its owner, its damaged state and its number of tests.
    fn describe(calls: &str, outcomes: &[Outcome]) -> Vec<String> {
        let plan = TestPlan {
            flows: vec![flow(calls)],
            ..TestPlan::default()
        };
        let describe = |finding: Finding| {
            let state: Vec<String> = finding
                .damage
                .iter()
                .map(|key| key.state.to_string())
                .collect();
            format!(
                "{}: {} in {}",
                finding.owner.id(),
                state.join(" "),
                finding.tests.len()
            )
        };
        findings(&plan, outcomes)
            .into_iter()
            .map(describe)
            .collect()
    }

    #[test]
    fn losses_with_one_cause_are_one_finding_that_leads_with_the_external_effect() {
        let log = (Missing, "audit_log");
        let row = (Missing, "b");
        let mail = (Missing, "partner/c");
        let outcomes = [
            failed(after(Kill, "ack"), &[log, row, mail]),
            failed(after(Kill, "insert audit_log"), &[row, mail]),
            failed(after(Kill, "insert b"), &[mail]),
            failed(test(Rejected, "insert b"), &[row, mail]),
        ];
        assert_eq!(
            describe(
                "receive, ack, insert audit_log, insert b, POST /c",
                &outcomes
            ),
            ["application: partner/c b audit_log in 4"]
        );
    }

    #[test]
    fn race_is_one_finding_whichever_side_is_held() {
        let kind = |name: &str| Some(name.to_owned());
        let race = |held, against, damage| {
            let test = TestCase {
                kind: kind(held),
                against: kind(against),
                ..test(Race, "update a")
            };
            failed(test, &[(damage, "a")])
        };
        let flow = |name| Flow {
            kind: kind(name),
            ..flow("receive, select from a, update a")
        };
        let plan = TestPlan {
            flows: vec![flow("ship"), flow("cancel")],
            ..TestPlan::default()
        };
        let count = |against| {
            findings(
                &plan,
                &[
                    race("ship", "cancel", Duplicate),
                    race("cancel", against, Missing),
                ],
            )
            .len()
        };
        assert_eq!([count("ship"), count("cancel")], [1, 2]);
    }

    #[test]
    fn loss_of_the_next_message_is_its_own_finding() {
        let lost = |call| failed(after(Kill, call), &[(Missing, "partner/a")]);
        let next = Outcome {
            follow_up: Some(FollowUp::Failed),
            ..lost("PUT /a")
        };
        assert_eq!(
            describe("take, PUT /a, update b", &[lost("take"), next]).len(),
            2
        );
    }

    #[test]
    fn each_write_that_is_not_idempotent_is_its_own_finding() {
        let row = (Duplicate, "a");
        let mail = (Duplicate, "partner/b");
        let outcomes = [
            failed(after(Kill, "insert a"), &[row]),
            failed(after(Kill, "POST /b"), &[row, mail]),
            failed(after(LostReply, "POST /b"), &[mail]),
        ];
        assert_eq!(
            describe("receive, insert a, POST /b, ack", &outcomes),
            ["trade-off: partner/b in 2", "application: a in 2"]
        );
    }

    #[test]
    fn retry_of_a_whole_batch_differs_from_a_repeat_of_one_request() {
        let calls = "receive, POST /m, insert a, POST /m, insert a";
        let mail = (Duplicate, "partner/m");
        let rejected =
            |name, number, damage: &[_]| failed(nth(test(Rejected, name), number), damage);
        let run = |second: &[_], last: &[_]| {
            let outcomes = [
                rejected("insert a", 1, &[mail]),
                rejected("POST /m", 2, second),
                rejected("insert a", 2, last),
            ];
            describe(calls, &outcomes)
        };
        assert_eq!(run(&[mail], &[mail, mail]), ["application: partner/m in 3"]);
        assert_eq!(run(&[], &[mail]), ["trade-off: partner/m in 2"]);
    }

    #[test]
    fn separate_windows_are_separate_findings() {
        let outcomes = [
            failed(after(Kill, "receive"), &[(Missing, "a")]),
            failed(after(Kill, "HSET"), &[]),
            failed(after(Kill, "ack"), &[(Missing, "a")]),
        ];
        assert_eq!(describe("receive, HSET, ack, insert a", &outcomes).len(), 2);
    }

    #[test]
    fn rule_is_a_finding_only_if_no_difference_explains_it() {
        let violating = |damage: &[_]| Outcome {
            mark: Mark::Lost,
            reasons: vec![MarkReason::new(ReasonId::Rule(Rule::MessageLost), "")],
            ..failed(after(Kill, "ack"), damage)
        };
        let found = |damage| describe("receive, ack, insert a", &[violating(damage)]);
        assert_eq!(
            found(&[(Missing, "a")]),
            ["application: a (message-lost) in 1"]
        );
        assert_eq!(found(&[]), ["application: (message-lost) in 1"]);
    }

    #[test]
    fn a_permanent_error_does_not_get_the_advice_to_retry() {
        let lost = |fault| failed(test(fault, "POST /a"), &[(Missing, "partner/a")]);
        assert_eq!(
            describe(
                "receive, POST /a, ack",
                &[lost(Rejected), lost(PermanentError)]
            )
            .len(),
            2
        );
    }

    #[test]
    fn only_a_repeated_request_needs_an_idempotency_key() {
        let plan = TestPlan {
            flows: vec![flow("receive, insert a, POST /b, ack")],
            ..TestPlan::default()
        };
        let advises_key = |call| {
            let outcome = failed(after(Kill, call), &[(Duplicate, "partner/b")]);
            findings(&plan, &[outcome])[0]
                .fix
                .as_ref()
                .unwrap()
                .contains("idempotency key")
        };
        assert_eq!(["insert a", "POST /b"].map(advises_key), [false, true]);
    }

    #[test]
    fn a_stuck_job_is_not_merged_with_the_loss_at_the_next_call() {
        let mut stuck = failed(
            after(LostReply, "receive"),
            &[(Missing, "a"), (Missing, "b")],
        );
        stuck.mark = Mark::Stuck;
        let outcomes = [
            stuck,
            failed(after(LostReply, "insert a"), &[(Missing, "b")]),
        ];
        assert_eq!(
            describe("receive, insert a, insert b, ack", &outcomes).len(),
            2
        );
    }

    #[test]
    fn a_bug_of_one_job_is_one_finding_whichever_request_leads_to_it() {
        let count = |jobs: [Option<&str>; 2]| {
            let mut plan = TestPlan::default();
            let mut outcomes = Vec::new();
            for (kind, job) in ["invite", "reset"].into_iter().zip(jobs) {
                let mut flow = flow("receive, insert a, ack");
                flow.kind = Some(kind.to_owned());
                flow.calls[0].job = job.map(str::to_owned);
                let test = TestCase {
                    kind: flow.kind.clone(),
                    ..after(Kill, "insert a")
                };
                outcomes.push(failed(test, &[(Duplicate, "a")]));
                plan.flows.push(flow);
            }
            findings(&plan, &outcomes).len()
        };
        assert_eq!(count([Some("mail"), Some("mail")]), 1);
        assert_eq!(count([Some("mail"), Some("push")]), 2);
        assert_eq!(count([None, None]), 2);
    }

    #[test]
    fn a_sampled_job_without_retries_is_one_finding() {
        let count = |kind: &str| {
            let mut flow = flow("receive, insert a, insert b, ack");
            flow.kind = Some(kind.to_owned());
            flow.calls[0].job = Some("report".to_owned());
            let outcomes = [("insert a", "a"), ("insert b", "b")].map(|(call, table)| {
                let test = TestCase {
                    kind: flow.kind.clone(),
                    ..test(Rejected, call)
                };
                failed(test, &[(Missing, table)])
            });
            let plan = TestPlan {
                flows: vec![flow],
                ..TestPlan::default()
            };
            findings(&plan, &outcomes).len()
        };
        assert_eq!(["report#1", "report"].map(count), [1, 2]);
    }
}
