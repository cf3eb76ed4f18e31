//! Rule `unexpected-stop`: reports a system that stops consuming messages when the scenario does
//! not expect it.

use crate::check::{Evidence, Ledger, Rule, Violation};
use crate::history::Event;

pub(super) fn check(evidence: Evidence<'_>, _: &Ledger) -> Vec<Violation> {
    let stopped = evidence
        .manifest
        .consumption
        .as_ref()
        .and_then(|consumption| consumption.stopped.as_ref());
    let Some(stopped) = stopped else {
        return Vec::new();
    };
    let expected = evidence
        .entries
        .iter()
        .any(|entry| matches!(entry.event, Event::StopExpected));
    if expected {
        return Vec::new();
    }
    evidence
        .entries
        .iter()
        .filter_map(|entry| match &entry.event {
            Event::Stage {
                stage, incarnation, ..
            } if stage == stopped => Some(Violation {
                rule: Rule::UnexpectedStop,
                text: format!("{incarnation} stopped consumption unexpectedly"),
                evidence: vec![entry.seq],
            }),
            _ => None,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::super::test_support::consumption_manifest;
    use super::*;
    use crate::check::story::HistoryBuilder;

    fn violation_count(history: &HistoryBuilder) -> usize {
        let manifest = consumption_manifest();
        let entries = history.entries();
        let evidence = Evidence {
            manifest: &manifest,
            entries: &entries,
        };
        check(evidence, &Ledger::new(evidence)).len()
    }

    #[test]
    fn rejects_unexpected_stop() {
        assert_eq!(
            violation_count(&HistoryBuilder::new().reached("put-aside", "M1")),
            1
        );
    }

    #[test]
    fn accepts_expected_stop() {
        let history = HistoryBuilder::new()
            .then(Event::StopExpected)
            .reached("put-aside", "M1");
        assert_eq!(violation_count(&history), 0);
    }
}
