//! Functions of steps take typed values. What a function takes is known without calling it,
//! so a vocabulary can hold it against each of its phrases.

use std::any::type_name;
use std::slice;

use rehearsal_core::whose::Whose;

use super::arguments::Arguments;
use super::parameter::{Parameter, Value};
use super::phrase::Below;
use crate::{DocString, StepError, StepText, Table};

/// Stands in [`Argument::KINDS`] for every kind of name but `{process}`.
pub(super) const ANY_NAME: &str = "any name";

/// What stood in a step and below it, as far as no argument has taken it.
pub struct Inputs<'a> {
    pub(super) values: slice::Iter<'a, Value>,
    pub(super) table: Option<&'a Table>,
    pub(super) text: Option<&'a DocString>,
    pub(super) step: Option<&'a StepText>,
}

impl<'a> Inputs<'a> {
    pub(crate) fn new(arguments: &'a Arguments, step: &'a StepText) -> Self {
        Self {
            values: arguments.values().iter(),
            table: step.table.as_ref(),
            text: step.doc_string.as_ref(),
            step: Some(step),
        }
    }

    /// Takes the value of the next parameter.
    pub fn value(&mut self) -> Option<&'a Value> {
        self.values.next()
    }

    /// Takes the next value, if it is a text or a name.
    pub fn text(&mut self) -> Option<&'a str> {
        match self.value()? {
            Value::Text(text) | Value::Name(text) => Some(text),
            _ => None,
        }
    }

    fn hand_to<R>(mut self, call: impl FnOnce(&mut Self) -> R) -> R {
        call(&mut self)
    }

    #[track_caller]
    pub(super) fn argument<A: Argument>(&mut self) -> A {
        A::take(self).unwrap_or_else(|| panic!("the phrase has no {} here", type_name::<A>()))
    }
}

/// A type that the function of a step can take.
pub trait Argument: Sized + 'static {
    /// The kinds of parameter that it is made from, as phrases write them. Without any it
    /// stands for no parameter.
    const KINDS: &[&str];

    /// What it takes from below the step.
    const BELOW: Option<Below> = None;

    /// Takes it from the inputs; none if they hold a value of another kind.
    fn take(inputs: &mut Inputs<'_>) -> Option<Self>;
}

/// What one function takes.
pub struct Signature(Vec<Slot>);

struct Slot {
    type_name: &'static str,
    kinds: &'static [&'static str],
    below: Option<Below>,
}

impl Slot {
    fn of<A: Argument>() -> Self {
        Self {
            type_name: type_name::<A>(),
            kinds: A::KINDS,
            below: A::BELOW,
        }
    }

    fn takes(&self, parameter: &Parameter) -> bool {
        self.kinds.contains(&parameter.kind())
            || (self.kinds.contains(&ANY_NAME) && parameter.is_plain_name())
    }
}

impl Signature {
    pub(super) fn below(&self) -> Option<Below> {
        self.0.iter().find_map(|slot| slot.below)
    }

    /// Why the function cannot get the values of these parameters, if it cannot.
    pub(super) fn misfit(&self, parameters: &[Parameter]) -> Option<String> {
        let slots: Vec<&Slot> = self.0.iter().filter(|it| !it.kinds.is_empty()).collect();
        if slots.len() != parameters.len() {
            let (has, takes) = (parameters.len(), slots.len());
            return Some(format!(
                "it has {has} parameters, and its function takes {takes}"
            ));
        }
        let mut pairs = slots.iter().zip(parameters);
        let (slot, parameter) = pairs.find(|(slot, parameter)| !slot.takes(parameter))?;
        let (kind, wanted) = (parameter.kind(), slot.type_name);
        Some(format!("its function takes a `{wanted}` for `{{{kind}}}`"))
    }
}

/// An asynchronous function of a world and arguments. `A` is the tuple of their types.
pub trait Action<W, A>: Send + Sync + 'static {
    /// What it takes.
    fn signature() -> Signature;

    /// Calls it.
    fn act(&self, world: &mut W, inputs: Inputs<'_>)
    -> impl Future<Output = Result<(), StepError>>;
}

/// A function of a context and arguments, which needs no world.
pub trait Reader<C, A>: Send + Sync + 'static {
    /// What it gives.
    type Output;

    /// What it takes.
    fn signature() -> Signature;

    /// Calls it.
    fn read(&self, context: &C, inputs: Inputs<'_>) -> Self::Output;
}

macro_rules! functions {
    ($($argument:ident)*) => {
        impl<W, F, $($argument: Argument),*> Action<W, ($($argument,)*)> for F
        where
            F: AsyncFn(&mut W, $($argument),*) -> Result<(), StepError> + Send + Sync + 'static,
        {
            fn signature() -> Signature {
                Signature(vec![$(Slot::of::<$argument>()),*])
            }

            async fn act(&self, world: &mut W, inputs: Inputs<'_>) -> Result<(), StepError> {
                inputs.hand_to(|_rest| self(world, $(_rest.argument::<$argument>()),*)).await
            }
        }

        impl<C, F, R, $($argument: Argument),*> Reader<C, ($($argument,)*)> for F
        where
            F: Fn(&C, $($argument),*) -> R + Send + Sync + 'static,
        {
            type Output = R;

            fn signature() -> Signature {
                Signature(vec![$(Slot::of::<$argument>()),*])
            }

            fn read(&self, context: &C, inputs: Inputs<'_>) -> R {
                inputs.hand_to(|_rest| self(context, $(_rest.argument::<$argument>()),*))
            }
        }
    };
}

functions!();
functions!(A1);
functions!(A1 A2);
functions!(A1 A2 A3);
functions!(A1 A2 A3 A4);
functions!(A1 A2 A3 A4 A5);

impl Argument for Whose {
    const KINDS: &[&str] = &["target"];

    fn take(inputs: &mut Inputs<'_>) -> Option<Self> {
        match inputs.value()? {
            Value::Messages(messages) => Some(Self::These(messages.clone())),
            Value::Text(text) if text == "any message" => Some(Self::Any),
            Value::Text(text) if text == "each message" => Some(Self::Each),
            _ => None,
        }
    }
}
