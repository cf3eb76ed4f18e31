//! The argument values of a step, and their conversions to handler parameter types.

use std::time::Duration;

use nix::sys::signal::Signal;
use rehearsal_core::ids::{DependencyName, MessageName, RoleName, StageName};

use super::definition::Attachment;
use super::parameter::{ProcessRef, Value};
use super::signature::{ANY_NAME, Argument, Inputs};
use crate::{DocString, Table};

/// The values parsed from a step, in the order of its expression's parameters.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Arguments {
    values: Vec<Value>,
    custom: bool,
}

impl Arguments {
    pub(super) fn new(values: Vec<Value>) -> Self {
        Self {
            values,
            custom: false,
        }
    }

    pub(super) fn custom() -> Self {
        Self {
            values: Vec::new(),
            custom: true,
        }
    }

    /// Returns whether the arguments belong to a step that was created with
    /// [`Step::custom`](crate::Step::custom). Such a step parses its own arguments, so their values
    /// are unknown before it runs.
    pub fn is_custom(&self) -> bool {
        self.custom
    }

    pub fn values(&self) -> &[Value] {
        &self.values
    }

    /// Returns whether the step says `all messages`.
    pub(crate) fn means_all_messages(&self) -> bool {
        self.values.contains(&Value::Messages(Vec::new()))
    }

    /// Replaces `all messages` with `messages`.
    pub(crate) fn set_all_messages(&mut self, messages: &[MessageName]) {
        for value in &mut self.values {
            if *value == Value::Messages(Vec::new()) {
                *value = Value::Messages(messages.to_vec());
            }
        }
    }

    /// Returns the messages that the step names.
    pub fn messages(&self) -> impl Iterator<Item = &MessageName> {
        self.values.iter().flat_map(|value| match value {
            Value::Messages(messages) => messages.as_slice(),
            _ => &[],
        })
    }

    /// Returns the value at a 0-based position, for code that inspects steps without running them.
    ///
    /// # Panics
    /// If the expression has no parameter of this type at that position.
    #[track_caller]
    pub fn get<A: Argument>(&self, position: usize) -> A {
        let mut inputs = Inputs {
            values: self.values[position..].iter(),
            table: None,
            text: None,
            step: None,
        };
        inputs.argument()
    }
}

macro_rules! arguments {
    ($($type:ty: $($kind:expr),+; $value:pat => $converted:expr;)*) => {$(
        impl Argument for $type {
            const KINDS: &[&str] = &[$($kind),+];

            fn take(inputs: &mut Inputs<'_>) -> Option<Self> {
                match inputs.value()? {
                    $value => Some($converted),
                    _ => None,
                }
            }
        }
    )*};
}

// The parser for `{int}` rejects negative numbers, so the unsigned conversions never lose a sign.
arguments! {
    i64: "int"; Value::Int(number) => *number;
    u64: "int"; Value::Int(number) => number.unsigned_abs();
    usize: "int"; Value::Int(number) => usize::try_from(*number).unwrap_or(usize::MAX);
    f64: "float"; Value::Float(number) => *number;
    String: "word", "string", ANY_NAME; Value::Text(text) | Value::Name(text) => text.clone();
    Duration: "duration"; Value::Duration(duration) => *duration;
    Signal: "signal"; Value::Signal(signal) => *signal;
    MessageName: "message"; Value::Messages(messages) => messages.first()?.clone();
    Vec<MessageName>: "message", "messages", "how_many"; Value::Messages(messages) => messages.clone();
    ProcessRef: "process"; Value::Process(process) => process.clone();
    RoleName: "process"; Value::Process(process) => process.role.clone();
    StageName: "stage"; Value::Name(name) => StageName::new(name.as_str());
    DependencyName: "dependency"; Value::Name(name) => DependencyName::new(name.as_str());
}

/// An argument that consumes no parameter. A generic handler can take `()` when its expression has
/// fewer parameters.
impl Argument for () {
    const KINDS: &[&str] = &[];

    fn take(_: &mut Inputs<'_>) -> Option<Self> {
        Some(())
    }
}

impl Argument for Option<Table> {
    const KINDS: &[&str] = &[];
    const ATTACHMENT: Option<Attachment> = Some(Attachment::Table);

    fn take(inputs: &mut Inputs<'_>) -> Option<Self> {
        Some(inputs.table.cloned())
    }
}

impl Argument for Option<DocString> {
    const KINDS: &[&str] = &[];
    const ATTACHMENT: Option<Attachment> = Some(Attachment::DocString);

    fn take(inputs: &mut Inputs<'_>) -> Option<Self> {
        Some(inputs.text.cloned())
    }
}
