//! Deduplicates calls. The fields that calls of one kind share are written to the history only
//! once.

use std::collections::HashMap;
use std::num::NonZeroU32;

use rehearsal_core::shape::Shape;
use rustc_hash::FxHashMap;

use super::{Event, Shared, Text, Words};

/// The fields that all calls of one kind share.
#[derive(Debug)]
struct CallKind {
    number: NonZeroU32,
    shape: Shared<Shape>,
    actions: Words,
    summary: Text,
    statements: Option<Text>,
}

/// The call kinds that a history writer has seen.
#[derive(Debug, Default)]
pub(super) struct Kinds {
    /// Actions can contain keys, so one normalized call can have thousands of kinds.
    known: FxHashMap<Shared<Shape>, FxHashMap<Words, CallKind>>,
    count: u32,
}

/// The result of comparing a call with its kind.
pub(super) struct Common {
    /// The entry that defines the kind, if the kind is new. It must be written before the call.
    pub(super) new: Option<Event>,
    /// Whether the call has the same statements as its kind.
    pub(super) statements: bool,
    /// Whether the call has the same summary as its kind.
    pub(super) summary: bool,
}

impl Kinds {
    /// Assigns the call its kind and makes it share the kind's allocations. Returns `None` if the
    /// call has no normalized form.
    pub(super) fn share(&mut self, call: &mut Event, statements: Option<&str>) -> Option<Common> {
        let Event::Called {
            summary,
            actions,
            shape: Some(shape),
            kind,
            ..
        } = call
        else {
            return None;
        };
        let of_shape = self.known.entry(shape.clone()).or_default();
        let mut new = None;
        let known = of_shape.entry(actions.clone()).or_insert_with(|| {
            let number = NonZeroU32::MIN.saturating_add(self.count);
            self.count = number.get();
            let known = CallKind {
                number,
                shape: shape.clone(),
                actions: actions.clone(),
                summary: summary.clone(),
                statements: statements.map(Text::from),
            };
            new = Some(known.entry());
            known
        });
        *kind = Some(known.number);
        *shape = known.shape.clone();
        *actions = known.actions.clone();
        let is_alike = *summary == known.summary;
        if is_alike {
            *summary = known.summary.clone();
        }
        Some(Common {
            new,
            statements: known.statements.as_deref() == statements,
            summary: is_alike,
        })
    }
}

impl CallKind {
    fn entry(&self) -> Event {
        Event::Kind {
            kind: self.number,
            summary: self.summary.clone(),
            actions: self.actions.clone(),
            shape: self.shape.clone(),
            statements: self.statements.clone(),
        }
    }
}

/// The call kinds that a history reader has seen, by number.
#[derive(Debug, Default)]
pub(super) struct Told(HashMap<NonZeroU32, (Text, Words, Shared<Shape>)>);

impl Told {
    /// Records a kind, or restores the shared fields of a call. Returns `false` if the call refers
    /// to an unknown kind.
    pub(super) fn restore(&mut self, event: &mut Event) -> bool {
        match event {
            Event::Kind {
                kind,
                summary,
                actions,
                shape,
                ..
            } => {
                let common = (summary.clone(), actions.clone(), shape.clone());
                self.0.insert(*kind, common);
                true
            }
            Event::Called {
                kind: Some(kind),
                summary,
                actions,
                shape,
                ..
            } => {
                let Some((of_kind, words, common)) = self.0.get(kind) else {
                    return false;
                };
                if summary.is_empty() {
                    *summary = of_kind.clone();
                }
                *actions = words.clone();
                *shape = Some(common.clone());
                true
            }
            _ => true,
        }
    }
}
