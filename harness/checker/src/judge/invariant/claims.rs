//! Rule `total-mismatch`: the observed and the reported value of a total are equal.

use std::collections::BTreeSet;

use crate::history::CountSource;
use crate::judge::totals::last_counted;
use crate::judge::{COPIES, Evidence, Rule, Violation};

/// Returns the mismatches that the violations in `earlier` do not already explain.
pub(in crate::judge) fn check(evidence: Evidence<'_>, told: &[Violation]) -> Vec<Violation> {
    let mut violations = Vec::new();
    // `message-lost` has already named the missing queue messages.
    let is_told = |total: &str, at: u64| {
        total == COPIES
            && told
                .iter()
                .any(|violation| violation.evidence.contains(&at))
    };
    for (total, sources) in last_counted(evidence) {
        let (Some(witness), Some(claim)) = (
            sources.get(&CountSource::Witness),
            sources.get(&CountSource::Claim),
        ) else {
            continue;
        };
        let labels: BTreeSet<&&str> = witness.keys().chain(claim.keys()).collect();
        for label in labels {
            let (seen, at) = witness.get(*label).copied().unwrap_or_default();
            let (claimed, by) = claim.get(*label).copied().unwrap_or_default();
            if seen != claimed && !is_told(total, by) {
                let of = if label.is_empty() {
                    String::new()
                } else {
                    format!(" ({label})")
                };
                violations.push(Violation {
                    rule: Rule::TotalMismatch,
                    text: format!("`{total}`{of}: the harness observed {seen}, but the system reports {claimed}"),
                    evidence: [at, by].into_iter().filter(|seq| *seq > 0).collect(),
                });
            }
        }
    }
    violations
}
