//! Saves space in the history by storing the common fields of repeated calls only once.
//!
//! Calls have the same *kind* if their normalized call and actions are equal. Each call refers to
//! its kind by number.

use std::collections::HashMap;
use std::num::NonZeroU32;

use rehearsal_core::normalized::NormalizedCall;
use rustc_hash::FxHashMap;

use super::{Event, Shared, StringList, Text};

/// The fields that all calls of one kind share.
#[derive(Debug)]
struct CallKind {
    number: NonZeroU32,
    normalized: Shared<NormalizedCall>,
    actions: StringList,
    summary: Text,
    statements: Option<Text>,
}

/// The call kinds that a history writer has seen.
#[derive(Debug, Default)]
pub(super) struct KindWriter {
    /// Looks up a kind first by its normalized call and then by its actions. Actions can contain
    /// Redis keys, so one normalized call can have thousands of kinds.
    kinds: FxHashMap<Shared<NormalizedCall>, FxHashMap<StringList, CallKind>>,
    count: u32,
}

/// Says which fields of a call equal those that are stored for its kind.
pub(super) struct KindMatch {
    /// The entry that defines the kind, if the kind is new. It must be written before the call.
    pub(super) definition: Option<Event>,
    /// Whether the call has the same statements as its kind.
    pub(super) same_statements: bool,
    /// Whether the call has the same summary as its kind.
    pub(super) same_summary: bool,
}

impl KindWriter {
    /// Assigns a kind to `call`, and replaces the call's fields with the kind's shared copies.
    /// Returns `None` if the call has no normalized form.
    pub(super) fn intern(
        &mut self,
        call: &mut Event,
        statements: Option<&str>,
    ) -> Option<KindMatch> {
        let Event::Called {
            summary,
            actions,
            normalized: Some(normalized),
            kind,
            ..
        } = call
        else {
            return None;
        };
        let by_actions = self.kinds.entry(normalized.clone()).or_default();
        let mut definition = None;
        let call_kind = by_actions.entry(actions.clone()).or_insert_with(|| {
            let number = NonZeroU32::MIN.saturating_add(self.count);
            self.count = number.get();
            let call_kind = CallKind {
                number,
                normalized: normalized.clone(),
                actions: actions.clone(),
                summary: summary.clone(),
                statements: statements.map(Text::from),
            };
            definition = Some(call_kind.to_event());
            call_kind
        });
        *kind = Some(call_kind.number);
        *normalized = call_kind.normalized.clone();
        *actions = call_kind.actions.clone();
        let same_summary = *summary == call_kind.summary;
        if same_summary {
            *summary = call_kind.summary.clone();
        }
        Some(KindMatch {
            definition,
            same_statements: call_kind.statements.as_deref() == statements,
            same_summary,
        })
    }
}

impl CallKind {
    fn to_event(&self) -> Event {
        Event::Kind {
            kind: self.number,
            summary: self.summary.clone(),
            actions: self.actions.clone(),
            normalized: self.normalized.clone(),
            statements: self.statements.clone(),
        }
    }
}

/// The call kinds that a history reader has seen, by number.
#[derive(Debug, Default)]
pub(super) struct KindReader(HashMap<NonZeroU32, (Text, StringList, Shared<NormalizedCall>)>);

impl KindReader {
    /// Remembers a `Kind` event, or fills in the shared fields of a `Called` event. Returns `false`
    /// if the call refers to an unknown kind.
    pub(super) fn restore(&mut self, event: &mut Event) -> bool {
        match event {
            Event::Kind {
                kind,
                summary,
                actions,
                normalized,
                ..
            } => {
                let common = (summary.clone(), actions.clone(), normalized.clone());
                self.0.insert(*kind, common);
                true
            }
            Event::Called {
                kind: Some(kind),
                summary,
                actions,
                normalized,
                ..
            } => {
                let Some((kind_summary, kind_actions, common)) = self.0.get(kind) else {
                    return false;
                };
                if summary.is_empty() {
                    *summary = kind_summary.clone();
                }
                *actions = kind_actions.clone();
                *normalized = Some(common.clone());
                true
            }
            _ => true,
        }
    }
}
