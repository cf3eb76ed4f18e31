//! Tests for compiling a step library and matching steps.

use std::time::Duration;

use nix::sys::signal::Signal;
use rehearsal_core::ids::{MessageName, StageName};

use super::*;
use crate::{Argument, Phrase, ProcessRef};

fn step<A: Argument>(expression: &str, example: &str) -> Step<()> {
    Phrase::when(expression)
        .example(example)
        .run(async |(): &mut (), _: A| Ok(()))
}

fn names() -> Parameters {
    Parameters::new()
        .with("stage", ["processing", "attempt-recorded", "request sent"])
        .with("process", ["worker", "api"])
}

fn killing() -> Compiled<()> {
    let kill = Phrase::when("the {process} is killed with {signal} at {stage} of {messages}")
        .example("When the worker is killed with SIGKILL at processing of M3")
        .run(
            async |(): &mut (), _: ProcessRef, _: Signal, _: StageName, _: Vec<MessageName>| Ok(()),
        );
    let wait = step::<Duration>("{duration} pass(es)", "When 2s pass");
    Vocabulary::new(names())
        .with([kill, wait])
        .compile()
        .unwrap()
}

#[test]
fn a_step_brings_its_values_along() {
    let vocabulary = killing();
    let text = "the worker-2 is killed with SIGTERM at request sent of M1 to M3";
    let Found::One { step: 0, arguments } = vocabulary.find(StepKind::When, text) else {
        panic!("expected a match");
    };
    assert_eq!(arguments.get::<ProcessRef>(0).instance, Some(2));
    assert_eq!(arguments.get::<Signal>(1), Signal::SIGTERM);
    assert_eq!(arguments.get::<StageName>(2).as_str(), "request sent");
    assert_eq!(arguments.get::<Vec<MessageName>>(3).len(), 3);
    let Found::One { step: 1, .. } = vocabulary.find(StepKind::When, "150 ms pass") else {
        panic!("expected a match");
    };
}

#[test]
fn a_wrong_value_is_told_from_an_unknown_phrase() {
    let vocabulary = killing();
    let text = "the worker is killed with SIGKILL at procesing of M3";
    let Found::WrongValue { kind, text, .. } = vocabulary.find(StepKind::When, text) else {
        panic!("expected an invalid value");
    };
    assert_eq!((kind.as_str(), text.as_str()), ("stage", "procesing"));
    let unknown = vocabulary.find(StepKind::When, "the worker is killed softly");
    assert!(matches!(unknown, Found::None { nearest, .. } if !nearest.is_empty()));
}

#[test]
fn a_phrase_stands_where_its_kind_says() {
    let found = killing().find(StepKind::Then, "2s pass");
    assert!(matches!(found, Found::OtherKind { step: 1 }));
}

#[test]
fn a_form_that_is_no_pattern_is_told_with_its_phrase() {
    struct Color;
    impl Argument for Color {
        const KINDS: &[&str] = &["color"];
        fn take(inputs: &mut signature::Inputs<'_>) -> Option<Self> {
            inputs.value().map(|_| Self)
        }
    }
    let form = parameter::Form {
        kind: "color",
        called: "color",
        pattern: "[red".to_owned(),
        expected: "red",
        read: |text| Some(Value::Text(text.to_owned())),
    };
    let pack = [
        step::<i64>("it is {int}", "When it is 3"),
        step::<Color>("it looks {color}", "When it looks red"),
    ];
    let vocabulary = Vocabulary::new(names().with_forms([form])).with(pack);
    let errors = vocabulary.compile().err().unwrap().0;
    assert!(matches!(
        errors.as_slice(),
        [VocabularyError::Unreadable { expression, reason, .. }]
            if expression == "it looks {color}" && reason.contains("unclosed")
    ));
}

#[test]
fn a_faulty_vocabulary_is_told_whole() {
    let pack = [
        step::<i64>("it is {int}", "When it is 3"),
        step::<i64>("it is {int}", "When it is 3"),
        step::<i64>("it is {color}", "When it is red"),
        step::<()>("all is well", "When all is fine"),
    ];
    let errors = Vocabulary::new(names())
        .with(pack)
        .compile()
        .err()
        .unwrap()
        .0;
    assert!(
        errors
            .iter()
            .any(|error| matches!(error, VocabularyError::Unreadable { .. }))
    );
    assert!(
        errors
            .iter()
            .any(|error| matches!(error, VocabularyError::Twice { .. }))
    );
    assert!(
        errors
            .iter()
            .any(|error| matches!(error, VocabularyError::Example { .. }))
    );
}

#[test]
fn a_function_that_does_not_fit_its_phrase_is_refused() {
    let told = |step| {
        let compiled = Vocabulary::new(names()).with([step]).compile();
        compiled.err().map(|errors| errors.to_string())
    };
    assert_eq!(
        told(step::<String>("at {stage}", "When at processing")),
        None
    );
    let other_type = told(step::<String>("the {process} ends", "When the api ends"));
    assert!(other_type.unwrap().contains("String` for `{process}`"));
    let too_few = told(step::<()>("it is {int}", "When it is 3"));
    insta::assert_snapshot!(too_few.unwrap());
    let mut alias = step::<i64>("it is {int}", "When it is 3");
    alias.phrase = alias.phrase.alias("it takes {duration}");
    assert!(told(alias).unwrap().contains("`i64` for `{duration}`"));
    let check = |(): &(), _: Duration| Ok::<(), crate::StepError>(());
    let checked = step::<i64>("it is {int}", "When it is 3").checked(&().into(), check);
    assert!(told(checked).unwrap().contains("Duration` for `{int}`"));
}
