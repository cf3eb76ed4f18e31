//! The statements about a finding of an exploration. The full and the terse form choose from them.

use indexmap::{IndexMap, IndexSet};
use rehearsal_manifest::presets::Shape;
use rehearsal_verdict::compare::{describe_all, ignore_hint, ignore_line};
use rehearsal_verdict::gate::Status;
use rehearsal_verdict::{
    DamageKey, Difference, Explanation, FaultBasis, Mark, MarkReason, Outcome, Owner, Place,
    ReportedFinding, Severity, Trigger, Warning,
};

use crate::model::finding::Fact;

pub(crate) struct Details<'a> {
    /// Why the finding is only a warning.
    pub(super) why: Option<String>,
    pub(super) when: &'a str,
    /// The lines of code around the fault.
    pub(super) place: Vec<String>,
    pub(super) partition: Option<&'a str>,
    pub(super) cause: Option<String>,
    pub(super) shape: Option<Shape>,
    /// The calls of each side of a race.
    pub(super) conflicts: &'a [String],
    pub(super) harm: Harm<'a>,
    pub(super) jobs: &'a [String],
    pub(super) retry: Option<&'a str>,
    pub(super) fix: Option<String>,
    /// The manifest line that ignores the damaged state.
    pub(super) ignore_hint: Option<String>,
    /// Whether the damage is confined to a log, so that the hint is the likely fix.
    pub(super) is_log: bool,
    pub(super) twin_hint: Option<String>,
    /// The IDs for `rehearse explain`.
    pub(super) pages: IndexSet<&'static str>,
    /// The number of tests with each fault.
    pub(super) faults: IndexMap<String, usize>,
    pub(super) gate: GateNotes<'a>,
}

/// What has gone wrong in the tests.
#[derive(Clone, Copy)]
pub(super) struct Harm<'a> {
    pub(super) reasons: &'a [MarkReason],
    pub(super) differences: &'a [Difference],
    pub(super) damage: &'a [DamageKey],
    /// Whether the work is unfinished. Missing records are then only a symptom, and follow the reasons.
    pub(super) is_unfinished: bool,
}

/// What `--check` says about a finding.
#[derive(Clone, Copy)]
pub(super) enum GateNotes<'a> {
    /// The damage that is not accepted.
    New(&'a [String]),
    /// The team's reasons for accepting the damage.
    Reasons(&'a [String]),
}

impl<'a> Details<'a> {
    pub(crate) fn new(finding: &'a ReportedFinding<'_>, basis: &'a FaultBasis<'_>) -> Self {
        let FaultBasis {
            tests,
            damage,
            differences,
            warnings,
            explanation,
            twin,
            gate_notes,
            with_fault: _,
            without_fault: _,
        } = basis;
        let Explanation {
            when,
            place,
            cause,
            conflicts,
            retry,
            fix,
            partition,
            log,
        } = explanation;
        let example = tests[0].0;
        let is_unfinished = matches!(example.mark, Mark::Stuck | Mark::Inconclusive);
        let mut faults = IndexMap::new();
        for (outcome, _) in tests {
            *faults
                .entry(Trigger::of(&outcome.test).to_string())
                .or_default() += 1;
        }
        let pages = finding.shape.map(Shape::id).into_iter();
        Self {
            why: describe_warnings(warnings, &finding.owner),
            when,
            place: place.as_ref().map_or_default(Place::lines),
            partition: partition.as_deref(),
            cause: match &finding.owner {
                Owner::Library { name, behavior, .. } => Some(format!("{name} {behavior}")),
                Owner::Application | Owner::TradeOff { .. } => cause.clone(),
            },
            shape: finding.shape,
            conflicts: conflicts.as_ref().map_or(&[], |sides| sides.as_slice()),
            harm: Harm {
                reasons: &example.reasons,
                differences,
                damage,
                is_unfinished,
            },
            jobs: &finding.jobs,
            retry: retry.as_deref(),
            fix: fix_of_owner(finding).or_else(|| fix.clone()),
            ignore_hint: match log {
                Some(table) => Some(ignore_line([table].into())),
                None => ignore_hint(differences).filter(|_| !is_unfinished),
            },
            is_log: log.is_some(),
            twin_hint: twin.as_ref().map(|process| {
                format!("if two instances of `{process}` never run at once, give it `instances: 1`")
            }),
            pages: pages.chain(explained_ids(example)).collect(),
            faults,
            gate: match finding.status {
                Some(Status::New) => GateNotes::New(gate_notes),
                _ => GateNotes::Reasons(gate_notes),
            },
        }
    }

    /// Returns all statements, each with its label.
    pub(super) fn into_facts(self) -> Vec<Fact> {
        let Self {
            why,
            when,
            place,
            partition,
            cause,
            shape: _,
            conflicts,
            harm,
            jobs,
            retry,
            fix,
            ignore_hint,
            is_log: _,
            twin_hint,
            pages,
            faults,
            gate,
        } = self;
        let joined = |lines: &[String]| (!lines.is_empty()).then(|| lines.join("\n"));
        let mut result = describe_all(harm.differences);
        let at = if harm.is_unfinished { 0 } else { result.len() };
        result.splice(at..at, harm.reasons.iter().map(ToString::to_string));
        let commands = Vec::from_iter(pages.iter().map(|id| format!("rehearse explain {id}")));
        let faults = faults
            .iter()
            .map(|(fault, count)| format!("{count} with {fault}"));
        let facts = [
            ("why", why),
            ("when", Some(when.to_owned())),
            ("where", joined(&place)),
            ("kafka", partition.map(str::to_owned)),
            ("cause", cause),
            ("calls", joined(conflicts)),
            ("result", Some(result.join("\n"))),
            ("jobs", Some(jobs.join(", "))),
            ("retry", retry.map(str::to_owned)),
            ("fix", fix),
            ("hint", ignore_hint),
            ("help", joined(&commands)),
            ("tests", Some(faults.collect::<Vec<_>>().join(", "))),
            ("hint", twin_hint),
        ];
        let (label, notes) = match gate {
            GateNotes::New(notes) => ("new", notes),
            GateNotes::Reasons(notes) => ("reason", notes),
        };
        let facts = facts
            .into_iter()
            .filter_map(|(label, text)| Some(Fact::new(label, text?)));
        facts
            .chain(notes.iter().map(|note| Fact::new(label, note)))
            .collect()
    }
}

/// Returns the advice for a finding that is not the application's.
fn fix_of_owner(finding: &ReportedFinding<'_>) -> Option<String> {
    match &finding.owner {
        Owner::Application => None,
        Owner::Library { fix, .. } => Some(fix.clone()),
        Owner::TradeOff { service } if finding.severity == Severity::Warning => Some(format!(
            "to hide this warning, set `delivery: at-least-once` on `{service}`"
        )),
        Owner::TradeOff { service } => Some(format!(
            "send an idempotency key and add `idempotency: {{ header: NAME }}` to the route; if `{service}` has \
             none, set such a job aside for a person, or accept a rare repeat with `delivery: at-least-once`"
        )),
    }
}

fn describe_warnings(warnings: &[Warning], owner: &Owner) -> Option<String> {
    let describe = |warning: &Warning| match (warning, owner) {
        (Warning::Unavoidable | Warning::LibraryKey, Owner::Library { name, behavior, .. }) => {
            format!("{name} {behavior}, and {warning}")
        }
        _ => warning.to_string(),
    };
    let texts: Vec<String> = warnings.iter().map(describe).collect();
    (!texts.is_empty()).then(|| texts.join("; "))
}

/// Returns the IDs among the reasons of `outcome` that `rehearse explain` knows.
pub(crate) fn explained_ids(outcome: &Outcome) -> impl Iterator<Item = &'static str> {
    let ids = outcome.reasons.iter().map(|reason| reason.id);
    ids.filter(|id| id.has_page())
        .map(rehearsal_verdict::ReasonId::as_str)
}
