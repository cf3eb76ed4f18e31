//! Typed arguments for step handlers.
//!
//! The argument types of a handler are known without calling the handler. The library can therefore
//! check them against the parameters of the step's expressions before the run starts.

use std::any::type_name;
use std::slice;

use rehearsal_core::message_filter::MessageFilter;
use rehearsal_core::text::plural;

use super::arguments::Arguments;
use super::definition::Attachment;
use super::parameter::{Parameter, Value};
use crate::{DocString, StepError, StepText, Table};

/// A wildcard in [`Argument::KINDS`]. It matches any parameter that takes a name from the manifest,
/// except `{process}`.
pub(super) const ANY_NAME: &str = "any name";

/// The parameter values, table and doc string of a step. A handler's arguments are taken from here
/// one at a time.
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

    /// Takes the next value if it is a string or a name.
    pub fn text(&mut self) -> Option<&'a str> {
        match self.value()? {
            Value::Text(text) | Value::Name(text) => Some(text),
            _ => None,
        }
    }

    fn apply<R>(mut self, call: impl FnOnce(&mut Self) -> R) -> R {
        call(&mut self)
    }

    #[track_caller]
    pub(super) fn argument<A: Argument>(&mut self) -> A {
        A::take(self).unwrap_or_else(|| {
            panic!(
                "the expression has no {} at this position",
                type_name::<A>()
            )
        })
    }
}

/// A type that a step handler can take as an argument.
pub trait Argument: Sized + 'static {
    /// The parameter types that convert to this Rust type, such as `int`. If the list is empty, the
    /// type consumes no parameter.
    const KINDS: &[&str];

    /// The attachment (table or doc string) that this type is read from, if any.
    const ATTACHMENT: Option<Attachment> = None;

    /// Takes the argument from the inputs. Returns `None` if the next value has a different type.
    fn take(inputs: &mut Inputs<'_>) -> Option<Self>;
}

/// The argument types of a handler.
pub struct Signature(Vec<Slot>);

struct Slot {
    type_name: &'static str,
    kinds: &'static [&'static str],
    attachment: Option<Attachment>,
}

impl Slot {
    fn new<A: Argument>() -> Self {
        Self {
            type_name: type_name::<A>(),
            kinds: A::KINDS,
            attachment: A::ATTACHMENT,
        }
    }

    fn accepts(&self, parameter: &Parameter) -> bool {
        self.kinds.contains(&parameter.kind())
            || (self.kinds.contains(&ANY_NAME) && parameter.is_plain_name())
    }
}

impl Signature {
    pub(super) fn attachments(&self) -> impl Iterator<Item = Attachment> {
        self.0.iter().filter_map(|slot| slot.attachment)
    }

    /// Describes why the handler cannot take these parameters, or returns `None` if it can.
    pub(super) fn mismatch(&self, parameters: &[Parameter]) -> Option<String> {
        let slots: Vec<&Slot> = self
            .0
            .iter()
            .filter(|slot| !slot.kinds.is_empty())
            .collect();
        if slots.len() != parameters.len() {
            let parameters = plural(parameters.len(), "parameter");
            let argument_count = slots.len();
            return Some(format!(
                "the expression has {parameters}, but its handler takes {argument_count}"
            ));
        }
        let mut pairs = slots.iter().zip(parameters);
        let (slot, parameter) = pairs.find(|(slot, parameter)| !slot.accepts(parameter))?;
        let kind = parameter.kind();
        let argument_type = slot.type_name;
        Some(format!(
            "its handler takes a `{argument_type}` for `{{{kind}}}`"
        ))
    }
}

/// A step handler: an async function that takes the scenario's [`World`](crate::World) and the
/// step's arguments. `A` is the tuple of argument types.
pub trait Action<W, A>: Send + Sync + 'static {
    fn signature() -> Signature;

    fn act(&self, world: &mut W, inputs: Inputs<'_>)
    -> impl Future<Output = Result<(), StepError>>;
}

/// A function that parses or validates a step's arguments. It needs no [`World`](crate::World), so
/// it can be called before the run starts.
pub trait Reader<C, A>: Send + Sync + 'static {
    type Output;

    fn signature() -> Signature;

    fn read(&self, context: &C, inputs: Inputs<'_>) -> Self::Output;
}

macro_rules! functions {
    ($($argument:ident)*) => {
        impl<W, F, $($argument: Argument),*> Action<W, ($($argument,)*)> for F
        where
            F: AsyncFn(&mut W, $($argument),*) -> Result<(), StepError> + Send + Sync + 'static,
        {
            fn signature() -> Signature {
                Signature(vec![$(Slot::new::<$argument>()),*])
            }

            async fn act(&self, world: &mut W, inputs: Inputs<'_>) -> Result<(), StepError> {
                inputs.apply(|_rest| self(world, $(_rest.argument::<$argument>()),*)).await
            }
        }

        impl<C, F, R, $($argument: Argument),*> Reader<C, ($($argument,)*)> for F
        where
            F: Fn(&C, $($argument),*) -> R + Send + Sync + 'static,
        {
            type Output = R;

            fn signature() -> Signature {
                Signature(vec![$(Slot::new::<$argument>()),*])
            }

            fn read(&self, context: &C, inputs: Inputs<'_>) -> R {
                inputs.apply(|_rest| self(context, $(_rest.argument::<$argument>()),*))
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
functions!(A1 A2 A3 A4 A5 A6);

impl Argument for MessageFilter {
    const KINDS: &[&str] = &["target"];

    fn take(inputs: &mut Inputs<'_>) -> Option<Self> {
        match inputs.value()? {
            Value::Messages(messages) => Some(Self::Only(messages.clone())),
            Value::Text(text) if text == "any message" => Some(Self::Any),
            Value::Text(text) if text == "each message" => Some(Self::Each),
            _ => None,
        }
    }
}
