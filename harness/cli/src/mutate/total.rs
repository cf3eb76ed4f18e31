//! Generates mutants that add 1 to a count that the system reports, such as the number of finished
//! jobs. The manifest calls such a count a *total*.

use std::sync::Arc;

use rehearsal_gherkin::{Scenario, StepText};
use rehearsal_manifest::{Manifest, SqlQuery};

use super::mutant::{BuildChange, Mutant, MutantKind};

const ORPHANED_ATTEMPTS: &str = "consumption.orphaned_attempts";

/// Returns a mutant for each reported total that is read with an SQL query.
pub(super) fn total_mutants(manifest: &Manifest, scenarios: &[Arc<Scenario>]) -> Vec<Mutant> {
    let totals = manifest.totals.iter().filter_map(|(name, total)| {
        let is_checked_by_rule = total.observed.is_some() || total.always.is_some();
        Some((name.as_str(), total.reported.as_ref()?, is_checked_by_rule))
    });
    let orphaned = manifest.consumption.iter();
    let orphaned =
        orphaned.filter_map(|it| Some((ORPHANED_ATTEMPTS, it.orphaned_attempts.as_ref()?, true)));
    totals
        .chain(orphaned)
        .filter(|(_, reported, _)| is_select(&reported.query))
        .map(|(name, _, is_checked_by_rule)| mutant(name, is_checked_by_rule, scenarios))
        .collect()
}

/// Creates the mutant for the total called `name`. The shortest scenario that mentions the total is
/// tried first. If a built-in rule checks the total, any scenario can catch the mutant, so all are
/// candidates.
fn mutant(name: &str, is_checked_by_rule: bool, scenarios: &[Arc<Scenario>]) -> Mutant {
    let mentions_total =
        |index: &usize| scenarios[*index].steps.iter().any(|it| mentions(it, name));
    let mut fallback_scenarios: Vec<usize> = (0..scenarios.len())
        .filter(|index| is_checked_by_rule || mentions_total(index))
        .collect();
    if fallback_scenarios.is_empty() {
        // No scenario can catch this mutant. Run one scenario anyway, so that the mutant is
        // reported as missed rather than untested.
        fallback_scenarios.extend((0..scenarios.len()).next());
    }
    fallback_scenarios.sort_by_key(|index| (!mentions_total(index), scenarios[*index].steps.len()));
    Mutant {
        name: format!("{name} is 1 too high"),
        description: format!("the system reports a value for `{name}` that is 1 too high"),
        targeted: fallback_scenarios
            .drain(..fallback_scenarios.len().min(1))
            .collect(),
        fallback_scenarios,
        build_change: Some(BuildChange::Total(name.to_owned())),
        ..Mutant::new(MutantKind::Total)
    }
}

fn mentions(step: &StepText, total: &str) -> bool {
    let rows = step.table.iter().flat_map(|table| &table.rows);
    rows.flatten().any(|cell| cell.contains(total))
}

fn is_select(query: &str) -> bool {
    let first = query.split_whitespace().next().unwrap_or_default();
    first.eq_ignore_ascii_case("select") || first.eq_ignore_ascii_case("with")
}

/// Changes the SQL query of the total called `name`, so that the result is 1 too high. If the query
/// returns a separate count for each label, every count is increased.
pub(super) fn increment(manifest: &mut Manifest, name: &str) {
    let (reported, has_labels) = if let Some(total) = manifest.totals.get_mut(name) {
        (total.reported.as_mut(), !total.labels.is_empty())
    } else {
        let consumption = manifest.consumption.as_mut();
        (
            consumption.and_then(|it| it.orphaned_attempts.as_mut()),
            false,
        )
    };
    if let Some(SqlQuery { query, .. }) = reported {
        *query = add_one(query, has_labels);
    }
}

fn add_one(query: &str, has_labels: bool) -> String {
    let query = query.trim_end().trim_end_matches(';');
    let label = if has_labels { "label, " } else { "" };
    // The newline prevents a `--` comment at the end of `query` from hiding the closing
    // parenthesis.
    format!("select {label}amount + 1 from ({query}\n) as reported ({label}amount)")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wraps_query_with_trailing_semicolon_or_comment() {
        assert_eq!(
            add_one("select count(*) from parcels; ", false),
            "select amount + 1 from (select count(*) from parcels\n) as reported (amount)"
        );
        assert_eq!(
            add_one("select why, 2 -- by label", true),
            "select label, amount + 1 from (select why, 2 -- by label\n) as reported (label, amount)"
        );
    }

    #[test]
    fn detects_select_queries() {
        assert!(is_select(" SELECT 1") && is_select("with a as (select 1) table a"));
        assert!(!is_select("LLEN jobs"));
    }
}
