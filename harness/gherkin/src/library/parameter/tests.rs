//! Tests for parameter parsing.

use super::*;

fn names(text: &str) -> Option<Vec<String>> {
    Some(
        parse_messages(text)?
            .iter()
            .map(ToString::to_string)
            .collect(),
    )
}

#[test]
fn strips_quotes_from_words() {
    for (input, expected) in [
        ("broken", "broken"),
        ("\"broken\"", "broken"),
        ("''", ""),
        ("\"", "\""),
    ] {
        let Ok(Value::Text(read)) = Parameter::resolve("word", &Parameters::new())
            .unwrap()
            .parse(input)
        else {
            panic!("{input}")
        };
        assert_eq!(read, expected);
    }
}

#[test]
fn parses_message_lists() {
    assert_eq!(names("M3").unwrap(), ["M3"]);
    assert_eq!(names("M1 to M3").unwrap(), ["M1", "M2", "M3"]);
    assert_eq!(names("M1, M2 and M4").unwrap(), ["M1", "M2", "M4"]);
    assert_eq!(names("M1 and M4 to M5").unwrap(), ["M1", "M4", "M5"]);
    assert_eq!(names("M3 to M1"), None);
    assert_eq!(names("M1 and M1"), None);
    assert_eq!(names("X1"), None);
}

#[test]
fn parses_process_instance() {
    let known = ["worker".to_owned(), "dead-letter-reader".to_owned()];
    let reference =
        |text| parse_process(text, &known).map(|one| (one.role.to_string(), one.instance));
    assert_eq!(reference("worker"), Some(("worker".to_owned(), None)));
    assert_eq!(reference("worker-2"), Some(("worker".to_owned(), Some(2))));
    assert_eq!(
        reference("dead-letter-reader"),
        Some(("dead-letter-reader".to_owned(), None))
    );
    assert_eq!(reference("waiter-2"), None);
}

#[test]
fn suggests_nearest_name() {
    let names = Parameters::new().with("stage", ["processing", "received"]);
    let stage = Parameter::resolve("stage", &names).unwrap();
    assert_eq!(
        stage.parse("received"),
        Ok(Value::Name("received".to_owned()))
    );
    let ValueError::Unknown { nearest, .. } = stage.parse("procesing").unwrap_err() else {
        panic!("expected an unknown-name error");
    };
    assert_eq!(nearest.as_deref(), Some("processing"));
    assert!(Parameter::resolve("settings", &names).is_none());
}

#[test]
fn parses_signal_names() {
    let signal = Parameter::Signal;
    assert_eq!(signal.parse("SIGKILL"), Ok(Value::Signal(Signal::SIGKILL)));
    let ValueError::Unknown { nearest, .. } = signal.parse("SIGKIL").unwrap_err() else {
        panic!("expected an unknown-name error");
    };
    assert_eq!(nearest.as_deref(), Some("SIGKILL"));
}
