//! Tests for the history writer.

use std::collections::BTreeMap;

use rehearsal_core::ids::{Author, CallId, ConnectionId};
use rehearsal_core::shape::{Asked, Shape};

use super::*;
use crate::history::{Attribution, SCHEMA};

#[test]
fn entries_are_numbered_written_and_masked() {
    let directory = tempfile::tempdir().unwrap();
    redactor().add_password("s3cret");
    let history = History::begin(directory.path()).unwrap();
    assert_eq!(history.append(Event::Quiet), 1);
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
fn a_secret_is_masked_however_it_is_written() {
    let directory = tempfile::tempdir().unwrap();
    let secret = "pa\"ss\\word";
    redactor().add_password(secret);
    let history = History::begin(directory.path()).unwrap();
    let body = serde_json::json!({ "url": format!("postgres://u:{secret}@h/d") }).to_string();
    let long = body.clone() + &"x".repeat(1_000);
    history.append(Event::Operator {
        command: format!("connect {secret}"),
        code: Some(0),
        output: history.blob(body.as_bytes()).into(),
    });
    let kept = history.blob(long.as_bytes());
    assert_eq!(history.trouble(), None);
    let text = fs::read_to_string(history.path()).unwrap();
    let blob = directory.path().join("blobs").join(kept.sha256);
    for written in [text, fs::read_to_string(blob).unwrap()] {
        assert!(!written.contains("ss\\"), "{written}");
        assert!(written.contains("***"));
    }
}

#[test]
fn long_content_is_kept_once_by_its_hash() {
    let directory = tempfile::tempdir().unwrap();
    let history = History::begin(directory.path()).unwrap();
    let content = vec![b'x'; 10_000];
    let blob = history.blob(&content);
    assert_eq!(history.blob(&content), blob);
    assert_eq!(history.trouble(), None);
    let kept = fs::read(directory.path().join("blobs").join(&blob.sha256)).unwrap();
    assert_eq!(kept, content);
}

fn call(number: u64, statement: &str, values: &str) -> (Event, Said) {
    let shape = Shape {
        dependency: "database".into(),
        asked: Asked::Statements(statement.to_lowercase()),
    };
    let call = Event::Called {
        call: CallId(number),
        connection: ConnectionId(1),
        author: Author::Client,
        dependency: "database".into(),
        kind: None,
        summary: statement.into(),
        actions: vec![statement.to_owned()].into(),
        shape: Some(shape.into()),
        messages: Vec::new().into(),
        attribution: Attribution::None,
        receipts: Vec::new().into(),
        content: None,
    };
    let said = Said {
        statements: Some(statement.to_owned()),
        content: values.as_bytes().to_vec(),
    };
    (call, said)
}

#[test]
fn what_calls_have_in_common_is_written_once_and_read_back_with_each() {
    let directory = tempfile::tempdir().unwrap();
    let history = History::begin(directory.path()).unwrap();
    history.append(Event::Began {
        schema: SCHEMA,
        system: String::new(),
        run: String::new().into(),
        scenario: String::new().into(),
        place: String::new().into(),
        seed: 1,
        versions: BTreeMap::new(),
    });
    for (number, statement) in [(1, "select $1"), (2, "select $1"), (3, "SELECT $1")] {
        let (call, said) = call(number, statement, "[1]");
        history.append_call(call, said);
    }
    let text = fs::read_to_string(history.path()).unwrap();
    assert_eq!(text.matches("\"normalized\"").count(), 2, "{text}");
    let read = crate::history::read(history.path()).unwrap();
    let told = |entries: &[Entry]| -> Vec<(String, Vec<String>, Option<Shape>)> {
        let calls = entries.iter().filter_map(|entry| match &entry.event {
            Event::Called {
                summary,
                actions,
                shape,
                ..
            } => Some((
                summary.to_string(),
                actions.to_vec(),
                shape.as_deref().cloned(),
            )),
            _ => None,
        });
        calls.collect()
    };
    assert_eq!(told(&read), told(&history.entries()));
    assert_eq!(told(&read)[2].0, "SELECT $1");
    let orphan = text.replace("\"event\":\"kind\"", "\"event\":\"idle\"");
    fs::write(history.path(), orphan).unwrap();
    let refused = crate::history::read(history.path()).unwrap_err();
    assert!(
        matches!(refused, crate::history::UnreadableHistory::Kind { .. }),
        "{refused}"
    );
}
