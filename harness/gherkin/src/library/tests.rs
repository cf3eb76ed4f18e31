//! Tests for compiling a step library and matching steps.

use std::time::Duration;

use nix::sys::signal::Signal;
use rehearsal_core::ids::{MessageName, StageName};

use super::*;
use crate::{Argument, ProcessRef, StepDefinition};

fn step<A: Argument>(expression: &str, example: &str) -> Step<()> {
    StepDefinition::when(expression)
        .example(example)
        .run(async |(): &mut (), _: A| Ok(()))
}

fn names() -> Parameters {
    Parameters::new()
        .with("stage", ["processing", "attempt-recorded", "request sent"])
        .with("process", ["worker", "api"])
}

fn kill_steps() -> CompiledLibrary<()> {
    let kill =
        StepDefinition::when("the {process} is killed with {signal} at {stage} of {messages}")
            .example("When the worker is killed with SIGKILL at processing of M3")
            .run(
                async |(): &mut (), _: ProcessRef, _: Signal, _: StageName, _: Vec<MessageName>| {
                    Ok(())
                },
            );
    let wait = step::<Duration>("{duration} pass(es)", "When 2s pass");
    StepLibrary::new(names())
        .with([kill, wait])
        .compile()
        .unwrap()
}

#[test]
fn extracts_arguments() {
    let library = kill_steps();
    let text = "the worker-2 is killed with SIGTERM at request sent of M1 to M3";
    let Lookup::Match { step: 0, arguments } = library.find(StepKind::When, text) else {
        panic!("expected a match");
    };
    assert_eq!(arguments.get::<ProcessRef>(0).instance, Some(2));
    assert_eq!(arguments.get::<Signal>(1), Signal::SIGTERM);
    assert_eq!(arguments.get::<StageName>(2).as_str(), "request sent");
    assert_eq!(arguments.get::<Vec<MessageName>>(3).len(), 3);
    let Lookup::Match { step: 1, .. } = library.find(StepKind::When, "150 ms pass") else {
        panic!("expected a match");
    };
}

#[test]
fn distinguishes_invalid_value_from_undefined_step() {
    let library = kill_steps();
    let text = "the worker is killed with SIGKILL at procesing of M3";
    let Lookup::InvalidValue { kind, text, .. } = library.find(StepKind::When, text) else {
        panic!("expected an invalid value");
    };
    assert_eq!((kind.as_str(), text.as_str()), ("stage", "procesing"));
    let unknown = library.find(StepKind::When, "the worker is killed softly");
    assert!(matches!(unknown, Lookup::Undefined));
}

#[test]
fn rejects_wrong_keyword() {
    let found = kill_steps().find(StepKind::Then, "2s pass");
    assert!(matches!(found, Lookup::WrongKind { step: 1 }));
}

#[test]
fn reports_invalid_parameter_pattern() {
    struct Color;
    impl Argument for Color {
        const KINDS: &[&str] = &["color"];
        fn take(inputs: &mut signature::Inputs<'_>) -> Option<Self> {
            inputs.value().map(|_| Self)
        }
    }
    let parameter_type = parameter::ParameterType {
        kind: "color",
        display_name: "color",
        pattern: "[red".to_owned(),
        expected: "red",
        parse: |text| Some(Value::Text(text.to_owned())),
    };
    let definitions = [
        step::<i64>("it is {int}", "When it is 3"),
        step::<Color>("it looks {color}", "When it looks red"),
    ];
    let library = StepLibrary::new(names().with_types([parameter_type])).with(definitions);
    let errors = library.compile().err().unwrap().0;
    assert!(matches!(
        errors.as_slice(),
        [DefinitionError::InvalidExpression { expression, reason, .. }]
            if expression == "it looks {color}" && reason.contains("unclosed")
    ));
}

#[test]
fn reports_all_definition_errors() {
    let definitions = [
        step::<i64>("it is {int}", "When it is 3"),
        step::<i64>("it is {int}", "When it is 3"),
        step::<i64>("it is {color}", "When it is red"),
    ];
    let errors = StepLibrary::new(names())
        .with(definitions)
        .compile()
        .err()
        .unwrap()
        .0;
    assert!(
        errors
            .iter()
            .any(|error| matches!(error, DefinitionError::InvalidExpression { .. }))
    );
    assert!(
        errors
            .iter()
            .any(|error| matches!(error, DefinitionError::Duplicate { .. }))
    );
}

#[test]
fn reports_examples_that_match_no_step_or_another_step() {
    let definitions = [
        step::<()>("all is well", "When all is fine"),
        step::<i64>("it is {int}", "When it is 3"),
        step::<String>("it is {word}", "When it is red"),
    ];
    let library = StepLibrary::new(names()).with(definitions);
    let errors = library.compile().unwrap().check_examples().unwrap_err().0;
    assert!(matches!(
        errors.as_slice(),
        [
            DefinitionError::ExampleMismatch { .. },
            DefinitionError::Overlap { .. }
        ]
    ));
}

#[test]
fn compiles_only_patterns_whose_words_are_in_the_step() {
    let library = kill_steps();
    let compiled = || -> Vec<bool> {
        library
            .matchers
            .iter()
            .map(|matcher| matcher.strict.is_compiled())
            .collect()
    };
    assert_eq!(compiled(), [false, false]);
    assert_eq!(library.matching("2s passes").len(), 1);
    assert_eq!(compiled(), [false, true]);
}

#[test]
fn required_words_do_not_reject_a_matching_step() {
    let definition = step::<i64>(r"the job(s) is/are done \(at {int}%\)", "");
    let library = StepLibrary::new(names())
        .with([definition])
        .compile()
        .unwrap();
    for text in ["The jobs are done (at 3%)", "the job is done (at 3%)"] {
        assert_eq!(library.matching(text).len(), 1, "{text}");
    }
}

#[test]
fn rejects_mismatched_handler() {
    let compile_error = |step| {
        let compiled = StepLibrary::new(names()).with([step]).compile();
        compiled.err().map(|errors| errors.to_string())
    };
    assert_eq!(
        compile_error(step::<String>("at {stage}", "When at processing")),
        None
    );
    let other_type = compile_error(step::<String>("the {process} ends", "When the api ends"));
    assert!(other_type.unwrap().contains("String` for `{process}`"));
    let too_few = compile_error(step::<()>("it is {int}", "When it is 3"));
    insta::assert_snapshot!(too_few.unwrap());
    let mut alias = step::<i64>("it is {int}", "When it is 3");
    alias.definition = alias.definition.alias("it takes {duration}");
    assert!(
        compile_error(alias)
            .unwrap()
            .contains("`i64` for `{duration}`")
    );
    let check = |(): &(), _: Duration| Ok::<(), crate::StepError>(());
    let checked = step::<i64>("it is {int}", "When it is 3").with_check(&().into(), check);
    assert!(
        compile_error(checked)
            .unwrap()
            .contains("Duration` for `{int}`")
    );
}
