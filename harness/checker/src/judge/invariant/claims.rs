//! A total's witness and the system's claim agree.

use std::collections::BTreeSet;

use crate::history::CountSource;
use crate::judge::totals::last_counted;
use crate::judge::{COPIES, Evidence, Rule, Violation};

/// Differences that the violations in `told` do not explain already.
pub(in crate::judge) fn check(evidence: Evidence<'_>, told: &[Violation]) -> Vec<Violation> {
    let mut violations = Vec::new();
    // What is missing was told by name.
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
                    text: format!("{total}{of}: witnessed {seen}, the system says {claimed}"),
                    evidence: [at, by].into_iter().filter(|seq| *seq > 0).collect(),
                });
            }
        }
    }
    violations
}
