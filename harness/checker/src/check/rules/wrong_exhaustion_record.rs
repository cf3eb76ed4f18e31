//! Rule `wrong-exhaustion-record`: checks the record that the system stores when a job runs out of
//! attempts.
//!
//! The number of attempts in the record must equal the attempt limit, and the harness must have
//! observed at least that many attempts. The record must also contain an exact copy of the
//! message's content, and name the last stage that the job reached. The rule also applies to
//! messages in a dead-letter queue.

use rehearsal_core::ids::MessageName;
use rustc_hash::FxHashMap;

use crate::check::attempts::Attempts;
use crate::check::{Evidence, Ledger, Rule, Violation};
use crate::history::{Blob, Entry, Event};

pub(super) fn check(evidence: Evidence<'_>, _: &Ledger) -> Vec<Violation> {
    let attempts = evidence.manifest.attempts.as_ref();
    let Some(rule) = attempts.and_then(|attempts| attempts.exhausted.as_ref()) else {
        return Vec::new();
    };
    let is_record = |entry: &Entry| matches!(entry.event, Event::Exhausted { .. });
    if !evidence.entries.iter().rev().any(is_record) {
        return Vec::new();
    }
    let mut violations = Vec::new();
    let mut declared: FxHashMap<&MessageName, &Blob> = FxHashMap::default();
    let mut observed_attempts = Attempts::new(evidence.manifest);
    for entry in evidence.entries {
        observed_attempts.apply(entry);
        if let Event::Declared {
            message, content, ..
        } = &entry.event
        {
            declared.insert(message, content);
        }
        let Event::Exhausted {
            message,
            limit,
            counted,
            content,
            last_stage,
        } = &entry.event
        else {
            continue;
        };
        // Skip the record if the job has been replayed and has not exhausted its attempts again.
        let Some(at) = observed_attempts.exhausted_at(message) else {
            continue;
        };
        let mut report = |text: String| {
            violations.push(Violation {
                rule: Rule::WrongExhaustionRecord,
                text: format!("{message} exhausted its attempts (limit: {limit}), but {text}"),
                evidence: vec![at, entry.seq],
            });
        };
        if rule.counted.is_some() && *counted != Some(*limit) {
            report(match counted {
                Some(counted) => format!("its record counts {counted}"),
                None => "its record has no attempt count".to_owned(),
            });
        }
        if let Some((started, unconfirmed)) = observed_attempts.started(message)
            && started + unconfirmed < *limit
        {
            report(match unconfirmed {
                0 => format!("the harness observed only {started}"),
                _ => format!(
                    "the harness observed only {started}, plus at most {unconfirmed} unconfirmed"
                ),
            });
        }
        if rule.content.is_some()
            && let Some(original) = declared.get(message)
            && content.as_ref().is_none_or(|kept| !is_same(kept, original))
        {
            report(match content {
                Some(kept) => format!(
                    "its content was altered: the record has {} bytes with SHA-256 {}, and the \
                     original has {} bytes with SHA-256 {}",
                    kept.len, kept.sha256, original.len, original.sha256
                ),
                None => "its record has no content".to_owned(),
            });
        }
        if rule.last_stage.is_some()
            && last_stage
                .as_deref()
                .is_none_or(|stage| stage.trim().is_empty())
        {
            report("its record has no last stage".to_owned());
        }
    }
    violations
}

fn is_same(one: &Blob, other: &Blob) -> bool {
    one.len == other.len && one.sha256 == other.sha256
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::story::{HistoryBuilder, MANIFEST, packer};
    use crate::history::Attribution;
    use rehearsal_core::call::Extent;
    use rehearsal_core::ids::{CallId, Caller, ConnectionId};

    /// Builds a history in which M1 finishes as `put-aside` after `tries` attempts. The attempt
    /// limit is two.
    fn put_aside(tries: usize, label: &str) -> HistoryBuilder {
        let mut history = HistoryBuilder::new().accepted("M1").sent("M1", "copy");
        for _ in 0..tries {
            history = history.delivered("M1", "copy").reached("tried", "M1");
        }
        history
            .delivered("M1", "copy")
            .reached_with("put-aside", "M1", "label", label)
            .deleted("M1", "copy")
            .idle()
    }

    fn record_event(
        counted: Option<i64>,
        content: Option<&[u8]>,
        last_stage: Option<&str>,
    ) -> Event {
        Event::Exhausted {
            message: "M1".into(),
            limit: 2,
            counted,
            content: content.map(Blob::new).map(Into::into),
            last_stage: last_stage.map(str::to_owned),
        }
    }

    fn correct_record() -> Event {
        record_event(Some(2), Some(b"content"), Some("weighing"))
    }

    fn violation_texts(history: &HistoryBuilder) -> Vec<String> {
        let entries = history.entries();
        let evidence = Evidence {
            manifest: &MANIFEST,
            entries: &entries,
        };
        let violations = check(evidence, &Ledger::new(evidence));
        violations
            .into_iter()
            .map(|violation| violation.text)
            .collect()
    }

    /// Returns the text of the only violation.
    #[track_caller]
    fn violation(history: &HistoryBuilder) -> String {
        let [text] = violation_texts(history).try_into().unwrap();
        text
    }

    #[test]
    fn accepts_complete_record() {
        let history = put_aside(2, "worn out").then(correct_record());
        assert_eq!(violation_texts(&history), Vec::<String>::new());
        assert!(history.violated_rules().is_empty());
    }

    #[test]
    fn rejects_wrong_attempt_count() {
        let texts = [1, 3].map(|counted| {
            let record = record_event(Some(counted), Some(b"content"), Some("weighing"));
            let history = put_aside(2, "worn out").then(record);
            assert_eq!(history.violated_rules(), [Rule::WrongExhaustionRecord]);
            violation(&history)
        });
        insta::assert_snapshot!(texts.join("\n"), @r"
    M1 exhausted its attempts (limit: 2), but its record counts 1
    M1 exhausted its attempts (limit: 2), but its record counts 3
    ");
        let record = record_event(None, Some(b"content"), Some("weighing"));
        insta::assert_snapshot!(violation(&put_aside(2, "worn out").then(record)), @"M1 exhausted its attempts (limit: 2), but its record has no attempt count");
    }

    #[test]
    fn rejects_count_above_observed_attempts() {
        let history = put_aside(1, "worn out").then(correct_record());
        insta::assert_snapshot!(violation(&history), @"M1 exhausted its attempts (limit: 2), but the harness observed only 1");
    }

    #[test]
    fn allows_for_unobserved_attempts() {
        let unseen = |history: &HistoryBuilder| {
            let mut history = history.clone();
            let call = CallId(900);
            history = history.then(Event::Called {
                kind: None,
                normalized: None,
                call,
                connection: ConnectionId(9),
                caller: Caller::Process(packer(1)),
                dependency: "database".into(),
                summary: "COMMIT".into(),
                actions: vec!["commit".to_owned()].into(),
                messages: Vec::new().into(),
                attribution: Attribution::None,
                receipts: Vec::new().into(),
                content: None,
            });
            (history, call)
        };
        let one = HistoryBuilder::new()
            .accepted("M1")
            .sent("M1", "copy")
            .delivered("M1", "copy")
            .reached("tried", "M1")
            .delivered("M1", "copy");
        let put_aside = |history: HistoryBuilder| {
            history
                .reached_with("put-aside", "M1", "label", "worn out")
                .deleted("M1", "copy")
                .idle()
                .then(correct_record())
        };
        let (lost, call) = unseen(&one);
        assert_eq!(violation_texts(&put_aside(lost)), Vec::<String>::new());
        let (answered, _) = unseen(&one);
        let answered = answered.then(Event::Replied {
            transaction: None,
            call,
            summary: "ROLLBACK".into(),
            status: None,
            wrote: false,
            deliverable: true,
            ok: true,
            content: None,
        });
        insta::assert_snapshot!(violation(&put_aside(answered)), @"M1 exhausted its attempts (limit: 2), but the harness observed only 1");
        let (kept, _) = unseen(&one);
        let kept = kept.then(Event::NotForwarded {
            call,
            extent: Extent::Nothing,
        });
        insta::assert_snapshot!(violation(&put_aside(kept)), @"M1 exhausted its attempts (limit: 2), but the harness observed only 1");
        let unattributed = one.reached_unattributed("tried");
        assert_eq!(
            violation_texts(&put_aside(unattributed)),
            Vec::<String>::new()
        );
    }

    #[test]
    fn rejects_truncated_or_missing_content() {
        let cut = record_event(Some(2), Some(b"conten"), Some("weighing"));
        insta::assert_snapshot!(violation(&put_aside(2, "worn out").then(cut)), @"M1 exhausted its attempts (limit: 2), but its content was altered: the record has 6 bytes with SHA-256 2af0f99d93bd34c5cc387434301f36e37cd834a5113a084e112861f755aab85c, and the original has 7 bytes with SHA-256 ed7002b439e9ac845f22357d822bac1444730fbdb6016d3ec9432297b9ec9f73");
        let none = record_event(Some(2), None, Some("weighing"));
        insta::assert_snapshot!(violation(&put_aside(2, "worn out").then(none)), @"M1 exhausted its attempts (limit: 2), but its record has no content");
    }

    #[test]
    fn rejects_missing_last_stage() {
        let [missing, blank] = [None, Some(" ")].map(|stage| {
            let record = record_event(Some(2), Some(b"content"), stage);
            violation(&put_aside(2, "worn out").then(record))
        });
        assert_eq!(missing, blank);
        insta::assert_snapshot!(missing, @"M1 exhausted its attempts (limit: 2), but its record has no last stage");
    }

    #[test]
    fn ignores_other_labels() {
        let history = put_aside(1, "deadly").then(record_event(Some(1), None, None));
        assert_eq!(violation_texts(&history), Vec::<String>::new());
    }

    #[test]
    fn rejects_dead_letter_below_limit() {
        let history = HistoryBuilder::new()
            .accepted("M1")
            .sent("M1", "copy")
            .delivered("M1", "copy")
            .reached("tried", "M1")
            .delivered_from("orders-dead", "M1", "copy")
            .reached_with("put-aside", "M1", "label", "worn out")
            .idle()
            .then(record_event(Some(1), Some(b"content"), Some("weighing")));
        assert_eq!(
            violation_texts(&history).len(),
            2,
            "{:?}",
            violation_texts(&history)
        );
    }

    #[test]
    fn counts_each_generation_separately() {
        let again = put_aside(2, "worn out")
            .then(correct_record())
            .reached("tried-again", "M1")
            .sent("M1", "second")
            .delivered("M1", "second")
            .reached("tried", "M1")
            .delivered("M1", "second")
            .reached_with("put-aside", "M1", "label", "worn out")
            .deleted("M1", "second")
            .idle();
        insta::assert_snapshot!(violation(&again.clone().then(correct_record())), @"M1 exhausted its attempts (limit: 2), but the harness observed only 1");
        let history = put_aside(2, "worn out").reached("tried-again", "M1");
        // The record is wrong, but it describes the run before the replay, so the rule ignores it.
        assert_eq!(
            violation_texts(&history.then(record_event(Some(0), None, None))),
            Vec::<String>::new()
        );
    }
}
