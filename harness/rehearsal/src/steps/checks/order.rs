//! Rejects a step that cannot do its job at its place in the scenario, or that can never fail.

use std::collections::BTreeSet;

use rehearsal_core::ids::MessageName;
use rehearsal_gherkin::{
    Arguments, Scenario, ScenarioIssue, StepCategory, StepDefinition, StepKind, Value,
};

use crate::steps::{DECLARE_MESSAGES, QUEUES_GROUP, TOTALS_GROUP};

/// A step of the scenario, with its definition.
struct Used<'a> {
    definition: &'a StepDefinition,
    arguments: &'a Arguments,
}

/// An error and its help.
type Mistake = (&'static str, &'static str);

/// Returns at most one issue for each step. `steps` holds the expression and the arguments of each
/// step of `scenario`.
pub(in crate::steps) fn check(
    definitions: &[StepDefinition],
    scenario: &Scenario,
    steps: &[(&str, &Arguments)],
) -> Vec<ScenarioIssue> {
    // A custom step has no built-in definition. It can do anything, so the check ends there.
    let used = steps
        .iter()
        .zip(&scenario.steps)
        .map_while(|((expression, arguments), step)| {
            let mut definitions = definitions.iter();
            let definition = definitions.find(|definition| {
                definition.expression == *expression && definition.allows(step.kind)
            })?;
            Some(Used {
                definition,
                arguments,
            })
        });
    let used: Vec<Used<'_>> = used.collect();
    let is_complete = used.len() == steps.len();
    let can_submit = !is_complete || used.iter().any(|step| step.is(StepCategory::Submission));
    let issues = used.iter().enumerate().filter_map(|(index, step)| {
        let earlier = &used[..index];
        let later = &used[index + 1..];
        let mistake = (step.is_vacuous())
            .or_else(|| step.is_too_early(earlier, later))
            .or_else(|| step.is_too_late(earlier, later).filter(|_| is_complete));
        if let Some((message, help)) = mistake {
            return Some(ScenarioIssue::at_step(index, message, help));
        }
        // Without any submission, the scenario as a whole gets an error.
        let message = step.unsubmitted_message(earlier).filter(|_| can_submit)?;
        Some(ScenarioIssue::at_step(
            index,
            format!("this step needs {message}, which is not submitted yet"),
            format!("put `When {message} is submitted` above this step"),
        ))
    });
    issues.collect()
}

impl Used<'_> {
    fn is(&self, category: StepCategory) -> bool {
        self.definition.category == category
    }

    /// Finds a value with which the step checks nothing: a search for empty text, a count of 0, or
    /// a limit of 100% or more.
    fn is_vacuous(&self) -> Option<Mistake> {
        let expression = self.definition.expression.as_str();
        let values = self.arguments.values();
        let searches = [" logged ", " contains ", " warned "]
            .iter()
            .any(|verb| expression.contains(verb));
        let is_always_true = |value: &Value| match value {
            Value::Text(text) => searches && text.trim().is_empty(),
            Value::Int(0) => expression.contains("{int} time") || expression.contains("next {int}"),
            _ => false,
        };
        let is_any_share =
            expression.starts_with("at most {int}%") && matches!(values[0], Value::Int(100..));
        (is_any_share || values.iter().any(is_always_true)).then_some((
            "with this value, the step checks nothing",
            "use a value that a broken system would miss",
        ))
    }

    /// Finds an assertion about messages or totals that precedes the first submission, or a step
    /// that ends a fault before any step has started one.
    fn is_too_early(&self, earlier: &[Self], later: &[Self]) -> Option<Mistake> {
        let definition = self.definition;
        let has = |steps: &[Self], category| steps.iter().any(|step| step.is(category));
        let is_about_work = [TOTALS_GROUP, QUEUES_GROUP].contains(&&*definition.group)
            || self.arguments.messages().next().is_some();
        // Without any submission, the scenario as a whole gets an error.
        if definition.kind == StepKind::Then
            && is_about_work
            && !has(earlier, StepCategory::Submission)
            && has(later, StepCategory::Submission)
        {
            return Some((
                "no message is submitted before this step, so it checks nothing",
                "move it below the step that submits the messages",
            ));
        }
        // A process with `instances: 0` is started without having been stopped.
        let ends_fault = self.is(StepCategory::FaultFollowUp)
            && definition.kind == StepKind::When
            && !definition.expression.ends_with("is started");
        let is_outage = |step: &Self| step.definition.expression.contains("{dependency}");
        // The end of an outage needs an outage of the same dependency. Otherwise any fault will do.
        let is_its_fault = |step: &Self| {
            step.is(StepCategory::Fault)
                && (!is_outage(self)
                    || is_outage(step) && step.arguments.values()[0] == self.arguments.values()[0])
        };
        (ends_fault && !earlier.iter().any(is_its_fault)).then_some((
            "this step ends a fault that no earlier step starts",
            "add the fault above it, or remove the step",
        ))
    }

    /// Returns a message that this step needs and that no earlier step submits. The step would wait
    /// for it in vain, and the timeout would be blamed on the system.
    fn unsubmitted_message(&self, earlier: &[Self]) -> Option<&MessageName> {
        // A `Given` definition prepares for a later message, whichever keyword the scenario uses.
        if self.definition.kind == StepKind::Given || self.is(StepCategory::Submission) {
            return None;
        }
        // An undeclared message has its own error.
        let mut unsubmitted: BTreeSet<&MessageName> = BTreeSet::new();
        for step in earlier {
            if step.definition.expression == DECLARE_MESSAGES {
                unsubmitted.extend(step.arguments.messages());
            } else if step.is(StepCategory::Submission) {
                let submits_all = step.arguments.messages().next().is_none();
                if submits_all {
                    unsubmitted.clear();
                }
                for message in step.arguments.messages() {
                    unsubmitted.remove(message);
                }
            }
        }
        self.arguments
            .messages()
            .find(|message| unsubmitted.contains(*message))
    }

    /// Finds a `Given` step that follows a submission and comes too late: it sets up the system, or
    /// it sets a fault only for messages that are already submitted.
    fn is_too_late(&self, earlier: &[Self], later: &[Self]) -> Option<Mistake> {
        let definition = self.definition;
        let submissions = || {
            earlier
                .iter()
                .filter(|step| step.is(StepCategory::Submission))
        };
        if definition.kind != StepKind::Given || submissions().next().is_none() {
            return None;
        }
        if definition.also.is_empty() && self.is(StepCategory::Plain) {
            return Some((
                "this step sets up the system, which an earlier step has already started",
                "move it above the first step that submits a message",
            ));
        }
        let submitted: BTreeSet<&MessageName> = submissions()
            .flat_map(|step| step.arguments.messages())
            .collect();
        let submits_all = submissions().any(|step| step.arguments.messages().next().is_none());
        let mut targets = self.arguments.messages().peekable();
        // An earlier fault can hold the message back, and a later action can bring it back.
        let is_past = self.is(StepCategory::Fault)
            && targets.peek().is_some()
            && targets.all(|target| submits_all || submitted.contains(target))
            && !earlier.iter().any(|step| step.is(StepCategory::Fault))
            && later
                .iter()
                .all(|step| step.definition.kind == StepKind::Then);
        is_past.then_some((
            "the message is already submitted, so it can pass this point before the fault is set",
            "move the fault above the step that submits the message",
        ))
    }
}
