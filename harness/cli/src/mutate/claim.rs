//! Total mutants, which add 1 to a total that the system reports.

use std::sync::Arc;

use rehearsal_gherkin::{Scenario, StepText};
use rehearsal_manifest::{Claim, Manifest};

use super::variant::{Made, Variant, VariantKind};

const OWNERLESS: &str = "consumption.orphaned_attempts";

/// Returns a mutant for each reported total that is read with an SQL query.
pub(super) fn claims(manifest: &Manifest, scenarios: &[Arc<Scenario>]) -> Vec<Variant> {
    let totals = manifest.totals.iter().filter_map(|(name, total)| {
        let is_judged_unasked = total.witness.is_some() || total.always.is_some();
        Some((name.as_str(), total.claim.as_ref()?, is_judged_unasked))
    });
    let ownerless = manifest.consumption.iter();
    let ownerless = ownerless.filter_map(|it| Some((OWNERLESS, it.ownerless.as_ref()?, true)));
    totals
        .chain(ownerless)
        .filter(|(_, claim, _)| is_select(&claim.query))
        .map(|(name, _, is_judged_unasked)| variant(name, is_judged_unasked, scenarios))
        .collect()
}

/// Creates a mutant that targets the shortest scenario that mentions the total. Other scenarios can
/// only catch it through a rule.
fn variant(name: &str, is_judged_unasked: bool, scenarios: &[Arc<Scenario>]) -> Variant {
    let names_it = |place: &usize| scenarios[*place].steps.iter().any(|it| names(it, name));
    let mut others: Vec<usize> = (0..scenarios.len())
        .filter(|place| is_judged_unasked || names_it(place))
        .collect();
    if others.is_empty() {
        // No scenario can catch it, and one passing run is enough to show that.
        others.extend((0..scenarios.len()).next());
    }
    others.sort_by_key(|place| (!names_it(place), scenarios[*place].steps.len()));
    Variant {
        name: format!("{name} is 1 too high"),
        what: format!("the system reports a value for `{name}` that is 1 too high"),
        meant: others.drain(..others.len().min(1)).collect(),
        others,
        made: Some(Made::Claim(name.to_owned())),
        ..Variant::of(VariantKind::Claim)
    }
}

fn names(step: &StepText, total: &str) -> bool {
    let rows = step.table.iter().flat_map(|table| &table.rows);
    rows.flatten().any(|cell| cell.contains(total))
}

fn is_select(query: &str) -> bool {
    let first = query.split_whitespace().next().unwrap_or_default();
    first.eq_ignore_ascii_case("select") || first.eq_ignore_ascii_case("with")
}

/// Adds 1 to the reported total `name`, for each of its labels.
pub(super) fn raise(manifest: &mut Manifest, name: &str) {
    let (claim, is_labelled) = if let Some(total) = manifest.totals.get_mut(name) {
        (total.claim.as_mut(), !total.labels.is_empty())
    } else {
        let consumption = manifest.consumption.as_mut();
        (consumption.and_then(|it| it.ownerless.as_mut()), false)
    };
    if let Some(Claim { query, .. }) = claim {
        *query = one_more(query, is_labelled);
    }
}

fn one_more(query: &str, is_labelled: bool) -> String {
    let query = query.trim_end().trim_end_matches(';');
    let label = if is_labelled { "label, " } else { "" };
    // The line break ends any trailing comment in the query.
    format!("select {label}amount + 1 from ({query}\n) as reported ({label}amount)")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_is_wrapped_whatever_it_ends_in() {
        assert_eq!(
            one_more("select count(*) from parcels; ", false),
            "select amount + 1 from (select count(*) from parcels\n) as reported (amount)"
        );
        assert_eq!(
            one_more("select why, 2 -- by label", true),
            "select label, amount + 1 from (select why, 2 -- by label\n) as reported (label, amount)"
        );
    }

    #[test]
    fn only_what_selects_can_be_wrapped() {
        assert!(is_select(" SELECT 1") && is_select("with a as (select 1) table a"));
        assert!(!is_select("LLEN jobs"));
    }
}
