//! Rule `terminal-state-mismatch`: reports a job whose stored state differs from the terminal state
//! that it reached.
//!
//! The harness considers a job finished when it sees a call that matches the terminal state's
//! stage. That call does not prove that the state was stored. It may have changed another job's
//! row, or the change may have been undone.

use crate::check::{Evidence, Ledger, Rule, Violation};
use crate::history::Event;

pub(super) fn check(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Violation> {
    let mut violations = Vec::new();
    for entry in evidence.entries {
        let Event::Observed {
            message,
            terminal: state,
            observation,
            value,
        } = &entry.event
        else {
            continue;
        };
        let terminal = evidence.manifest.terminal.get(state);
        let Some(expectation) = terminal.and_then(|terminal| terminal.expectation.as_ref()) else {
            continue;
        };
        if expectation.is_met_by(value.as_deref()) {
            continue;
        }
        let expected = match &expectation.expected {
            Some(expected_value) => format!(" instead of {expected_value:?}"),
            None => String::new(),
        };
        let account = ledger.accounts.get(message);
        let finished = account.and_then(|account| {
            account
                .terminals
                .iter()
                .rfind(|(at, name)| *at < entry.seq && name == state)
        });
        violations.push(Violation {
            rule: Rule::TerminalStateMismatch,
            text: match value {
                Some(value) => format!(
                    "{message} finished as `{state}`, but its `{observation}` is {value:?}{expected}"
                ),
                None => {
                    format!("{message} finished as `{state}`, but its `{observation}` has no value")
                }
            },
            evidence: finished
                .map(|(at, _)| *at)
                .into_iter()
                .chain([entry.seq])
                .collect(),
        });
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::story::{HistoryBuilder, MANIFEST};
    use rehearsal_manifest::Expectation;

    fn violation_texts(expected_value: Option<&str>, value: Option<&str>) -> Vec<String> {
        let mut manifest = MANIFEST.clone();
        let expectation = Expectation {
            observation: "state".to_owned(),
            expected: expected_value.map(str::to_owned),
        };
        let terminal = manifest.terminal.get_mut("shipped");
        terminal
            .expect("the test manifest has this terminal state")
            .expectation = Some(expectation);
        let history = HistoryBuilder::new()
            .shipped("M1")
            .idle()
            .then(Event::Observed {
                message: "M1".into(),
                terminal: "shipped".to_owned(),
                observation: "state".to_owned(),
                value: value.map(str::to_owned),
            });
        let entries = history.entries();
        let evidence = Evidence {
            manifest: &manifest,
            entries: &entries,
        };
        let found = check(evidence, &Ledger::new(evidence)).into_iter();
        found.map(|violation| violation.text).collect()
    }

    #[test]
    fn compares_observation_with_terminal_state() {
        assert!(violation_texts(Some("gone"), Some(" gone\n")).is_empty());
        assert!(violation_texts(None, Some("1")).is_empty());
        insta::assert_snapshot!(violation_texts(Some("gone"), Some("open")).join("\n"), @r#"M1 finished as `shipped`, but its `state` is "open" instead of "gone""#);
        insta::assert_snapshot!(violation_texts(None, None).join("\n"), @"M1 finished as `shipped`, but its `state` has no value");
        assert_eq!(violation_texts(None, Some("  ")).len(), 1);
    }
}
