//! Kinds of calls: what all calls of one shape have in common stands in a history once.

use std::collections::HashMap;
use std::num::NonZeroU32;

use rehearsal_core::shape::Shape;
use rustc_hash::FxHashMap;

use super::{Event, Shared, Text, Words};

/// What the calls of one kind have in common.
#[derive(Debug)]
struct CallKind {
    number: NonZeroU32,
    shape: Shared<Shape>,
    actions: Words,
    summary: Text,
    statements: Option<Text>,
}

/// The kinds of a history that is being written.
#[derive(Debug, Default)]
pub(super) struct Kinds {
    /// Actions may hold keys: one shape has thousands of kinds then.
    known: FxHashMap<Shared<Shape>, FxHashMap<Words, CallKind>>,
    count: u32,
}

/// What a call shares with its kind.
pub(super) struct Common {
    /// The kind's own entry, if it is new: it goes before the call's.
    pub(super) new: Option<Event>,
    /// Whether its statements are those that stand with the kind.
    pub(super) statements: bool,
    /// Whether its summary is.
    pub(super) summary: bool,
}

impl Kinds {
    /// Lets a call share what it has in common with its kind; nothing, if it has none.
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

/// The kinds of a history that is read back, by their number.
#[derive(Debug, Default)]
pub(super) struct Told(HashMap<NonZeroU32, (Text, Words, Shared<Shape>)>);

impl Told {
    /// Learns a kind, or gives a call back what was written with its kind. False: nobody
    /// told of its kind before.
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
