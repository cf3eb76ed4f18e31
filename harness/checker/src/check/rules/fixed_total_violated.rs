//! Rule `fixed-total-violated`: reports a total that differs from its `always` value in the
//! manifest. Totals are read whenever the system is idle.

use std::collections::BTreeSet;

use crate::check::{Evidence, Ledger, Rule, Violation};
use crate::history::{CountSource, Event};

pub(super) fn check(evidence: Evidence<'_>, _: &Ledger) -> Vec<Violation> {
    let mut reported = BTreeSet::new();
    let mut violations = Vec::new();
    for entry in evidence.entries {
        let Event::Counted {
            total,
            label,
            value,
            source,
        } = &entry.event
        else {
            continue;
        };
        let fixed = evidence.manifest.totals.get(total);
        let Some(always) = fixed.and_then(|fixed| fixed.always) else {
            continue;
        };
        if *value != always && reported.insert((total, label)) {
            let label_suffix = label.as_ref().map(|label| format!(" ({label})"));
            let origin = match source {
                CountSource::Observed => "the harness observed",
                CountSource::Reported => "the system reports",
            };
            violations.push(Violation {
                rule: Rule::FixedTotalViolated,
                text: format!(
                    "`{total}`{} must always be {always}, but {origin} {value}",
                    label_suffix.unwrap_or_default()
                ),
                evidence: vec![entry.seq],
            });
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::story::HistoryBuilder;

    const FIXED: &str = "shipped without customer";

    #[test]
    fn accepts_expected_value() {
        let history = HistoryBuilder::new()
            .idle()
            .counted(FIXED, None, CountSource::Reported, 0);
        assert!(history.violated_rules().is_empty());
        let free = HistoryBuilder::new()
            .idle()
            .counted("tries", None, CountSource::Observed, 0);
        assert!(free.violated_rules().is_empty());
    }

    #[test]
    fn rejects_other_value_even_if_corrected_later() {
        let wrong = HistoryBuilder::new()
            .idle()
            .counted(FIXED, None, CountSource::Reported, 2);
        assert_eq!(wrong.violated_rules(), [Rule::FixedTotalViolated]);
        insta::assert_snapshot!(wrong.check().violations[0].text, @"`shipped without customer` must always be 0, but the system reports 2");
        let corrected = wrong.idle().counted(FIXED, None, CountSource::Reported, 0);
        assert_eq!(corrected.violated_rules(), [Rule::FixedTotalViolated]);
    }

    #[test]
    fn reports_each_label_once() {
        let history = HistoryBuilder::new()
            .idle()
            .counted(FIXED, Some("north"), CountSource::Reported, 1)
            .counted(FIXED, Some("north"), CountSource::Reported, 1)
            .counted(FIXED, Some("south"), CountSource::Reported, 0);
        assert_eq!(history.violated_rules(), [Rule::FixedTotalViolated]);
    }
}
