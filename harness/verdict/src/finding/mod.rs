//! Groups damage into *findings*. Tests share a finding only if one change would fix them all.
//!
//! A *window* is a series of consecutive crash points at which one fault causes the same damage. For
//! example, a kill anywhere between a charge and the next commit repeats that charge. An error at
//! that commit has a window of its own, and both become one finding.
//!
//! Windows are first grouped within one kind of message, and those groups are then joined across
//! kinds. `--check` does not use the groups. It compares each [`Piece`] by itself, so that a known one
//! cannot hide a new one.

pub(crate) mod diagram;
mod group;
mod library_keys;
mod member;
pub(crate) mod place;
mod rank;
pub(crate) mod warning;
mod wording;

use std::collections::{BTreeSet, HashMap};

use rehearsal_manifest::presets::Shape;
use serde::{Deserialize, Serialize};

use self::group::{Group, other_problems};
use self::member::{Member, members};
use self::place::Place;
use self::warning::Warning;
use crate::cause::{Owner, advise, race};
use crate::compare::Difference;
use crate::judge::damage::{DamageKey, Trigger, damage_by_reasons};
use crate::model::fault_kind::FaultKind::Race;
use crate::model::mark::Mark;
use crate::model::outcome::Outcome;
use crate::model::point::{TestCase, TestKey};
use crate::plan::TestPlan;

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
    /// See [`Flow::job_at`](crate::model::flow::Flow::job_at).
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

/// Returns the findings in `outcomes`, which are in plan order. The most harmful come first.
pub fn findings(plan: &TestPlan, outcomes: &[Outcome]) -> Vec<Finding> {
    let logs = rank::log_tables(&plan.flows);
    let keys = outcomes.iter().map(|outcome| outcome.test.key());
    let indexes: HashMap<TestKey, usize> = keys.zip(0..).collect();
    let flows = plan.flows.iter();
    let groups =
        flows.flat_map(|flow| group::group(members(flow, &plan.flows, outcomes, &indexes, &logs)));
    let groups = group::join(groups.collect());
    groups
        .iter()
        .map(|group| to_finding(group, outcomes))
        .collect()
}

fn pieces(group: &Group<'_>) -> Vec<Piece> {
    let mut pieces = Vec::new();
    for member in group.members() {
        let tests = member.window.tests.iter().zip(&member.tests);
        for ((outcome, index), warning) in tests.zip(&member.warnings) {
            let keys = std::iter::once(member.window.key.clone()).chain(other_problems(outcome));
            pieces.extend(keys.map(|key| Piece {
                outcome: *index,
                job: member.flow.job_at(&outcome.test),
                key,
                trigger: member.window.trigger,
                warning: *warning,
            }));
        }
    }
    pieces
}

fn to_finding(group: &Group<'_>, outcomes: &[Outcome]) -> Finding {
    let lead = group.lead();
    let mut keys = indexmap::IndexSet::new();
    let mut differences: Vec<Difference> = Vec::new();
    for Member { window, .. } in group.members() {
        let is_new = !keys
            .iter()
            .any(|key: &DamageKey| (&key.state, key.kind) == (&window.key.state, window.key.kind));
        keys.insert(window.key.clone());
        // The columns of one row are separate damage, but only one difference.
        let new = window
            .differences()
            .filter(|difference| is_new && !differences.contains(*difference));
        differences.extend(new.cloned().collect::<Vec<_>>());
    }
    let pieces = pieces(group);
    let tests: indexmap::IndexSet<usize> = pieces.iter().map(|piece| piece.outcome).collect();
    let reasons = tests
        .iter()
        .flat_map(|index| damage_by_reasons(&outcomes[*index]).collect::<BTreeSet<_>>());
    keys.extend(reasons);
    let counted = pieces
        .iter()
        .filter(|piece| group.is_warning() || piece.warning.is_none());
    let jobs = std::iter::once(&lead.job).chain(counted.map(|piece| &piece.job));
    let jobs = Vec::from_iter(jobs.cloned().collect::<indexmap::IndexSet<_>>());
    let warnings = pieces
        .iter()
        .filter_map(|piece| piece.warning)
        .filter(|_| group.is_warning());
    // The jobs that write to one log have different bugs.
    let is_explained = group.log().is_none() || jobs.len() == 1;
    let warnings = Vec::from_iter(warnings.collect::<BTreeSet<_>>());
    let owner = group.owner();
    let subjects = match &owner {
        Owner::Library { name, .. } if warnings == [Warning::LibraryKey] => {
            std::slice::from_ref(name)
        }
        _ => &jobs,
    };
    Finding {
        title: wording::title(lead.flow, &lead.window, subjects),
        warnings,
        jobs,
        damage: keys.into_iter().collect(),
        shape: group.explainer().diagnosis.shape().filter(|_| is_explained),
        owner,
        tests: tests
            .iter()
            .map(|index| outcomes[*index].test.clone())
            .collect(),
        differences,
        pieces,
        explanation: explain(group, is_explained),
    }
}

fn explain(group: &Group<'_>, with_cause: bool) -> Explanation {
    let Member {
        flow,
        window,
        diagnosis,
        ..
    } = group.explainer();
    let cause = diagnosis.cause.filter(|_| with_cause);
    let advice = advise(flow, window, cause);
    let race = race::Race::new(flow, window.example()).filter(|_| window.trigger.fault == Race);
    let errors = group.members().iter().filter(|member| !member.is_warning());
    let chances = errors.flat_map(|member| {
        member
            .window
            .tests
            .iter()
            .map(|outcome| (member.flow, *outcome))
    });
    Explanation {
        when: wording::when(flow, window),
        place: Place::of(
            flow,
            window,
            cause.and_then(|cause| cause.blamed),
            group.explainer().overwrite(),
        ),
        cause: advice.cause,
        conflicts: race.and_then(|race| race.describe()),
        retry: wording::retry(&chances.collect::<Vec<_>>()),
        fix: advice.fix,
        partition: advice.partition,
        log: group.log().cloned(),
    }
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
mod tests;
