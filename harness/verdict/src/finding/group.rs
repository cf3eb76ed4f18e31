//! Joins the windows that one change would fix.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use rehearsal_manifest::presets::Shape;

use super::member::{Member, is_same_code};
use super::rank::Rank;
use super::warning::{Warning, restates_loss};
use crate::cause::{Owner, race};
use crate::compare::DifferenceKind;
use crate::judge::damage::{DamageKey, Damaged, damage_by_reasons};
use crate::model::conflict::conflict;
use crate::model::flow::FlowCall;
use crate::model::mark::Mark;
use crate::model::outcome::{Outcome, SecondChance};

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

/// The members of one finding. The first one describes it.
pub(super) struct Group<'a>(Vec<Member<'a>>);

/// Lets each member join the first group in which another explains it, or else start a new one.
pub(super) fn group(mut members: Vec<Member<'_>>) -> Vec<Group<'_>> {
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
            .or_else(|| find(|earlier, later| earlier.contains(later)))
        {
            Some(index) => groups[index].0.push(member),
            None => groups.push(Group(vec![member])),
        }
    }
    for Group(members) in &mut groups {
        members.sort_by_cached_key(|member| {
            (
                member.is_warning(),
                member.rank,
                Reverse(member.referrers()),
            )
        });
    }
    groups
}

fn is_status(state: &str) -> bool {
    matches!(state.rsplit_once('.'), Some((_, "status" | "state")))
}

/// Joins the groups of all kinds of message that need the same fix. The most harmful come first.
pub(super) fn join(mut groups: Vec<Group<'_>>) -> Vec<Group<'_>> {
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
}

impl<'a> Group<'a> {
    pub(super) fn lead(&self) -> &Member<'a> {
        &self.0[0]
    }

    /// Returns the member whose cause and owner the finding has.
    pub(super) fn explainer(&self) -> &Member<'a> {
        let lead = self.lead();
        let mut peers = self
            .0
            .iter()
            .filter(|member| member.is_warning() == lead.is_warning() && member.opens_with(lead));
        peers
            .find(|member| member.diagnosis.cause.is_some() || member.is_known_window())
            .unwrap_or(lead)
    }

    pub(super) fn is_warning(&self) -> bool {
        self.lead().is_warning()
    }

    pub(super) fn owner(&self) -> Owner {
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
    pub(super) fn log(&self) -> Option<&'a String> {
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
        // Jobs and routes that share a line share its finding.
        let is_shared = one.shares_line_with(two);
        if !is_shared && (!is_same_job || !is_named(one) && !one.example().load().is_sample()) {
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
        let reproduces = |group: &Self, race| group.0.iter().all(|member| member.reproduces(race));
        if reproduces(self, two) || reproduces(other, one) {
            return true;
        }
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
                    .is_some_and(|cause| cause.blamed.is_some_and(|call| call.source.is_some())));
        // The blamed read is the last one before the hold, so it varies if a job reads its row several times.
        let has_same_overwrite = one.job == two.job
            && shares_state
            && one
                .overwrite()
                .zip(two.overwrite())
                .is_some_and(|(one, two)| is_same_code(one, two));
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
        is_other_side || is_same_place || has_same_cause || has_same_overwrite || is_lined_up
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

    pub(super) fn members(&self) -> &[Member<'a>] {
        &self.0
    }
}

/// Returns the reasons of `outcome` that its differences do not show, such as a missing timeout.
pub(super) fn other_problems(outcome: &Outcome) -> BTreeSet<DamageKey> {
    let is_other = |key: &DamageKey| matches!(key.state, Damaged::Reason(id) if !restates_loss(id));
    let reasons = damage_by_reasons(outcome).filter(is_other);
    // Without differences, each reason has a window of its own.
    reasons
        .filter(|_| !outcome.differences.is_empty())
        .collect()
}
