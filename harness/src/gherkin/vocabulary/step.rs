//! A step of the vocabulary: a phrase, and the functions that get its values.

use std::ops::Deref;
use std::sync::Arc;

use futures::future::LocalBoxFuture;

use super::phrase::{Below, Objection, Phrase};
use super::signature::{Action, Inputs, Reader, Signature};
use crate::gherkin::StepError;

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
