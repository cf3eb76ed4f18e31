//! Tests for parameter parsing.

use super::*;

fn names(text: &str) -> Option<Vec<String>> {
    Some(
        read_messages(text)?
            .iter()
            .map(ToString::to_string)
            .collect(),
    )
}

#[test]
fn a_word_in_quotes_is_the_word() {
    for (written, meant) in [
        ("broken", "broken"),
        ("\"broken\"", "broken"),
        ("''", ""),
        ("\"", "\""),
    ] {
        let Ok(Value::Text(read)) = Parameter::of("word", &Parameters::new())
            .unwrap()
            .read(written)
        else {
            panic!("{written}")
        };
        assert_eq!(read, meant);
    }
}

#[test]
fn messages_are_listed_as_people_write_them() {
    assert_eq!(names("M3").unwrap(), ["M3"]);
    assert_eq!(names("M1 to M3").unwrap(), ["M1", "M2", "M3"]);
    assert_eq!(names("M1, M2 and M4").unwrap(), ["M1", "M2", "M4"]);
    assert_eq!(names("M1 and M4 to M5").unwrap(), ["M1", "M4", "M5"]);
    assert_eq!(names("M3 to M1"), None);
    assert_eq!(names("M1 and M1"), None);
    assert_eq!(names("X1"), None);
}

#[test]
fn a_process_may_name_its_instance() {
    let known = ["worker".to_owned(), "dead-letter-reader".to_owned()];
    let reference =
        |text| read_process(text, &known).map(|one| (one.role.to_string(), one.instance));
    assert_eq!(reference("worker"), Some(("worker".to_owned(), None)));
    assert_eq!(reference("worker-2"), Some(("worker".to_owned(), Some(2))));
    assert_eq!(
        reference("dead-letter-reader"),
        Some(("dead-letter-reader".to_owned(), None))
    );
    assert_eq!(reference("waiter-2"), None);
}

#[test]
fn a_wrong_name_is_told_with_its_nearest() {
    let names = Parameters::new().with("stage", ["processing", "received"]);
    let stage = Parameter::of("stage", &names).unwrap();
    assert_eq!(
        stage.read("received"),
        Ok(Value::Name("received".to_owned()))
    );
    let NotAValue::Unknown { nearest, .. } = stage.read("procesing").unwrap_err() else {
        panic!("expected an unknown-name error");
    };
    assert_eq!(nearest.as_deref(), Some("processing"));
    assert!(Parameter::of("settings", &names).is_none());
}

#[test]
fn signals_are_written_with_their_prefix() {
    let signal = Parameter::Signal;
    assert_eq!(signal.read("SIGKILL"), Ok(Value::Signal(Signal::SIGKILL)));
    let NotAValue::Unknown { nearest, .. } = signal.read("SIGKIL").unwrap_err() else {
        panic!("expected an unknown-name error");
    };
    assert_eq!(nearest.as_deref(), Some("SIGKILL"));
}
