//! Groups damage into *findings*. Tests share a finding only if one change would fix them all.
//!
//! A *window* is a series of consecutive crash points at which one fault causes the same damage. For
//! example, a kill anywhere between a charge and the next commit repeats that charge. An error at
//! that commit has a window of its own, and both become one finding.
//!
//! Windows are first grouped within one kind of message, and those groups are then joined across
//! kinds. `--check` does not use the groups. It compares each [`Piece`] by itself, so that a known one
//! cannot hide a new one.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::footprint::Footprint;
use rehearsal_core::normalized::{Signature, Verb};
use rehearsal_core::state::StoreKind;
use rehearsal_manifest::presets::Shape;
use rehearsal_manifest::sample::action_of;
use serde::{Deserialize, Serialize};

use crate::compare::{Difference, DifferenceKind, Extra, looks_like_bookkeeping};
use crate::judge::damage::{DamageKey, Damaged, Trigger, Window, damage, windows};
use crate::model::conflict::conflict;
use crate::model::fault_kind::FaultKind::{Outage, Race};
use crate::model::flow::{Flow, FlowCall, table_of};
use crate::model::mark::Mark;
use crate::model::outcome::{Outcome, SecondChance};
use crate::model::point::TestCase;
use crate::plan::TestPlan;
use crate::report::place::Place;
use crate::report::shape::{Diagnosis, Owner};
use crate::report::warning::{self, Warning, restates_loss};
use crate::report::{kafka, race, wording};

/// A table that at least this many actions only append to is probably a log.
const MIN_LOG_WRITERS: usize = 3;

/// One change that somebody should make, with the tests that show why.
#[derive(Clone, Debug)]
pub struct Finding {
    /// The worst damage, and the kind of fault. It has at most 120 characters. The wording is not stable.
    pub title: String,
    /// The evidence that the damage is harmless or cannot be prevented. It is empty for an error.
    pub warnings: Vec<Warning>,
    /// The jobs and routes in which the faults fall. There is at least one.
    pub jobs: Vec<String>,
    /// The kinds of damage, starting with the worst. There is at least one.
    pub damage: Vec<DamageKey>,
    /// The kind of bug, or `None` if the calls prove none or several.
    pub shape: Option<Shape>,
    /// Who can remove the finding.
    pub owner: Owner,
    /// The tests that show the damage. There is at least one, and the first is the example.
    pub tests: Vec<TestCase>,
    /// The differences from the fault-free runs, each from the first test that has its damage.
    pub differences: Vec<Difference>,
    /// All damage of all its tests.
    pub(crate) pieces: Vec<Piece>,
    pub(crate) explanation: Explanation,
}

/// Whether a finding fails a run by default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Severity {
    /// Somebody should change something.
    #[default]
    Error,
    /// A test has shown that the damage is harmless, or that the application cannot prevent it.
    Warning,
}

/// One kind of damage in one test.
#[derive(Clone, Debug)]
pub(crate) struct Piece {
    /// The index of the test's outcome.
    pub(crate) outcome: usize,
    /// See [`Flow::job_at`].
    pub(crate) job: String,
    pub(crate) key: DamageKey,
    pub(crate) trigger: Trigger,
    pub(crate) warning: Option<Warning>,
}

/// The sentences of a finding.
#[derive(Clone, Debug)]
pub struct Explanation {
    /// The fault of the example, with the calls of its window.
    pub when: String,
    /// The place of that fault in the source code, if it is known.
    pub place: Option<Place>,
    /// The shape, with the names of the calls.
    pub cause: Option<String>,
    /// In a race: the conflicting calls of the held actor, and those of the others.
    pub conflicts: Option<[String; 2]>,
    /// What a second run of the job has shown.
    pub retry: Option<String>,
    /// The usual fix for the shape.
    pub fix: Option<String>,
    /// The Kafka topic, partition and group.
    pub partition: Option<String>,
    /// The table to which the damage is confined, if many actions only append to it.
    pub log: Option<String>,
}

/// How much a kind of damage matters to a reader. A finding leads with the lowest rank.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    External,
    /// A row is missing, repeated or wrong.
    Rows,
    Other,
    /// A record that is left over, which is mostly a sign of other damage.
    Leftover,
    Bookkeeping,
    /// A table to which many actions only append.
    Log,
    /// A library's own keys, such as the results that it stores.
    Library,
    /// A rule or unfinished work, which names no state.
    Reason,
}

/// The place of a finding in the report. The fields are compared in this order, and the least comes first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
#[expect(clippy::struct_excessive_bools, reason = "each is a step of the order")]
struct Priority {
    is_warning: bool,
    is_inconclusive: bool,
    is_log: bool,
    is_minor: bool,
    rank: Rank,
    owner: Owner,
}

/// A window that is, or will be, a part of a finding.
struct Member<'a> {
    flow: &'a Flow,
    window: Window<'a>,
    /// The same for the tests of a race that come from one window. Each is a member by itself, because
    /// two neighboring holds can show different races.
    series: usize,
    diagnosis: Diagnosis<'a>,
    rank: Rank,
    job: String,
    /// One for each test of the window.
    warnings: Vec<Option<Warning>>,
}

/// The members of one finding. The first one describes it.
struct Group<'a>(Vec<Member<'a>>);

/// Returns the findings in `outcomes`, which are in plan order. The most harmful come first.
pub fn findings(plan: &TestPlan, outcomes: &[Outcome]) -> Vec<Finding> {
    let logs = log_tables(&plan.flows);
    let flows = plan.flows.iter();
    let groups = flows.flat_map(|flow| group(members(flow, &plan.flows, outcomes, &logs)));
    let mut groups: Vec<Group<'_>> = groups.collect();
    groups.sort_by_cached_key(Group::priority);
    // A job joins the list of those that only lack a retry after all of its own tests are together.
    for is_same in [Group::has_same_fix, Group::needs_only_retry_too] {
        let mut joined: Vec<Group<'_>> = Vec::new();
        for group in groups {
            match joined
                .iter_mut()
                .find(|earlier| earlier.is_comparable(&group) && is_same(earlier, &group))
            {
                Some(earlier) => earlier.absorb(group),
                None => joined.push(group),
            }
        }
        groups = joined;
    }
    groups
        .iter()
        .map(|group| group.to_finding(outcomes))
        .collect()
}

/// Returns the tables that many actions insert into, and that no call uses in any other way.
fn log_tables(flows: &[Flow]) -> BTreeSet<&str> {
    let mut writers: BTreeMap<&str, BTreeSet<Option<&str>>> = BTreeMap::new();
    let mut used = BTreeSet::new();
    for flow in flows {
        for call in flow.calls.iter().filter(|call| !flow.is_library_call(call)) {
            let facts = &call.call.facts;
            if let Footprint::Known { reads, writes } = facts.footprint()
                && !facts.statements().is_empty()
            {
                used.extend(reads.iter().map(String::as_str));
                for table in writes {
                    writers
                        .entry(table)
                        .or_default()
                        .insert(flow.kind.as_deref().map(action_of));
                }
            }
            for statement in facts.statements() {
                used.extend(statement.updated.keys().map(String::as_str));
                used.extend(
                    statement
                        .tables()
                        .filter(|_| statement.verb != Verb::Insert),
                );
            }
        }
    }
    writers.retain(|table, actions| actions.len() >= MIN_LOG_WRITERS && !used.contains(table));
    writers.into_keys().collect()
}

/// Returns the windows of one kind of message, each with its cause and its evidence.
fn members<'a>(
    flow: &'a Flow,
    flows: &[Flow],
    outcomes: &'a [Outcome],
    logs: &BTreeSet<&str>,
) -> Vec<Member<'a>> {
    let mut members = Vec::new();
    for (series, mut window) in windows(flow, outcomes).into_iter().enumerate() {
        if matches!(window.key.state, Damaged::Reason(_)) {
            // A reason goes with the differences of its test, so it needs no finding of its own.
            window.tests.retain(|test| test.differences.is_empty());
        }
        let length = if window.trigger.fault == Race {
            1
        } else {
            usize::MAX
        };
        for tests in window.tests.chunks(length) {
            let part = Window {
                tests: tests.to_vec(),
                ..window.clone()
            };
            members.push(Member {
                flow,
                series,
                diagnosis: Diagnosis::new(flow, &part),
                rank: Rank::of(flow, &part, logs),
                job: flow.job_at(&part.example().test),
                warnings: Vec::new(),
                window: part,
            });
        }
    }
    let unavoidable = members.iter().filter(|member| member.is_unavoidable());
    let lost: Vec<&Outcome> = unavoidable
        .flat_map(|member| member.window.tests.clone())
        .collect();
    for member in &mut members {
        let is_repeated_mail = member.is_repeated_mail();
        let warnings = member.window.tests.iter().map(|outcome| {
            let is_lost_by_library = lost.iter().any(|other| std::ptr::eq(*other, *outcome));
            let context = warning::Context {
                is_lost_by_library,
                is_repeated_mail,
            };
            warning::find(outcome, &member.window.key, context, flows)
        });
        member.warnings = warnings.collect();
    }
    members
}

/// Lets each member join the first group in which another explains it, or else start a new one.
fn group(mut members: Vec<Member<'_>>) -> Vec<Group<'_>> {
    // A crash is the fault that is easiest to picture. Among the columns of a job's row, the status says
    // best what went wrong. A race without a cause must not tie two with different causes together.
    members.sort_by_key(|member| {
        let window = &member.window;
        let is_unexplained_race = member.is_race() && member.diagnosis.cause.is_none();
        let is_repeat = window
            .difference()
            .is_some_and(|row| row.kind == DifferenceKind::Duplicate);
        let is_detail = !window.key.state.address().is_some_and(is_status);
        (
            member.rank == Rank::Reason,
            window.trigger,
            is_unexplained_race,
            member.rank,
            !is_repeat,
            is_detail,
        )
    });
    let mut groups: Vec<Group<'_>> = Vec::new();
    for member in members {
        let find = |fits: fn(&Member<'_>, &Member<'_>) -> bool| {
            groups
                .iter()
                .position(|group| group.0.iter().any(|earlier| fits(earlier, &member)))
        };
        match find(|earlier, later| earlier.opens_with(later))
            .or_else(|| find(|earlier, later| earlier.explains(later)))
        {
            Some(index) => groups[index].0.push(member),
            None => groups.push(Group(vec![member])),
        }
    }
    for Group(members) in &mut groups {
        members.sort_by_key(|member| (member.is_warning(), member.rank));
    }
    groups
}

fn is_status(state: &str) -> bool {
    matches!(state.rsplit_once('.'), Some((_, "status" | "state")))
}

impl Rank {
    fn of(flow: &Flow, window: &Window<'_>, logs: &BTreeSet<&str>) -> Self {
        let Some(difference) = window.difference() else {
            return Self::Reason;
        };
        let state = window.key.state.to_string().to_lowercase();
        let words = state.split(|c: char| !c.is_alphanumeric());
        let mut libraries = flow.libraries.iter();
        let is_leftover = difference.kind == DifferenceKind::Unexpected
            && difference.extra != Some(Extra::Undeleted);
        match difference.store_kind {
            StoreKind::Requests => Self::External,
            _ if libraries.any(|library| {
                words
                    .clone()
                    .any(|word| library.name.eq_ignore_ascii_case(word))
            }) =>
            {
                Self::Library
            }
            _ if table_of(difference).is_some_and(|table| logs.contains(table.as_str())) => {
                Self::Log
            }
            _ if looks_like_bookkeeping(&state) => Self::Bookkeeping,
            _ if is_leftover => Self::Leftover,
            StoreKind::Table => Self::Rows,
            _ => Self::Other,
        }
    }
}

impl Member<'_> {
    /// Returns whether both windows open together, so that the same call has made their damage possible.
    fn opens_with(&self, later: &Member<'_>) -> bool {
        std::ptr::eq(self.window.example(), later.window.example())
    }

    /// Returns whether `later` has the cause of this member, which comes before it in a finding.
    fn explains(&self, later: &Member<'_>) -> bool {
        let is_comparable = self.window.key.process == later.window.key.process
            && self.is_inconclusive() == later.is_inconclusive()
            && self.is_race() == later.is_race()
            // The same fix ends all repeats of a mail, apart from the last.
            && (self.is_warning() == later.is_warning() || later.is_repeated_mail() || self.is_repeated_mail());
        if !is_comparable {
            return false;
        }
        if self.is_race() {
            return self.series == later.series
                && (later.diagnosis.cause.is_none() || self.blames_call_of(later));
        }
        self.window.key == later.window.key && self.advice_fits(later) && self.is_at_calls_of(later)
    }

    /// Returns whether both have a cause, and blame the same code.
    fn blames_call_of(&self, other: &Member<'_>) -> bool {
        let causes = self.diagnosis.cause.zip(other.diagnosis.cause);
        causes.is_some_and(|((_, one), (_, two))| is_same_code(one, two))
    }

    /// Returns whether the cause and the fix of this member are right for `later` too.
    fn advice_fits(&self, later: &Member<'_>) -> bool {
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

    /// Returns whether the faults of both members hit the same part of their flow.
    fn is_at_calls_of(&self, later: &Member<'_>) -> bool {
        let flow = self.flow;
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

    fn is_race(&self) -> bool {
        self.window.trigger.fault == Race
    }

    fn is_warning(&self) -> bool {
        self.warnings.iter().all(Option::is_some)
    }

    fn is_unavoidable(&self) -> bool {
        matches!(
            self.diagnosis.owner,
            Owner::Library {
                is_unavoidable: true,
                ..
            }
        )
    }

    fn is_repeated_mail(&self) -> bool {
        matches!(self.diagnosis.owner, Owner::TradeOff { .. })
            && self
                .window
                .difference()
                .is_some_and(|difference| is_mail(self.flow, difference))
    }

    fn example(&self) -> &TestCase {
        &self.window.example().test
    }

    fn target(&self) -> Option<&FlowCall> {
        self.flow.target(self.example())
    }
}

/// A service speaks HTTP or SMTP, and only the calls of SMTP are actions.
pub(crate) fn is_mail(flow: &Flow, difference: &Difference) -> bool {
    let mut calls = flow.calls.iter().filter(|call| call.writes(difference));
    difference.store_kind == StoreKind::Requests
        && calls.any(|call| matches!(call.call.signature, Signature::Action { .. }))
}

/// Returns whether two calls are equal, and are not known to come from different lines.
fn is_same_code(one: &FlowCall, other: &FlowCall) -> bool {
    let sources = one.source.as_ref().zip(other.source.as_ref());
    one.process == other.process
        && one.call == other.call
        && sources.is_none_or(|(one, other)| one == other)
}

impl<'a> Group<'a> {
    fn lead(&self) -> &Member<'a> {
        &self.0[0]
    }

    /// Returns the member whose cause and owner the finding has.
    fn explainer(&self) -> &Member<'a> {
        let lead = self.lead();
        let mut peers = self
            .0
            .iter()
            .filter(|member| member.is_warning() == lead.is_warning() && member.opens_with(lead));
        peers
            .find(|member| member.diagnosis.cause.is_some() || member.is_known_window())
            .unwrap_or(lead)
    }

    fn is_warning(&self) -> bool {
        self.lead().is_warning()
    }

    fn owner(&self) -> Owner {
        // A repeat that could have been avoided makes the whole finding the application's.
        let is_avoidable = |member: &Member<'_>| {
            let is_own_state = !matches!(member.rank, Rank::Library | Rank::Reason);
            member.diagnosis.owner == Owner::Application && is_own_state && !member.is_warning()
        };
        match &self.explainer().diagnosis.owner {
            Owner::TradeOff { .. } if self.0.iter().any(is_avoidable) => Owner::Application,
            owner => owner.clone(),
        }
    }

    /// Returns the table to which the errors are confined, if it is a log.
    fn log(&self) -> Option<&'a String> {
        let table = &self.lead().window.difference()?.store;
        let mut errors = self.0.iter().filter(|member| !member.is_warning());
        let is_confined = errors.all(|member| {
            member.rank == Rank::Log
                && member
                    .window
                    .difference()
                    .is_some_and(|row| row.store == *table)
        });
        let has_no_other_problem = self
            .outcomes()
            .all(|outcome| other_problems(outcome).is_empty());
        (is_confined && has_no_other_problem && !self.is_warning()).then_some(table)
    }

    fn outcomes(&self) -> impl Iterator<Item = &'a Outcome> {
        self.0
            .iter()
            .flat_map(|member| member.window.tests.iter().copied())
    }

    fn priority(&self) -> Priority {
        let lead = self.lead();
        let is_unfinished = matches!(lead.window.example().mark, Mark::Lost | Mark::Stuck);
        Priority {
            is_warning: self.is_warning(),
            is_inconclusive: lead.is_inconclusive(),
            is_log: self.log().is_some(),
            is_minor: lead.rank > Rank::Rows && !is_unfinished,
            owner: self.owner(),
            rank: lead.rank,
        }
    }

    fn is_comparable(&self, other: &Self) -> bool {
        self.is_warning() == other.is_warning()
            && self.lead().is_inconclusive() == other.lead().is_inconclusive()
            && self.log() == other.log()
    }

    /// Returns whether the change that removes this group removes `other` too.
    fn has_same_fix(&self, other: &Self) -> bool {
        let [one, two] = [self, other].map(Self::explainer);
        if self.log().is_some() {
            return true;
        }
        if one.is_race() || two.is_race() {
            return self.is_same_race(other);
        }
        let is_same_job = one.job == two.job;
        if self.is_warning()
            && one.warnings[0] == two.warnings[0]
            && is_same_job
            && !one.is_unavoidable()
        {
            return matches!(
                one.warnings[0],
                Some(Warning::Repaired(_) | Warning::Litter)
            ) || one.window.key.state == two.window.key.state;
        }
        if self.owner() != other.owner()
            || one.diagnosis.shape() != two.diagnosis.shape() && !one.is_unavoidable()
        {
            return false;
        }
        // One setting closes a library's window for every job.
        if one.is_known_window() {
            return one.warnings[0] == two.warnings[0];
        }
        // Without a job's name, equal calls for two kinds of message could come from different code.
        let is_named = |member: &Member<'_>| {
            member
                .flow
                .delivery_before(member.example())
                .is_some_and(|call| call.job.is_some())
        };
        if !is_same_job || !is_named(one) && !one.example().load().is_sample() {
            return false;
        }
        match one.diagnosis.shape() {
            // A job of a whole application would otherwise get such a finding for each of its calls.
            Some(Shape::ErrorNotRetried) if one.example().load().is_sample() => true,
            Some(_) => one.blames_call_of(two),
            None => {
                one.window.key.state == two.window.key.state
                    && one.window.key.kind == two.window.key.kind
                    && one.window.trigger == two.window.trigger
                    && one
                        .target()
                        .zip(two.target())
                        .is_some_and(|(one, two)| is_same_code(one, two))
            }
        }
    }

    /// Returns whether both groups show the same two actors in each other's way.
    fn is_same_race(&self, other: &Self) -> bool {
        let [one, two] = [self, other].map(Self::explainer);
        let shares_state = self.0.iter().any(|ours| {
            ours.window.key.state.address().is_some()
                && other
                    .0
                    .iter()
                    .any(|theirs| theirs.window.key.state == ours.window.key.state)
        });
        // Two deliveries of one message at once are a race too, but a crash is not.
        let overlaps = |group: &Self| {
            group
                .0
                .iter()
                .all(|member| member.is_race() || member.window.trigger.fault.overlaps())
        };
        if !overlaps(self) || !overlaps(other) {
            return false;
        }
        if one.is_race() != two.is_race() {
            return one.job == two.job && one.window.key == two.window.key;
        }
        let is_mirrored = one.example().against.is_some()
            && one.example().against == two.example().kind
            && two.example().against == one.example().kind;
        // Between two kinds, the side that is held decides which record is damaged.
        let is_other_side = is_mirrored
            && (shares_state || one.diagnosis.shape() == two.diagnosis.shape())
            && self
                .held_calls()
                .any(|ours| other.held_calls().any(|theirs| conflict(ours, theirs)));
        let is_same_place = one.job == two.job
            && shares_state
            && self
                .held_calls()
                .any(|ours| other.held_calls().any(|theirs| is_same_code(ours, theirs)));
        let has_same_cause = one.blames_call_of(two)
            && (one.job == two.job
                || one
                    .diagnosis
                    .cause
                    .is_some_and(|(_, call)| call.source.is_some()));
        // A hold that conflicts with nothing has only lined up the actors of another race.
        let is_side_effect = |member: &Member<'_>| {
            let race = race::Race::new(member.flow, member.window.example());
            race.is_some_and(|race| race.conflicts()[0].is_empty())
        };
        let is_lined_up = one.window.key.action == two.window.key.action
            && (&one.window.key.state, one.window.key.kind)
                == (&two.window.key.state, two.window.key.kind)
            && [(one, two), (two, one)]
                .iter()
                .any(|(race, hold)| race.diagnosis.cause.is_some() && is_side_effect(hold));
        is_other_side || is_same_place || has_same_cause || is_lined_up
    }

    fn held_calls(&self) -> impl Iterator<Item = &FlowCall> {
        self.0.iter().filter_map(Member::target)
    }

    /// Returns whether both groups lose their work only because nothing retries an error.
    fn needs_only_retry_too(&self, other: &Self) -> bool {
        let needs_only_retry = |group: &Self| {
            let member = group.explainer();
            // A fault in a job that another has enqueued gets no second delivery.
            let chances = group.outcomes().flat_map(|outcome| &outcome.second_chance);
            let chances: Vec<_> = chances.collect();
            member.diagnosis.shape() == Some(Shape::ErrorNotRetried)
                && member.diagnosis.owner == Owner::Application
                && !group.is_warning()
                && !chances.is_empty()
                && chances
                    .iter()
                    .all(|chance| **chance == SecondChance::RetryIsSafe)
        };
        needs_only_retry(self)
            && needs_only_retry(other)
            && self.lead().window.key.process == other.lead().window.key.process
    }

    /// Adds the members of `other`, which needs the same fix.
    fn absorb(&mut self, mut other: Self) {
        let says_more = |group: &Self| {
            (
                group.explainer().diagnosis.cause.is_some(),
                group.lead().is_race(),
            )
        };
        // The pattern of a race says more than the shape of a second delivery.
        if says_more(&other) > says_more(self) && self.log().is_none() {
            std::mem::swap(self, &mut other);
        }
        self.0.append(&mut other.0);
    }

    fn pieces(&self, outcomes: &[Outcome]) -> Vec<Piece> {
        let mut pieces = Vec::new();
        for member in &self.0 {
            for (outcome, warning) in member.window.tests.iter().zip(&member.warnings) {
                let index = outcomes
                    .iter()
                    .position(|other| std::ptr::eq(other, *outcome));
                let keys =
                    std::iter::once(member.window.key.clone()).chain(other_problems(outcome));
                pieces.extend(keys.map(|key| Piece {
                    outcome: index.expect("a window has only tests from the outcomes"),
                    job: member.flow.job_at(&outcome.test),
                    key,
                    trigger: member.window.trigger,
                    warning: *warning,
                }));
            }
        }
        pieces
    }

    fn to_finding(&self, outcomes: &[Outcome]) -> Finding {
        let lead = self.lead();
        let mut keys = indexmap::IndexSet::new();
        let mut differences: Vec<Difference> = Vec::new();
        for Member { window, .. } in &self.0 {
            let is_new = !keys.iter().any(|key: &DamageKey| {
                (&key.state, key.kind) == (&window.key.state, window.key.kind)
            });
            keys.insert(window.key.clone());
            // The columns of one row are separate damage, but only one difference.
            let new = window
                .differences()
                .filter(|difference| is_new && !differences.contains(*difference));
            differences.extend(new.cloned().collect::<Vec<_>>());
        }
        let pieces = self.pieces(outcomes);
        let tests: indexmap::IndexSet<usize> = pieces.iter().map(|piece| piece.outcome).collect();
        let reasons = tests
            .iter()
            .flat_map(|index| damage(&outcomes[*index]).into_keys());
        keys.extend(reasons.filter(|key| matches!(key.state, Damaged::Reason(_))));
        let counted = pieces
            .iter()
            .filter(|piece| self.is_warning() || piece.warning.is_none());
        let jobs = std::iter::once(&lead.job).chain(counted.map(|piece| &piece.job));
        let jobs = Vec::from_iter(jobs.cloned().collect::<indexmap::IndexSet<_>>());
        let warnings = pieces
            .iter()
            .filter_map(|piece| piece.warning)
            .filter(|_| self.is_warning());
        // The jobs that write to one log have different bugs.
        let is_explained = self.log().is_none() || jobs.len() == 1;
        Finding {
            title: wording::title(lead.flow, &lead.window, &jobs),
            warnings: Vec::from_iter(warnings.collect::<BTreeSet<_>>()),
            jobs,
            damage: keys.into_iter().collect(),
            shape: self.explainer().diagnosis.shape().filter(|_| is_explained),
            owner: self.owner(),
            tests: tests
                .iter()
                .map(|index| outcomes[*index].test.clone())
                .collect(),
            differences,
            pieces,
            explanation: self.explain(is_explained),
        }
    }

    fn explain(&self, with_cause: bool) -> Explanation {
        let Member {
            flow,
            window,
            diagnosis,
            ..
        } = self.explainer();
        let cause = diagnosis.cause.filter(|_| with_cause);
        let fix = cause.map(|(shape, blamed)| match (shape, window.trigger.fault) {
            (Shape::ErrorNotRetried, Outage) => wording::RETRY_LONGER.to_owned(),
            _ => wording::fix(shape, wording::Medium::of(flow, blamed)).to_owned(),
        });
        let kafka = kafka::Suspects::new(flow, window.example(), cause);
        let (kafka_cause, kafka_fix) = kafka.explain().unzip();
        let race = race::Race::new(flow, window.example()).filter(|_| window.trigger.fault == Race);
        let errors = self.0.iter().filter(|member| !member.is_warning());
        let chances = errors.flat_map(|member| {
            member
                .window
                .tests
                .iter()
                .map(|outcome| (member.flow, *outcome))
        });
        Explanation {
            when: wording::when(flow, window),
            place: Place::of(flow, window, cause.map(|(_, blamed)| blamed)),
            cause: kafka_cause.or_else(|| Some(wording::cause(flow, window, cause?))),
            conflicts: race.and_then(|race| race.describe()),
            retry: wording::retry(&chances.collect::<Vec<_>>()),
            fix: kafka_fix.or(fix),
            partition: kafka.partition(),
            log: self.log().cloned(),
        }
    }
}

/// Returns the reasons of `outcome` that its differences do not show, such as a missing timeout.
fn other_problems(outcome: &Outcome) -> Vec<DamageKey> {
    let is_other = |key: &DamageKey| matches!(key.state, Damaged::Reason(id) if !restates_loss(id));
    let reasons = damage(outcome).into_keys().filter(is_other);
    // Without differences, each reason has a window of its own.
    reasons
        .filter(|_| !outcome.differences.is_empty())
        .collect()
}

impl Finding {
    /// Returns whether the tests could not tell if the system does any damage.
    pub fn is_inconclusive(&self) -> bool {
        self.damage[0].kind == Mark::Inconclusive
    }

    /// Returns whether the finding fails a run by default.
    pub fn severity(&self) -> Severity {
        if self.warnings.is_empty() {
            Severity::Error
        } else {
            Severity::Warning
        }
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
            flows: vec![flow("receive, insert a, select from a, POST /b, ack")],
            ..TestPlan::default()
        };
        let advises_key = |call| {
            let outcome = failed(after(Kill, call), &[(Duplicate, "partner/b")]);
            findings(&plan, &[outcome])[0]
                .explanation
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

    /// Returns a plan with one sampled job for each of `jobs`, which all make `calls`.
    fn sampled(jobs: &[&str], calls: &str) -> TestPlan {
        let flows = jobs.iter().map(|job| {
            let mut flow = flow(calls);
            flow.kind = Some(format!("{job}#1"));
            flow.calls[0].job = Some((*job).to_owned());
            flow
        });
        TestPlan {
            flows: flows.collect(),
            ..TestPlan::default()
        }
    }

    fn in_job(job: &str, mut outcome: Outcome) -> Outcome {
        outcome.test.kind = Some(format!("{job}#1"));
        outcome
    }

    #[test]
    fn a_race_joins_neither_a_crash_nor_a_race_at_another_place() {
        let lost = |test| failed(test, &[(Missing, "a")]);
        let outcomes = [
            lost(after(Kill, "take")),
            lost(test(Race, "update b")),
            failed(test(Race, "update c"), &[]),
            lost(test(Race, "update a")),
        ];
        assert_eq!(
            describe("take, update b, update c, update a", &outcomes).len(),
            3
        );
    }

    #[test]
    fn jobs_share_a_finding_only_if_a_retry_is_safe_for_each() {
        let plan = sampled(&["a", "b", "c"], "receive, update z, ack");
        let lost = |job, chance| Outcome {
            second_chance: Some(chance),
            ..in_job(job, failed(test(Rejected, "update z"), &[(Missing, "z")]))
        };
        let repeat = Box::new(crate::for_tests::damaged(Duplicate, "partner/charges"));
        let outcomes = [
            lost("a", SecondChance::RetryIsSafe),
            lost("b", SecondChance::RetryRepeats(repeat)),
            lost("c", SecondChance::RetryIsSafe),
        ];
        let jobs: Vec<_> = findings(&plan, &outcomes)
            .into_iter()
            .map(|finding| finding.jobs)
            .collect();
        assert_eq!(jobs, [vec!["a", "c"], vec!["b"]]);
    }

    #[test]
    fn damage_to_a_log_is_one_error_and_comes_last() {
        let plan = sampled(
            &["a", "b", "c"],
            "receive, insert into trail, update z, ack",
        );
        let repeated =
            |job, call, table| in_job(job, failed(after(Kill, call), &[(Duplicate, table)]));
        let outcomes = [
            repeated("a", "insert into trail", "trail"),
            repeated("b", "insert into trail", "trail"),
            repeated("c", "update z", "z"),
        ];
        let [first, last] = &findings(&plan, &outcomes)[..] else {
            panic!()
        };
        assert_eq!(first.explanation.log, None);
        assert_eq!(last.explanation.log.as_deref(), Some("trail"));
        assert_eq!((last.severity(), last.tests.len()), (Severity::Error, 2));
    }
}
