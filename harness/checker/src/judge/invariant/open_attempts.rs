//! Rule `orphaned-attempt`: when the system is idle, every open attempt has a live owner.

use rehearsal_core::text::plural;

use crate::history::Event;
use crate::judge::{Evidence, Ledger, OWNERLESS, Rule, Violation};

pub(super) fn check(evidence: Evidence<'_>, _: &Ledger) -> Vec<Violation> {
    let last = evidence
        .entries
        .iter()
        .rev()
        .find_map(|entry| match &entry.event {
            Event::Counted { total, value, .. } if total == OWNERLESS => Some((entry.seq, *value)),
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
    use crate::history::CountSource;
    use crate::judge::story::{MANIFEST, Story};

    fn broken(story: &Story) -> usize {
        let entries = story.entries();
        let evidence = Evidence {
            manifest: &MANIFEST,
            entries: &entries,
        };
        check(evidence, &Ledger::of(evidence)).len()
    }

    #[test]
    fn an_attempt_that_nobody_works_on_is_wrong() {
        let story = Story::new()
            .quiet()
            .counted(OWNERLESS, None, CountSource::Claim, 1);
        assert_eq!(broken(&story), 1);
    }

    #[test]
    fn the_last_count_decides() {
        let story = Story::new()
            .counted(OWNERLESS, None, CountSource::Claim, 1)
            .counted(OWNERLESS, None, CountSource::Claim, 0);
        assert_eq!(broken(&story), 0);
    }
}
