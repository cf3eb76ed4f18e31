//! Tests for the history writer.

use std::collections::BTreeMap;

use rehearsal_core::ids::{CallId, Caller, ConnectionId};
use rehearsal_core::normalized::{NormalizedCall, Signature};

use super::*;
use crate::history::{Attribution, SCHEMA};

#[test]
fn numbers_writes_and_masks_entries() {
    let directory = tempfile::tempdir().unwrap();
    redactor().add_password("s3cret");
    let history = History::create(directory.path()).unwrap();
    assert_eq!(history.append(Event::Idle), 1);
    assert_eq!(
        history.append(Event::Step {
            text: "with s3cret".to_owned()
        }),
        2
    );
    let text = fs::read_to_string(history.path()).unwrap();
    let lines: Vec<Entry> = text
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    assert_eq!(lines.len(), 2);
    assert_eq!(lines[1].seq, 2);
    assert!(!text.contains("s3cret"));
    assert_eq!(history.last(), 2);
}

#[test]
fn masks_escaped_secrets() {
    let directory = tempfile::tempdir().unwrap();
    let secret = "pa\"ss\\word";
    redactor().add_password(secret);
    let history = History::create(directory.path()).unwrap();
    let body = serde_json::json!({ "url": format!("postgres://u:{secret}@h/d") }).to_string();
    let long = body.clone() + &"x".repeat(1_000);
    history.append(Event::Operator {
        command: format!("connect {secret}"),
        code: Some(0),
        output: history.blob(body.as_bytes()).into(),
    });
    let kept = history.blob(long.as_bytes());
    assert_eq!(history.write_error(), None);
    let text = fs::read_to_string(history.path()).unwrap();
    let blob = directory.path().join("blobs").join(kept.sha256);
    for written in [text, fs::read_to_string(blob).unwrap()] {
        assert!(!written.contains("ss\\"), "{written}");
        assert!(written.contains("***"));
    }
}

#[test]
fn stores_long_content_by_hash() {
    let directory = tempfile::tempdir().unwrap();
    let history = History::create(directory.path()).unwrap();
    let content = vec![b'x'; 10_000];
    let blob = history.blob(&content);
    assert_eq!(history.blob(&content), blob);
    assert_eq!(history.write_error(), None);
    let kept = fs::read(directory.path().join("blobs").join(&blob.sha256)).unwrap();
    assert_eq!(kept, content);
}

fn call(number: u64, statement: &str, values: &str) -> (Event, Payload) {
    let normalized = NormalizedCall::new(
        "database".into(),
        Signature::Statements(statement.to_lowercase()),
    );
    let call = Event::Called {
        call: CallId(number),
        connection: ConnectionId(1),
        caller: Caller::Client,
        dependency: "database".into(),
        kind: None,
        summary: statement.into(),
        actions: vec![statement.to_owned()].into(),
        normalized: Some(normalized.into()),
        messages: Vec::new().into(),
        attribution: Attribution::None,
        receipts: Vec::new().into(),
        content: None,
    };
    let payload = Payload {
        statements: Some(statement.to_owned()),
        content: values.as_bytes().to_vec(),
    };
    (call, payload)
}

#[test]
fn writes_call_kind_once_and_restores_it() {
    let directory = tempfile::tempdir().unwrap();
    let history = History::create(directory.path()).unwrap();
    history.append(Event::Began {
        schema: SCHEMA,
        system: String::new(),
        run: String::new().into(),
        scenario: String::new().into(),
        location: String::new().into(),
        seed: 1,
        versions: BTreeMap::new(),
    });
    for (number, statement) in [(1, "select $1"), (2, "select $1"), (3, "SELECT $1")] {
        let (call, payload) = call(number, statement, "[1]");
        history.append_call(call, payload);
    }
    let text = fs::read_to_string(history.path()).unwrap();
    assert_eq!(text.matches("\"normalized\"").count(), 2, "{text}");
    let read = crate::history::read(&history.path()).unwrap();
    let call_fields = |entries: &[Entry]| -> Vec<(String, Vec<String>, Option<NormalizedCall>)> {
        let calls = entries.iter().filter_map(|entry| match &entry.event {
            Event::Called {
                summary,
                actions,
                normalized,
                ..
            } => Some((
                summary.to_string(),
                actions.to_vec(),
                normalized.as_deref().cloned(),
            )),
            _ => None,
        });
        calls.collect()
    };
    assert_eq!(call_fields(&read), call_fields(&history.entries()));
    assert_eq!(call_fields(&read)[2].0, "SELECT $1");
    let orphan = text.replace("\"event\":\"kind\"", "\"event\":\"idle\"");
    fs::write(history.path(), orphan).unwrap();
    let error = crate::history::read(&history.path()).unwrap_err();
    assert!(
        matches!(error, crate::history::ReadHistoryError::Kind { .. }),
        "{error}"
    );
}

#[test]
fn a_finished_history_stays_as_it_is_when_another_begins() {
    let [first, second] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let history = History::create(first.path()).unwrap();
    history.finish();
    let path = history.path();
    let finished = fs::read_to_string(&path).unwrap();
    history.append(Event::Idle);
    assert_eq!(history.start_over(second.path()).unwrap().len(), 2);
    assert_eq!(history.append(Event::Idle), 1);
    assert_eq!(fs::read_to_string(path).unwrap(), finished);
    assert_eq!(
        fs::read_to_string(history.path()).unwrap().lines().count(),
        1
    );
}
