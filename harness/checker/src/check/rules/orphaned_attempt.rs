//! Rule `orphaned-attempt`: reports an attempt that is still unfinished when the system is idle,
//! and that no running process owns.

use rehearsal_core::text::plural;

use crate::check::{Evidence, Ledger, ORPHANED_ATTEMPTS, Rule, Violation};
use crate::history::Event;

pub(super) fn check(evidence: Evidence<'_>, _: &Ledger) -> Vec<Violation> {
    let last = evidence
        .entries
        .iter()
        .rev()
        .find_map(|entry| match &entry.event {
            Event::Counted { total, value, .. } if total == ORPHANED_ATTEMPTS => {
                Some((entry.seq, *value))
            }
            _ => None,
        });
    match last {
        Some((seq, count)) if count > 0 => vec![Violation {
            rule: Rule::OrphanedAttempt,
            text: format!(
                "the system became idle with {} that no live process owns",
                plural(count, "open attempt")
            ),
            evidence: vec![seq],
        }],
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::story::{HistoryBuilder, MANIFEST};
    use crate::history::CountSource;

    fn violation_count(history: &HistoryBuilder) -> usize {
        let entries = history.entries();
        let evidence = Evidence {
            manifest: &MANIFEST,
            entries: &entries,
        };
        check(evidence, &Ledger::new(evidence)).len()
    }

    #[test]
    fn rejects_orphaned_attempt() {
        let history =
            HistoryBuilder::new()
                .idle()
                .counted(ORPHANED_ATTEMPTS, None, CountSource::Reported, 1);
        assert_eq!(violation_count(&history), 1);
    }

    #[test]
    fn uses_last_count() {
        let history = HistoryBuilder::new()
            .counted(ORPHANED_ATTEMPTS, None, CountSource::Reported, 1)
            .counted(ORPHANED_ATTEMPTS, None, CountSource::Reported, 0);
        assert_eq!(violation_count(&history), 0);
    }
}
