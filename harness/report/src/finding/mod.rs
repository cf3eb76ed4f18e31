//! Turns a typed finding into the text that reports show and store.

mod details;
pub(crate) mod terse;

use rehearsal_core::text::short_list;
use rehearsal_verdict::{Basis, Diagram, Place, ReportedFinding, RolloutBasis, SharedProblems};

pub(crate) use self::details::{Details, explained_ids};
use crate::model::finding::{Fact, FindingReport};

/// Returns `finding` in full. `rerun` is the command that runs its example again.
pub(crate) fn print(finding: &ReportedFinding<'_>, rerun: String) -> FindingReport {
    let ReportedFinding {
        title,
        severity,
        verdict,
        status,
        shape,
        owner,
        jobs,
        state,
        tests,
        basis,
    } = finding;
    let (details, place, [with_fault, without_fault]) = match basis {
        Basis::Faults(basis) => (
            Details::new(finding, basis).into_facts(),
            basis.explanation.place.as_ref(),
            [basis.with_fault.clone(), basis.without_fault.clone()],
        ),
        Basis::Rollout(basis) => (
            describe_rollout(jobs, basis),
            None,
            <[Diagram; 2]>::default(),
        ),
    };
    FindingReport {
        title: title.clone(),
        severity: *severity,
        verdict: *verdict,
        status: status.map(|status| status.to_string()),
        shape: shape.map(|shape| shape.id().to_owned()),
        owner: owner.id().to_owned(),
        jobs: jobs.clone(),
        state: state.clone(),
        details,
        locations: place.map_or_default(Place::locations),
        tests: tests.clone(),
        rerun,
        with_fault,
        without_fault,
    }
}

fn describe_rollout(jobs: &[String], basis: &RolloutBasis) -> Vec<Fact> {
    let RolloutBasis {
        exception,
        problems,
        changed_keys,
        remark,
        fix,
        directory,
    } = basis;
    let mut facts = Vec::from_iter((jobs.len() > 1).then(|| Fact::new("jobs", short_list(jobs))));
    if let Some((version, process, error)) = exception {
        facts.push(Fact::new(
            "error",
            format!("the {version} `{process}` prints {error}"),
        ));
    }
    for SharedProblems { runs, problems } in problems {
        let lines = problems.iter().flat_map(|problem| problem.lines());
        let lines: String = lines.flat_map(|line| ["\n  ", line]).collect();
        facts.push(Fact::new("in", format!("{}:{lines}", runs.join("; "))));
    }
    if !changed_keys.is_empty() {
        facts.push(Fact::new(
            "keys",
            format!("`{}`", changed_keys.join("`, then `")),
        ));
    }
    facts.extend(remark.iter().map(|text| Fact::new("note", text)));
    facts.extend(fix.iter().map(|text| Fact::new("fix", text)));
    facts.extend(
        directory
            .iter()
            .map(|path| Fact::new("files", path.display().to_string())),
    );
    facts
}
