//! Rule `fixed-total-violated`: a total with an `always` value has that value whenever the system
//! is idle.

use std::collections::BTreeSet;

use crate::history::{CountSource, Event};
use crate::judge::{Evidence, Ledger, Rule, Violation};

pub(super) fn check(evidence: Evidence<'_>, _: &Ledger) -> Vec<Violation> {
    let mut convicted = BTreeSet::new();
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
        if *value != always && convicted.insert((total, label)) {
            let of = label.as_ref().map(|label| format!(" ({label})"));
            let who = match source {
                CountSource::Witness => "the harness observed",
                CountSource::Claim => "the system reports",
            };
            violations.push(Violation {
                rule: Rule::FixedTotalViolated,
                text: format!(
                    "`{total}`{} must always be {always}, but {who} {value}",
                    of.unwrap_or_default()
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
    use crate::judge::story::Story;

    const FIXED: &str = "shipped without customer";

    #[test]
    fn a_figure_that_is_as_it_must_be_is_right() {
        let story = Story::new()
            .quiet()
            .counted(FIXED, None, CountSource::Claim, 0);
        assert!(story.broken_rules().is_empty());
        let free = Story::new()
            .quiet()
            .counted("tries", None, CountSource::Witness, 0);
        assert!(free.broken_rules().is_empty());
    }

    #[test]
    fn another_figure_is_wrong_also_if_it_was_put_right_later() {
        let wrong = Story::new()
            .quiet()
            .counted(FIXED, None, CountSource::Claim, 2);
        assert_eq!(wrong.broken_rules(), [Rule::FixedTotalViolated]);
        insta::assert_snapshot!(wrong.judged().violations[0].text, @"`shipped without customer` must always be 0, but the system reports 2");
        let mended = wrong.quiet().counted(FIXED, None, CountSource::Claim, 0);
        assert_eq!(mended.broken_rules(), [Rule::FixedTotalViolated]);
    }

    #[test]
    fn each_label_is_held_against_it_and_convicted_once() {
        let story = Story::new()
            .quiet()
            .counted(FIXED, Some("north"), CountSource::Claim, 1)
            .counted(FIXED, Some("north"), CountSource::Claim, 1)
            .counted(FIXED, Some("south"), CountSource::Claim, 0);
        assert_eq!(story.broken_rules(), [Rule::FixedTotalViolated]);
    }
}
