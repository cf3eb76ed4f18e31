//! Claims that are off by one: the system says of itself one more than is true.

use std::sync::Arc;

use rehearsal_gherkin::{Scenario, StepText};
use rehearsal_manifest::{Claim, Manifest};

use super::variant::{Made, Variant, VariantKind};

const OWNERLESS: &str = "consumption.ownerless";

/// A variant for each claim that is a figure read by SQL.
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

/// The shortest scenario that names the total is meant for it. One that does not name it can
/// see it only by a rule.
fn variant(name: &str, is_judged_unasked: bool, scenarios: &[Arc<Scenario>]) -> Variant {
    let names_it = |place: &usize| scenarios[*place].steps.iter().any(|it| names(it, name));
    let mut others: Vec<usize> = (0..scenarios.len())
        .filter(|place| is_judged_unasked || names_it(place))
        .collect();
    if others.is_empty() {
        // Nobody can see it, and one green try shows that.
        others.extend((0..scenarios.len()).next());
    }
    others.sort_by_key(|place| (!names_it(place), scenarios[*place].steps.len()));
    Variant {
        name: format!("{name} is one more"),
        what: format!("the system claims one more of `{name}` than there are"),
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

/// Makes the claim of this name one more, under each of its labels.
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
    // The line break ends a comment that the query may end in.
    format!("select {label}figure + 1 from ({query}\n) as claim ({label}figure)")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_is_wrapped_whatever_it_ends_in() {
        assert_eq!(
            one_more("select count(*) from parcels; ", false),
            "select figure + 1 from (select count(*) from parcels\n) as claim (figure)"
        );
        assert_eq!(
            one_more("select why, 2 -- by label", true),
            "select label, figure + 1 from (select why, 2 -- by label\n) as claim (label, figure)"
        );
    }

    #[test]
    fn only_what_selects_can_be_wrapped() {
        assert!(is_select(" SELECT 1") && is_select("with a as (select 1) table a"));
        assert!(!is_select("LLEN jobs"));
    }
}
