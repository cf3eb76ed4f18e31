//! A scenario submits something, or puts it on a queue: else it rehearses nothing. Found
//! before anything is started.

use rehearsal_gherkin::{Arguments, Complaint, Value};

use crate::steps::DECLARES;

/// Checks a scenario. `submissions` are the expressions of the steps marked as [`Deed::Submission`](rehearsal_gherkin::Deed).
pub(in crate::steps) fn check(submissions: &[String], steps: &[(&str, &Arguments)]) -> Vec<Complaint> {
    let submits = |phrase: &str| submissions.iter().any(|it| it == phrase);
    let mut declared = false;
    for (step, (phrase, arguments)) in steps.iter().enumerate() {
        // A custom step may submit. The world checks at the end that a message came in.
        if arguments.is_custom() {
            return Vec::new();
        }
        declared |= *phrase == DECLARES;
        let mut values = arguments.values().iter();
        let names_messages = values.any(|value| matches!(value, Value::Messages(_)));
        if submits(phrase) && !names_messages && !declared {
            return vec![Complaint {
                step: Some(step),
                row: None,
                line: None,
                message: "there is no message to submit".to_owned(),
                help: Some(
                    "declare some in a step before this one: `Given the messages M1 to M5`"
                        .to_owned(),
                ),
            }];
        }
    }
    if steps.iter().any(|(phrase, _)| submits(phrase)) {
        return Vec::new();
    }
    vec![Complaint {
        step: None,
        row: None,
        line: None,
        message: "the scenario submits nothing, so nothing of the system would be rehearsed"
            .to_owned(),
        help: Some("add `When all messages are submitted` behind the messages".to_owned()),
    }]
}
