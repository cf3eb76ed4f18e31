//! A step of the vocabulary: a phrase, and the functions that get its values.

use std::ops::Deref;
use std::sync::Arc;

use futures::future::LocalBoxFuture;
use regex::Regex;

use super::arguments::Arguments;
use super::phrase::{Below, Objection, Phrase, StepKind};
use super::signature::{Action, Inputs, Reader, Signature};
use crate::{StepError, StepText, Table};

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

impl Phrase {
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
