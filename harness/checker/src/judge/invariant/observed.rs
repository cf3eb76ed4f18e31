//! Rule `terminal-state-mismatch`: the system's stored state agrees with the terminal stage that a
//! message reached.
//!
//! The stage alone is not enough, because its call may have changed another message's row, or the
//! change may have been undone.

use crate::history::Event;
use crate::judge::{Evidence, Ledger, Rule, Violation};

pub(super) fn check(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Violation> {
    let mut violations = Vec::new();
    for entry in evidence.entries {
        let Event::Observed {
            message,
            end,
            observation,
            value,
        } = &entry.event
        else {
            continue;
        };
        let terminal = evidence.manifest.terminal.get(end);
        let Some(observed) = terminal.and_then(|terminal| terminal.observed.as_ref()) else {
            continue;
        };
        if observed.is_met_by(value.as_deref()) {
            continue;
        }
        let expected = match &observed.reads {
            Some(reads) => format!(" instead of {reads:?}"),
            None => String::new(),
        };
        let account = ledger.accounts.get(message);
        let ended = account.and_then(|account| {
            account
                .ends
                .iter()
                .rfind(|(at, name)| *at < entry.seq && name == end)
        });
        violations.push(Violation {
            rule: Rule::TerminalStateMismatch,
            text: match value {
                Some(value) => format!(
                    "{message} finished as `{end}`, but its `{observation}` is {value:?}{expected}"
                ),
                None => {
                    format!("{message} finished as `{end}`, but its `{observation}` has no value")
                }
            },
            evidence: ended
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
    use crate::judge::story::{MANIFEST, Story};
    use rehearsal_manifest::Observed;

    fn told(reads: Option<&str>, value: Option<&str>) -> Vec<String> {
        let mut manifest = MANIFEST.clone();
        let observed = Observed {
            observation: "state".to_owned(),
            reads: reads.map(str::to_owned),
        };
        let end = manifest.terminal.get_mut("shipped");
        end.expect("the test manifest has this terminal state").observed = Some(observed);
        let story = Story::new().shipped("M1").quiet().then(Event::Observed {
            message: "M1".into(),
            end: "shipped".to_owned(),
            observation: "state".to_owned(),
            value: value.map(str::to_owned),
        });
        let entries = story.entries();
        let evidence = Evidence {
            manifest: &manifest,
            entries: &entries,
        };
        let found = check(evidence, &Ledger::of(evidence)).into_iter();
        found.map(|violation| violation.text).collect()
    }

    #[test]
    fn what_the_system_reads_of_a_finished_message_is_held_against_its_end() {
        assert!(told(Some("gone"), Some(" gone\n")).is_empty());
        assert!(told(None, Some("1")).is_empty());
        insta::assert_snapshot!(told(Some("gone"), Some("open")).join("\n"), @r#"M1 finished as `shipped`, but its `state` is "open" instead of "gone""#);
        insta::assert_snapshot!(told(None, None).join("\n"), @"M1 finished as `shipped`, but its `state` has no value");
        assert_eq!(told(None, Some("  ")).len(), 1);
    }
}
