//! Rule `total-mismatch`: reports a total for which the harness observed a different value than the
//! system reports.

use std::collections::BTreeSet;

use crate::check::totals::last_snapshot;
use crate::check::{Evidence, QUEUE_MESSAGES, Rule, Violation};
use crate::history::CountSource;

/// Returns the mismatches between observed and reported totals. `earlier` holds the violations of
/// other rules, so that the same problem is not reported twice.
pub(in crate::check) fn check(evidence: Evidence<'_>, earlier: &[Violation]) -> Vec<Violation> {
    let mut violations = Vec::new();
    // If queue messages have disappeared, `message-lost` may already have reported that. Its
    // evidence then includes the entry `at`, which holds the number of messages in the queues.
    let is_explained = |total: &str, at: u64| {
        total == QUEUE_MESSAGES
            && earlier
                .iter()
                .any(|violation| violation.evidence.contains(&at))
    };
    for (total, sources) in last_snapshot(evidence) {
        let (Some(observed_values), Some(reported_values)) = (
            sources.get(&CountSource::Observed),
            sources.get(&CountSource::Reported),
        ) else {
            continue;
        };
        let labels: BTreeSet<&&str> = observed_values
            .keys()
            .chain(reported_values.keys())
            .collect();
        for label in labels {
            let (observed, at) = observed_values.get(*label).copied().unwrap_or_default();
            let (reported, reported_at) = reported_values.get(*label).copied().unwrap_or_default();
            if observed != reported && !is_explained(total, reported_at) {
                let label_suffix = if label.is_empty() {
                    String::new()
                } else {
                    format!(" ({label})")
                };
                violations.push(Violation {
                    rule: Rule::TotalMismatch,
                    text: format!("`{total}`{label_suffix}: the harness observed {observed}, but the system reports {reported}"),
                    evidence: [at, reported_at].into_iter().filter(|seq| *seq > 0).collect(),
                });
            }
        }
    }
    violations
}
