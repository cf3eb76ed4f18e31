//! Step definitions: an expression, its help text and its handler.

use std::ops::Deref;
use std::panic::Location;
use std::sync::Arc;

use futures::future::LocalBoxFuture;
use regex::Regex;

use super::arguments::Arguments;
use super::signature::{Action, Inputs, Reader, Signature};
use crate::scenario::StepKind;
use crate::{StepError, StepText, Table};

/// An error in a step, found before the run starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StepIssue {
    /// The 0-based row in the step's table, or `None` if the error concerns the step itself.
    pub row: Option<usize>,
    pub message: String,
    /// A hint on how to fix the error.
    pub help: Option<String>,
}

impl StepIssue {
    /// Attributes the error to a row of the step's table.
    #[must_use]
    pub fn at_row(mut self, row: usize) -> Self {
        self.row = Some(row);
        self
    }
}

impl From<StepError> for StepIssue {
    fn from(error: StepError) -> Self {
        let (message, help) = match error {
            StepError::Invalid { message, help } => (message, help),
            other => (other.to_string(), None),
        };
        Self {
            row: None,
            message,
            help,
        }
    }
}

impl From<StepError> for Vec<StepIssue> {
    fn from(error: StepError) -> Self {
        vec![error.into()]
    }
}

impl From<StepIssue> for StepError {
    fn from(issue: StepIssue) -> Self {
        Self::Invalid {
            message: issue.message,
            help: issue.help,
        }
    }
}

/// What can follow the text of a step. An attachment that the step does not accept is an error,
/// because it would otherwise be silently ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attachment {
    Table,
    DocString,
}

impl Attachment {
    fn noun(self) -> &'static str {
        match self {
            Self::Table => "a table",
            Self::DocString => "a doc string",
        }
    }

    /// Returns an error if this attachment is not one of the `accepted` ones.
    fn validate(self, accepted: &[Self]) -> Option<StepIssue> {
        if accepted.contains(&self) {
            return None;
        }
        let accepted = accepted
            .first()
            .map_or("no table or doc string", |other| other.noun());
        Some(StepIssue {
            row: None,
            message: format!("this step takes {accepted}, but {} follows it", self.noun()),
            help: Some("remove the table or doc string, or use a different step".to_owned()),
        })
    }
}

/// The purpose of a step. Mutation testing uses the category to find and remove the steps that
/// inject faults. The scenario should then fail, which shows that its assertions depend on those
/// faults.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StepCategory {
    /// A step that fits none of the other categories, such as setup, a wait or an assertion.
    #[default]
    Plain,
    /// A step that injects a fault.
    Fault,
    /// A step that follows up on a fault in the same process or dependency, such as `the worker
    /// resumes`.
    FaultFollowUp,
    /// A step that submits messages to the system.
    Submission,
}

/// A builder for a step. [`run`](Self::run) adds the handler and returns the [`Step`].
#[derive(Clone, Debug)]
#[must_use = "call `run` to turn the definition into a step"]
pub struct StepDefinition {
    /// The primary keyword of the step.
    pub kind: StepKind,
    /// Other keywords that the step can be used with.
    pub also: Vec<StepKind>,
    /// The Cucumber expression.
    pub expression: String,
    /// Alternative expressions for the same step.
    pub aliases: Vec<String>,
    /// Extra words that help to find this step. They are used when searching with `rehearse steps`,
    /// and when suggesting a replacement for an undefined step.
    pub synonyms: Vec<String>,
    /// A one-line description.
    pub doc: String,
    /// An example, including the keyword.
    pub example: String,
    /// The heading under which `rehearse steps` lists the step.
    pub group: String,
    /// The source location of the definition.
    pub location: &'static Location<'static>,
    pub category: StepCategory,
    /// Whether the step keeps its own time limits, so that those of steps and scenarios do not apply.
    pub is_untimed: bool,
}

impl StepDefinition {
    /// Starts the definition of a `Given` step.
    #[track_caller]
    pub fn given(expression: impl Into<String>) -> Self {
        Self::new(StepKind::Given, expression.into())
    }

    /// Starts the definition of a `When` step.
    #[track_caller]
    pub fn when(expression: impl Into<String>) -> Self {
        Self::new(StepKind::When, expression.into())
    }

    /// Starts the definition of a `Then` step.
    #[track_caller]
    pub fn then(expression: impl Into<String>) -> Self {
        Self::new(StepKind::Then, expression.into())
    }

    #[track_caller]
    fn new(kind: StepKind, expression: String) -> Self {
        Self {
            kind,
            also: Vec::new(),
            expression,
            aliases: Vec::new(),
            synonyms: Vec::new(),
            doc: String::new(),
            example: String::new(),
            group: String::new(),
            location: Location::caller(),
            category: StepCategory::Plain,
            is_untimed: false,
        }
    }

    /// Returns whether the step can be used with this keyword.
    pub fn allows(&self, kind: StepKind) -> bool {
        self.kind == kind || self.also.contains(&kind)
    }

    /// Sets the heading under which the step is listed.
    pub fn group(mut self, group: impl Into<String>) -> Self {
        self.group = group.into();
        self
    }

    /// Allows the step to be used with another keyword.
    pub fn also(mut self, kind: StepKind) -> Self {
        self.also.push(kind);
        self
    }

    /// Adds an alternative expression.
    pub fn alias(mut self, expression: impl Into<String>) -> Self {
        self.aliases.push(expression.into());
        self
    }

    /// Adds the space-separated `words` to the step's `synonyms`.
    pub fn with_synonyms(mut self, words: &str) -> Self {
        let words = words.split_whitespace().map(str::to_owned);
        self.synonyms.extend(words);
        self
    }

    /// Sets the one-line description.
    pub fn doc(mut self, doc: impl Into<String>) -> Self {
        self.doc = doc.into();
        self
    }

    /// Sets the example, including the keyword.
    pub fn example(mut self, example: impl Into<String>) -> Self {
        self.example = example.into();
        self
    }

    /// Marks the step as injecting a fault.
    pub fn fault(mut self) -> Self {
        self.category = StepCategory::Fault;
        self
    }

    /// Puts the step in the category [`StepCategory::FaultFollowUp`].
    pub fn fault_follow_up(mut self) -> Self {
        self.category = StepCategory::FaultFollowUp;
        self
    }

    /// Marks the step as one that sends messages into the system.
    pub fn submission(mut self) -> Self {
        self.category = StepCategory::Submission;
        self
    }

    /// Exempts the step from the time limits of steps and scenarios.
    pub fn untimed(mut self) -> Self {
        self.is_untimed = true;
        self
    }

    /// Completes the definition with a handler.
    pub fn run<W, A, F: Action<W, A>>(self, action: F) -> Step<W> {
        let action = Arc::new(action);
        Step {
            definition: self,
            signatures: vec![F::signature()],
            check: None,
            regex: None,
            run: Arc::new(move |world, inputs| {
                let action = Arc::clone(&action);
                Box::pin(async move { action.act(world, inputs).await })
            }),
        }
    }

    /// Completes the definition with a parser and a handler. `read` builds a value from the step's
    /// arguments, and `handler` receives that value.
    ///
    /// Errors from `read` are reported before the run starts, as with [`Step::with_check`].
    pub fn read_and_run<W, C, A, T, E>(
        self,
        context: &Arc<C>,
        read: impl Reader<C, A, Output = Result<T, E>> + Clone,
        handler: impl AsyncFn(&mut W, T) -> Result<(), StepError> + Clone + Send + Sync + 'static,
    ) -> Step<W>
    where
        W: AsRef<C>,
        C: Send + Sync + 'static,
        T: 'static,
        E: Into<Vec<StepIssue>> + 'static,
    {
        let check = read.clone();
        let step = Step {
            definition: self,
            signatures: Vec::new(),
            check: None,
            regex: None,
            run: Arc::new(move |world: &mut W, inputs| {
                let value = read.read((*world).as_ref(), inputs);
                let handler = handler.clone();
                Box::pin(async move {
                    let value = value.map_err(|error| error.into().swap_remove(0))?;
                    handler(world, value).await
                })
            }),
        };
        step.with_check(context, check)
    }
}

/// The type-erased function that runs a step.
pub(crate) type Handler<W> = Arc<
    dyn for<'a> Fn(&'a mut W, Inputs<'a>) -> LocalBoxFuture<'a, Result<(), StepError>>
        + Send
        + Sync,
>;

type StepCheck = Box<dyn Fn(Inputs<'_>) -> Vec<StepIssue> + Send + Sync>;

/// A step definition with its handler.
///
/// The handler takes one [`Argument`](super::signature::Argument) for each parameter of the
/// expression, in order. A mismatch is reported when the library is compiled.
///
/// ```
/// # use rehearsal::gherkin::{Step, StepDefinition};
/// # struct Deployment { limit: u64 }
/// let step: Step<Deployment> = StepDefinition::given("the limit is {int}")
///     .doc("Sets the maximum number of failures per job.")
///     .example("Given the limit is 3")
///     .run(async |world: &mut Deployment, limit: u64| {
///         world.limit = limit;
///         Ok(())
///     });
/// assert_eq!(step.expression, "the limit is {int}");
/// ```
pub struct Step<W> {
    pub definition: StepDefinition,
    pub(super) signatures: Vec<Signature>,
    check: Option<StepCheck>,
    /// The regular expression of a step that was created with [`Step::custom`]. It is used instead
    /// of the Cucumber expression.
    pub(super) regex: Option<String>,
    pub(crate) run: Handler<W>,
}

impl<W> Step<W> {
    /// Creates a step that matches a regular expression and parses its own arguments.
    pub fn custom<F>(kind: StepKind, regex: &Regex, source: &str, action: F) -> Self
    where
        F: AsyncFn(&mut W, &StepText) -> Result<(), StepError> + Send + Sync + 'static,
    {
        let action = Arc::new(action);
        let mut definition =
            StepDefinition::given(approximate_expression(regex.as_str())).doc(source);
        definition.kind = kind;
        Self {
            definition,
            signatures: Vec::new(),
            check: None,
            regex: Some(regex.as_str().to_owned()),
            run: Arc::new(move |world, inputs| {
                let action = Arc::clone(&action);
                let step = inputs.step.expect("a running step has its text");
                Box::pin(async move { action(world, step).await })
            }),
        }
    }

    /// Adds a check that runs immediately before the handler. `check` receives the scenario's
    /// `World` and the step's expression, arguments and table. If `check` fails, the handler does
    /// not run.
    #[must_use]
    pub fn with_precondition(
        mut self,
        check: fn(&mut W, &str, &Arguments, Option<&Table>) -> Result<(), StepError>,
    ) -> Self
    where
        W: 'static,
    {
        let run = self.run;
        let expression = self.definition.expression.clone();
        self.run = Arc::new(move |world, inputs| {
            let arguments = Arguments::new(inputs.values.as_slice().to_vec());
            match check(world, &expression, &arguments, inputs.table) {
                Ok(()) => run(world, inputs),
                Err(error) => Box::pin(std::future::ready(Err(error))),
            }
        });
        self
    }

    /// Returns the step's name for error messages.
    pub(crate) fn label(&self) -> String {
        match self.regex {
            Some(_) => format!("{} (custom step at {})", self.expression, self.doc),
            None => self.expression.clone(),
        }
    }

    /// Adds a check that validates the arguments before the run starts.
    #[must_use]
    pub fn with_check<C, A, T, E, F>(mut self, context: &Arc<C>, check: F) -> Self
    where
        C: Send + Sync + 'static,
        E: Into<Vec<StepIssue>>,
        F: Reader<C, A, Output = Result<T, E>>,
    {
        let context = Arc::clone(context);
        self.signatures.push(F::signature());
        self.check = Some(Box::new(move |inputs| {
            let error = check.read(&context, inputs).err();
            error.map_or_default(Into::into)
        }));
        self
    }

    /// Validates the step's arguments and its table or doc string.
    pub(crate) fn validate(&self, inputs: Inputs<'_>) -> Vec<StepIssue> {
        if self.regex.is_some() {
            return Vec::new();
        }
        let signatures = self.signatures.iter();
        let accepted: Vec<Attachment> = signatures.flat_map(Signature::attachments).collect();
        let table = inputs.table.map(|_| Attachment::Table);
        let text = inputs.text.map(|_| Attachment::DocString);
        let mut given = table.into_iter().chain(text);
        let unexpected = given.find_map(|attachment| attachment.validate(&accepted));
        let issues = self.check.as_ref().map(|check| check(inputs));
        let issues = issues.into_iter().flatten();
        unexpected.into_iter().chain(issues).collect()
    }
}

impl<W> Deref for Step<W> {
    type Target = StepDefinition;

    fn deref(&self) -> &StepDefinition {
        &self.definition
    }
}

/// Approximates a regular expression for use in hints. Each capturing group becomes `{}`.
fn approximate_expression(regex: &str) -> String {
    let regex = regex.strip_prefix('^').unwrap_or(regex);
    let regex = regex.strip_suffix('$').unwrap_or(regex);
    let mut expression = String::new();
    // One entry per open group: `true` for a capturing group and for any group nested in one.
    let mut groups: Vec<bool> = Vec::new();
    let mut chars = regex.chars();
    while let Some(c) = chars.next() {
        let in_capture = groups.last() == Some(&true);
        match c {
            '\\' => {
                let escaped = chars.next();
                if !in_capture {
                    expression.extend(escaped);
                }
            }
            '(' => {
                let captures = !chars.as_str().starts_with("?:");
                if !captures {
                    chars.nth(1);
                }
                if !in_capture {
                    expression.push_str(if captures { "{}" } else { "(" });
                }
                groups.push(in_capture || captures);
            }
            ')' => {
                groups.pop();
                expression.extend((!in_capture).then_some(')'));
            }
            _ => expression.extend((!in_capture).then_some(c)),
        }
    }
    expression
}

#[cfg(test)]
mod tests {
    use super::approximate_expression;

    #[test]
    fn capturing_groups_become_placeholders() {
        assert_eq!(approximate_expression(r"^it costs 1\.5$"), "it costs 1.5");
        assert_eq!(
            approximate_expression(r"^((?:-?\d+)|(?:\d+)) row(?:s)? (?P<n>\))$"),
            "{} row(s)? {}"
        );
    }
}
