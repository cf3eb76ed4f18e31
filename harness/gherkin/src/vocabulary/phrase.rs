//! The wording of a step: its expression, where it may stand, and what is said of it.

use std::ops::Deref;
use std::panic::Location;
use std::sync::Arc;

use futures::future::LocalBoxFuture;
use regex::Regex;

use super::arguments::Arguments;
use super::signature::{Action, Inputs, Reader, Signature};
use crate::scenario::StepKind;
use crate::{StepError, StepText, Table};

/// What speaks against a step, found before anything is started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Objection {
    /// The row of its table that is meant, from 0; none: the step itself.
    pub row: Option<usize>,
    /// What is wrong.
    pub message: String,
    /// How to mend it.
    pub help: Option<String>,
}

impl Objection {
    /// The same, about a row of the step's table.
    #[must_use]
    pub fn at(mut self, row: usize) -> Self {
        self.row = Some(row);
        self
    }
}

impl From<StepError> for Objection {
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

impl From<StepError> for Vec<Objection> {
    fn from(error: StepError) -> Self {
        vec![error.into()]
    }
}

impl From<Objection> for StepError {
    fn from(objection: Objection) -> Self {
        Self::Invalid {
            message: objection.message,
            help: objection.help,
        }
    }
}

/// What may stand below a step. Whatever else stands there would be ignored, so it is
/// refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Below {
    Nothing,
    Table,
    /// A text: a doc string.
    Text,
}

impl Below {
    /// What speaks against what stands there.
    pub(crate) fn objection(self, table: bool, text: bool) -> Option<Objection> {
        let (stray, takes) = match self {
            Self::Table if text => ("a text", "a table"),
            Self::Text if table => ("a table", "a text"),
            Self::Nothing if table => ("a table", "nothing"),
            Self::Nothing if text => ("a text", "nothing"),
            _ => return None,
        };
        Some(Objection {
            row: None,
            message: format!("{stray} stands below this step, which takes {takes} there"),
            help: Some("it would be ignored: remove it, or use another phrase".to_owned()),
        })
    }
}

/// What a step does to the deployment, for whoever leaves it out to see whether it decides
/// anything.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Deed {
    /// It asks, waits, submits or sets something up.
    #[default]
    Plain,
    /// It does something to the system: a fault.
    Fault,
    /// It belongs to a fault of the same process or dependency, and means nothing without.
    OfFault,
    /// The step sends messages into the system.
    Submission,
}

/// A step that does not say yet what it does.
#[derive(Clone, Debug)]
#[must_use = "a phrase becomes a step with `run`"]
pub struct Phrase {
    /// Where the phrase may stand.
    pub kind: StepKind,
    /// Further places where it may stand.
    pub also: Vec<StepKind>,
    /// The phrase as a cucumber expression.
    pub expression: String,
    /// Older phrases for the same thing. They stay valid; phrases are an API.
    pub aliases: Vec<String>,
    /// Other words that people use for it: a search and a hint find it by them.
    pub synonyms: Vec<String>,
    /// One line that says what it means.
    pub doc: String,
    /// A line of a feature that uses it, keyword included.
    pub example: String,
    /// The heading it is listed under.
    pub group: String,
    /// Where it is defined.
    pub location: &'static Location<'static>,
    /// Whether it is a fault.
    pub deed: Deed,
}

impl Phrase {
    /// Begins a phrase for what holds beforehand.
    #[track_caller]
    pub fn given(expression: impl Into<String>) -> Self {
        Self::new(StepKind::Given, expression.into())
    }

    /// Begins a phrase for what happens.
    #[track_caller]
    pub fn when(expression: impl Into<String>) -> Self {
        Self::new(StepKind::When, expression.into())
    }

    /// Begins a phrase for what must be seen.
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
            deed: Deed::Plain,
        }
    }

    /// Whether the phrase may stand there.
    pub fn may_be(&self, kind: StepKind) -> bool {
        self.kind == kind || self.also.contains(&kind)
    }

    /// Names the heading it is listed under.
    pub fn group(mut self, group: impl Into<String>) -> Self {
        self.group = group.into();
        self
    }

    /// Lets the phrase stand in another place too.
    pub fn also(mut self, kind: StepKind) -> Self {
        self.also.push(kind);
        self
    }

    /// Keeps an older phrase valid, or accepts another one that can only mean this.
    pub fn alias(mut self, expression: impl Into<String>) -> Self {
        self.aliases.push(expression.into());
        self
    }

    /// Names other words that people use for it, with blanks between them.
    pub fn known_as(mut self, words: &str) -> Self {
        let words = words.split_whitespace().map(str::to_owned);
        self.synonyms.extend(words);
        self
    }

    /// Says in one line what it means.
    pub fn doc(mut self, doc: impl Into<String>) -> Self {
        self.doc = doc.into();
        self
    }

    /// Shows a line of a feature that uses it, keyword included.
    pub fn example(mut self, example: impl Into<String>) -> Self {
        self.example = example.into();
        self
    }

    /// Says that it does something to the system.
    pub fn a_fault(mut self) -> Self {
        self.deed = Deed::Fault;
        self
    }

    /// Says that it means nothing without a fault of the same process or dependency.
    pub fn of_a_fault(mut self) -> Self {
        self.deed = Deed::OfFault;
        self
    }

    /// Marks the step as one that sends messages into the system.
    pub fn submission(mut self) -> Self {
        self.deed = Deed::Submission;
        self
    }

    /// Says what it does.
    pub fn run<W, A, F: Action<W, A>>(self, action: F) -> Step<W> {
        let action = Arc::new(action);
        Step {
            phrase: self,
            signatures: vec![F::signature()],
            check: None,
            regex: None,
            run: Arc::new(move |world, inputs| {
                let action = Arc::clone(&action);
                Box::pin(async move { action.act(world, inputs).await })
            }),
        }
    }

    /// Says what it does in two parts: `read` makes a value of the step, and `act` gets that
    /// value. What `read` refuses is told before anything is started, as by [`Step::checked`].
    pub fn read_and_run<W, C, A, T, E>(
        self,
        context: &Arc<C>,
        read: impl Reader<C, A, Output = Result<T, E>> + Clone,
        act: impl AsyncFn(&mut W, T) -> Result<(), StepError> + Clone + Send + Sync + 'static,
    ) -> Step<W>
    where
        W: AsRef<C>,
        C: Send + Sync + 'static,
        T: 'static,
        E: Into<Vec<Objection>> + 'static,
    {
        let check = read.clone();
        let step = Step {
            phrase: self,
            signatures: Vec::new(),
            check: None,
            regex: None,
            run: Arc::new(move |world: &mut W, inputs| {
                let (value, act) = (read.read((*world).as_ref(), inputs), act.clone());
                Box::pin(async move {
                    let value = value.map_err(|refusal| refusal.into().swap_remove(0))?;
                    act(world, value).await
                })
            }),
        };
        step.checked(context, check)
    }
}

/// What runs when a step matches.
pub(crate) type Handler<W> = Arc<
    dyn for<'a> Fn(&'a mut W, Inputs<'a>) -> LocalBoxFuture<'a, Result<(), StepError>>
        + Send
        + Sync,
>;

type StepCheck = Box<dyn Fn(Inputs<'_>) -> Vec<Objection> + Send + Sync>;

/// A phrase with what it does.
///
/// Its functions take one [`Argument`](super::signature::Argument) for each parameter of the
/// phrase, in its order. A vocabulary in which they do not fit is refused when it is compiled.
///
/// ```
/// # use rehearsal::gherkin::{Phrase, Step};
/// # struct Deployment { limit: u64 }
/// let step: Step<Deployment> = Phrase::given("the limit is {int}")
///     .doc("Sets how many failures a job may have.")
///     .example("Given the limit is 3")
///     .run(async |world: &mut Deployment, limit: u64| {
///         world.limit = limit;
///         Ok(())
///     });
/// assert_eq!(step.expression, "the limit is {int}");
/// ```
pub struct Step<W> {
    pub phrase: Phrase,
    pub(super) signatures: Vec<Signature>,
    check: Option<StepCheck>,
    /// For a custom step: the regular expression that it matches in place of its phrase.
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
        let mut phrase = Phrase::given(readable(regex.as_str())).doc(source);
        phrase.kind = kind;
        Self {
            phrase,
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

    /// Runs `check` on the world, the phrase, its values and its table before each run of the step.
    #[must_use]
    pub fn preceded_by(
        mut self,
        check: fn(&mut W, &str, &Arguments, Option<&Table>) -> Result<(), StepError>,
    ) -> Self
    where
        W: 'static,
    {
        let (run, phrase) = (self.run, self.phrase.expression.clone());
        self.run = Arc::new(move |world, inputs| {
            let arguments = Arguments::new(inputs.values.as_slice().to_vec());
            match check(world, &phrase, &arguments, inputs.table) {
                Ok(()) => run(world, inputs),
                Err(error) => Box::pin(std::future::ready(Err(error))),
            }
        });
        self
    }

    /// Names the step in an error message.
    pub(crate) fn label(&self) -> String {
        match self.regex {
            Some(_) => format!("{} (custom step at {})", self.expression, self.doc),
            None => self.expression.clone(),
        }
    }

    /// Says what can be said against it before anything is started.
    #[must_use]
    pub fn checked<C, A, T, E, F>(mut self, context: &Arc<C>, check: F) -> Self
    where
        C: Send + Sync + 'static,
        E: Into<Vec<Objection>>,
        F: Reader<C, A, Output = Result<T, E>>,
    {
        let context = Arc::clone(context);
        self.signatures.push(F::signature());
        self.check = Some(Box::new(move |inputs| {
            let refusal = check.read(&context, inputs).err();
            refusal.map(Into::into).unwrap_or_default()
        }));
        self
    }

    /// Runs its check, and looks at what stands below it.
    pub(crate) fn objections(&self, inputs: Inputs<'_>) -> Vec<Objection> {
        if self.regex.is_some() {
            return Vec::new();
        }
        let mut below = self.signatures.iter().filter_map(Signature::below);
        let takes = below.next().unwrap_or(Below::Nothing);
        let stray = takes.objection(inputs.table.is_some(), inputs.text.is_some());
        let objections = self.check.as_ref().map(|check| check(inputs));
        let objections = objections.into_iter().flatten();
        stray.into_iter().chain(objections).collect()
    }
}

impl<W> Deref for Step<W> {
    type Target = Phrase;

    fn deref(&self) -> &Phrase {
        &self.phrase
    }
}

/// Approximates a regular expression as a phrase for hints: each capturing group becomes `{}`.
fn readable(regex: &str) -> String {
    let regex = regex.strip_prefix('^').unwrap_or(regex);
    let regex = regex.strip_suffix('$').unwrap_or(regex);
    let mut phrase = String::new();
    // For each open group, whether it is or is inside a capturing group.
    let mut groups: Vec<bool> = Vec::new();
    let mut chars = regex.chars();
    while let Some(c) = chars.next() {
        let hidden = groups.last() == Some(&true);
        match c {
            '\\' => phrase.extend(chars.next().filter(|_| !hidden)),
            '(' => {
                let captures = !chars.as_str().starts_with("?:");
                if !captures {
                    chars.nth(1);
                }
                if !hidden {
                    phrase.push_str(if captures { "{}" } else { "(" });
                }
                groups.push(hidden || captures);
            }
            ')' => {
                groups.pop();
                phrase.extend((!hidden).then_some(')'));
            }
            _ => phrase.extend((!hidden).then_some(c)),
        }
    }
    phrase
}

#[cfg(test)]
mod tests {
    use super::readable;

    #[test]
    fn capturing_groups_become_placeholders() {
        assert_eq!(readable(r"^it costs 1\.5$"), "it costs 1.5");
        assert_eq!(
            readable(r"^((?:-?\d+)|(?:\d+)) row(?:s)? (?P<n>\))$"),
            "{} row(s)? {}"
        );
    }
}
